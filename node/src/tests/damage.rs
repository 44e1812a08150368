//! Damaged files of databases that belong to no tenant.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use bson::doc;
use coffer_document::ErrorCode;
use coffer_keyring::{DatabaseId, KeyOwner, KeyVersion};
use coffer_replica::{Concern, Span};
use coffer_storage::ADMIN;

use super::tenants::operator::set_store;
use super::tenants::restore::{database_outcome, order_database};
use super::tenants::{count, eventually, insert, set_rule, ship_log};
use super::{ReplicaSet, TIMEOUT, TestMember, limits, until};
use crate::exit::Exit;

const DOCUMENTS: i32 = 200;

/// `members` members that have the databases `shop` and `other` in table files. Returns the id of `shop` too.
async fn start_with_tables(members: u64, scrub_interval: Span) -> (ReplicaSet, DatabaseId) {
    let mut set = ReplicaSet::new(limits(), 1 << 30, false);
    set.use_quick_elections();
    set.config.storage.scrub_interval = scrub_interval;
    set.elect(members).await;
    let client = set.client();
    let documents = (0..DOCUMENTS)
        .map(|id| doc! { "_id": id, "text": format!("{:x}", rand::random::<u128>()).repeat(8) });
    insert(&client, "shop", documents.collect()).await;
    insert(&client, "other", vec![doc! {}]).await;
    let last = set.leader().await.last_index();
    set.applied_everywhere(last).await;
    for member in &set.members {
        member.serving().engine.databases().last_checkpoint(Instant::now() + TIMEOUT).unwrap();
    }
    let shop = set.leader().await.serving().engine.databases().id("shop").unwrap();
    (set, shop)
}

/// The largest table file of a database in the first generation.
pub(super) fn table(set: &ReplicaSet, member: u64, database: DatabaseId) -> PathBuf {
    let files = fs::read_dir(set.data_dir(member).join(format!("data/1/{:016x}", database.0))).unwrap();
    let tables = files
        .map(|file| file.unwrap().path())
        .filter(|path| path.extension().is_some_and(|end| end == "sst"));
    tables.max_by_key(|path| path.metadata().unwrap().len()).unwrap()
}

/// Changes a byte of the first block in place, as a failing disk would.
pub(super) fn flip(path: &Path) {
    use std::os::unix::fs::FileExt;
    let file = fs::OpenOptions::new().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, 200).unwrap();
    file.write_all_at(&[!byte[0]], 200).unwrap();
}

fn cut(path: &Path) {
    let file = fs::OpenOptions::new().write(true).open(path).unwrap();
    file.set_len(file.metadata().unwrap().len() - 10).unwrap();
}

pub(super) fn delete(path: &Path) {
    fs::remove_file(path).unwrap();
}

/// Waits until a member ends because of its admin database, and starts the member again as `cofferd` would.
async fn let_restart(set: &mut ReplicaSet, id: u64) {
    assert_eq!(set.member(id).until_ended().await, Exit::Storage);
    set.kill(id);
    let member = set.start_member(id).await;
    assert_eq!(member.serving().keyring.generation().0, 2);
    assert!(!is_damaged(member) && !set.data_dir(id).join("damaged.json").exists());
}

/// Waits until a member has replaced its files of `database`, which gives the database a new key, and has not replaced any other.
async fn until_repaired(set: &ReplicaSet, id: u64, database: DatabaseId) {
    let member = set.member(id);
    member.until_serving().await;
    let keyring = &member.serving().keyring;
    let has_new_key = || keyring.versions(KeyOwner::Database(database)) != [KeyVersion::FIRST];
    until("the repair", || async { has_new_key() && !is_damaged(member) }).await;
    assert_eq!(keyring.generation().0, 1);
}

fn is_damaged(member: &TestMember) -> bool {
    let engine = &member.serving().engine;
    engine.databases().damage_record().cause().is_some() || !engine.repairs().damaged().is_empty()
}

/// Makes `id` the leader, and reads every document from it.
async fn check_whole(set: &ReplicaSet, id: u64, documents: i32) {
    eventually(async || set.client().admin().transfer_leader(Some(id)).await).await;
    assert_eq!(scan(set).await.unwrap(), documents);
    assert_eq!(count(&set.client(), "other").await.unwrap(), 1);
}

