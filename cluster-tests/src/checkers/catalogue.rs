//! All checks, with their sources.

use super::{WORKLOADS, for_workload};
use crate::chaos::invariants;
use crate::invariants::members;

/// An invariant, for display.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Invariant {
    /// What it applies to: the history of a workload, or `cluster`, the members themselves.
    pub subject: &'static str,
    /// Its name in reports.
    pub name: &'static str,
    /// The condition, in one line.
    pub what: &'static str,
    /// Where it is from.
    pub source: &'static str,
}

/// All invariants of histories and of members.
pub fn catalogue() -> Vec<Invariant> {
    let of_histories = WORKLOADS.into_iter().flat_map(|subject| {
        let checkers = for_workload(subject).into_iter();
        checkers.map(move |checker| Invariant {
            subject,
            name: checker.name(),
            what: checker.what(),
            source: checker.source(),
        })
    });
    of_histories.chain(members::ALL).chain(invariants::ALL).collect()
}

/// The catalogue as a Markdown table, for the README.
pub fn catalogue_markdown() -> String {
    let mut text = "| of | invariant | what must hold | from |\n| --- | --- | --- | --- |\n".to_owned();
    for Invariant { subject, name, what, source } in catalogue() {
        text.push_str(&format!("| `{subject}` | `{name}` | {what} | {source} |\n"));
    }
    text
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::workloads;

    #[test]
    fn names_differ_and_everything_is_told() {
        let all = catalogue();
        let names: BTreeSet<_> = all.iter().map(|invariant| (invariant.subject, invariant.name)).collect();
        assert_eq!(names.len(), all.len());
        for invariant in &all {
            assert!(invariant.what.len() > 10 && invariant.source.len() > 10, "{invariant:?}");
            assert!(!format!("{invariant:?}").contains('|'), "{invariant:?} breaks the table");
        }
        assert_eq!(catalogue_markdown().lines().count(), all.len() + 2);
    }

    #[test]
    fn the_readme_lists_all() {
        let table = catalogue_markdown();
        let readme = include_str!("../../README.md");
        assert!(readme.contains(&table), "cluster-tests/README.md should have this table:\n{table}");
    }

    #[test]
    fn every_workload_that_there_is_has_checkers() {
        let there: BTreeSet<_> = workloads::all().iter().map(|workload| workload.name()).collect();
        assert_eq!(there, WORKLOADS.into_iter().collect());
        for workload in workloads::all() {
            let own: Vec<_> = workload.checkers().iter().map(|checker| checker.name()).collect();
            let expected: Vec<_> =
                for_workload(workload.name()).iter().map(|checker| checker.name()).collect();
            assert_eq!(own, expected);
        }
    }
}
