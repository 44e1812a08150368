//! Copies to a new member, beside writes, drops and conversions, and through power failures and changes of leader.

mod many;

use std::assert_matches;
use std::{collections::BTreeMap, path::Path, sync::Arc};

use bson::{Binary, doc, spec::BinarySubtype};
use coffer_keyring::{ClusterId, DatabaseId, KeyOwner, MemberId};
use coffer_proto::internal::v1::{
    ConvertDatabase, CopyAnswer, CopyChunk, ReadExportRequest, RecordVote, TenantRecord, command::Action,
    copy_step::Step,
};
use coffer_testkit::{SimDisk, seeds};
use futures::executor::block_on;
use openraft::{EntryPayload, storage::RaftLogStorage};
use rand::{RngExt, SeedableRng, seq::IteratorRandom};
use rand_chacha::ChaCha8Rng;

use super::{ACME, MARKER, Owner, put, record, replicate, revoke};
use crate::{
    CopyLink, CopyReceiver, CopySender, SnapshotSource, StorageError, StorageOptions, Thresholds,
    engine::{ADMIN, database_dir},
    raft_types::Vote,
    read_export,
    snapshot::{install, remove_overtaken_copy, reseal_copy},
    testing::{
        TestNode,
        commands::{code, create_database, delete, drop_database, insert, update},
    },
};

/// Member 1 takes the writes, and member 2 follows it. Either can send to member 3.
const RECEIVER: u64 = 3;

struct Set {
    // Before the members, so that it is dropped first.
    receiver: Option<CopyReceiver>,
    members: BTreeMap<u64, (TestNode, SimDisk)>,
    owner: Owner,
    cluster: ClusterId,
    databases: BTreeMap<String, u64>,
    random: ChaCha8Rng,
    /// The link breaks after so many steps.
    steps_left: usize,
    /// The chance of a random change after each step.
    churn: f64,
    chunk_bytes: usize,
    relayed_chunks: usize,
    /// The thresholds with which members start.
    thresholds: Thresholds,
    _dir: tempfile::TempDir,
}

