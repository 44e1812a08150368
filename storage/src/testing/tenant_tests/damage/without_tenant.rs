//! A database without a tenant is isolated, repaired and given up like a tenant's.

use std::{assert_matches, fs, path::Path, sync::Arc};

use bson::doc;
use coffer_disk::Disk;
use coffer_document::ErrorCode;
use coffer_keyring::{DatabaseId, Keyring, MemberId};
use coffer_proto::internal::v1::Command;
use coffer_testkit::SimDisk;
use openraft::EntryPayload;

use super::{
    super::{
        Owner,
        conversion::{conversion, converting},
        events, hashes, put, refusal, replicate,
        travel::view,
        write,
    },
    files, flip, scrub, stages,
};
use crate::{
    CollectionHash, Features, RepairStage, StorageError, StorageOptions,
    raft_types::{Proposal, wire},
    testing::{
        TestNode,
        commands::{code, create_database, drop_database, insert},
        copies::{send_copy, stage_copy, stage_repair},
        keyring, plain_keyring,
    },
};

const UNDER_REPAIR: Result<Vec<CollectionHash>, i32> = Err(ErrorCode::NotPrimaryOrSecondary.number());

/// A leader and a follower. Both have tables of two databases, which are closed.
struct Pair {
    leader: TestNode,
    follower: TestNode,
    shop: u64,
    other: u64,
}

impl Pair {
    fn new(dir: &Path) -> Self {
        Self::with(dir, keyring)
    }

    fn with(dir: &Path, keyring: fn(&Path, u64) -> Keyring) -> Self {
        let [mut leader, mut follower] = [1, 2].map(|id| open(dir, id, keyring));
        let [shop, other] = ["acme_shop", "other"].map(|name| leader.run(create_database(name)).database_id);
        let padded = Vec::from_iter((100..300).map(|id| doc! { "_id": id, "pad": "x".repeat(1000) }));
        leader.run(insert(shop, "c", &padded));
        write(&mut leader, other, 0);
        replicate(&leader, &mut follower);
        for node in [&leader, &follower] {
            node.engine.databases().checkpoint().unwrap();
            assert!(node.engine.databases().close_idle(DatabaseId(shop)).unwrap());
        }
        Self { leader, follower, shop, other }
    }

    /// Writes to both databases on both members.
    fn write(&mut self, id: i32) {
        write(&mut self.leader, self.shop, id);
        write(&mut self.leader, self.other, id);
        replicate(&self.leader, &mut self.follower);
    }

    fn repair_follower(&self) {
        assert!(stage_repair(&self.leader, &self.follower, self.shop).unwrap().install().unwrap());
    }

    #[track_caller]
    fn assert_equal(&self) {
        for database in [self.shop, self.other] {
            assert_eq!(hashes(&self.follower, database), Ok(hashes(&self.leader, database).unwrap()));
        }
        assert_eq!(events(&self.follower), events(&self.leader));
        assert!(stages(&self.follower).is_empty() && self.follower.log.failed().borrow().is_none());
    }
}

fn open(dir: &Path, id: u64, keyring: fn(&Path, u64) -> Keyring) -> TestNode {
    let options = StorageOptions::small(dir.join(format!("member-{id}")));
    TestNode::try_open_with(options, keyring(dir, id)).unwrap()
}

fn cut_tables(node: &TestNode, database: u64) {
    for path in files(node, database, ".sst") {
        let file = fs::OpenOptions::new().write(true).open(path).unwrap();
        file.set_len(file.metadata().unwrap().len() / 2).unwrap();
    }
}

/// Damages the closed `database`, and lets its repair fail.
fn lose(node: &TestNode, database: u64) {
    cut_tables(node, database);
    assert_eq!(hashes(node, database), UNDER_REPAIR);
    node.engine.repairs().isolate();
    node.engine.repairs().give_up(DatabaseId(database));
}

