//! A member evicts the key of an unused tenant, and asks for it when it is needed.

use std::{collections::BTreeSet, time::Instant};

use coffer_document::ErrorCode;
use coffer_keyring::DatabaseId;
use futures::FutureExt;

use super::{ACME, events, hashes, leader, replicate, revoke, run, write};
use crate::testing::TestNode;

fn rest(node: &TestNode, database: u64) {
    assert!(node.engine.databases().close_idle(DatabaseId(database)).unwrap());
    assert!(node.engine.tenants().evict(ACME, Instant::now()));
    node.engine.tenants().wanted().take();
}

#[test]
fn a_key_is_evicted_only_if_nobody_uses_it_and_comes_back_for_the_next_request() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, owner, database) = leader(dir.path());
    write(&mut node, database, 1);
    let tenants = node.engine.tenants();
    let before = hashes(&node, database);
    assert!(!tenants.evict(ACME, Instant::now()), "its database is open");
    assert!(node.engine.databases().close_idle(DatabaseId(database)).unwrap());
    let earlier = Instant::now();
    tenants.want(ACME);
    assert!(!tenants.evict(ACME, earlier), "a request is on its way");
    assert!(tenants.evict(ACME, Instant::now()));
    assert!(tenants.status(ACME).key_version.is_none() && tenants.is_shut("acme_shop"));
    assert_eq!(node.engine.catalogs().list_databases().unwrap()[0].documents, 1);
    assert_eq!(tenants.wanted().take(), BTreeSet::new(), "a list needs no key");

    run(async {
        let far = tokio::time::Instant::now() + std::time::Duration::from_secs(600);
        let mut request = Box::pin(tenants.await_opening("acme_shop", far));
        assert!((&mut request).now_or_never().is_none() && !tenants.is_shut("acme_shop"));
        assert_eq!(tenants.wanted().take(), [ACME].into());
        std::thread::scope(|scope| drop(scope.spawn(|| owner.grant(&node))));
        request.await;
    });
    assert_eq!(hashes(&node, database), before);
}

#[test]
fn a_write_a_stream_and_old_events_each_ask_for_the_key() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, owner, database) = leader(dir.path());
    let mut follower = TestNode::open(dir.path(), 2);
    write(&mut leader, database, 1);
    replicate(&leader, &mut follower);
    assert_eq!(follower.engine.tenants().wanted().take(), [ACME].into());

    rest(&leader, database);
    let tenants = leader.engine.tenants();
    std::thread::scope(|scope| {
        let stream = scope.spawn(|| events(&leader));
        while tenants.wanted().take().is_empty() {
            run(tenants.wanted().added());
        }
        owner.grant(&leader);
        assert_eq!(stream.join().unwrap(), Ok(1));
    });

    rest(&leader, database);
    let streams = leader.engine.streams();
    let id = DatabaseId(database);
    assert_eq!(streams.databases_to_trim(Some(0)).unwrap(), []);
    assert_eq!(streams.databases_to_trim(Some(i64::MAX)).unwrap(), [id]);
    assert_eq!(tenants.wanted().take(), BTreeSet::new(), "listing fetches no key");
    std::thread::scope(|scope| {
        let trim = scope.spawn(|| streams.due_trim(id, Some(i64::MAX)));
        while tenants.wanted().take().is_empty() {
            run(tenants.wanted().added());
        }
        owner.grant(&leader);
        assert!(trim.join().unwrap().unwrap().is_some(), "the work waits for the key");
    });
    revoke(&leader);
    assert_eq!(hashes(&leader, database), Err(ErrorCode::TenantKeyRevoked.number()));
    assert_eq!(streams.databases_to_trim(Some(i64::MAX)).unwrap(), []);
}

#[test]
fn a_follower_opens_no_closed_database_inside_apply_unless_a_request_counts_on_it() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, owner, database) = leader(dir.path());
    let mut follower = TestNode::open(dir.path(), 2);
    let engine = follower.engine.clone();
    let id = DatabaseId(database);
    owner.grant(&follower);
    write(&mut leader, database, 1);
    replicate(&leader, &mut follower);
    engine.tenants().changed().take();

    assert!(engine.databases().close_idle(id).unwrap());
    write(&mut leader, database, 2);
    replicate(&leader, &mut follower);
    assert!(!engine.databases().open_ids().contains(&id));
    assert!(engine.tenants().changed().take().contains(&ACME));
    engine.tenants().unlock(ACME);
    assert_eq!(hashes(&follower, database), hashes(&leader, database));

    assert!(engine.databases().close_idle(id).unwrap());
    write(&mut leader, database, 3);
    replicate(&leader, &mut follower);
    assert!(engine.databases().open_ids().contains(&id));
}

#[test]
fn members_hash_a_database_after_the_same_entry_however_they_group_its_writes() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, owner, database) = leader(dir.path());
    let mut follower = TestNode::open(dir.path(), 2);
    owner.grant(&follower);
    replicate(&leader, &mut follower);
    let first = leader.next_id().index;
    let snapshots = [&leader, &follower]
        .map(|node| (node.engine.clone(), node.engine.databases().snapshot_after(first + 2)));
    (0..6).for_each(|id| write(&mut leader, database, id));
    let group =
        super::entries(&leader, first).into_iter().map(|entry| (crate::engine::Committed::new(&entry), ()));
    follower.engine.applier().apply_all(group, |(), _| ()).unwrap();
    let [own, other] = snapshots.map(|(engine, mut snapshot)| {
        engine
            .integrity()
            .state_hash_in(snapshot.try_recv().ok(), DatabaseId(database), &Default::default())
            .unwrap()
    });
    assert_eq!((own.database_index, own.collections[0].documents), (first + 2, 3));
    assert_eq!(own, other);
}