impl Set {
    fn new(seed: u64, documents: usize) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut set = Self {
            receiver: None,
            members: BTreeMap::new(),
            owner: Owner::new(dir.path()),
            cluster: ClusterId::generate(),
            databases: BTreeMap::new(),
            random: ChaCha8Rng::seed_from_u64(seed),
            steps_left: 0,
            churn: 0.0,
            chunk_bytes: 0,
            relayed_chunks: 0,
            thresholds: Thresholds::SMALL,
            _dir: dir,
        };
        (1..=3).for_each(|id| set.start(id, SimDisk::new(1 << 30)));
        let first = &mut set.members.get_mut(&1).unwrap().0;
        let blank = first.append(EntryPayload::Blank);
        first.engine.applier().apply(&blank).unwrap();
        set.create("plain");
        set.create("acme_earlier");
        set.run(put(&TenantRecord { is_converting: true, ..record(ACME.0, "acme", &["acme_*"]) }));
        set.create("acme_shop");
        for name in ["plain", "acme_shop"] {
            (0..documents).for_each(|_| set.insert(set.databases[name]));
        }
        set.insert(set.databases["acme_earlier"]);
        set
    }

    fn node(&self, id: u64) -> &TestNode {
        &self.members[&id].0
    }

    fn start(&mut self, id: u64, disk: SimDisk) {
        let shared = Arc::new(disk.clone());
        let path = Path::new("/m/keyring/keystore.json");
        let keyring =
            block_on(self.owner.service.keyring(path, self.cluster.clone(), MemberId(id), shared.clone()));
        let options = StorageOptions {
            disk: shared,
            max_replay_bytes: 4 << 10,
            thresholds: self.thresholds,
            ..StorageOptions::small("/m")
        };
        let node = TestNode::try_open_with(options, keyring.unwrap()).unwrap();
        if id != RECEIVER {
            self.owner.grant(&node);
        }
        self.members.insert(id, (node, disk));
    }

    fn lose_power(&mut self, id: u64) {
        let (mut node, disk) = self.members.remove(&id).unwrap();
        if id != RECEIVER {
            node.commit();
        }
        let after = disk.power_loss(self.random.random());
        node.crash();
        self.start(id, after);
    }

    fn run(&mut self, action: Action) -> u64 {
        let mut members = self.members.values_mut().map(|(node, _)| node);
        let leader = members.next().unwrap();
        let result = leader.run(action);
        assert_eq!(code(&result), 0);
        replicate(leader, members.next().unwrap());
        result.database_id
    }

    fn create(&mut self, name: &str) {
        let id = self.run(create_database(name));
        self.databases.insert(name.to_owned(), id);
    }

    fn drop_database(&mut self, name: &str) {
        let id = self.databases.remove(name).unwrap();
        self.run(drop_database(name, id));
    }

    fn insert(&mut self, database: u64) {
        let noise =
            Binary { subtype: BinarySubtype::Generic, bytes: self.random.random::<[u8; 600]>().to_vec() };
        let number = self.node(1).next_id().index as i64;
        self.run(insert(
            database,
            "c",
            &[doc! { "_id": format!("{MARKER}{number}"), "group": number % 20, "noise": noise }],
        ));
    }

    fn change(&mut self) {
        let (name, id) = self.databases.clone().into_iter().choose(&mut self.random).unwrap();
        let group = doc! { "group": self.random.random_range(0..20_i64) };
        let index = self.node(1).next_id().index;
        match self.random.random_range(0..24) {
            0 => self.create(&format!("plain_{index}")),
            1 => self.create(&format!("acme_{index}")),
            2 if self.databases.len() > 3 => self.drop_database(&name),
            3..6 if name == "acme_earlier" && self.node(1).keyring.tenant_of(DatabaseId(id)).is_none() => {
                self.run(Action::ConvertDatabase(ConvertDatabase {
                    name,
                    database_id: id,
                    tenant_id: ACME.0,
                    time_ms: 0,
                }));
            }
            6 => revoke(self.node(2)),
            7 => self.owner.grant(self.node(2)),
            8 => {
                (1..=2).for_each(|member| assert!(self.node(member).engine.databases().checkpoint().unwrap()))
            }
            9 => _ = self.node(1).engine.databases().close_idle(DatabaseId(id)).unwrap(),
            10 => _ = self.run(Action::Delete(delete(id, "c", group))),
            11..16 => _ = self.run(Action::Update(update(id, "c", group, doc! { "$inc": { "n": 1 } }))),
            _ => self.insert(id),
        }
    }

    /// Returns whether the copy was installed.
    fn attempt(&mut self, leader: u64, steps: usize) -> bool {
        self.steps_left = steps;
        let engine = self.node(leader).engine.clone();
        let result = self.call(Step::Start(RecordVote::default())).and_then(|first| {
            let mut sender = CopySender::begin(&engine, RECEIVER, None, &first.state.unwrap(), self)?;
            sender.send_databases(self)?;
            sender.finish(self, &Vote::new_committed(9, leader))
        });
        self.receiver = None;
        assert_matches!(result, Ok(_) | Err(StorageError::Cancelled | StorageError::Busy(_)));
        result.is_ok()
    }

    fn receive(&mut self, step: Step) -> Result<CopyAnswer, StorageError> {
        let engine = self.node(RECEIVER).engine.clone();
        let receiver = self.receiver.take().map_or_else(|| CopyReceiver::open(&engine), Ok)?;
        let Step::Finish(header) = step else { return self.receiver.insert(receiver).take(step) };
        let (_, snapshot) = receiver.finish(&header)?;
        let SnapshotSource::Staged(staged) = &snapshot.snapshot else { panic!("it was received") };
        install(&engine, &snapshot.meta, staged).map(|()| CopyAnswer::default())
    }

    /// Restarts the receiver, gives it the rest of the log, and compares every key and value.
    fn check_identical(&mut self) {
        self.lose_power(RECEIVER);
        let (mut node, disk) = self.members.remove(&RECEIVER).unwrap();
        replicate(self.node(1), &mut node);
        self.owner.grant(&node);
        assert_eq!(node.keyring.databases(), self.node(1).keyring.databases());
        for id in self.databases.values().copied().map(DatabaseId).chain([ADMIN]) {
            let content = |node: &TestNode| {
                let instance = node.engine.databases().instance(id).unwrap();
                Vec::from_iter(instance.db().iterator(rocksdb::IteratorMode::Start).map(Result::unwrap))
            };
            assert!(content(&node) == content(self.node(1)), "database {id} differs");
        }
        let databases = node.engine.databases();
        databases.slots().iter().for_each(|slot| databases.flush(slot).unwrap());
        databases.checkpoint().unwrap();
        self.members.insert(RECEIVER, (node, disk));
        assert!(!self.has_file(RECEIVER, "RECORD") && !self.has_file(RECEIVER, "BACKLOG"));
    }

    fn has_file(&self, member: u64, part: &str) -> bool {
        self.members[&member].1.files().iter().any(|path| path.to_string_lossy().contains(part))
    }

    fn check_no_plain_text(&self) {
        for (_, disk) in self.members.values() {
            for path in disk.files() {
                let bytes = disk.read_file(&path).unwrap_or_default();
                assert!(
                    !bytes.windows(MARKER.len()).any(|part| part == MARKER.as_bytes()),
                    "{}",
                    path.display()
                );
            }
        }
    }
}

impl CopyLink for Set {
    fn send(&mut self, step: Step) -> Result<(), StorageError> {
        self.call(step).map(drop)
    }

