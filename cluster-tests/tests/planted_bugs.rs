//! The harness finds deliberate bugs in a chaos build, and reports nothing without them.
//!
//! The table below defines how to find each bug, and the maximum number of seeds. Simulations and checkers don't know
//! about the bugs: `coffer-chaos` runs as usual, with the name of the bug in the environment of the tested processes,
//! and its output is read. `coffer_testkit::planted` lists the bugs and their locations.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::process::{Command, Output};

use anyhow::{Context, ensure};
use coffer_testkit::seeded;
use rand::RngExt;

/// How a mistake is sought.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Sought {
    /// `coffer-chaos simulate`.
    Simulated(&'static str),
    /// `coffer-chaos run` with these options.
    Run(&'static [&'static str]),
}
use Sought::{Run, Simulated};

/// One mistake.
struct Planted {
    bug: &'static str,
    sought: Sought,
    /// Seeds by which it must be found: at least three times as many as it has ever needed.
    seeds: u64,
    /// Texts, one of which must be in the report, to show that this bug was found and not another.
    says: &'static [&'static str],
}

/// The real storage of three members, whose disks lose power.
const STORAGE: Sought = Simulated("storage");

const TABLE: &[Planted] = &[
    planted("acknowledge-before-sync", STORAGE, 40, &["was said to be on stable storage"]),
    planted(
        "flushed-before-sync",
        STORAGE,
        40,
        &["was said to be on stable storage", "its own log has promised", "the log ends before"],
    ),
    planted("vote-before-sync", STORAGE, 40, &["the vote", "two entries are committed"]),
    planted("leader-restored", STORAGE, 60, DIFFERS),
    planted("apply-ahead-of-log", STORAGE, 40, &["and its own log has promised"]),
    planted("apply-skipped-after-restart", STORAGE, 40, DIFFERS),
    planted("checkpoint-before-flush", STORAGE, 40, &["when it was last recorded"]),
    planted("snapshot-label-newer", STORAGE, 60, DIFFERS),
    planted("lost-dedupe", STORAGE, 40, DIFFERS),
    planted("own-upsert-id", STORAGE, 40, DIFFERS),
    planted("skipped-proposal", STORAGE, 200, DIFFERS),
    planted("overlay-survives-term", STORAGE, 60, DIFFERS),
    planted(
        "keystore-rename-unsynced",
        Simulated("keystore"),
        40,
        &["was reported as done", "went back to", "has a key again"],
    ),
    planted("failover-on-denied", Simulated("verdicts"), 40, &["was forgotten", "blindly"]),
    planted("old-directory-accepted", Simulated("recall"), 100, &["is let in"]),
    // With real members.
    planted("stale-read", ISOLATED, 3, &["VIOLATED register linearizable-register"]),
    planted("early-publication", CAUSAL, 3, &["VIOLATED causal causal-counts"]),
    planted("document-in-log", QUIET, 1, &["VIOLATED cluster no-marker"]),
    planted("skipped-section", TRANSACTIONS, 1, &["VIOLATED txn-snapshot snapshot-isolation"]),
    planted("unknown-without-read-index", COMMITS_IN_FLIGHT, 6, &["was refused but appended"]),
    planted("skipped-event", STREAMS, 1, &["was made but never arrived"]),
    planted("repeated-event", STREAMS, 1, &["arrived twice"]),
    planted("key-moves-between-windows", MULTI_WRITES, 3, &["documents that matched throughout"]),
    planted("plan-outside-read-set", PREDICATES, 3, &["write skew in round"]),
    planted("unordered-log-times", STREAM_TIMES, 3, &["VIOLATED stream-times ordered-times"]),
    planted("drop-outside-sequencer", DROPS, 6, &["is half applied"]),
    planted("drop-forgotten-at-restart", DROPS, 6, &["reads [] at index"]),
    planted("expiry-by-machine-clock", CLOCK_AHEAD, 3, &["VIOLATED cluster nothing-deleted-early"]),
    planted("hung-leader-stays", HUNG_DISK, 4, &["VIOLATED cluster majority-takes-writes"]),
    MONITOR_WAITS,
];

const MONITOR_WAITS: Planted =
    planted("monitor-waits-for-disk", REVOKED_BESIDE_HUNG_DISK, 1, &["VIOLATED cluster revocation-holds"]);

/// The report of a member with wrong data.
const DIFFERS: &[&str] = &[
    "and should be",
    "found and expected",
    "which went with its database",
    "two entries are committed",
    "whose log lacks the committed entry",
    "the members do not converge",
    "the log ends at",
    "its id can't be reused",
    // Only an index, or the options of a collection, reveal it.
    "the members differ in",
    "it lacks",
    "it differs from the one that the leader has changed",
    "that no document asks for",
    // A sequencer has read effects that belong to none of its proposals.
    "it panicked: something is pending",
];

