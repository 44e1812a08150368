//! The databases of tenants: what a member without the key stores, answers and passes on.

mod conversion;
mod copy;
mod damage;
mod durability;
mod idle;
mod opening;
#[cfg(feature = "chaos")]
mod planted;
mod reencryption;
mod shared_backlogs;
mod travel;

use std::assert_matches;
use std::path::Path;

use bson::doc;
use coffer_document::{DocumentError, ErrorCode};
use coffer_keyring::{DatabaseId, KeyOwner, TenantId, TenantKey, WrappedTenantKey, doubles::TestCmk};
use coffer_proto::internal::v1::{
    Command, DropCollection, DropDatabase, PutSystemRecord, TenantRecord, command::Action,
};
use openraft::EntryPayload;
use prost::Message;

use super::{
    TestNode,
    commands::{code, count, create_database, drop_database, insert, put_system, with_retry},
    node::proposed,
};
use crate::{
    Cancel, ClusterTime, FEATURE, FindQuery, StorageError, SystemKind,
    encrypted_fs::{EncryptionKey, KeySource, check_header, encrypted_files},
    raft_types::{Entry, wire},
    sequencer::{Grouping, Request, Sequencer},
    streams::{ChangeStream, Namespaces, Start, Tail, Wanted, Watched},
};

const ACME: TenantId = TenantId(0xac3e);
const MARKER: &str = "only-for-acme";

/// The owner of a tenant's key.
struct Owner {
    service: TestCmk,
    wrapped: WrappedTenantKey,
}

fn run<T>(call: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(call)
}

impl Owner {
    fn new(dir: &Path) -> Self {
        let service = TestCmk::in_dir(&dir.join("tenant-kms"));
        let wrapped = run(TenantKey::generate(ACME).unwrap().wrap(&service.kms, &service.arn)).unwrap();
        Self { service, wrapped }
    }

    fn key(&self) -> TenantKey {
        run(TenantKey::unwrap(ACME, &self.service.kms, &self.service.arn, &self.wrapped)).unwrap()
    }

    fn rotate(&mut self) {
        self.wrapped = run(self.key().rotated().unwrap().wrap(&self.service.kms, &self.service.arn)).unwrap();
    }

    fn grant(&self, node: &TestNode) {
        let key = self.key();
        let version = key.version();
        assert!(node.engine.tenants().take_key(key, version));
        node.engine.tenants().unlock(ACME);
    }
}

fn revoke(node: &TestNode) {
    node.engine.tenants().lock(ACME, DocumentError::new(ErrorCode::TenantKeyRevoked, "revoked"));
}

/// Whether the tenant's key was given up, but is still in memory.
fn is_locking(engine: &crate::Engine) -> bool {
    engine.tenants().status(ACME).state() == coffer_proto::v1::TenantState::Locking
}

fn record(id: u64, name: &str, patterns: &[&str]) -> TenantRecord {
    let databases = patterns.iter().map(ToString::to_string).collect();
    TenantRecord { format: wire::FORMAT, id, name: name.to_owned(), databases, ..Default::default() }
}

fn put(record: &TenantRecord) -> Action {
    Action::PutSystemRecord(put_system(SystemKind::Tenant, &record.name, 0, &record.encode_to_vec()))
}

fn tenant(id: u64, name: &str, patterns: &[&str]) -> Action {
    put(&record(id, name, patterns))
}

fn removal(name: &str) -> Action {
    let put = put_system(SystemKind::Tenant, name, 0, b"");
    Action::PutSystemRecord(PutSystemRecord { remove: true, unconditional: true, ..put })
}

/// The number of events that a stream of the whole set has from the first entry on, or the code of its refusal.
fn events(node: &TestNode) -> Result<usize, i32> {
    let streams = node.engine.streams();
    let visible = Namespaces::all();
    let read = || {
        let request = super::stream_tests::request(Watched::Set, Start::At(ClusterTime(0).timestamp()));
        let through = node.engine.databases().published_index();
        let cancel = &Cancel::default();
        let wanted = Wanted { documents: 1000, bytes: 1 << 20, visible: &visible, through, cancel };
        ChangeStream::open(streams, request, &visible)?.next_batch(streams, &wanted)
    };
    read().map(|batch| batch.len()).map_err(|error| error.document_error().unwrap().code)
}

