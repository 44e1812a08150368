//! Conversions of existing databases to a tenant's key.

use bson::doc;
use coffer_client::Client;
use coffer_client::tenants::{CreateTenantRequest, Tenant, TenantDetails, TenantState, cleanup_end_ms};
use coffer_keyring::kms::{KeyName, Region};
use coffer_replica::PausePoint::{BackupKeysDestroyed, ConversionPrepared, DatabaseConverted};

use super::{
    ReplicaSet, count, elect_with_backups, eventually, holds, insert, kill_and_restart, pause_leader,
    read_backups, set_with_quick_elections, ship_log, start_with_backups, until_details,
};

fn new_key(set: &ReplicaSet) -> KeyName {
    set.kms_admin().create(&Region::parse("ap-south-1").unwrap(), false).unwrap()
}

/// Creates a tenant of the databases `NAME_...`, unless an earlier attempt has created the tenant.
async fn create(client: &Client, name: &str, key: &KeyName) -> coffer_client::Result<()> {
    let databases = vec![format!("{name}_*")];
    let request = CreateTenantRequest { name: name.to_owned(), key: key.to_string(), databases, login: None };
    match client.tenants().create(request).await {
        Ok(_) => Ok(()),
        Err(error) => client.tenants().list(name).await.map(drop).map_err(|_| error),
    }
}

/// Waits until every member has given up the tenant's key, and returns the tenant.
async fn until_key_is_gone(client: &Client, name: &str, state: TenantState) -> Tenant {
    eventually(async || match client.tenants().list(name).await.map(|mut found| found.remove(0)) {
        Ok(tenant)
            if tenant.members.iter().all(|member| member.key_version == 0 && member.state() == state) =>
        {
            Ok(tenant)
        }
        other => Err(other),
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_is_not_shown_as_revoked_while_its_unconverted_database_is_served() {
    let (set, client) = start_with_backups().await;
    insert(&client, "acme_shop", vec![doc! {}]).await;
    let key = new_key(&set);
    // Another leader would convert the database while the first leader is stopped.
    set.members.iter().for_each(|member| member.raft().runtime_config().elect(false));
    let order = async || create(&client, "acme", &key).await;
    pause_leader(&set, (&[ConversionPrepared], 0), order, async || false).await;

    set.kms_admin().disable(&key).unwrap();
    assert!(until_key_is_gone(&client, "acme", TenantState::Converting).await.is_converting);
    assert_eq!(count(&client, "acme_shop").await.unwrap(), 1);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_conversion_covers_databases_and_backups_when_the_leader_is_killed_after_any_step() {
    for (point, passes) in
        [(ConversionPrepared, 0), (DatabaseConverted, 0), (DatabaseConverted, 1), (BackupKeysDestroyed, 0)]
    {
        let (mut set, client) = elect_with_backups(set_with_quick_elections()).await;
        let name = "acme";
        let marker = format!("q7Zk-{name}-Wd93");
        let databases = ["orders", "payments"].map(|database| format!("{name}_{database}"));
        for database in &databases {
            insert(&client, database, vec![doc! { "text": &marker }]).await;
        }
        ship_log(&client).await;
        let key = new_key(&set);

        let is_cleaned = |details: &TenantDetails| cleanup_end_ms(details).is_some();
        let order = async || create(&client, name, &key).await;
        let is_over = async || holds(&client, name, is_cleaned).await;
        let paused = pause_leader(&set, (&[point], passes), order, is_over).await;
        kill_and_restart(&mut set, paused.expect("every conversion has this step")).await;
        until_details(&client, name, is_cleaned).await;
        for database in &databases {
            assert_eq!(count(&client, database).await.unwrap(), 1, "{point:?}");
        }
        assert!(read_backups(&set).await.show(&marker).unwrap(), "{point:?}");

        set.kms_admin().disable(&key).unwrap();
        until_key_is_gone(&client, name, TenantState::Revoked).await;
        let backups = read_backups(&set).await;
        assert!(!backups.show(&marker).unwrap(), "{point:?}");
        for listed in eventually(async || client.list_databases().await).await {
            if databases.contains(&listed.name) {
                assert!(count(&client, &listed.name).await.is_err(), "{point:?}");
                assert_eq!(backups.open_tables(listed.id).unwrap(), 0, "{point:?}");
            }
        }
        set.stop().await;
    }
}
