//! Runs seeds on all processors.

use std::{
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
    thread,
    time::{Duration, Instant},
};

use coffer_testkit::simulation::{Failure, Simulation, Stats};
use parking_lot::Mutex;

use super::SimulationReport;

/// Stop after this many failures: more seeds would show nothing new.
const ENOUGH_FAILURES: usize = 20;

struct Progress {
    seeds: Range<u64>,
    run: u64,
    stats: Stats,
    failures: Vec<Failure>,
}

/// Runs `simulation` over `seeds`; starts no further seed after `limit`, or after twenty failures.
#[must_use]
pub fn run_simulation(simulation: &Simulation, seeds: Range<u64>, limit: Duration) -> SimulationReport {
    let began = Instant::now();
    let wanted = seeds.end.saturating_sub(seeds.start);
    let progress = Progress { seeds, run: 0, stats: Stats::default(), failures: Vec::new() };
    let progress = Mutex::new(progress);
    let next = || {
        let mut progress = progress.lock();
        let ended = began.elapsed() >= limit || progress.failures.len() >= ENOUGH_FAILURES;
        if ended { None } else { progress.seeds.next() }
    };
    let work = || {
        while let Some(seed) = next() {
            let outcome = one(simulation, seed);
            let mut progress = progress.lock();
            progress.run += 1;
            match outcome {
                Ok(stats) => progress.stats.merge(&stats),
                Err(failure) => progress.failures.push(failure),
            }
        }
    };
    thread::scope(|scope| {
        // Simulations of storage mostly wait for the threads of their databases.
        let threads = 4 * thread::available_parallelism().map_or(1, usize::from);
        for _ in 1..threads {
            scope.spawn(work);
        }
        work();
    });
    let mut progress = progress.into_inner();
    progress.failures.sort_by_key(|failure| failure.seed);
    SimulationReport {
        name: simulation.name.to_owned(),
        seeds_run: progress.run,
        seeds_wanted: wanted,
        took: began.elapsed(),
        stats: progress.stats,
        failures: progress.failures,
    }
}

/// Runs one seed; a panic is a failure too.
fn one(simulation: &Simulation, seed: u64) -> Result<Stats, Failure> {
    catch_unwind(AssertUnwindSafe(|| (simulation.run)(seed))).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("without a message");
        Err(Failure { seed, what: format!("it panicked: {text}"), trace: Vec::new() })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn simulation(run: fn(u64) -> Result<Stats, Failure>) -> Simulation {
        Simulation { name: "made-up", summary: "", run }
    }

    fn odd(seed: u64) -> Result<Stats, Failure> {
        let mut stats = Stats::default();
        stats.count("even");
        match seed % 10 {
            3 => Err(Failure { seed, what: "it is a three".to_owned(), trace: vec!["a step".to_owned()] }),
            7 => panic!("it is a seven"),
            _ => Ok(stats),
        }
    }

    #[test]
    fn every_seed_is_run_and_those_that_fail_are_told_with_the_command_that_repeats_them() {
        let report = run_simulation(&simulation(odd), 0..20, Duration::MAX);
        assert_eq!((report.seeds_run, report.seeds_wanted, report.stats.get("even")), (20, 20, 16));
        let failed: Vec<_> = report.failures.iter().map(|failure| failure.seed).collect();
        assert_eq!(failed, [3, 7, 13, 17]);
        assert!(!report.passed());
        let text = report.to_string();
        for part in
            ["a step", "it is a three", "it panicked: it is a seven", "simulate made-up --seeds 17..18"]
        {
            assert!(text.contains(part), "{part} in {text}");
        }
    }

    #[test]
    fn it_ends_at_its_limit_and_after_enough_failures() {
        let ended = run_simulation(&simulation(odd), 0..u64::MAX, Duration::ZERO);
        assert!(ended.seeds_run == 0 && !ended.passed(), "{ended}");
        let broken = run_simulation(&simulation(odd), 0..u64::MAX, Duration::MAX);
        assert!((ENOUGH_FAILURES..ENOUGH_FAILURES + 64).contains(&broken.failures.len()));
    }
}