/// A leader with the tenant's key, and the id of the tenant's database.
fn leader(dir: &Path) -> (TestNode, Owner, u64) {
    let mut node = TestNode::open(dir, 1);
    let owner = Owner::new(dir);
    let blank = node.append(EntryPayload::Blank);
    node.engine.applier().apply(&blank).unwrap();
    assert_eq!(code(&node.run(tenant(ACME.0, "acme", &["acme_*"]))), 0);
    owner.grant(&node);
    let database = node.run(create_database("acme_shop")).database_id;
    (node, owner, database)
}

fn write(node: &mut TestNode, database: u64, id: i32) {
    assert_eq!(node.run(insert(database, "c", &[doc! { "_id": id, "text": MARKER }])).inserted, 1);
}

fn entries(node: &TestNode, from: u64) -> Vec<Entry> {
    node.log.read_entries(from, node.next_id().index, u64::MAX).unwrap()
}

/// Has `follower` store and apply what it lacks of the leader's log.
fn replicate(leader: &TestNode, follower: &mut TestNode) {
    entries(leader, follower.next_id().index).into_iter().for_each(|entry| follower.append_entry(entry));
    follower.log.sync().unwrap();
    let next = follower.engine.databases().applied().map_or(0, |id| id.index + 1);
    for entry in entries(follower, next) {
        follower.engine.applier().apply(&entry).unwrap();
    }
}

/// The hashes of a database, or the code of its refusal.
fn hashes(node: &TestNode, database: u64) -> Result<Vec<crate::CollectionHash>, i32> {
    let hash = node.engine.integrity().state_hash(DatabaseId(database), None, &Cancel::default());
    hash.map(|hash| hash.collections)
        .map_err(|error| error.document_error().unwrap_or_else(|| panic!("{error}")).code)
}

fn refusal(node: &TestNode, action: Action) -> StorageError {
    let command =
        Command { format: wire::FORMAT, feature: FEATURE, action: Some(action), ..Command::default() };
    let mut sequencer = Sequencer::new(crate::sequencer::database_of(&command).unwrap());
    let request = Request::new(node.term, vec![command], Grouping::Alone);
    assert!(!sequencer.is_blocked(node.engine.transactions(), request.term));
    sequencer.sequence(node.engine.transactions(), &request).err().expect("it is refused")
}

#[test]
fn neither_the_log_nor_the_members_own_key_shows_a_document_or_a_collection() {
    /// This member's half for whatever version a file names.
    struct Half(std::sync::Arc<coffer_keyring::DataKey>);
    impl KeySource for Half {
        fn current(&self) -> Option<std::sync::Arc<EncryptionKey>> {
            None
        }
        fn version(&self, version: u32) -> Option<std::sync::Arc<EncryptionKey>> {
            Some(EncryptionKey::new(version, (*self.0.bytes()).into()).unwrap().into())
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let (mut node, _, database) = leader(dir.path());
    let plain = node.run(create_database("plain")).database_id;
    node.run(insert(plain, "c", &[doc! { "_id": "of-the-set" }]));
    node.run(insert(database, MARKER, &[doc! { "_id": MARKER }]));
    node.run(Action::DropCollection(DropCollection { database_id: database, name: MARKER.to_owned() }));
    node.engine.databases().checkpoint().unwrap();
    for (id, opens) in [(DatabaseId(plain), true), (DatabaseId(database), false)] {
        let disk = &**node.engine.databases().opener().disk();
        let half = node.keyring.current(KeyOwner::Database(id));
        let files = encrypted_files(disk, &node.engine.databases().dir(id)).unwrap();
        assert!(files.iter().any(|file| file.path.extension().is_some_and(|found| found == "sst")));
        for file in files.iter().filter(|file| file.key_version.is_some()) {
            assert_eq!(
                check_header(disk, &Half(half.clone().unwrap()), &file.path).is_ok(),
                opens,
                "{file:?}"
            );
        }
    }
    node.run(drop_database("acme_shop", database));
    let late = node.run(insert(database, "c", &[doc! { "_id": MARKER }]));
    assert_eq!((code(&late), late.database_id), (ErrorCode::NamespaceNotFound.number(), 0));
    let log: Vec<u8> = entries(&node, 0).iter().flat_map(wire::encode_entry).collect();
    let log = String::from_utf8_lossy(&log);
    assert!(log.contains("of-the-set") && !log.contains(MARKER));
}

#[test]
fn a_lock_refuses_only_its_tenant_and_ends_with_its_last_reader() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, owner, database) = leader(dir.path());
    let plain = node.run(create_database("plain")).database_id;
    (0..10).for_each(|id| write(&mut node, database, id));
    let before = hashes(&node, database);
    let mut cursor = node.engine.queries().find(FindQuery::new(DatabaseId(database), "c")).unwrap();
    cursor.next_batch(1, usize::MAX).unwrap();

    revoke(&node);
    assert_eq!(hashes(&node, database), Err(ErrorCode::TenantKeyRevoked.number()));
    assert_matches!(refusal(&node, insert(database, "c", &[doc! {}])), StorageError::Locked(_));
    assert_matches!(refusal(&node, drop_database("acme_shop", database)), StorageError::Locked(_));
    assert!(node.engine.tenants().check_new_name("ACME_new").is_err());
    let listed = node.engine.catalogs().list_databases().unwrap();
    assert_eq!(
        listed.iter().map(|one| (one.is_locked, one.documents)).collect::<Vec<_>>(),
        [(true, 10), (false, 0)]
    );
    write(&mut node, plain, 1);
    assert!(cursor.is_gone() && matches!(cursor.next_batch(5, usize::MAX), Err(StorageError::Locked(_))));

    assert!(is_locking(&node.engine) && !node.engine.tenants().take_key(owner.key(), 1));
    drop(cursor);
    assert!(!is_locking(&node.engine));
    owner.grant(&node);
    assert_eq!(hashes(&node, database), before);
}

