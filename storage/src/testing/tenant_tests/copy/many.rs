//! The syncs that many small databases cost a new member, and power failures at the few syncs that remain.

use coffer_keyring::{DatabaseId, KeyOwner};
use coffer_testkit::SimDisk;

use super::{RECEIVER, Set};
use crate::{StorageError, Thresholds, testing::tenant_tests::travel::view};

/// Enough databases that the fixed syncs of a copy don't decide the result.
const MANY: u64 = 150;

impl Set {
    /// A set with `count` further small databases, which are all closed. Each tenth of them belongs to no tenant.
    fn with_small_databases(count: u64, thresholds: Thresholds) -> Self {
        let mut set = Self::new(1, 1);
        for number in 1..=count {
            let name = format!("{}_{number}", if number % 10 == 0 { "plain" } else { "acme" });
            set.create(&name);
            set.insert(set.databases[&name]);
        }
        set.thresholds = thresholds;
        for member in [1, 2] {
            set.node(member).engine.databases().checkpoint().unwrap();
        }
        (1..=3).for_each(|member| set.lose_power(member));
        set
    }

    fn disk(&self, member: u64) -> SimDisk {
        self.members[&member].1.clone()
    }

    /// Runs `work`, and returns the syncs of all members for each database.
    fn syncs_per_database(&mut self, what: &str, work: impl FnOnce(&mut Self)) -> f64 {
        let syncs = |set: &Self| set.members.values().map(|(_, disk)| disk.sync_count()).sum::<u64>();
        let before = syncs(self);
        work(self);
        let average = (syncs(self) - before) as f64 / self.databases.len() as f64;
        println!("{what}: {average:.2} syncs for each of {} databases", self.databases.len());
        average
    }

    fn tenant_databases(&self) -> Vec<DatabaseId> {
        let ids = self.databases.values().copied().map(DatabaseId);
        ids.filter(|id| self.node(1).keyring.tenant_of(*id).is_some()).collect()
    }

    /// Gives the receiver the tenant's key, and runs its background work until the keys that came with the copy are destroyed.
    fn change_keys(&self) -> Result<(), StorageError> {
        let node = self.node(RECEIVER);
        self.owner.grant(node);
        for _ in 0..20 {
            if node.engine.databases().take_checkpoint_request() {
                node.engine.databases().checkpoint()?;
            }
            node.engine.keys().rewrite_databases()?;
            if node.keyring.rotating_databases().is_empty() {
                return Ok(());
            }
        }
        Err(StorageError::Busy("the old keys are still needed"))
    }

    /// Checks that the receiver has no key of a tenant's database that another member has too.
    fn check_own_keys(&self) {
        for owner in self.tenant_databases().into_iter().map(KeyOwner::Database) {
            let key = |member| *self.node(member).keyring.current(owner).unwrap().bytes();
            assert!(key(RECEIVER) != key(1) && key(RECEIVER) != key(2));
            assert_eq!(self.node(RECEIVER).keyring.versions(owner).len(), 1);
        }
    }

    fn replace_receiver(&mut self, disk: SimDisk) {
        self.members.remove(&RECEIVER).unwrap().0.crash();
        self.start(RECEIVER, disk);
    }
}

/// The thresholds that decide the syncs are those of a real member.
fn real_thresholds() -> Thresholds {
    let Thresholds { copy_chunk_bytes, batched_databases, reencrypted_bytes, .. } = Thresholds::default();
    Thresholds { copy_chunk_bytes, batched_databases, reencrypted_bytes, ..Thresholds::SMALL }
}

#[test]
fn closed_databases_are_copied_and_get_new_keys_with_few_syncs_and_without_being_opened() {
    let mut set = Set::with_small_databases(MANY, real_thresholds());
    let open_count = |set: &Set, member| set.node(member).engine.databases().open_count();
    let open_on_sender = open_count(&set, 1);
    assert!(set.syncs_per_database("images", |set| drop(view(set.node(1)).with_images().unwrap())) < 0.1);
    assert!(set.syncs_per_database("copy", |set| assert!(set.attempt(1, usize::MAX))) <= 2.0);
    assert!(set.syncs_per_database("new keys", |set| set.change_keys().unwrap()) <= 3.0);
    assert_eq!((open_count(&set, 1), open_count(&set, RECEIVER)), (open_on_sender, 1));
    assert!(!set.has_file(RECEIVER, "reencrypted"));
    set.check_own_keys();
    set.check_no_plain_text();
    set.check_identical();
}

#[test]
fn databases_with_unflushed_writes_are_copied_and_get_new_keys_with_few_syncs() {
    let mut set = Set::with_small_databases(MANY, real_thresholds().as_with_many_databases());
    set.tenant_databases().into_iter().for_each(|id| set.insert(id.0));
    // Member 1 has the new writes in its memtables, and member 2 in the backlogs of closed databases.
    for leader in [1, 2] {
        set.replace_receiver(SimDisk::new(1 << 30));
        assert!(set.syncs_per_database("copy", |set| assert!(set.attempt(leader, usize::MAX))) <= 2.0);
        // A start moves the log to the end of the copy, as Raft would have done before the next checkpoint.
        set.lose_power(RECEIVER);
        assert!(set.syncs_per_database("backlogs and new keys", |set| set.change_keys().unwrap()) <= 15.0);
        set.check_own_keys();
        set.check_identical();
    }
    assert!(set.node(2).engine.databases().open_count() < 5);
}

#[test]
fn a_copy_of_small_databases_survives_a_power_failure_at_any_sync() {
    let mut set = Set::with_small_databases(2, Thresholds { copy_chunk_bytes: 4 << 10, ..Thresholds::SMALL });
    for number in 0.. {
        set.replace_receiver(SimDisk::new(1 << 30));
        let disk = set.disk(RECEIVER);
        disk.cut_power_at_sync(disk.sync_count() + number / 2, number % 2 == 1);
        set.attempt(1, usize::MAX);
        let was_cut = disk.is_off();
        set.lose_power(RECEIVER);
        if set.node(RECEIVER).engine.databases().applied().is_none() {
            assert!(set.attempt(1, usize::MAX), "{number}");
        }
        set.check_identical();
        if !was_cut {
            return assert!(number > 20, "only {number} cuts");
        }
    }
}

#[test]
fn a_change_of_keys_survives_a_power_failure_at_any_sync() {
    let mut set = Set::with_small_databases(2, Thresholds::SMALL);
    assert!(set.attempt(1, usize::MAX));
    let copied = set.disk(RECEIVER);
    for number in 0.. {
        set.replace_receiver(copied.power_loss(0));
        let disk = set.disk(RECEIVER);
        // Twice before and twice after each sync, because a power failure keeps a random part of the unsynced changes.
        disk.cut_power_at_sync(disk.sync_count() + number / 4, number % 2 == 1);
        let changed = set.change_keys();
        let was_cut = disk.is_off();
        assert!(changed.is_ok() || was_cut, "{changed:?}");
        set.lose_power(RECEIVER);
        set.change_keys().unwrap();
        set.check_own_keys();
        set.check_identical();
        if !was_cut {
            return assert!(number > 20, "only {number} cuts");
        }
    }
}