/// Transfers, with short timeouts and retries.
const TRANSFERS: Sought =
    Run(&["--minutes", "0.05", "--pause", "5", "--workload", "transfers", "--faults", "none"]);

const fn planted(bug: &'static str, sought: Sought, seeds: u64, says: &'static [&'static str]) -> Planted {
    Planted { bug, sought, seeds, says }
}

/// The leader is repeatedly isolated from its followers, but still reachable for its clients.
const ISOLATED: Sought = Run(&[
    "--minutes",
    "0.25",
    "--clients",
    "6",
    "--pause",
    "20",
    "--workload",
    "register",
    "--faults",
    "network-isolate-leader",
]);

/// Counts during bulk inserts.
const CAUSAL: Sought = Run(&["--minutes", "0.05", "--workload", "causal", "--faults", "none"]);

/// Transactions over several databases.
const TRANSACTIONS: Sought = Run(&["--minutes", "0.05", "--workload", "txn-snapshot", "--faults", "none"]);

/// The leader is killed under clients that hardly pause, so that it has replicated a commit without answering it.
const COMMITS_IN_FLIGHT: Sought = Run(&[
    "--minutes",
    "0.1",
    "--clients",
    "8",
    "--pause",
    "1",
    "--workload",
    "txn-snapshot",
    "--faults",
    "process-kill-leader",
]);

/// Change streams, which are resumed all the time even without faults.
const STREAMS: Sought =
    Run(&["--minutes", "0.05", "--pause", "5", "--workload", "streams", "--faults", "none"]);

/// Writes of many documents, whose keys change meanwhile.
const MULTI_WRITES: Sought = Run(&["--minutes", "0.05", "--workload", "multi-writes", "--faults", "none"]);

/// Serializable transactions on new indexes.
const PREDICATES: Sought = Run(&["--minutes", "0.05", "--workload", "txn-predicates", "--faults", "none"]);

/// Streams from a time, beside a write that waits for a lock.
const STREAM_TIMES: Sought = Run(&["--minutes", "0.05", "--workload", "stream-times", "--faults", "none"]);

/// Drops of a database during commits, and snapshot reads of it after a restart.
const DROPS: Sought =
    Run(&["--minutes", "0.05", "--pause", "10", "--workload", "drops", "--faults", "process-kill-all"]);

/// The clock of a member, which is usually the leader, is a year ahead.
const CLOCK_AHEAD: Sought =
    Run(&["--minutes", "0.05", "--min-faults", "3", "--workload", "set", "--faults", "clock-year-ahead"]);

/// The disk of a member, which is usually the leader, hangs.
const HUNG_DISK: Sought =
    Run(&["--minutes", "0.05", "--min-faults", "2", "--workload", "set", "--faults", "disk-hung"]);

/// The customer key is revoked while the disks of one member or of all hang.
const REVOKED_BESIDE_HUNG_DISK: Sought =
    Run(&["--minutes", "0.05", "--min-faults", "1", "--workload", "set", "--faults", "revoked-disk-hung"]);

/// Without faults.
const QUIET: Sought = Run(&["--minutes", "0.05", "--workload", "set", "--faults", "none"]);

/// Seeds per call, which run in parallel.
const SLICE: usize = 8;

fn harness() -> anyhow::Result<Command> {
    let dir = PathBuf::from(std::env::var_os("COFFER_BIN_DIR").context("COFFER_BIN_DIR is not set")?);
    let path = dir.join("coffer-chaos");
    ensure!(path.is_file(), "{} is not there: run `make chaos` first", path.display());
    Ok(Command::new(path))
}

fn text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

/// Runs the seeds in `seeds` starting at `first`, with `bug` or without any. `None`: nothing was reported.
fn seek(sought: Sought, bug: Option<&str>, first: u64, seeds: u64) -> anyhow::Result<Option<String>> {
    match sought {
        Simulated(name) => slices(first, seeds).try_fold(None, |reported, seeds| match reported {
            None => simulate(name, bug, seeds),
            reported => Ok(reported),
        }),
        Run(options) => (first..first + seeds).try_fold(None, |reported, seed| match reported {
            None => run_once(options, bug, seed),
            reported => Ok(reported),
        }),
    }
}

/// Runs several seeds at a time, and stops after the first that finds it.
fn slices(first: u64, seeds: u64) -> impl Iterator<Item = Range<u64>> {
    let end = first + seeds;
    (first..end).step_by(SLICE).map(move |from| from..end.min(from + SLICE as u64))
}

fn simulate(name: &str, bug: Option<&str>, seeds: Range<u64>) -> anyhow::Result<Option<String>> {
    let mut command = harness()?;
    command.args(["simulate", name, "--seeds", &format!("{}..{}", seeds.start, seeds.end)]);
    command.envs(bug.map(|bug| ("COFFER_PLANTED_BUG", bug)));
    found(&command.output()?)
}

fn run_once(options: &[&str], bug: Option<&str>, seed: u64) -> anyhow::Result<Option<String>> {
    let out = tempfile::tempdir()?;
    let mut command = harness()?;
    command.arg("run").args(options).args(["--seed", &seed.to_string(), "--out"]).arg(out.path());
    command.envs(bug.map(|bug| ("COFFER_PLANTED_BUG", bug)));
    found(&command.output()?)
}

/// Interprets the exit status: 0 for nothing, 1 for a violation. Anything else is a failure of the harness.
fn found(output: &Output) -> anyhow::Result<Option<String>> {
    match output.status.code() {
        Some(0) => Ok(None),
        Some(1) => Ok(Some(text(output))),
        _ => anyhow::bail!("coffer-chaos ended with {}:\n{}", output.status, text(output)),
    }
}

/// Whether a bug was found as the table defines.
fn check(planted: &Planted, first: u64) -> Result<(), String> {
    let Planted { bug, sought, seeds, says } = planted;
    let reported = seek(*sought, Some(bug), first, *seeds).map_err(|error| format!("{bug}: {error:#}"))?;
    let Some(report) = reported else {
        return Err(format!("{bug} was not found in the {seeds} seeds from {first} on"));
    };
    if says.iter().any(|part| report.contains(part)) {
        return Ok(());
    }
    Err(format!("{bug} was planted, and something else was reported:\n{report}"))
}

fn first_seed() -> u64 {
    seeded().random_range(0..1 << 40)
}

fn all_are_found(which: impl Fn(&Sought) -> bool) {
    let first = first_seed();
    let rows = TABLE.iter().filter(|row| which(&row.sought));
    let wrong: Vec<String> = rows.filter_map(|row| check(row, first).err()).collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

#[test]
fn simulations_find_what_is_planted() {
    all_are_found(|sought| matches!(sought, Simulated(_)));
}

#[test]
#[ignore = "takes minutes: `make soak`"]
fn runs_over_real_members_find_what_is_planted() {
    all_are_found(|sought| matches!(sought, Run(_)));
}

/// The total doesn't change: only the balances of the accounts reveal it.
#[test]
fn a_transfer_that_took_effect_twice_is_found() {
    let row = Planted {
        bug: "lost-dedupe",
        sought: TRANSFERS,
        seeds: 2,
        says: &["VIOLATED transfers linearizable-accounts"],
    };
    check(&row, first_seed()).unwrap();
}

#[test]
fn a_monitor_that_waits_for_the_disk_is_found() {
    check(&MONITOR_WAITS, first_seed()).unwrap();
}

#[test]
#[ignore = "takes minutes: `make soak`"]
fn nothing_is_reported_where_nothing_is_planted() {
    let first = first_seed();
    for sought in TABLE.iter().map(|row| row.sought).collect::<BTreeSet<_>>() {
        // The simulations' own tests run more.
        let seeds = if matches!(sought, Simulated(_)) { 4 } else { 1 };
        let reported = seek(sought, None, first, seeds).unwrap();
        assert_eq!(reported, None, "seeds from {first} on");
    }
}

/// An unknown bug name would count as never found, and a bug missing in the table would never be tested.
#[test]
fn the_table_names_every_planted_bug() {
    let mut command = harness().unwrap();
    let refused = command.arg("list").env("COFFER_PLANTED_BUG", "no-such-bug").output().unwrap();
    assert_eq!(refused.status.code(), Some(2));
    let refusal = text(&refused);
    let (_, names) = refusal.split_once("use one of ").unwrap_or_else(|| panic!("{refusal}"));
    let names: BTreeSet<&str> = names.lines().next().unwrap_or_default().split(", ").collect();
    // The tests of storage and of the keyring plant the bugs of tenants and of search. The model of tenants' lives plants these.
    let of_model = [
        "ids-across-forks",
        "receipt-forgets-predecessor",
        "recovery-ignores-moved-store",
        "restore-indexes-first",
        "write-after-removal",
    ];
    let is_planted_elsewhere =
        |name: &str| name.starts_with("tenant-") || name.starts_with("search-") || of_model.contains(&name);
    let names: BTreeSet<&str> = names.into_iter().filter(|name| !is_planted_elsewhere(name)).collect();
    let sought: BTreeSet<&str> = TABLE.iter().map(|row| row.bug).collect();
    assert_eq!(sought, names);
    assert!(sought.len() >= 10 && sought.len() == TABLE.len());
}

/// The bugs and the failing disks are in `coffer-testkit`.
#[test]
fn programs_that_keep_data_have_no_planted_bugs() {
    let links_testkit = |features: &str| {
        let mut tree = Command::new(env!("CARGO"));
        tree.args(
            "tree --locked --offline -e normal -p coffer-node -p coffer-client -p coffer-admin".split(' '),
        );
        let output = tree.args(["--features", features]).output().unwrap();
        assert!(output.status.success(), "{}", text(&output));
        text(&output).contains("coffer-testkit")
    };
    assert!(links_testkit("coffer-node/chaos") && !links_testkit(""));
}