#[test]
fn writes_wait_in_the_backlog_across_a_restart_and_a_copy_of_the_one_database_repairs_it() {
    for keyring in [keyring, plain_keyring] {
        let dir = tempfile::tempdir().unwrap();
        let mut pair = Pair::with(dir.path(), keyring);
        cut_tables(&pair.follower, pair.shop);
        pair.write(1);
        assert_eq!(hashes(&pair.follower, pair.shop), UNDER_REPAIR);
        assert!(pair.follower.engine.databases().checkpoint().unwrap());
        pair.write(2);
        pair.follower.commit();
        pair.follower.crash();
        pair.follower = open(dir.path(), 2, keyring);
        assert_eq!(hashes(&pair.follower, pair.other), hashes(&pair.leader, pair.other));

        // The copy is ahead of the follower at first, and behind it in the end.
        write(&mut pair.leader, pair.shop, 3);
        let mut repair = stage_repair(&pair.leader, &pair.follower, pair.shop).unwrap();
        assert!(!repair.install().unwrap());
        pair.write(4);
        assert!(repair.install().unwrap());
        drop(repair);
        pair.write(5);
        pair.assert_equal();
        assert_eq!(pair.follower.keyring.generation().0, 1);
        assert!(!pair.follower.engine.databases().next_generation_dir().exists());

        pair.follower.commit();
        pair.follower.crash();
        pair.follower = open(dir.path(), 2, keyring);
        pair.assert_equal();
    }
}

#[test]
fn without_a_peer_the_backlog_keeps_the_writes_that_were_only_in_memory() {
    let dir = tempfile::tempdir().unwrap();
    let mut pair = Pair::new(dir.path());
    pair.write(1);
    flip(&pair.follower, pair.shop, ".sst");
    scrub(&pair.follower);
    assert_eq!(stages(&pair.follower), [RepairStage::Found]);
    pair.write(2);
    // Raft asks for a view at any time.
    drop(view(&pair.follower));
    assert!(pair.follower.engine.databases().checkpoint().unwrap());

    // As if the operator had put a good copy of the file back. The restart replays nothing.
    flip(&pair.follower, pair.shop, ".sst");
    pair.follower.crash();
    pair.follower = TestNode::open(dir.path(), 2);
    pair.assert_equal();
}

#[test]
fn a_view_from_before_a_repair_never_shows_the_later_files() {
    let dir = tempfile::tempdir().unwrap();
    let mut pair = Pair::new(dir.path());
    let earlier = view(&pair.follower);
    cut_tables(&pair.follower, pair.shop);
    pair.write(1);
    pair.repair_follower();
    let scanned = earlier.scan(DatabaseId(pair.shop), |_, _| Ok::<_, StorageError>(()));
    assert_matches!(scanned, Err(StorageError::Busy(_)));
}

#[test]
fn a_database_that_is_damaged_on_all_members_refuses_writes_and_can_be_dropped() {
    let dir = tempfile::tempdir().unwrap();
    let Pair { mut leader, mut follower, shop, other } = Pair::new(dir.path());
    cut_tables(&follower, shop);
    cut_tables(&leader, shop);
    assert_matches!(refusal(&leader, drop_database("acme_shop", shop)), StorageError::Locked(_));
    assert_matches!(stage_repair(&leader, &follower, shop).err(), Some(StorageError::DamagedImage(_)));
    lose(&leader, shop);
    let error = refusal(&leader, insert(shop, "c", &[doc! {}]));
    assert_eq!(error.document_error().unwrap().code, ErrorCode::DatabaseDamaged.number());

    assert_eq!(leader.run(drop_database("acme_shop", shop)).deleted, 1);
    write(&mut leader, other, 1);
    replicate(&leader, &mut follower);
    follower.commit();
    follower.crash();
    let follower = TestNode::open(dir.path(), 2);
    for node in [&leader, &follower] {
        assert!(node.engine.databases().id("acme_shop").is_none() && stages(node).is_empty());
    }
    assert_eq!(hashes(&follower, other), hashes(&leader, other));
}

#[test]
fn a_start_gets_past_the_drop_of_a_damaged_database_by_release_0_4_0() {
    let dir = tempfile::tempdir().unwrap();
    let Pair { mut leader, shop, .. } = Pair::new(dir.path());
    cut_tables(&leader, shop);
    let action = Some(drop_database("acme_shop", shop));
    let feature = Features::PREVIOUS.version();
    let command = Command { format: wire::FORMAT, feature, action, ..Command::default() };
    leader.append(EntryPayload::Normal(Proposal::new(&command)));
    leader.commit();
    leader.crash();
    let leader = TestNode::open(dir.path(), 1);
    assert!(leader.engine.databases().id("acme_shop").is_none() && stages(&leader).is_empty());
}

