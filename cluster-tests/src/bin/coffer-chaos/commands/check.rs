//! `coffer-chaos check`: checks histories.

use anyhow::{Context, bail};
use coffer_cluster_tests::checkers::{Verdict, for_workload};
use coffer_cluster_tests::history::edn;

use super::Found;
use crate::args::Check;

/// Most violations printed per checker.
const SHOWN: usize = 10;

/// Checks each history with the checkers of its workload.
#[allow(clippy::print_stdout)]
pub fn check(args: &Check) -> anyhow::Result<Found> {
    let mut found = Found::Nothing;
    for path in &args.histories {
        let history = edn::load(path).with_context(|| format!("reading {}", path.display()))?;
        let checkers = for_workload(&history.workload);
        if checkers.is_empty() {
            bail!("{}: no check exists for the workload `{}`", path.display(), history.workload);
        }
        for checker in checkers {
            let verdict = checker.check(&history);
            let name = checker.name();
            let file = path.display();
            match &verdict {
                Verdict::Holds { looked_at } => {
                    let note = checker.note(&history).map(|note| format!("; {note}")).unwrap_or_default();
                    println!("{file}: {name} holds ({looked_at} checked{note})");
                }
                Verdict::Undecided(why) => println!("{file}: {name} is undecided: {why}"),
                Verdict::Violated(violations) => {
                    println!("{file}: {name} is violated {} times:", violations.len());
                    for violation in violations.iter().take(SHOWN) {
                        println!("  {} (events {:?})", violation.what, violation.events);
                    }
                }
            }
            found = found.max(Found::worst([&verdict]));
        }
    }
    Ok(found)
}
