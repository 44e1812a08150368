//! Small writes wait in backlogs: followers leave databases closed, and a checkpoint stores all backlogs in one file.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, atomic::AtomicBool},
};

use bson::doc;
use coffer_disk::{OpenMode, read_full, write_full};
use coffer_document::ErrorCode;
use coffer_keyring::{ClusterId, DatabaseId, KeyOwner, MemberId};
use coffer_proto::internal::v1::{Command, ConvertDatabase, TenantRecord, command::Action};
use coffer_testkit::SimDisk;
use futures::executor::block_on;
use openraft::{
    EntryPayload,
    storage::{IOFlushed, RaftLogStorage},
};

use super::{ACME, MARKER, Owner, entries, hashes, put, record, replicate, revoke, travel::view, write};
use crate::{
    ADMIN, FEATURE, StorageError, StorageOptions,
    engine::Committed,
    instance::opener::list,
    simulation::commands::record_own_features,
    testing::{
        TestNode,
        commands::{code, count, create_database, create_indexes, drop_database, insert, with_retry},
        copies::send_copy,
        plain_keyring,
    },
};

/// A member on a simulated disk.
struct Member {
    node: TestNode,
    disk: SimDisk,
}

/// A leader and a follower with the same databases, which are closed on the follower. Each database has the document 0.
struct Pair {
    leader: Member,
    follower: Member,
    owner: Owner,
    cluster: ClusterId,
    plain: Vec<u64>,
    of_tenant: Vec<u64>,
    dir: tempfile::TempDir,
}

fn with_many_databases(dir: &Path) -> StorageOptions {
    let small = StorageOptions::small(dir);
    StorageOptions { thresholds: small.thresholds.as_with_many_databases(), ..small }
}

fn start(owner: &Owner, cluster: &ClusterId, id: u64, disk: SimDisk) -> Member {
    let shared = Arc::new(disk.clone());
    let path = Path::new("/m/keyring/keystore.json");
    let keyring = block_on(owner.service.keyring(path, cluster.clone(), MemberId(id), shared.clone()));
    let options = StorageOptions { disk: shared, ..with_many_databases(Path::new("/m")) };
    Member { node: TestNode::try_open_with(options, keyring.unwrap()).unwrap(), disk }
}

fn begin(node: &mut TestNode) {
    let blank = node.append(EntryPayload::Blank);
    node.engine.applier().apply(&blank).unwrap();
    assert_eq!(code(&node.run(record_own_features())), 0);
}

fn open(node: &TestNode) -> Vec<u64> {
    node.engine.databases().open_ids().into_iter().map(|id| id.0).filter(|id| *id != ADMIN.0).collect()
}

fn close_all(node: &TestNode) {
    for id in open(node) {
        assert!(node.engine.databases().close_idle(DatabaseId(id)).unwrap());
    }
}

fn checkpoint(node: &TestNode) {
    assert!(node.engine.databases().checkpoint().unwrap());
}

fn shared_files(node: &TestNode) -> Vec<PathBuf> {
    let databases = node.engine.databases();
    let dir = databases.backlogs().dir();
    list(&**databases.opener().disk(), &dir).unwrap().into_iter().map(|name| dir.join(name)).collect()
}

fn has_marker(node: &TestNode) -> bool {
    shared_files(node).iter().any(|path| {
        let bytes = node.engine.databases().opener().disk().read(path, u64::MAX).unwrap().unwrap();
        bytes.windows(MARKER.len()).any(|window| window == MARKER.as_bytes())
    })
}

fn ranges(node: &TestNode, database: u64) -> usize {
    node.engine.databases().map().get(DatabaseId(database)).unwrap().backlog().shared().len()
}