    fn call(&mut self, step: Step) -> Result<CopyAnswer, StorageError> {
        self.steps_left = self.steps_left.checked_sub(1).ok_or(StorageError::Cancelled)?;
        if let Step::Chunk(chunk) = &step {
            self.chunk_bytes += chunk.packed.len();
        }
        if self.random.random_bool(self.churn) {
            self.change();
        }
        self.receive(step).map_err(|error| {
            assert!(self.members[&RECEIVER].1.is_off(), "{error}");
            StorageError::Cancelled
        })
    }

    fn read_export(
        &mut self,
        source: u64,
        request: ReadExportRequest,
    ) -> Result<Option<Vec<CopyChunk>>, StorageError> {
        let chunks = read_export(&self.node(source).engine, &request)?;
        self.relayed_chunks += chunks.len();
        Ok(Some(chunks))
    }
}

/// The size of the chunks of a copy that nothing interrupts.
fn whole_bytes(documents: usize) -> usize {
    let mut set = Set::new(1, documents);
    assert!(set.attempt(1, usize::MAX));
    set.chunk_bytes
}

#[test]
fn a_copy_is_exact_whatever_happens_meanwhile() {
    for seed in seeds::several(24) {
        println!("COFFER_TEST_SEED={seed}");
        let mut set = Set::new(seed, 30);
        if seed % 2 == 1 {
            set.thresholds = set.thresholds.as_with_many_databases();
            (1..=3).for_each(|member| set.lose_power(member));
        }
        set.churn = 0.4;
        for attempt in 0.. {
            assert!(attempt < 200, "the copy makes no progress");
            let disk = set.members[&RECEIVER].1.clone();
            disk.cut_power_at(disk.mutations() + set.random.random_range(1..400 + 40 * attempt));
            let leader = set.random.random_range(1..=2);
            let steps = set.random.random_range(2..40);
            set.attempt(leader, steps);
            set.lose_power(RECEIVER);
            if set.node(RECEIVER).engine.databases().applied().is_some() {
                break;
            }
            if set.random.random_bool(0.3) {
                set.lose_power(leader);
            }
            set.change();
        }
        set.check_identical();
    }
}

#[test]
fn a_copy_continues_within_a_database_after_restarts_and_under_another_leader() {
    let whole = whole_bytes(300);
    let mut set = Set::new(1, 300);
    // Each of these ends within one of the two large databases.
    for leader in [1, 1, 2, 2, 1] {
        assert!(!set.attempt(leader, 50));
        set.check_no_plain_text();
        (1..=3).for_each(|id| set.lose_power(id));
    }
    assert!(set.attempt(2, usize::MAX));
    assert!(set.relayed_chunks > 0 && set.chunk_bytes < whole * 6 / 5, "{} of {whole}", set.chunk_bytes);
    set.check_identical();
    for member in [1, 2, 1, 2] {
        set.node(member).engine.databases().source_snapshots().remove_idle(false).unwrap();
    }
    assert!(!set.has_file(1, "exports") && !set.has_file(2, "exports"));
}

#[test]
fn progress_counts_the_writes_that_were_sent_beside_a_database() {
    let mut set = Set::new(1, 100);
    set.drop_database("acme_shop");
    let left = |set: &Set| {
        let copy = &set.node(1).engine.copies().all()[&RECEIVER];
        copy.total_bytes - copy.copied_bytes
    };
    assert!(!set.attempt(1, 20));
    let left_before = left(&set);
    (0..100).for_each(|_| set.insert(set.databases["plain"]));
    set.node(1).engine.databases().checkpoint().unwrap();
    // In several attempts, because a leader that continues a copy has to count those writes too.
    let sent_before = set.chunk_bytes;
    while set.chunk_bytes == sent_before {
        assert!(!set.attempt(1, 12));
    }
    assert!(left(&set) < left_before * 3 / 2, "{} after {left_before}", left(&set));
}

#[test]
fn a_database_whose_documents_were_replaced_meanwhile_makes_progress_to_its_end() {
    let mut set = Set::new(1, 100);
    set.drop_database("acme_shop");
    assert!(!set.attempt(1, 20));
    for round in 0..4_u8 {
        let noise = Binary { subtype: BinarySubtype::Generic, bytes: vec![round; 600] };
        for group in 0..20_i64 {
            let change = doc! { "$set": { "noise": &noise } };
            set.run(Action::Update(update(set.databases["plain"], "c", doc! { "group": group }, change)));
        }
    }
    let engine = set.node(1).engine.clone();
    engine.databases().checkpoint().unwrap();
    let mut turns_with_chunks = 0;
    while turns_with_chunks < 2 {
        let sent_before = set.chunk_bytes;
        let progressed = engine.copies().all()[&RECEIVER].progressed;
        assert!(!set.attempt(1, 12));
        if set.chunk_bytes > sent_before {
            turns_with_chunks += 1;
            assert!(turns_with_chunks == 1 || engine.copies().all()[&RECEIVER].progressed > progressed);
        }
    }
}