#[test]
fn a_copy_waits_for_the_repair_and_after_its_failure_the_receiver_knows_of_the_loss() {
    let dir = tempfile::tempdir().unwrap();
    let Pair { leader, follower, shop, other } = Pair::new(dir.path());
    let third = TestNode::open(dir.path(), 3);
    // The restart empties the cache, which has the blocks as they were written.
    leader.crash();
    let leader = TestNode::open(dir.path(), 1);
    flip(&leader, shop, ".sst");
    assert_matches!(stage_copy(&leader.engine, &third.engine).err(), Some(StorageError::Busy(_)));
    assert_eq!(stages(&leader), [RepairStage::Found]);
    leader.engine.repairs().isolate();
    leader.engine.repairs().give_up(DatabaseId(shop));

    send_copy(&leader, &third);
    assert_eq!((hashes(&third, shop), hashes(&third, other)), (UNDER_REPAIR, hashes(&leader, other)));
    third.crash();
    let third = TestNode::open(dir.path(), 3);
    assert_eq!(hashes(&third, shop), UNDER_REPAIR, "a restart must not take the database for an empty one");
    assert!(stage_repair(&follower, &third, shop).unwrap().install().unwrap());
    assert_eq!(hashes(&third, shop), hashes(&follower, shop));
}

#[test]
fn a_damaged_database_is_converted_and_then_repaired_as_a_tenants() {
    let dir = tempfile::tempdir().unwrap();
    let mut pair = Pair::new(dir.path());
    let owner = Owner::new(dir.path());
    cut_tables(&pair.follower, pair.shop);
    pair.write(1);
    let mut unconverted = stage_repair(&pair.leader, &pair.follower, pair.shop).unwrap();
    assert_eq!(code(&pair.leader.run(put(&converting()))), 0);
    owner.grant(&pair.leader);
    assert_eq!(code(&pair.leader.run(conversion(pair.shop))), 0);
    pair.write(2);
    assert_matches!(unconverted.install(), Err(StorageError::Busy(_)));
    drop(unconverted);

    pair.repair_follower();
    owner.grant(&pair.follower);
    pair.assert_equal();
}

#[test]
fn a_power_failure_at_any_sync_of_a_repair_leaves_the_database_whole_or_known_as_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let Pair { leader, shop, .. } = Pair::new(dir.path());
    let owner = Owner::new(dir.path());
    // The keystore is on the same disk.
    let open = |disk: &SimDisk| {
        let disk: Arc<dyn Disk> = Arc::new(disk.clone());
        let path = Path::new("/m/keyring/keystore.json");
        let keyring =
            owner.service.keyring(path, leader.keyring.cluster_id().clone(), MemberId(3), disk.clone());
        let options = StorageOptions { disk, ..StorageOptions::small("/m") };
        TestNode::try_open_with(options, futures::executor::block_on(keyring).unwrap()).unwrap()
    };
    for number in 0.. {
        let disk = SimDisk::new(1 << 30);
        let mut node = open(&disk);
        replicate(&leader, &mut node);
        node.engine.databases().checkpoint().unwrap();
        flip(&node, shop, ".sst");
        scrub(&node);
        let mut repair = stage_repair(&leader, &node, shop).unwrap();
        disk.cut_power_at_sync(disk.sync_count() + number, number % 2 == 1);
        let done = repair.install();
        let was_cut = disk.is_off();
        assert!(matches!(done, Ok(true)) || was_cut, "{done:?}");
        drop(repair);
        node.crash();

        let node = open(&disk.power_loss(number));
        scrub(&node);
        if !stages(&node).is_empty() {
            assert!(was_cut && stage_repair(&leader, &node, shop).unwrap().install().unwrap());
        }
        assert_eq!(hashes(&node, shop), hashes(&leader, shop), "{number}");
        if !was_cut {
            return assert!(number > 5, "only {number} cuts");
        }
    }
}