impl Pair {
    fn new(each: usize) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (owner, cluster) = (Owner::new(dir.path()), ClusterId::generate());
        let [mut leader, follower] = [1, 2].map(|id| start(&owner, &cluster, id, SimDisk::new(1 << 30)));
        let node = &mut leader.node;
        begin(node);
        let plain =
            Vec::from_iter((0..each).map(|n| node.run(create_database(&format!("p{n}"))).database_id));
        node.run(put(&record(ACME.0, "acme", &["acme_*"])));
        owner.grant(node);
        owner.grant(&follower.node);
        let of_tenant =
            Vec::from_iter((0..each).map(|n| node.run(create_database(&format!("acme_{n}"))).database_id));
        let mut pair = Self { leader, follower, owner, cluster, plain, of_tenant, dir };
        pair.write_all(0);
        pair.assert_equal();
        close_all(&pair.follower.node);
        checkpoint(&pair.leader.node);
        pair
    }

    fn all(&self) -> Vec<u64> {
        [&self.plain[..], &self.of_tenant[..]].concat()
    }

    fn replicate(&mut self) {
        replicate(&self.leader.node, &mut self.follower.node);
    }

    fn write_all(&mut self, id: i32) {
        self.all().into_iter().for_each(|database| write(&mut self.leader.node, database, id));
        self.replicate();
    }

    /// Restarts the follower after a power failure, with the tenant's key.
    fn restart_follower(&mut self) {
        self.follower.node.commit();
        let after = self.follower.disk.power_loss(7);
        self.follower.node.engine.databases().close();
        self.follower = start(&self.owner, &self.cluster, 2, after);
        self.owner.grant(&self.follower.node);
    }

    fn assert_has_all(&self, node: &TestNode) {
        for database in self.all() {
            assert_eq!(hashes(node, database).unwrap(), hashes(&self.leader.node, database).unwrap());
        }
    }

    fn assert_equal(&self) {
        self.assert_has_all(&self.follower.node);
    }

    fn damage_shared_files(&self) {
        for path in shared_files(&self.follower.node) {
            let disk = self.follower.node.engine.databases().opener().disk();
            let file = disk.open(&path, OpenMode::Edit).unwrap();
            let mut bytes = vec![0; file.size().unwrap() as usize];
            read_full(&*file, &mut bytes, 0).unwrap();
            bytes.iter_mut().step_by(50).for_each(|byte| *byte ^= 1);
            write_full(&*file, &bytes, 0).unwrap();
        }
    }
}

#[test]
fn a_follower_opens_a_database_only_for_a_read_a_full_backlog_or_a_change_of_the_catalog() {
    let mut pair = Pair::new(3);
    pair.write_all(1);
    checkpoint(&pair.follower.node);
    pair.write_all(2);
    pair.restart_follower();
    assert_eq!(open(&pair.follower.node), [0; 0]);
    assert!(pair.follower.node.engine.tenants().is_in_use(ACME), "the key of an active tenant stays");

    for databases in [pair.plain.clone(), pair.of_tenant.clone()] {
        let [read, filled, indexed] = databases[..] else { unreachable!() };
        assert_eq!(count(&pair.follower.node, read, "c", doc! {}, 0, 0), 3);
        for id in 10..20 {
            pair.leader.node.run(insert(filled, "c", &[doc! { "_id": id, "text": "x".repeat(2000) }]));
        }
        pair.leader.node.run(create_indexes(indexed, "new", &[doc! { "key": { "a": 1 }, "name": "a" }]));
        pair.replicate();
    }
    assert_eq!(open(&pair.follower.node), pair.all());
    pair.assert_equal();
}

#[test]
fn deferred_sections_ask_for_a_checkpoint_before_they_take_more_memory_than_write_buffers() {
    let mut pair = Pair::new(1);
    let engine = pair.follower.node.engine.clone();
    let databases = engine.databases();
    checkpoint(&pair.follower.node);
    databases.backlogs().note_deferred(databases.options().write_buffer_bytes / 2);
    assert!(!databases.take_checkpoint_request());
    pair.write_all(1);
    assert!(databases.take_checkpoint_request());
    checkpoint(&pair.follower.node);
    pair.write_all(2);
    assert!(!databases.take_checkpoint_request());
}