#[test]
fn a_lock_refuses_clients_while_apply_still_has_its_turn() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, owner, database) = leader(dir.path());
    write(&mut node, database, 1);
    let refusal = DocumentError::new(ErrorCode::TenantKeyRevoked, "revoked");
    {
        let (tenants, databases) = (node.engine.tenants(), node.engine.databases());
        let _apply_waits_for_the_disk = databases.apply_turn();
        assert!(tenants.begin_lock(ACME, refusal.clone()));
        assert!(!tenants.begin_lock(ACME, refusal.clone()), "one caller removes the key");
        assert_eq!(databases.gate().admit("acme_shop").unwrap_err().code, ErrorCode::TenantKeyRevoked);
        assert!(databases.gate().admit("shop").is_ok());
        assert!(tenants.is_locking(ACME) && tenants.is_shut("acme_shop"));
        assert!(!tenants.take_key(owner.key(), 1));
    }
    assert!(hashes(&node, database).is_ok(), "the member's own work goes on until the key is withdrawn");
    revoke(&node);
    assert!(!is_locking(&node.engine));
    owner.grant(&node);
    assert!(node.engine.databases().gate().admit("acme_shop").is_ok());
    write(&mut node, database, 2);
}

#[test]
fn a_snapshot_from_before_a_backlog_is_too_old_after_it() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, owner, database) = leader(dir.path());
    let mut follower = TestNode::open(dir.path(), 2);
    write(&mut leader, database, 1);
    replicate(&leader, &mut follower);
    let early = follower.engine.databases().read_snapshot(None);
    write(&mut leader, database, 2);
    replicate(&leader, &mut follower);
    owner.grant(&follower);
    let error = early.read(follower.engine.databases(), "acme_shop").err().unwrap();
    assert_eq!(error.document_error().unwrap().code, ErrorCode::SnapshotTooOld);
    assert_eq!(count(&follower, database, "c", doc! {}, 0, 0), 2);
}

#[test]
fn log_time_and_a_drop_are_the_same_without_the_key() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, _, database) = leader(dir.path());
    let mut follower = TestNode::open(dir.path(), 2);
    let retried = with_retry(insert(database, "c", &[doc! { "_id": 1 }]), 7, 3, 0, 77_000);
    leader.run_command(Command { feature: FEATURE, ..retried });
    replicate(&leader, &mut follower);
    follower.engine.databases().checkpoint().unwrap();
    follower.crash();
    let mut follower = TestNode::open(dir.path(), 2);
    assert_eq!(follower.engine.sessions().newest_log_time().unwrap(), Some(77_000));

    assert_eq!(leader.run(drop_database("acme_shop", database)).deleted, 1);
    replicate(&leader, &mut follower);
    let admin = |node: &TestNode| -> Vec<_> {
        let instance = node.engine.databases().admin().unwrap();
        instance.db().iterator(rocksdb::IteratorMode::Start).map(Result::unwrap).collect()
    };
    assert_eq!(admin(&leader), admin(&follower));
    assert!(follower.engine.sessions().went_with_its_database(&[7; 16], 3).unwrap());
    assert!(!follower.engine.databases().dir(DatabaseId(database)).exists());
}

