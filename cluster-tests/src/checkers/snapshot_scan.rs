//! A scan returns all documents as of one moment.

use std::collections::{HashMap, HashSet};

use super::operation::{Operation, evidence};
use super::verdict::room;
use super::{Checker, Verdict, Violation};
use crate::history::{History, Value};
use crate::workloads::scan::DOCUMENTS;

/// Checks the workload `scan`. `bump` `[i v]` updates document `i` from version `v-1` to `v`, after document `i-1`;
/// `scan` `nil` returns `[v0 v1 …]`.
///
/// So at every moment the versions never ascend, and the last is at most one below the first; a scan that mixes two
/// states has another shape. Each bump is acknowledged at most once; a scan includes what was acknowledged or read
/// before its call, and nothing that was rejected or not called yet.
#[derive(Clone, Copy, Debug, Default)]
pub struct SnapshotScan;

impl Checker for SnapshotScan {
    fn name(&self) -> &'static str {
        "snapshot-scan"
    }

    fn what(&self) -> &'static str {
        "a scan returns all documents from one snapshot, which is not older than its call"
    }

    fn source(&self) -> &'static str {
        "Berenson et al. 1995 (A critique of ANSI SQL isolation levels): no read skew (A5A)"
    }

    fn check(&self, history: &History) -> Verdict {
        let operations = Operation::all(history);
        let mut bumps: Vec<(usize, i64, &Operation<'_>)> = Vec::new();
        let mut scans: Vec<(&Operation<'_>, Vec<i64>)> = Vec::new();
        for operation in &operations {
            let malformed = || {
                let at = operation.invoked();
                Verdict::Undecided(format!(
                    "event {at} is not an update or scan of the documents: {}",
                    operation.function()
                ))
            };
            match (operation.function(), operation.result()) {
                ("bump", _) => match operation.argument().as_list() {
                    Some([Value::Int(document), Value::Int(version)])
                        if (0..DOCUMENTS).contains(document) =>
                    {
                        bumps.push((usize::try_from(*document).unwrap_or(0), *version, operation));
                    }
                    _ => return malformed(),
                },
                ("scan", Some(Value::List(versions))) => {
                    // A document without a numeric version is corrupted, and fits nowhere.
                    let versions = versions.iter().map(|version| version.as_int().unwrap_or(i64::MIN));
                    scans.push((operation, versions.collect()));
                }
                ("scan", None) => {}
                _ => return malformed(),
            }
        }
        let mut violations = Vec::new();
        won_once(&bumps, &mut violations);
        refused_rightly(&bumps, &mut violations);
        scans.retain(|(scan, versions)| match misshapen(versions) {
            Some(what) => {
                add(&mut violations, what, &[scan]);
                // Reports no further violations of single documents.
                false
            }
            None => true,
        });
        in_real_time(&bumps, &mut scans, &mut violations);
        Verdict::from_violations(violations, (bumps.len() + scans.len()) as u64)
    }
}

fn add(violations: &mut Vec<Violation>, what: String, shown: &[&Operation<'_>]) {
    if room(violations) {
        violations.push(Violation::at(what, evidence(shown.iter().copied())));
    }
}

/// Each version of a document is created once.
fn won_once(bumps: &[(usize, i64, &Operation<'_>)], violations: &mut Vec<Violation>) {
    let mut won: HashMap<(usize, i64), &Operation<'_>> = HashMap::new();
    for (document, version, bump) in bumps.iter().filter(|(.., bump)| bump.is_ok()) {
        if let Some(other) = won.insert((*document, *version), bump) {
            add(violations, format!("document {document} got version {version} twice"), &[other, bump]);
        }
    }
}

/// A bump is rejected as a mismatch only if another one may have updated the document.
fn refused_rightly(bumps: &[(usize, i64, &Operation<'_>)], violations: &mut Vec<Violation>) {
    let mut first: HashMap<(usize, i64), u64> = HashMap::new();
    for (document, version, bump) in bumps.iter().filter(|(.., bump)| bump.may_have_happened()) {
        let called = first.entry((*document, *version)).or_insert(u64::MAX);
        *called = bump.invoked().min(*called);
    }
    for (document, version, bump) in bumps.iter().filter(|(.., bump)| bump.refused_as("mismatch")) {
        if first.get(&(*document, *version)).is_none_or(|called| *called > bump.returned()) {
            let what = format!("document {document} never had version {}", version - 1);
            add(violations, what, &[bump]);
        }
    }
}

/// Checks the shape of a scan.
fn misshapen(versions: &[i64]) -> Option<String> {
    if versions.len() as i64 != DOCUMENTS {
        return Some(format!("a scan returned {} documents instead of {DOCUMENTS}", versions.len()));
    }
    if let Some(place) = versions.iter().position(|version| *version < 0) {
        return Some(format!("a scan returned a corrupted document: {place}"));
    }
    if let Some(place) = versions.windows(2).position(|two| two[1] > two[0]) {
        let one = versions[place];
        let other = versions[place + 1];
        let next = place + 1;
        return Some(format!(
            "a scan returned document {next} at version {other} after {place} at {one}: not one snapshot"
        ));
    }
    let first = versions.first()?;
    let last = versions.last()?;
    (first - last > 1).then(|| format!("a scan returned versions from {first} to {last}: not one snapshot"))
}

/// A scan includes at least what was acknowledged or read before its call, and nothing impossible.
fn in_real_time(
    bumps: &[(usize, i64, &Operation<'_>)],
    scans: &mut [(&Operation<'_>, Vec<i64>)],
    violations: &mut Vec<Violation>,
) {
    // The versions that may exist, with the earliest call of each.
    let mut called: HashMap<(usize, i64), &Operation<'_>> = HashMap::new();
    for (document, version, bump) in bumps.iter().filter(|(.., bump)| bump.may_have_happened()) {
        let first = called.entry((*document, *version)).or_insert(bump);
        if bump.invoked() < first.invoked() {
            *first = bump;
        }
    }
    let mut acknowledged: Vec<_> = bumps.iter().filter(|(.., bump)| bump.is_ok()).collect();
    acknowledged.sort_by_key(|(.., bump)| bump.returned());
    let mut acknowledged = acknowledged.into_iter().peekable();
    // Scans in the order of their calls, with the earlier ones that had been answered.
    let mut answered: Vec<usize> = (0..scans.len()).collect();
    answered.sort_by_key(|scan| scans[*scan].0.returned());
    let mut answered = answered.into_iter().peekable();
    let mut called_in_order: Vec<usize> = (0..scans.len()).collect();
    called_in_order.sort_by_key(|scan| scans[*scan].0.invoked());

    let mut least: Vec<(i64, Option<&Operation<'_>>)> = vec![(0, None); DOCUMENTS as usize];
    let mut reported: HashSet<(usize, i64)> = HashSet::new();
    for scan in called_in_order {
        let (operation, versions) = &scans[scan];
        while let Some((document, version, bump)) =
            acknowledged.next_if(|(.., bump)| bump.returned() < operation.invoked())
        {
            if least[*document].0 < *version {
                least[*document] = (*version, Some(bump));
            }
        }
        while let Some(other) = answered.next_if(|other| scans[*other].0.returned() < operation.invoked()) {
            let (earlier, seen) = &scans[other];
            for (known, version) in least.iter_mut().zip(seen) {
                if known.0 < *version {
                    *known = (*version, Some(earlier));
                }
            }
        }
        for (document, version) in versions.iter().enumerate() {
            let (known, by) = least[document];
            if let Some(by) = by.filter(|_| known > *version)
                && reported.insert((document, known))
            {
                let what = format!(
                    "document {document} has version {version}, but {known} was acknowledged or read \
                     before the scan"
                );
                add(violations, what, &[by, operation]);
            }
            if *version == 0 {
                continue;
            }
            match called.get(&(document, *version)) {
                Some(bump) if bump.invoked() < operation.returned() => {}
                found => {
                    if reported.insert((document, *version)) {
                        let what = format!(
                            "document {document} has version {version}, which was refused or not written \
                             yet"
                        );
                        let shown: Vec<_> = found.copied().into_iter().chain([*operation]).collect();
                        add(violations, what, &shown);
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Script, int, pair};
    use super::*;

    fn bump(document: i64, version: i64) -> Value {
        pair(int(document), int(version))
    }

    /// A scan that returns the first n documents at `version`, and the others one below.
    fn stairs(version: i64, first: i64) -> Value {
        Value::list((0..DOCUMENTS).map(|document| int(if document < first { version } else { version - 1 })))
    }

    #[test]
    fn staircases_hold() {
        let script = Script::default()
            .read_all(stairs(1, 0))
            .done(0, "bump", bump(0, 1))
            .invoke(1, "bump", bump(1, 1))
            .invoke(2, "bump", bump(1, 1))
            .read_all(stairs(1, 1))
            .read_all(stairs(1, 2))
            .ok(1, bump(1, 1))
            .fail(2, "mismatch")
            .invoke(3, "bump", bump(2, 1))
            .info(3)
            .read_all(stairs(1, 3));
        script.holds(&SnapshotScan);
    }

    trait Scans {
        fn read_all(self, versions: Value) -> Self;
    }

    impl Scans for Script {
        fn read_all(self, versions: Value) -> Self {
            self.invoke(9, "scan", Value::Nil).ok(9, versions)
        }
    }

    #[test]
    fn torn_scans_are_found() {
        let mut torn = stairs(1, 0).as_list().unwrap().to_vec();
        torn[5] = int(1);
        let script = Script::default().done(0, "bump", bump(0, 1)).read_all(Value::List(torn));
        script.violates(&SnapshotScan, "document 5 at version 1 after 4 at 0", &[2, 3]);
        let mut steep = stairs(1, 3).as_list().unwrap().to_vec();
        steep[0] = int(2);
        Script::default().read_all(Value::List(steep)).violates(&SnapshotScan, "from 2 to 0", &[0, 1]);
        let short = Script::default().read_all(Value::list([int(0)]));
        short.violates(&SnapshotScan, "1 documents instead", &[0, 1]);
    }

    #[test]
    fn scans_that_lack_what_was_known_are_found() {
        let script = Script::default().done(0, "bump", bump(0, 1)).read_all(stairs(1, 0));
        script.violates(&SnapshotScan, "acknowledged or read", &[0, 1, 2, 3]);
        let seen = Script::default().invoke(0, "bump", bump(0, 1)).info(0).read_all(stairs(1, 1));
        seen.read_all(stairs(1, 0)).violates(&SnapshotScan, "acknowledged or read", &[2, 3, 4, 5]);
    }

    #[test]
    fn scans_that_show_what_was_not_done_are_found() {
        let refused =
            Script::default().invoke(0, "bump", bump(0, 1)).fail(0, "Sealed").read_all(stairs(1, 1));
        refused.violates(&SnapshotScan, "refused or not written", &[2, 3]);
        let early = Script::default().read_all(stairs(1, 1)).done(0, "bump", bump(0, 1));
        early.violates(&SnapshotScan, "refused or not written", &[0, 1, 2, 3]);
    }

    #[test]
    fn a_damaged_document_and_a_refusal_without_a_reason_are_found() {
        let mut versions = stairs(1, 0).as_list().unwrap().to_vec();
        versions[7] = Value::Nil;
        let script = Script::default().read_all(Value::List(versions));
        script.violates(&SnapshotScan, "corrupted document: 7", &[0, 1]);
        let script = Script::default().invoke(0, "bump", bump(0, 1)).fail(0, "mismatch");
        script.violates(&SnapshotScan, "document 0 never had version 0", &[0, 1]);
    }

    #[test]
    fn a_bump_that_won_twice_is_found() {
        let script = Script::default().done(0, "bump", bump(0, 1)).done(1, "bump", bump(0, 1));
        script.violates(&SnapshotScan, "version 1 twice", &[0, 1, 2, 3]);
    }
}
