//! A model-based test of tenants' lives: random steps on whole members, with kills at pause points.
//!
//! After each step, no acknowledged write is missing, no login reads another tenant, and no member's directory and no store yields anything
//! of a tenant whose receipt has cleared that place. A run prints its seed and its steps, which a failed test shows.
//!
//! | module | content |
//! | --- | --- |
//! | `state` | the model |
//! | `steps` | draws the steps that the model allows |
//! | `run` | carries out a step on the replica set and on the model |
//! | `checks` | compares the two |
//! | `data` | the tenants' documents |

mod checks;
mod data;
mod run;
mod state;
mod steps;

use std::process::Command;
use std::time::{Duration, Instant};

use coffer_testkit::{planted, seeds};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use self::run::Run;
use self::steps::Action::{
    self, Attest, CancelErasure, ChangeStore, Damage, Erase, EraseDuringRestore, ForgetStore, Fork,
    OrderErasure, PrepareUniqueIndex, Recover, RecoverFromSnapshot, Remove, ReplaceMember, Restore,
    RestoreWholeSet, Return, SetKey, SignUp, TakeSnapshot, ToggleSuspension, Write,
};
use self::steps::Step;

/// The environment variable with the duration of [`random_lives_keep_all_promises`], in minutes.
const MINUTES_VARIABLE: &str = "COFFER_TEST_MODEL_MINUTES";

/// The seed of the short runs. Its steps reach the states in which the planted bugs show.
const FIXED_SEED: u64 = 3;

/// A seed whose steps recover from one snapshot that is older than an erasure, and from another that is older than a move of the store.
const SNAPSHOTS_SEED: u64 = 10;

// A run draws from one of these lists, in which a repeated action is more likely. Short runs reach deep states only with few actions.
const PLACES: &[Action] = &[
    SignUp,
    SignUp,
    SetKey,
    OrderErasure,
    Erase,
    Erase,
    ReplaceMember,
    ChangeStore,
    ForgetStore,
    Attest,
    Attest,
    RestoreWholeSet,
    RestoreWholeSet,
    Recover,
];
const REMOVALS: &[Action] =
    &[Write, ToggleSuspension, Remove, Remove, Remove, Remove, Return, Return, Return, Return];
const RESTORES: &[Action] =
    &[SignUp, Write, PrepareUniqueIndex, SetKey, ToggleSuspension, Restore, Restore, Restore];
const SNAPSHOTS: &[Action] = &[
    TakeSnapshot,
    TakeSnapshot,
    TakeSnapshot,
    TakeSnapshot,
    SignUp,
    SignUp,
    Write,
    SetKey,
    SetKey,
    Restore,
    Remove,
    Return,
    Erase,
    Erase,
    ReplaceMember,
    ChangeStore,
    Attest,
    Attest,
    RecoverFromSnapshot,
    RecoverFromSnapshot,
    RecoverFromSnapshot,
];
const LAST_RESORTS: &[Action] = &[
    SignUp,
    Write,
    Restore,
    Erase,
    Attest,
    ForgetStore,
    Damage,
    Damage,
    Fork,
    TakeSnapshot,
    RecoverFromSnapshot,
];
const EVERYTHING: &[Action] = &[
    SignUp,
    SignUp,
    SignUp,
    Write,
    Write,
    PrepareUniqueIndex,
    SetKey,
    SetKey,
    ToggleSuspension,
    Restore,
    Restore,
    Restore,
    Remove,
    Remove,
    Return,
    Return,
    Return,
    OrderErasure,
    CancelErasure,
    Erase,
    EraseDuringRestore,
    ReplaceMember,
    ChangeStore,
    ForgetStore,
    Attest,
    Attest,
    RestoreWholeSet,
    Recover,
];

/// Signs up two tenants, and takes `count` steps that `seed` draws from `actions`.
async fn run_steps(seed: u64, actions: &[Action], count: usize) {
    eprintln!("repeat with {}={seed}", seeds::SEED_VARIABLE);
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut run = Box::pin(Run::start()).await;
    for number in 0..2 + count {
        let step = Step::draw(&mut rng, if number < 2 { &[SignUp] } else { actions }, &run.model);
        Box::pin(run.take(&step)).await;
    }
    Box::pin(run.finish()).await;
}