#[test]
fn a_drop_waits_for_pending_writes_and_may_be_forced_while_locked() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, _, database) = leader(dir.path());
    let request =
        |command: Command| Request::new(1, vec![Command { feature: FEATURE, ..command }], Grouping::Alone);
    let mut sequencer = Sequencer::new(DatabaseId(database));
    let pending = node.sequence(
        &mut sequencer,
        &request(with_retry(insert(database, "c", &[doc! { "_id": 1 }]), 7, 1, 0, 5)),
    );
    let step =
        node.sequence(&mut sequencer, &request(with_retry(drop_database("acme_shop", database), 8, 1, 0, 6)));
    assert!(matches!(step, crate::sequencer::Step::Again));

    revoke(&node);
    let entry = node.append(EntryPayload::Normal(proposed(pending).0));
    assert_eq!(node.engine.applier().apply(&entry).unwrap().0.error, None, "it is safe in the backlog");
    let forced = DropDatabase {
        name: "acme_shop".into(),
        database_id: database,
        even_if_locked: true,
        ..Default::default()
    };
    assert_eq!(node.run(Action::DropDatabase(forced)).deleted, 1);
    assert_eq!(node.keyring.versions(KeyOwner::Database(DatabaseId(database))), []);
    assert_eq!(node.engine.sessions().newest_log_time().unwrap(), Some(5));
}

#[test]
fn names_belong_to_one_tenant_and_outlive_a_drop() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, _, database) = leader(dir.path());
    node.run(create_database("plain"));
    for patterns in [&["acme*"][..], &["other", "ACME_x"], &["pla*"]] {
        assert_ne!(code(&node.run(tenant(2, "other", patterns))), 0, "{patterns:?}");
    }
    assert_ne!(code(&node.run(removal("acme"))), 0);
    assert!(node.engine.tenants().check_copy(Some(ACME), "plain").is_err());
    assert!(node.engine.tenants().check_copy(Some(ACME), "acme_copy").is_ok());

    node.run(drop_database("acme_shop", database));
    let again = node.run(create_database("ACME_shop")).database_id;
    assert_eq!(node.engine.databases().tenant_of(DatabaseId(again)), Some(ACME));
    node.run(drop_database("ACME_shop", again));
    assert_eq!(code(&node.run(removal("acme"))), 0);
    assert_eq!(node.engine.tenants().of_name("acme_shop"), None);
}

#[test]
fn the_records_in_memory_follow_every_change_also_unread_ones() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, ..) = leader(dir.path());
    let names = |node: &TestNode| {
        let records = node.engine.system().tenants().unwrap();
        let owners = ["b1", "c", "d1"].into_iter().filter_map(|name| records.owner(name));
        (records.all().len(), owners.map(|owner| owner.name.clone()).collect::<String>())
    };
    node.run(tenant(2, "b", &["b*"]));
    assert_eq!(names(&node), (2, "b".into()));
    node.run(tenant(3, "c", &["c"]));
    node.run(tenant(4, "d", &["d*"]));
    node.run(removal("b"));
    assert_eq!(names(&node), (3, "cd".into()));
    node.commit();
    node.crash();
    assert_eq!(names(&TestNode::open(dir.path(), 1)), (3, "cd".into()));
}

#[test]
fn only_tenants_with_a_history_are_listed_for_polling() {
    let mut records = crate::TenantRecords::default();
    let record =
        |name: &str, is_removed| TenantRecord { name: name.into(), is_removed, ..Default::default() };
    let listed = |records: &crate::TenantRecords| {
        records.with_history().map(|(tenant, _)| tenant.name.as_str()).collect::<String>()
    };
    for (name, is_removed) in [("a", false), ("b", true), ("c", true)] {
        records.insert(record(name, is_removed), 1);
    }
    assert_eq!(listed(&records), "bc");
    records.insert(record("a", true), 2);
    records.insert(record("b", false), 2);
    assert_eq!(listed(&records), "ac");
    assert_eq!(listed(&records.without("c")), "a");
    records.insert(TenantRecord { copy_databases: vec![7], ..record("d", false) }, 3);
    records.insert(TenantRecord { copy_patterns: vec!["e_old".into()], ..record("e", false) }, 3);
    assert_eq!(listed(&records), "acde");
}