#[test]
fn a_checkpoint_costs_the_same_few_syncs_for_open_closed_and_locked_databases() {
    let mut pair = Pair::new(20);
    checkpoint(&pair.follower.node);
    for id in 1..4 {
        if id == 3 {
            revoke(&pair.follower.node);
        }
        pair.write_all(id);
        for Member { node, disk } in [&pair.leader, &pair.follower] {
            let before = disk.sync_count();
            checkpoint(node);
            let syncs = disk.sync_count() - before;
            assert!(syncs <= 12, "{syncs} syncs");
            assert!(!shared_files(node).is_empty() && !has_marker(node));
        }
    }
    pair.restart_follower();
    pair.assert_equal();

    let after = pair.leader.disk.power_loss(1);
    let restarted = start(&pair.owner, &pair.cluster, 1, after).node;
    pair.owner.grant(&restarted);
    let listed = restarted.engine.catalogs().list_databases().unwrap();
    assert!(listed.iter().all(|database| database.documents == 4 && !database.is_locked));
    assert_eq!(open(&restarted), [0; 0], "the notes include the writes in the backlogs");
    pair.assert_has_all(&restarted);
}

#[test]
fn a_database_that_was_only_read_is_evicted_without_a_sync() {
    let mut pair = Pair::new(3);
    let all = pair.all();
    let syncs_to_evict = |member: &Member| {
        let before = member.disk.sync_count();
        all.iter().for_each(|id| assert!(member.node.engine.databases().evict(DatabaseId(*id)).unwrap()));
        member.disk.sync_count() - before
    };
    // First the backlogs are in memory, and then partly in a shared file.
    for id in 1..4 {
        pair.write_all(id);
        pair.assert_equal();
        assert_eq!(syncs_to_evict(&pair.follower), 0);
        checkpoint(&pair.follower.node);
    }
    let listed = pair.follower.node.engine.catalogs().list_databases().unwrap();
    assert!(listed.iter().all(|database| database.documents == 4));
    assert_eq!(open(&pair.follower.node), [0; 0], "the notes include the writes in the backlogs");

    // The backlog of an open database lacks the writes since the last checkpoint.
    pair.assert_equal();
    pair.write_all(4);
    assert!(syncs_to_evict(&pair.follower) > 0);
    pair.write_all(5);
    pair.assert_equal();
    pair.write_all(6);
    checkpoint(&pair.follower.node);
    assert_eq!(syncs_to_evict(&pair.follower), 0);
    pair.assert_equal();
    pair.restart_follower();
    pair.assert_equal();
}

#[test]
fn a_new_leader_knows_what_the_deferred_writes_mean() {
    let mut pair = Pair::new(2);
    let [plain, of_tenant] = [pair.plain[0], pair.of_tenant[0]];
    for (database, time_ms) in [(of_tenant, 77_000), (plain, 88_000)] {
        let retried = with_retry(insert(database, "c", &[doc! { "_id": 1 }]), 1, time_ms as u64, 0, time_ms);
        pair.leader.node.run_command(Command { feature: FEATURE, ..retried });
        pair.replicate();
        checkpoint(&pair.follower.node);
        pair.restart_follower();
        assert_eq!(pair.follower.node.engine.sessions().newest_log_time().unwrap(), Some(time_ms));
    }
    let node = &pair.follower.node;
    assert_eq!(node.engine.catalogs().databases_with_expiries(0), [plain, of_tenant].map(DatabaseId));
    let documents = node.engine.catalogs().list_databases().unwrap().into_iter().map(|one| one.documents);
    assert_eq!(Vec::from_iter(documents), [2, 1, 2, 1]);
    assert_eq!(node.engine.catalogs().databases_with_expiries(0), []);
}

