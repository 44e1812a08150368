//! Reproducible seeds: every random test prints its seed, and accepts one in [`SEED_VARIABLE`]. Without it, seeds are
//! fixed, so that a change is never refused for what it didn't cause; [`RANDOM_VARIABLE`] draws new ones.

use std::ops::Range;

use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

/// The environment variable with the seed for tests.
pub const SEED_VARIABLE: &str = "COFFER_TEST_SEED";

/// If this environment variable is set, tests draw new seeds.
pub const RANDOM_VARIABLE: &str = "COFFER_RANDOM_SEEDS";

/// The first seed of a test that is given none.
fn first() -> u64 {
    if std::env::var_os(RANDOM_VARIABLE).is_some() { rand::random_range(0..1 << 40) } else { 1 }
}

/// The seed in the environment, if set.
///
/// # Panics
/// If it is not a 64-bit number.
#[must_use]
pub fn given() -> Option<u64> {
    let text = std::env::var(SEED_VARIABLE).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{SEED_VARIABLE}={text} is not a number of 64 bits")))
}

/// The seed of a random test: the one in the environment, or the first. Prints it, for the case that the test fails.
///
/// # Panics
/// As [`given`].
#[must_use]
pub fn seed() -> u64 {
    let seed = given().unwrap_or_else(first);
    eprintln!("repeat with {SEED_VARIABLE}={seed}");
    seed
}

/// A random generator with the seed of [`seed`].
///
/// # Panics
/// As [`given`].
#[must_use]
pub fn seeded() -> ChaCha8Rng {
    ChaCha8Rng::seed_from_u64(seed())
}

/// The seeds of a test with several runs: the one in the environment, or the first `count`.
///
/// # Panics
/// As [`given`].
#[must_use]
pub fn several(count: u64) -> Range<u64> {
    let (start, count) = given().map_or_else(|| (first(), count), |seed| (seed, 1));
    start..start.saturating_add(count)
}

/// Runs a test with each of [`several`] seeds, and prints them.
///
/// # Panics
/// As [`given`], and if `run` panics.
pub fn each(count: u64, mut run: impl FnMut(u64)) {
    for seed in several(count) {
        eprintln!("repeat with {SEED_VARIABLE}={seed}");
        run(seed);
    }
}