#[test]
fn a_lock_leaves_nothing_in_the_caches_and_no_stream_passes_it() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, owner, database) = leader(dir.path());
    node.run(insert(
        database,
        "c",
        &Vec::from_iter((0..200).map(|id| doc! { "_id": id, "pad": "x".repeat(1000) })),
    ));
    node.engine.databases().checkpoint().unwrap();
    let caches = &node.engine.databases().opener().caches;
    assert!(events(&node) == Ok(200) && caches.bytes() > 200_000);
    revoke(&node);
    caches.balance();
    assert!(caches.bytes() < 20_000, "{}", caches.bytes());
    assert_eq!(events(&node), Err(ErrorCode::TenantKeyRevoked.number()));
    owner.grant(&node);
    assert_eq!(events(&node), Ok(200));
}

#[test]
fn a_new_version_locks_a_member_that_lacks_it_and_replaces_all_files() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, mut owner, database) = leader(dir.path());
    let mut follower = TestNode::open(dir.path(), 2);
    owner.grant(&follower);
    write(&mut leader, database, 1);
    leader.engine.databases().checkpoint().unwrap();
    owner.rotate();
    owner.grant(&leader);
    write(&mut leader, database, 2);
    replicate(&leader, &mut follower);
    follower.engine.tenants().unlock(ACME);
    assert_eq!(hashes(&follower, database), Err(ErrorCode::TenantKeyUnavailable.number()));
    assert_eq!(follower.engine.tenants().status(ACME).damage, None);
    owner.grant(&follower);
    assert_eq!(hashes(&follower, database), hashes(&leader, database));

    let id = DatabaseId(database);
    let databases = leader.engine.databases();
    (0..10).for_each(|_| leader.engine.keys().rewrite_databases().unwrap());
    assert_eq!(leader.keyring.versions(KeyOwner::Database(id)).len(), 1);
    let files = encrypted_files(&**databases.opener().disk(), &databases.dir(id)).unwrap();
    assert!(
        files.iter().filter_map(|file| file.key_version).all(|version| version == 2 << 20 | 2),
        "{files:?}"
    );
}

#[test]
fn a_full_backlog_stops_writes_but_no_reads() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, _, database) = leader(dir.path());
    node.engine
        .tenants()
        .refuse_writes(ACME, Some(DocumentError::new(ErrorCode::TenantKeyUnavailable, "full")));
    assert!(refusal(&node, insert(database, "c", &[doc! {}])).to_string().contains("full"));
    assert_eq!(hashes(&node, database), Ok(Vec::new()));
    node.engine.tenants().refuse_writes(ACME, None);
    write(&mut node, database, 1);
}

#[test]
fn a_tenant_that_takes_no_writes_holds_up_no_other_index_build() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, _, of_tenant) = leader(dir.path());
    let plain = leader.run(create_database("plain")).database_id;
    let documents: Vec<_> = (0..2000).map(|id| doc! { "_id": id }).collect();
    for database in [of_tenant, plain] {
        leader.run(insert(database, "c", &documents));
        leader.run(super::commands::create_indexes(
            database,
            "c",
            &[doc! { "key": { "a": 1 }, "name": "a" }],
        ));
    }
    let next = || leader.engine.catalogs().next_build_stretch().unwrap().database_id;
    assert_eq!(next(), of_tenant);
    leader
        .engine
        .tenants()
        .refuse_writes(ACME, Some(DocumentError::new(ErrorCode::TenantKeyUnavailable, "full")));
    assert_eq!(next(), plain);
}

#[test]
fn the_directory_of_a_locked_database_outlives_its_last_reader() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, _, database) = leader(dir.path());
    write(&mut leader, database, 1);
    let reader = leader.engine.databases().instance(DatabaseId(database)).unwrap();
    let files = leader.engine.databases().dir(DatabaseId(database));
    revoke(&leader);
    let removal = DropDatabase {
        name: "acme_shop".into(),
        database_id: database,
        even_if_locked: true,
        ..Default::default()
    };
    assert_eq!(code(&leader.run(Action::DropDatabase(removal))), 0);
    assert!(files.exists(), "RocksDB writes to it when it closes");
    drop(reader);
    assert!(!files.exists());
}