#[test]
fn views_and_read_snapshots_show_a_closed_database_as_it_was() {
    let mut pair = Pair::new(1);
    let mut moments = Vec::new();
    for id in 1..4 {
        let expected =
            Vec::from_iter(pair.all().into_iter().map(|id| hashes(&pair.leader.node, id).unwrap()));
        let node = &pair.follower.node;
        let end = node.engine.databases().writes_end(DatabaseId(pair.plain[0])).unwrap();
        moments.push((node.engine.databases().read_snapshot(None), view(node), end, expected));
        pair.write_all(id);
    }
    let node = &pair.follower.node;
    assert_eq!(open(node), [0; 0]);
    for (snapshot, view, end, expected) in moments {
        assert_eq!(view.writes_end(DatabaseId(pair.plain[0])).unwrap(), end);
        for (database, expected) in pair.all().into_iter().zip(expected) {
            let integrity = node.engine.integrity();
            let hash =
                integrity.state_hash_in(Some(snapshot.clone()), DatabaseId(database), &Default::default());
            assert_eq!(hash.unwrap().collections, expected);
        }
        assert_eq!(view.writes_end(DatabaseId(pair.plain[0])).unwrap(), end, "also once it is pinned");
    }
}

#[test]
fn a_snapshot_carries_the_backlogs_in_shared_files_and_in_memory() {
    let mut pair = Pair::new(2);
    pair.write_all(1);
    checkpoint(&pair.follower.node);
    pair.write_all(2);
    let third = TestNode::open(pair.dir.path(), 3);
    send_copy(&pair.follower.node, &third);
    pair.owner.grant(&third);
    pair.assert_has_all(&third);

    // A member that installs a snapshot loses its own shared files with the old generation.
    pair.all().into_iter().for_each(|database| write(&mut pair.leader.node, database, 3));
    send_copy(&pair.leader.node, &pair.follower.node);
    assert!(shared_files(&pair.follower.node).is_empty());
    pair.owner.grant(&pair.follower.node);
    pair.assert_equal();

    // Unlocking asks for a checkpoint, which can come before Raft has reset the log.
    checkpoint(&pair.follower.node);
    pair.restart_follower();
    pair.assert_equal();
}

#[test]
fn a_backlog_has_few_ranges_and_unused_files_are_deleted() {
    let mut pair = Pair::new(2);
    for id in 1..=30 {
        pair.write_all(id);
        checkpoint(&pair.follower.node);
        assert!(pair.all().into_iter().all(|database| ranges(&pair.follower.node, database) <= 5));
        assert!(shared_files(&pair.follower.node).len() <= 5);
    }
    pair.restart_follower();
    pair.assert_equal();
    close_all(&pair.follower.node);
    checkpoint(&pair.follower.node);
    assert!(shared_files(&pair.follower.node).is_empty());
}

#[test]
fn a_rotation_and_a_conversion_keep_the_old_key_until_no_range_needs_it() {
    let mut pair = Pair::new(2);
    pair.write_all(1);
    checkpoint(&pair.follower.node);
    let converted = pair.plain[0];
    let tenant = TenantRecord { is_converting: true, ..record(ACME.0, "acme", &["acme_*", "p0"]) };
    let Action::PutSystemRecord(mut change) = put(&tenant) else { unreachable!() };
    change.unconditional = true;
    assert_eq!(code(&pair.leader.node.run(Action::PutSystemRecord(change))), 0);
    let conversion =
        ConvertDatabase { name: "p0".into(), database_id: converted, tenant_id: ACME.0, time_ms: 0 };
    assert_eq!(code(&pair.leader.node.run(Action::ConvertDatabase(conversion))), 0);
    pair.replicate();

    let node = &pair.follower.node;
    pair.owner.grant(node);
    let rotated = [converted, pair.plain[1], pair.of_tenant[0]];
    rotated[1..].iter().for_each(|id| node.engine.keys().rotate_database_key(DatabaseId(*id), 1).unwrap());
    let versions = || rotated.map(|id| node.keyring.versions(KeyOwner::Database(DatabaseId(id))).len());
    let rewrite = || (0..4).for_each(|_| node.engine.keys().rewrite_databases().unwrap());
    rewrite();
    assert_eq!(versions(), [2; 3]);
    assert!(node.engine.databases().take_checkpoint_request());
    checkpoint(node);
    rewrite();
    assert_eq!(versions(), [1; 3]);
    pair.restart_follower();
    pair.assert_equal();
}

