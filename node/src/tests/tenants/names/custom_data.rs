//! The `customData` of a tenant's users in backups.

use std::collections::BTreeSet;
use std::fs::read_dir;

use bson::{Document, doc};
use coffer_client::Client;
use coffer_client::tenants::is_erased;
use coffer_proto::v1::StartBackupRequest;

use crate::tests::ReplicaSet;
use crate::tests::tenants::operator::restore_whole_set;
use crate::tests::tenants::{
    eventually, insert, read_backups, set_rule, ship_log, start_with_backups, until_details,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erasure_destroys_the_custom_data_of_its_users_and_a_restore_has_that_of_the_others() {
    let (mut set, client) = start_with_backups().await;
    set_rule(&client).await;
    for tenant in ["acme", "globex"] {
        insert(&client, &format!("{tenant}_shop"), vec![doc! {}]).await;
        create_user(&client, tenant, "saved").await;
    }
    let job = eventually(async || client.backups().start(StartBackupRequest::default()).await).await;
    eventually(async || match client.backups().show().await {
        Ok(status) if status.newest.as_ref().is_some_and(|newest| newest.id >= job.id) => Ok(()),
        other => Err(other),
    })
    .await;
    for tenant in ["acme", "globex"] {
        create_user(&client, tenant, "shipped").await;
    }
    let before_erasure = ship_log(&client).await;
    assert_eq!(users_with_objects(&set), 4);

    eventually(async || client.tenants().erase("acme", Some(0)).await).await;
    until_details(&client, "acme", is_erased).await;
    assert_eq!(users_with_objects(&set), 2);
    assert!(!read_backups(&set).await.show("desk of acme").unwrap());

    // A restore finds all that the backups have of that moment, in the backup and in the log after it.
    let client = restore_whole_set(&mut set, "store", before_erasure).await;
    for place in ["saved", "shipped"] {
        let globex = custom_data(&client, &format!("globex-{place}")).await;
        assert_eq!(globex, Some(doc! { "desk": format!("desk of globex-{place}") }));
        assert_eq!(custom_data(&client, &format!("acme-{place}")).await, None);
    }
    set.stop().await;
}

/// The number of users whose `customData` is in an object of any chain.
fn users_with_objects(set: &ReplicaSet) -> usize {
    let chains = read_dir(set.folder().join("store").join(set.cluster.as_str())).unwrap();
    let objects =
        chains.flat_map(|chain| read_dir(chain.unwrap().path().join("users")).into_iter().flatten());
    let names = objects.map(|object| object.unwrap().file_name().into_string().unwrap());
    BTreeSet::from_iter(names.filter_map(|name| Some(name.split_once('-')?.0.to_owned()))).len()
}

/// Creates the user `TENANT-SUFFIX`, whose only right is on the tenant.
async fn create_user(client: &Client, tenant: &str, suffix: &str) {
    let name = format!("{tenant}-{suffix}");
    let command = doc! {
        "createUser": &name,
        "pwd": "a long enough secret",
        "roles": [{ "role": "read", "db": format!("tenant/{tenant}") }],
        "customData": { "desk": format!("desk of {name}") },
    };
    eventually(async || match client.database("admin").run_command(&command).await {
        // An attempt whose answer was lost has succeeded.
        Err(error) if error.to_string().contains("already exists") => Ok(()),
        outcome => outcome.map(drop),
    })
    .await;
}

/// `None` if the user doesn't exist, or has no `customData`.
async fn custom_data(client: &Client, name: &str) -> Option<Document> {
    let reply =
        eventually(async || client.database("admin").run_command(&doc! { "usersInfo": name }).await).await;
    let user = reply.get_array("users").unwrap().first()?.as_document().unwrap();
    user.get_document("customData").ok().cloned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erasure_destroys_the_names_of_its_collections_in_roles_and_spares_those_of_others() {
    let (mut set, client) = start_with_backups().await;
    set_rule(&client).await;
    for tenant in ["acme", "globex"] {
        insert(&client, &format!("{tenant}_shop"), vec![doc! {}]).await;
    }
    let create_role = async |name: &str, tenants: &[&str]| {
        let privilege = |tenant: &&str| {
            let resource =
                doc! { "db": format!("{tenant}_shop"), "collection": format!("plans_of_{tenant}") };
            doc! { "resource": resource, "actions": ["find"] }
        };
        let command = doc! { "createRole": name, "privileges": Vec::from_iter(tenants.iter().map(privilege)), "roles": [] };
        client.database("admin").run_command(&command).await.unwrap();
    };
    create_role("saved", &["acme"]).await;
    let job = eventually(async || client.backups().start(StartBackupRequest::default()).await).await;
    eventually(async || match client.backups().show().await {
        Ok(status) if status.newest.as_ref().is_some_and(|newest| newest.id >= job.id) => Ok(()),
        other => Err(other),
    })
    .await;
    create_role("shipped", &["acme", "globex"]).await;
    ship_log(&client).await;
    assert_eq!(users_with_objects(&set), 2);

    eventually(async || client.tenants().erase("acme", Some(0)).await).await;
    until_details(&client, "acme", is_erased).await;
    let end = ship_log(&client).await;
    assert_eq!(users_with_objects(&set), 1);
    assert!(!read_backups(&set).await.show("plans_of_acme").unwrap());

    let client = restore_whole_set(&mut set, "store", end).await;
    let roles = doc! { "rolesInfo": 1, "showPrivileges": true };
    let roles = eventually(async || client.database("admin").run_command(&roles).await).await.to_string();
    assert!(roles.contains("plans_of_globex") && !roles.contains("plans_of_acme"), "{roles}");
    set.stop().await;
}