async fn scan(set: &ReplicaSet) -> coffer_client::Result<i32> {
    let command = doc! { "count": "c", "query": { "text": { "$exists": true } } };
    Ok(set.client().database("shop").run_command(&command).await?.get_i32("n").unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_reads_a_flipped_byte_repairs_that_database_without_a_restart() {
    let (mut set, shop) = start_with_tables(3, Span::millis(0)).await;
    // The restart empties the cache, which has the blocks as they were written.
    set.kill(1);
    flip(&table(&set, 1, shop));
    set.start_member(1).await;
    eventually(async || set.client().admin().transfer_leader(Some(1)).await).await;

    assert_eq!(scan(&set).await.unwrap(), DOCUMENTS, "the driver retries");
    insert(&set.client(), "shop", vec![doc! { "text": "during the repair" }]).await;
    until_repaired(&set, 1, shop).await;
    check_whole(&set, 1, DOCUMENTS + 1).await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_scrub_finds_damage_in_the_admin_database_and_the_copy_brings_the_tenants_too() {
    let (mut set, _) = start_with_tables(3, Span::millis(1000)).await;
    set_rule(&set.client()).await;
    insert(&set.client(), "acme_orders", vec![doc! {}]).await;
    let id = set.follower().await.id;
    flip(&table(&set, id, ADMIN));
    let_restart(&mut set, id).await;
    check_whole(&set, id, DOCUMENTS).await;
    assert_eq!(eventually(async || count(&set.client(), "acme_orders").await).await, 1);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_or_shortened_table_is_noticed_at_the_start() {
    let (mut set, shop) = start_with_tables(3, Span::millis(0)).await;
    for (id, database, damage) in [(1, shop, delete as fn(&Path)), (2, shop, cut), (3, ADMIN, delete)] {
        set.kill(id);
        damage(&table(&set, id, database));
        set.launch(id).await;
        match database {
            ADMIN => let_restart(&mut set, id).await,
            _ => until_repaired(&set, id, database).await,
        }
        check_whole(&set, id, DOCUMENTS).await;
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_a_damaged_admin_database_stays_while_the_majority_needs_it() {
    let (mut set, _) = start_with_tables(3, Span::millis(1000)).await;
    eventually(async || set.client().admin().transfer_leader(Some(1)).await).await;
    set.kill(3);
    flip(&table(&set, 1, ADMIN));
    until("the leader's alert", || async { set.member(1).has_alert("database_damaged") }).await;
    until("the reason why the repair waits", || async {
        set.member(1).member.condition().reason.contains("waits until a healthy majority")
    })
    .await;
    until("a healthy leader", || async { set.member(2).serving().is_leader() }).await;
    insert(&set.client(), "shop", vec![doc! { "text": "with a damaged follower" }]).await;

    set.start_member(3).await;
    let_restart(&mut set, 1).await;
    check_whole(&set, 1, DOCUMENTS + 1).await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_with_different_damaged_databases_repair_each_other() {
    let (mut set, shop) = start_with_tables(3, Span::millis(0)).await;
    let other = set.leader().await.serving().engine.databases().id("other").unwrap();
    let damaged = [(1, shop), (2, shop), (3, other)];
    set.members.clear();
    for (id, database) in damaged {
        cut(&table(&set, id, database));
        set.launch(id).await;
    }
    for (id, database) in damaged {
        until_repaired(&set, id, database).await;
    }
    check_whole(&set, 1, DOCUMENTS).await;
    set.stop().await;
}

/// Follows the last row of the advice in `docs/help/CK0104.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_that_is_damaged_on_all_members_is_restored_under_a_new_name_and_dropped() {
    for members in [1, 3] {
        let (mut set, shop) = start_with_tables(members, Span::millis(0)).await;
        set_store(&set, "store").await;
        let moment = ship_log(&set.client()).await;
        set.members.clear();
        for id in 1..=members {
            cut(&table(&set, id, shop));
            set.launch(id).await;
        }
        for member in &set.members {
            member.until_serving().await;
            until("the alert", || async { member.has_alert("database_damaged") }).await;
        }
        let client = set.client();
        let write = async || client.database("shop").collection("c").insert_one(doc! {}).await;
        until("the refusal", || async {
            write().await.unwrap_err().code() == Some(ErrorCode::DatabaseDamaged.number())
        })
        .await;
        assert_eq!(count(&client, "other").await.unwrap(), 1);

        let restore = order_database(&client, moment, "shop", "restored").await;
        assert_eq!(database_outcome(&client, restore).await.failure, "");
        assert_eq!(count(&client, "restored").await.unwrap(), DOCUMENTS);
        client.database("shop").run_command(&doc! { "dropDatabase": 1 }).await.unwrap();
        for member in &set.members {
            until("the end of the damage", || async { !member.member.has_concern(Concern::Damage) }).await;
        }
        insert(&client, "shop", vec![doc! {}]).await;
        set.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_with_a_damaged_database_is_recovered_and_serves_the_others() {
    let (mut set, shop) = start_with_tables(3, Span::millis(0)).await;
    insert(&set.client(), "shop", vec![doc! { "text": "only in the log" }]).await;
    let last = set.leader().await.last_index();
    set.applied_everywhere(last).await;
    set.members.clear();
    delete(&table(&set, 1, shop).with_file_name("CURRENT"));
    set.recover_from(1, &["--without-backups"]).await;

    let member = set.member(1);
    until("the concern", || async { member.member.condition().reason.contains("no other member") }).await;
    assert_eq!(eventually(async || count(&set.client(), "other").await).await, 1);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovery_that_fails_on_the_admin_database_shuts_no_healthy_member_out() {
    let (mut set, _) = start_with_tables(3, Span::millis(0)).await;
    set.members.clear();
    delete(&table(&set, 1, ADMIN));
    assert_eq!(set.try_recovery(1, &["--without-backups"]), Exit::Storage);

    for id in [2, 3, 1] {
        set.launch(id).await;
    }
    for member in &set.members {
        member.until_serving().await;
        assert_eq!(member.serving().log.founding().recoveries, 0);
    }
    check_whole(&set, 1, DOCUMENTS).await;
    set.stop().await;
}