#[test]
fn a_damaged_shared_file_is_found_and_stops_no_checkpoint() {
    let mut pair = Pair::new(2);
    pair.write_all(1);
    checkpoint(&pair.follower.node);
    let healed = [pair.plain[0], pair.of_tenant[0]];
    healed.into_iter().for_each(|database| drop(hashes(&pair.follower.node, database)));
    pair.damage_shared_files();

    let engine = pair.follower.node.engine.clone();
    for file in
        engine.repairs().databases_to_scrub().into_iter().flat_map(|id| engine.repairs().files_to_scrub(id))
    {
        engine.repairs().scrub(&file);
    }
    let damaged =
        std::collections::BTreeSet::from_iter(engine.repairs().damaged().iter().map(|one| one.id.0));
    assert_eq!(damaged, [pair.of_tenant[1], pair.plain[1]].into());
    pair.write_all(2);
    checkpoint(&pair.follower.node);
    assert!(pair.follower.node.log.failed().borrow().is_none());
    assert_eq!(hashes(&pair.follower.node, pair.of_tenant[1]), Err(ErrorCode::TenantKeyUnavailable.number()));
    assert_eq!(hashes(&pair.follower.node, pair.plain[1]), Err(ErrorCode::NotPrimaryOrSecondary.number()));

    pair.restart_follower();
    for database in healed {
        assert_eq!(hashes(&pair.follower.node, database), hashes(&pair.leader.node, database));
    }
}

#[test]
fn without_encryption_a_drop_leaves_no_section_and_turning_encryption_on_loses_none() {
    let dir = tempfile::tempdir().unwrap();
    let options = with_many_databases(&dir.path().join("member-1"));
    let mut node = TestNode::try_open_with(options.clone(), plain_keyring(dir.path(), 1)).unwrap();
    begin(&mut node);
    let [kept, dropped] = ["kept", "dropped"].map(|name| node.run(create_database(name)).database_id);
    for id in 0..2 {
        node.run(insert(kept, "c", &[doc! { "_id": id, "text": "x".repeat(5000) }]));
        node.run(insert(dropped, "c", &[doc! { "_id": id, "text": if id == 1 { MARKER } else { "" } }]));
        checkpoint(&node);
    }
    assert!(has_marker(&node));
    node.run(drop_database("dropped", dropped));
    checkpoint(&node);
    assert!(ranges(&node, kept) > 0 && !has_marker(&node));

    let (keyring, log) = (node.keyring.clone(), node.log.clone());
    node.commit();
    node.crash();
    log.close().unwrap();
    drop(log);
    let change = crate::testing::rebuild_tests::change(dir.path(), &keyring, 1);
    let keyring = crate::rebuild_form(&options, keyring, change, &AtomicBool::new(false)).unwrap();
    let node = TestNode::try_open_with(options, keyring).unwrap();
    assert_eq!(count(&node, kept, "c", doc! {}, 0, 0), 2);
}

/// `w`rite to all databases, `c`heckpoint, `o`pen and `s`hut them, `r`evoke, `g`rant, rotate the `k`eys, `d`rop one.
const SCRIPT: &str = "wcwcowcswrwcgkckwdcwoc";

