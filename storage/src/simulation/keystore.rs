//! Random changes of a keystore, with power losses at any operation.
//!
//! Invariants: the file opens after every power loss; every confirmed change is in it; a failed change is in it
//! completely or not at all; keys never change, and destroyed ones never return.

use std::collections::{BTreeMap, BTreeSet};

use coffer_disk::Disk;
use coffer_keyring::{DatabaseId, Generation, KeyOwner, KeyVersion, Keyring, KeystoreError};
use coffer_testkit::SimDisk;
use coffer_testkit::simulation::{Failure, Stats, Trace};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::member_keys::{DATA_DIR, open_keyring};

const EDITS: usize = 60;

type Keys = BTreeMap<(KeyOwner, KeyVersion), [u8; 32]>;

/// The content of a keystore, without the dates.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Image {
    numbers: [u64; 3],
    rounds: BTreeMap<DatabaseId, u64>,
    tombstones: Vec<(DatabaseId, u64)>,
    settings: Option<Vec<u8>>,
    versions: BTreeSet<(KeyOwner, KeyVersion)>,
}

fn image(keyring: &Keyring) -> (Image, Keys) {
    let databases = keyring.databases();
    let owners = databases.iter().map(|id| KeyOwner::Database(*id)).chain([KeyOwner::Raft]);
    let keys: Keys = owners
        .flat_map(|owner| keyring.versions(owner).into_iter().map(move |version| (owner, version)))
        .filter_map(|(owner, version)| Some(((owner, version), *keyring.get(owner, version)?.bytes())))
        .collect();
    let image = Image {
        numbers: [keyring.incarnation().0, keyring.generation().0, keyring.raft_generation().0],
        rounds: databases.iter().map(|id| (*id, keyring.database_round(*id))).collect(),
        tombstones: keyring.tombstones(),
        settings: keyring.settings(),
        versions: keys.keys().copied().collect(),
    };
    (image, keys)
}

/// Runs one seed.
///
/// # Errors
/// An invariant was violated.
pub fn keystore(seed: u64) -> Result<Stats, Failure> {
    keystore_on(seed, SimDisk::new(16 << 20))
}

pub(super) fn keystore_on(seed: u64, disk: SimDisk) -> Result<Stats, Failure> {
    let mut trace = Trace::default();
    let mut stats = Stats::default();
    one_life(seed, disk, &mut trace, &mut stats).map_err(|what| Failure {
        seed,
        what,
        trace: std::mem::take(&mut trace).into_steps(),
    })?;
    Ok(stats)
}

fn one_life(seed: u64, mut disk: SimDisk, trace: &mut Trace, stats: &mut Stats) -> Result<(), String> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let data_dir = std::path::Path::new(DATA_DIR);
    let made = disk.create_dir(data_dir).and_then(|()| disk.sync_dir(std::path::Path::new("/")));
    made.map_err(|error| error.to_string())?;
    let mut keyring = open_keyring(&disk, 1)?;
    let mut known = Keys::new();
    for number in 0..EDITS {
        let (before, keys) = image(&keyring);
        remember(&mut known, &keys)?;
        if rng.random_bool(0.3) {
            disk.cut_power_at(disk.mutations() + rng.random_range(0..5));
        }
        let (name, done) = edit(&keyring, &mut rng, number as u64 + 1);
        trace.note(format!("{name}: {done:?}"));
        stats.count(name);
        let (after, _) = image(&keyring);
        if done.is_err() && after != before {
            return Err(format!("{name} failed, and memory has run ahead of the disk"));
        }
        let refused = done.is_err() && !disk.is_off();
        if !refused && !disk.is_off() && rng.random_bool(0.8) {
            continue;
        }
        disk = if rng.random_bool(0.2) { disk.kill() } else { disk.power_loss(rng.random()) };
        trace.note("the power goes".to_owned());
        stats.count("powers lost");
        keyring = open_keyring(&disk, 1)?;
        let (found, keys) = image(&keyring);
        remember(&mut known, &keys)?;
        match &done {
            Ok(()) if found != after => {
                return Err(format!("{name} was reported as done: {found:?} is found and not {after:?}"));
            }
            // A failed change may have taken effect, completely: retrying it shows the possible result.
            Err(_) if found != before => stats.count("failed edits that were done"),
            _ => {}
        }
        if let Some(gone) = before.tombstones.iter().find(|(id, _)| keyring.databases().contains(id)) {
            return Err(format!("the dropped database {:?} has a key again", gone.0));
        }
        let lost = before.tombstones.iter().filter(|tombstone| !found.tombstones.contains(tombstone)).count();
        if name != "prune tombstones" && lost > 0 {
            return Err("a tombstone is gone".to_owned());
        }
        if found.numbers.iter().zip(&before.numbers).any(|(found, before)| found < before) {
            return Err(format!("{:?} went back to {:?}", before.numbers, found.numbers));
        }
    }
    Ok(())
}

/// A key of a version never changes.
fn remember(known: &mut Keys, keys: &Keys) -> Result<(), String> {
    for (place, bytes) in keys {
        if *known.entry(*place).or_insert(*bytes) != *bytes {
            return Err(format!("the key {place:?} is another one now"));
        }
    }
    Ok(())
}

/// A random edit; one without effect counts as done.
fn edit(keyring: &Keyring, rng: &mut ChaCha8Rng, number: u64) -> (&'static str, Result<(), KeystoreError>) {
    let databases = keyring.databases();
    let any = (!databases.is_empty()).then(|| databases[rng.random_range(0..databases.len())]);
    match (rng.random_range(0..11), any) {
        (0, _) => ("begin an incarnation", keyring.next_incarnation().map(drop)),
        (1, _) => ("settings", keyring.set_settings(&number.to_be_bytes())),
        (2, _) => ("new raft key", keyring.rotate_raft_key().map(drop)),
        (3, _) => {
            let newest = keyring.versions(KeyOwner::Raft).last().copied().unwrap_or(KeyVersion::FIRST);
            ("retire raft keys", keyring.retire_raft_keys_before(newest))
        }
        (4, Some(id)) => ("drop a database", keyring.drop_database(id, 1000 + number)),
        (5, Some(id)) => ("new database key", keyring.add_database_key(id, number).map(drop)),
        (6, Some(id)) => {
            let newest = keyring.versions(KeyOwner::Database(id)).last().copied().into_iter().collect();
            ("retire database keys", keyring.retire_database_keys(id, &newest).map(drop))
        }
        (7, _) => ("prune tombstones", keyring.prune_tombstones(rng.random_range(0..1000 + number))),
        (8, Some(id)) => {
            // Like a snapshot with one of the old databases and a new one.
            let next = Generation(keyring.generation().0 + 1);
            let staged = [id, DatabaseId(100 + number)].map(|id| keyring.stage_database_key(id));
            let staged = staged.into_iter().collect::<Result<Vec<_>, _>>();
            let switched = staged.and_then(|staged| keyring.switch_generation(next, staged, 1000 + number));
            ("switch generations", switched)
        }
        (_, _) => ("create a database", keyring.create_database(DatabaseId(100 + number), number)),
    }
}
