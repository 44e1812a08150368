//! A follower that has never opened a database keeps the promises of a lock, a drop and an erasure too.

use bson::doc;
use coffer_client::Client;
use coffer_client::tenants::{CreateTenantRequest, is_erased};
use coffer_proto::v1::TenantState;

use super::decryptor::{Contents, Finding, Place, Traces, marker};
use super::operator::new_customer_key;
use super::{ReplicaSet, eventually, insert, set_rule, ship_log, start_with_backups, until_details};
use crate::tests::until;

/// A member with more databases than this leaves small ones closed.
const MANY_DATABASES: usize = 64;

/// Drops a new database, and waits until every member has shredded its log, so that no earlier write is left in the log.
async fn shred_logs(set: &ReplicaSet, client: &Client) {
    insert(client, "dropped", vec![doc! {}]).await;
    let before = set.leader().await.serving().engine.databases().published_index();
    client.database("dropped").drop().await.unwrap();
    ship_log(client).await;
    until("the shredding of the logs", || async {
        set.members.iter().all(|member| member.serving().log.shredded_end() > before)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_that_was_never_opened_leaves_no_document_after_a_lock_a_drop_or_an_erasure() {
    const TENANTS: [&str; 3] = ["locked", "dropping", "erased"];
    let (set, client) = start_with_backups().await;
    set.members.iter().for_each(|member| member.raft().runtime_config().elect(false));
    for number in 0..=MANY_DATABASES {
        insert(&client, &format!("plain{number}"), vec![doc! {}]).await;
    }
    set_rule(&client).await;
    let key = new_customer_key(&set);
    let (name, databases) = ("locked".to_owned(), vec!["locked_*".to_owned()]);
    let request = CreateTenantRequest { name, key: key.to_string(), databases, login: None };
    eventually(async || client.tenants().create(request.clone()).await).await;
    for tenant in TENANTS {
        insert(&client, &format!("{tenant}_shop"), vec![doc! { "text": marker(tenant) }]).await;
    }
    shred_logs(&set, &client).await;

    // One follower takes the first backup, and opens the databases that exist by then.
    let follower = set.members.iter().map(|member| member.serving()).find(|member| {
        let databases = member.engine.databases();
        let ids = TENANTS.map(|tenant| databases.id(&format!("{tenant}_shop")).unwrap());
        databases.open_ids().iter().all(|open| !ids.contains(open))
    });
    let follower = follower.expect("a follower has left the tenants' databases closed");
    let place = Place::Member(set.cluster.clone(), follower.keyring.member_id().0);
    let traces = TENANTS.map(|tenant| Traces::of(&set, tenant));
    let has_document = async |traces: &Traces| {
        Contents::read(&set, &place).await.findings(traces).await.contains(&Finding::Document)
    };
    for (tenant, traces) in TENANTS.iter().zip(&traces) {
        assert!(has_document(traces).await, "the checker reads the shared backlog file of {tenant}");
    }

    set.kms_admin().disable(&key).unwrap();
    let tenant = coffer_keyring::TenantId(traces[0].tenant_id());
    until("the lock", || async { follower.engine.tenants().status(tenant).state() == TenantState::Revoked })
        .await;
    assert!(!has_document(&traces[0]).await);

    client.database("dropping_shop").drop().await.unwrap();
    shred_logs(&set, &client).await;
    assert!(!has_document(&traces[1]).await);

    assert!(has_document(&traces[2]).await);
    eventually(async || client.tenants().erase("erased", Some(0)).await).await;
    until_details(&client, "erased", is_erased).await;
    assert!(Contents::read(&set, &place).await.findings(&traces[2]).await.is_empty());
    drop(follower);
    set.stop().await;
}