#[test]
fn after_a_purge_only_the_databases_that_were_written_are_sent_again() {
    let whole = whole_bytes(100);
    let mut set = Set::new(1, 100);
    assert!(!set.attempt(1, 90));
    assert!(set.has_file(RECEIVER, &database_dir(DatabaseId(set.databases["acme_shop"]))));
    set.insert(set.databases["acme_earlier"]);
    set.create("later");
    let leader = set.node(1);
    leader.engine.databases().checkpoint().unwrap();
    block_on(leader.log.clone().purge(leader.log.last_log_id().unwrap())).unwrap();
    assert!(set.attempt(1, usize::MAX));
    assert!(set.chunk_bytes < whole * 6 / 5, "{} of {whole}", set.chunk_bytes);
    set.check_identical();
}

#[test]
fn a_leader_that_is_behind_the_copy_sends_its_own_state() {
    let mut set = Set::new(1, 20);
    let plain = set.databases["plain"];
    set.members.get_mut(&1).unwrap().0.run(insert(plain, "c", &[doc! { "_id": 1 }]));
    assert!(!set.attempt(1, 24));
    assert!(set.attempt(2, usize::MAX));
    assert_eq!(set.node(RECEIVER).engine.databases().applied(), set.node(2).engine.databases().applied());
    set.check_identical();
}

#[test]
fn a_drop_deletes_the_export_and_the_half_copy() {
    let mut set = Set::new(1, 100);
    let dir = database_dir(DatabaseId(set.databases["plain"]));
    assert!(!set.attempt(1, 20));
    assert!(set.has_file(1, "exports") && set.has_file(RECEIVER, &dir));
    set.drop_database("plain");
    assert!(!set.has_file(1, "exports"));
    assert!(!set.attempt(1, 2));
    assert!(!set.has_file(RECEIVER, &dir));
}

#[test]
fn a_copy_outlives_a_rotation_of_the_raft_key_and_starts_a_database_over_after_one_of_its_own_key() {
    let mut set = Set::new(1, 100);
    assert!(!set.attempt(1, 20));
    let engine = set.node(RECEIVER).engine.clone();
    engine.keys().request_raft_rotation().unwrap();
    let rewrite = engine.keys().begin_log_rewrite(false).unwrap().unwrap();
    while !(reseal_copy(&engine).unwrap() && engine.keys().step_log_rewrite(&rewrite).unwrap()) {}
    let state = CopyReceiver::open(&engine).unwrap().take(Step::Start(RecordVote::default())).unwrap().state;
    assert_eq!(state.unwrap().databases.len(), 1);
    drop(engine);

    let plain = DatabaseId(set.databases["plain"]);
    set.node(1).engine.keys().rotate_database_key(plain, 1).unwrap();
    while set.node(1).keyring.versions(KeyOwner::Database(plain)).len() > 1 {
        set.node(1).engine.keys().rewrite_databases().unwrap();
    }
    assert!(set.attempt(1, usize::MAX));
    set.check_identical();
}

#[test]
fn a_member_that_gets_the_log_after_all_deletes_its_half_copy() {
    let mut set = Set::new(1, 50);
    assert!(!set.attempt(1, 20));
    remove_overtaken_copy(&set.node(RECEIVER).engine).unwrap();
    assert!(set.has_file(RECEIVER, "RECORD"));
    let (mut node, disk) = set.members.remove(&RECEIVER).unwrap();
    replicate(set.node(1), &mut node);
    remove_overtaken_copy(&node.engine).unwrap();
    assert!(!disk.files().iter().any(|path| path.starts_with(node.engine.databases().next_generation_dir())));
}

#[test]
fn a_member_is_catching_up_until_it_has_applied_the_backlogs_that_it_has_keys_for() {
    let mut set = Set::new(1, 5);
    revoke(set.node(2));
    set.insert(set.databases["acme_shop"]);
    assert!(set.attempt(2, usize::MAX));
    let node = set.node(RECEIVER);
    let tenants = node.engine.tenants();
    let evict = || tenants.evict(super::ACME, std::time::Instant::now());
    assert_eq!(tenants.databases_catching_up(), 1);
    assert!(!evict(), "nothing else would make it apply the backlog");
    revoke(node);
    assert_eq!(tenants.databases_catching_up(), 0);
    assert!(evict());
    assert_eq!(
        tenants.databases_catching_up(),
        0,
        "a revoked tenant must not keep a member from being promoted"
    );
    set.owner.grant(node);
    assert_eq!(tenants.databases_catching_up(), 0);
}
