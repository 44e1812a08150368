//! The committed corpus, and mutations of it, through every target.
//!
//! `COFFER_TEST_SEED` repeats the mutations of a run. `COFFER_FUZZ_INPUT=file COFFER_FUZZ_TARGET=name` runs one input.

use std::{
    collections::BTreeSet,
    panic::catch_unwind,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use coffer_fuzz_targets::{TARGETS, Target};
use coffer_testkit::seeds;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

/// Mutations of one target.
const MUTATIONS: u32 = 2000;
/// One input may take this long: on a machine that is busy with other tests too.
const SLOW: Duration = Duration::from_secs(20);

fn corpus(target: &Target) -> Vec<(PathBuf, Vec<u8>)> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../corpus").join(target.name);
    let mut files: Vec<_> = std::fs::read_dir(&dir)
        .unwrap_or_else(|error| panic!("{}: {error}", dir.display()))
        .map(|entry| entry.unwrap().path())
        .collect();
    files.sort();
    files.into_iter().map(|path| (path.clone(), std::fs::read(path).unwrap())).collect()
}

/// Some changes of bytes: flips, cuts, copies, and numbers at their bounds.
fn mutate(rng: &mut ChaCha8Rng, bytes: &mut Vec<u8>, other: &[u8]) {
    for _ in 0..rng.random_range(1..4) {
        if bytes.is_empty() {
            bytes.extend_from_slice(other);
            continue;
        }
        let at = rng.random_range(0..bytes.len());
        match rng.random_range(0..8) {
            0 => bytes[at] ^= 1 << rng.random_range(0..8),
            1 => bytes[at] = [0, 1, 0x7f, 0x80, 0xff][rng.random_range(0..5)],
            2 => bytes.truncate(at),
            3 => drop(bytes.remove(at)),
            4 => bytes.insert(at, rng.random()),
            5 => {
                let end = rng.random_range(at..=bytes.len());
                let piece = bytes[at..end].to_vec();
                let to = rng.random_range(0..=bytes.len());
                bytes.splice(to..to, piece);
            }
            6 => {
                let number = [0u32, 1, u32::MAX, i32::MAX as u32, 1 << 31, 1 << 24][rng.random_range(0..6)];
                let end = (at + 4).min(bytes.len());
                bytes[at..end].copy_from_slice(&number.to_le_bytes()[..end - at]);
            }
            _ => {
                let from = rng.random_range(0..=other.len());
                bytes.truncate(at);
                bytes.extend_from_slice(&other[from..]);
            }
        }
    }
    bytes.truncate(64 << 10);
}

fn run(target: &Target, what: &str, bytes: &[u8]) {
    let began = Instant::now();
    let run = target.run;
    if catch_unwind(|| run(bytes)).is_err() {
        let name = format!("coffer-fuzz-{}-{}", target.name, std::process::id());
        let path = std::env::temp_dir().join(name);
        std::fs::write(&path, bytes).unwrap();
        panic!("{}: {what} panics; the input is in {}", target.name, path.display());
    }
    assert!(began.elapsed() < SLOW, "{}: {what} took {:?}", target.name, began.elapsed());
}

fn replay(name: &str) {
    let target = TARGETS.iter().find(|target| target.name == name).unwrap();
    if let Ok(path) = std::env::var("COFFER_FUZZ_INPUT") {
        if std::env::var("COFFER_FUZZ_TARGET").as_deref() == Ok(name) {
            run(target, &path, &std::fs::read(&path).unwrap());
        }
        return;
    }
    let seed = seeds::seed();
    let corpus = corpus(target);
    assert!(corpus.len() >= 5, "{name} has a corpus");
    for (path, bytes) in &corpus {
        run(target, &path.display().to_string(), bytes);
    }
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    for number in 0..MUTATIONS {
        let mut bytes = corpus[rng.random_range(0..corpus.len())].1.clone();
        let other = &corpus[rng.random_range(0..corpus.len())].1;
        mutate(&mut rng, &mut bytes, other);
        run(target, &format!("mutation {number} of COFFER_TEST_SEED={seed}"), &bytes);
    }
}

macro_rules! replays {
    ($($name:ident),* $(,)?) => {
        $(#[test] fn $name() { replay(stringify!($name)); })*

        #[test]
        fn every_target_is_replayed_and_has_a_program() {
            let replayed = BTreeSet::from([$(stringify!($name)),*]);
            let targets: BTreeSet<_> = TARGETS.iter().map(|target| target.name).collect();
            assert_eq!(replayed, targets);
            let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fuzz_targets");
            for target in TARGETS {
                let text = std::fs::read_to_string(dir.join(format!("{}.rs", target.name))).unwrap();
                assert!(text.contains(&format!("\"{}\"", target.name)), "{text}");
            }
        }
    };
}

replays!(
    configuration,
    document,
    edn,
    filter,
    grpc,
    internal,
    keystore,
    sealed_block,
    sealed_stream,
    update,
    wire_connection,
    wire_message,
);

#[test]
fn what_panics_is_kept_and_told() {
    let target = Target { name: "made-up", run: |bytes| assert!(!bytes.contains(&7), "a seven") };
    run(&target, "without", b"abc");
    let payload = catch_unwind(|| run(&target, "with", &[1, 7])).unwrap_err();
    let text = payload.downcast_ref::<String>().unwrap();
    let path = text.split("is in ").nth(1).unwrap();
    assert_eq!(std::fs::read(path).unwrap(), [1, 7]);
    std::fs::remove_file(path).unwrap();
}