#[test]
fn a_power_failure_at_any_sync_loses_no_write() {
    let mut pair = Pair::new(1);
    let dropped = pair.leader.node.run(create_database("dropped")).database_id;
    write(&mut pair.leader.node, dropped, 0);
    pair.replicate();
    close_all(&pair.follower.node);
    pair.follower.node.commit();
    checkpoint(&pair.follower.node);
    write(&mut pair.leader.node, dropped, 1);
    let mut ends = Vec::new();
    for (id, step) in (1..).zip(SCRIPT.chars()) {
        match step {
            'w' => pair.all().into_iter().for_each(|database| write(&mut pair.leader.node, database, id)),
            'd' => _ = pair.leader.node.run(drop_database("dropped", dropped)),
            _ => {}
        }
        ends.push(pair.leader.node.next_id().index);
    }
    for number in 0.. {
        let Member { mut node, disk } =
            start(&pair.owner, &pair.cluster, 2, pair.follower.disk.power_loss(0));
        pair.owner.grant(&node);
        disk.cut_power_at_sync(disk.sync_count() + number, number % 2 == 1);
        for (step, end) in SCRIPT.chars().zip(&ends).take_while(|_| !disk.is_off()) {
            let engine = node.engine.clone();
            let ids = || pair.all().into_iter().map(DatabaseId);
            let done = match step {
                'w' | 'd' => follow(&pair.leader.node, &mut node, *end),
                'c' => engine.databases().checkpoint().map(drop),
                'o' => ids().try_for_each(|id| engine.databases().instance(id).map(drop)),
                's' => ids().try_for_each(|id| engine.databases().evict(id).map(drop)),
                'k' => ids()
                    .try_for_each(|id| engine.keys().rotate_database_key(id, 1))
                    .and_then(|()| (0..3).try_for_each(|_| engine.keys().rewrite_databases())),
                _ => {
                    if step == 'g' {
                        pair.owner.grant(&node)
                    } else {
                        revoke(&node)
                    }
                    Ok(())
                }
            };
            assert!(done.is_ok() || disk.is_off(), "{step}: {done:?}");
        }
        let was_cut = disk.is_off();
        node.crash();

        let mut node = start(&pair.owner, &pair.cluster, 2, disk.power_loss(number)).node;
        replicate(&pair.leader.node, &mut node);
        pair.owner.grant(&node);
        pair.assert_has_all(&node);
        if !was_cut {
            return assert!(number > SCRIPT.len() as u64, "only {number} cuts");
        }
    }
}

/// Has `follower` store the leader's entries before `end`, and apply them as one group.
fn follow(leader: &TestNode, follower: &mut TestNode, end: u64) -> Result<(), StorageError> {
    let new = leader.log.read_entries(follower.next_id().index, end, u64::MAX)?;
    let failed = |error| StorageError::io("append", error);
    block_on(follower.log.append(new.clone(), IOFlushed::noop())).map_err(failed)?;
    follower.log.sync().map_err(failed)?;
    follower.engine.applier().apply_all(new.iter().map(|entry| (Committed::new(entry), ())), |(), _| ())
}

#[test]
fn readers_see_only_published_writes_beside_groups_closes_and_checkpoints() {
    let mut pair = Pair::new(2);
    let first = pair.leader.node.next_id().index;
    let all = pair.all();
    for id in 1..=150 {
        all.iter().for_each(|database| write(&mut pair.leader.node, *database, id));
    }
    let log = entries(&pair.leader.node, first);
    log.iter().for_each(|entry| pair.follower.node.append_entry(entry.clone()));
    pair.follower.node.commit();
    let node = &pair.follower.node;
    let databases = node.engine.databases();
    std::thread::scope(|scope| {
        let apply = scope.spawn(|| {
            for (number, group) in log.chunks(7).enumerate() {
                let group = group.iter().map(|entry| (Committed::new(entry), ()));
                node.engine.applier().apply_all(group, |(), _| ()).unwrap();
                if number % 3 == 0 {
                    all.iter().for_each(|id| _ = databases.close_idle(DatabaseId(*id)).unwrap());
                }
            }
        });
        while !apply.is_finished() {
            let checkpointer = scope.spawn(|| checkpoint(node));
            for id in all.iter().map(|id| DatabaseId(*id)) {
                let state = databases.state(id).unwrap();
                let writes_end = state.instance.published().writes_end;
                assert!(
                    writes_end <= databases.published_index() + 1,
                    "a write is readable before its entry"
                );
                drop(state);
                databases.evict(id).unwrap();
            }
            checkpointer.join().unwrap();
        }
    });
    pair.restart_follower();
    pair.assert_equal();
}