async fn run_fixed_seed(actions: &[Action], count: usize) {
    run_steps(seeds::given().unwrap_or(FIXED_SEED), actions, count).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn promises_hold_while_members_and_stores_change() {
    run_fixed_seed(PLACES, 12).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn promises_hold_through_removals() {
    run_fixed_seed(REMOVALS, 12).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn promises_hold_through_restores() {
    run_fixed_seed(RESTORES, 10).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn promises_hold_through_recoveries_from_snapshots() {
    run_steps(seeds::given().unwrap_or(SNAPSHOTS_SEED), SNAPSHOTS, 14).await;
}

/// Takes each of these `actions` once, in their order, after two sign-ups.
async fn run_in_order(actions: &[Action]) {
    let mut rng = ChaCha8Rng::seed_from_u64(FIXED_SEED);
    let mut run = Box::pin(Run::start()).await;
    for action in [SignUp, SignUp].iter().chain(actions) {
        let step = Step::draw(&mut rng, &[*action], &run.model);
        Box::pin(run.take(&step)).await;
    }
    Box::pin(run.finish()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn promises_hold_through_damage_and_a_fork() {
    run_in_order(&[Damage, Fork, Damage, Write, Restore, Erase]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn promises_hold_through_a_recovery_from_before_a_move_of_the_store() {
    run_in_order(&[TakeSnapshot, ChangeStore, Write, Erase, RecoverFromSnapshot]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn promises_hold_through_all_kinds_of_steps() {
    run_fixed_seed(EVERYTHING, 20).await;
}

/// With a seed in the environment, this repeats the one run of that seed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs for many minutes: make soak"]
async fn random_lives_keep_all_promises() {
    let minutes =
        std::env::var(MINUTES_VARIABLE).map_or(20, |text| text.parse().expect("a number of minutes"));
    let end = Instant::now() + Duration::from_mins(minutes);
    let mixes = [EVERYTHING, PLACES, EVERYTHING, REMOVALS, EVERYTHING, SNAPSHOTS, LAST_RESORTS, RESTORES];
    loop {
        let seed = seeds::given().unwrap_or_else(|| rand::random_range(0..1 << 40));
        run_steps(seed, mixes[seed as usize % mixes.len()], 30).await;
        if seeds::given().is_some() || Instant::now() >= end {
            break;
        }
    }
}

/// Runs a `test` of this module in another process that has the planted `bug`, and checks that the test reports the `violation`.
fn assert_found(bug: &str, test: &str, violation: &str) {
    let mut program = Command::new(std::env::current_exe().unwrap());
    // A short run with another seed need not meet the bug.
    program.env_remove(seeds::SEED_VARIABLE);
    let output = program.args([test, "--nocapture"]).env(planted::VARIABLE, bug).output().unwrap();
    let report = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && report.contains(violation), "{test} does not find {bug}:\n{report}");
}

#[test]
fn a_receipt_that_forgets_the_predecessor_is_found() {
    assert_found(
        "receipt-forgets-predecessor",
        "promises_hold_while_members_and_stores_change",
        checks::FALSE_RECEIPT,
    );
}

#[test]
fn a_write_after_a_removal_is_found() {
    assert_found("write-after-removal", "promises_hold_through_removals", checks::LOST_WRITE);
}

#[test]
fn a_restore_that_fails_on_duplicates_is_found() {
    assert_found("restore-indexes-first", "promises_hold_through_restores", checks::FAILED_RESTORE);
}

#[test]
fn a_recovery_that_ignores_a_move_of_the_store_is_found() {
    let test = "promises_hold_through_a_recovery_from_before_a_move_of_the_store";
    assert_found("recovery-ignores-moved-store", test, checks::LOST_WRITE);
}

#[test]
fn a_comparison_of_ids_across_a_fork_is_found() {
    assert_found(
        "ids-across-forks",
        "promises_hold_through_damage_and_a_fork",
        super::forks::FOREIGN_DATABASE,
    );
}
