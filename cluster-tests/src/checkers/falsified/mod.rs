//! Tests the checkers with histories of a database that has one bug: every checker must find every kind of bug that a
//! client can observe.
//!
//! Each workload has a small simulated database ([`stores`]), its clients overlap and lose answers like real ones
//! ([`simulation`]), and the bug happens at one operation in the middle of the run ([`mistake`]).

mod mistake;
mod simulation;
mod stores;
mod streams;

use std::collections::BTreeSet;

use coffer_testkit::seeded;
use mistake::{MISTAKES, Mistake};
use rand_chacha::ChaCha8Rng;
use simulation::simulate;
use stores::{Accounts, Counters, Counts, Elements, Lists, Prizes, Registers, Stairs, Store, Versions};

use super::{Verdict, WORKLOADS, for_workload};
use crate::history::History;

/// Histories without a bug per workload.
const GOOD: usize = 72;

/// Histories per bug, in one of which it must be found: later operations hide some, at most three quarters.
const SEARCHED: usize = 60;

/// Bugs that a workload can't observe, with the reason.
const UNSEEN: &[(&str, Mistake, &str)] = &[
    ("register", Mistake::DoneTwice, "the same value is set twice"),
    ("scan", Mistake::DoneTwice, "a document is taken to a version only from the one before"),
    ("scan", Mistake::DoneAgainLater, "the same"),
    ("scan", Mistake::UnknownDoneTwice, "the same"),
    ("session", Mistake::DoneTwice, "versions are only written upwards"),
    ("session", Mistake::DoneAgainLater, "the same"),
    ("session", Mistake::UnknownDoneTwice, "the same"),
    ("session", Mistake::StaleRead, "a local read may be stale, and says so by its index"),
    ("session", Mistake::EmptyRead, "the same"),
    ("causal", Mistake::StaleRead, "the same"),
    ("causal", Mistake::EmptyRead, "the same"),
    ("insert-race", Mistake::DoneTwice, "an _id is taken once"),
    ("insert-race", Mistake::DoneAgainLater, "the same"),
    ("insert-race", Mistake::UnknownDoneTwice, "the same"),
];

/// Workloads without a store here: that of [`streams`], and those of fixed schedules, whose checkers test each outcome.
const WITHOUT_STORE: [&str; 5] = ["streams", "multi-writes", "txn-predicates", "stream-times", "drops"];

/// The workloads that have a store.
fn simulated() -> impl Iterator<Item = &'static str> {
    WORKLOADS.into_iter().filter(|workload| !WITHOUT_STORE.contains(workload))
}

/// Whether the bug is found in one of several histories; `None` if it could not happen in any.
fn found(workload: &str, mistake: Mistake, rng: &mut ChaCha8Rng) -> Option<bool> {
    let mut histories = (0..SEARCHED).filter_map(|_| history_of(workload, Some(mistake), rng)).peekable();
    histories.peek()?;
    Some(
        histories.any(|history| {
            for_workload(workload).iter().any(|checker| checker.check(&history).is_violated())
        }),
    )
}

/// A history of `workload` with this bug; `None` if no operation allowed it.
fn history_of(workload: &str, mistake: Option<Mistake>, rng: &mut ChaCha8Rng) -> Option<History> {
    fn run<S: Store>(workload: &str, mistake: Option<Mistake>, rng: &mut ChaCha8Rng) -> Option<History> {
        simulate(S::default(), mistake, rng).map(|events| History { workload: workload.to_owned(), events })
    }
    match workload {
        "register" => run::<Registers>(workload, mistake, rng),
        "append" => run::<Lists<1>>(workload, mistake, rng),
        "txn-snapshot" | "txn-serializable" => run::<Lists<4>>(workload, mistake, rng),
        "transfers" | "txn-transfers" => run::<Accounts>(workload, mistake, rng),
        "set" => run::<Elements>(workload, mistake, rng),
        "insert-race" => run::<Prizes>(workload, mistake, rng),
        "scan" => run::<Stairs>(workload, mistake, rng),
        "retries" => run::<Counters>(workload, mistake, rng),
        "session" => run::<Versions>(workload, mistake, rng),
        "causal" => run::<Counts>(workload, mistake, rng),
        other => panic!("{other}: what does its database do?"),
    }
}

#[test]
fn histories_without_a_mistake_hold() {
    let mut rng = seeded();
    for workload in simulated() {
        for _ in 0..GOOD {
            let history = history_of(workload, None, &mut rng).expect("a history");
            for checker in for_workload(workload) {
                let verdict = checker.check(&history);
                assert!(
                    matches!(verdict, Verdict::Holds { looked_at } if looked_at > 0),
                    "{workload}: {}: {verdict:?}\n{history:#?}",
                    checker.name()
                );
            }
        }
    }
}

#[test]
fn every_kind_of_mistake_is_found_in_every_workload() {
    let mut rng = seeded();
    let unseen: BTreeSet<_> = UNSEEN.iter().map(|(workload, mistake, _)| (*workload, *mistake)).collect();
    let mut missed = Vec::new();
    let mut kinds = 0;
    for workload in simulated() {
        for mistake in MISTAKES {
            if unseen.contains(&(workload, mistake)) {
                continue;
            }
            match found(workload, mistake, &mut rng) {
                Some(true) => kinds += 1,
                Some(false) => missed.push(format!("{workload}: {mistake:?}")),
                None => {}
            }
        }
    }
    assert!(missed.is_empty(), "not found: {}", missed.join(", "));
    assert!(kinds > 80, "{kinds} kinds were found");
}
