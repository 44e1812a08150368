//! What becomes of users and roles when a name leaves a tenant.

use bson::{Document, doc};
use coffer_client::Client;
use coffer_client::tenants::{ChangeTenantRequest, CreateTenantRequest, MANAGED_KEY};
use coffer_proto::message;

use crate::tests::tenants::insert;
use crate::tests::{ReplicaSet, limits};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn narrower_patterns_take_away_all_rights_on_the_names_that_leave() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let client = set.client();
    create_tenant(&client, "acme", MANAGED_KEY, &["acme", "acme_*"]).await;
    create_tenant(&client, "globex", MANAGED_KEY, &["globex"]).await;
    insert(&client, "acme_labs", vec![doc! {}]).await;
    let role = doc! { "createRole": "clerk", "privileges": [], "roles": ["read"] };
    client.database("acme_labs").run_command(&role).await.unwrap();
    create_user(&client, "acme_labs", &["read@acme_labs"]).await;
    create_user(&client, "acme", &["read@acme", "read@acme_labs", "read@ACME_new"]).await;
    create_user(&client, "admin", &["clerk@acme_labs", "read@acme_labs", "read@acme"]).await;

    // A refused change takes nothing away.
    let refusal = set_patterns(&client, &["acme"]).await.unwrap_err().to_string();
    assert!(refusal.contains("acme_labs exists"), "{refusal}");
    client.database("acme_labs").drop().await.unwrap();
    let refusal = set_patterns(&client, &["acme", "globex"]).await.unwrap_err().to_string();
    assert!(refusal.contains("overlaps"), "{refusal}");
    assert_eq!(roles(&client, "acme_labs").await.unwrap(), ["read@acme_labs"]);

    set_patterns(&client, &["acme"]).await.unwrap();
    assert_eq!(roles(&client, "acme_labs").await, None);
    assert_eq!(roles(&client, "acme").await.unwrap(), ["read@acme"]);
    assert_eq!(roles(&client, "admin").await.unwrap(), ["read@acme"]);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_without_a_key_leaves_no_users_but_those_of_unconverted_databases() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let client = set.client();
    insert(&client, "acme_earlier", vec![doc! {}]).await;
    create_tenant(&client, "acme", "", &["acme_*"]).await;
    create_user(&client, "acme_earlier", &["read@acme_earlier"]).await;
    create_user(&client, "acme_shop", &["read@acme_shop"]).await;
    client.tenants().remove("acme", false).await.unwrap();
    assert_eq!(roles(&client, "acme_shop").await, None);
    assert_eq!(roles(&client, "acme_earlier").await.unwrap(), ["read@acme_earlier"]);
    set.stop().await;
}

async fn create_tenant(client: &Client, name: &str, key: &str, patterns: &[&str]) {
    let databases = patterns.iter().map(ToString::to_string).collect();
    let request = CreateTenantRequest { name: name.to_owned(), key: key.to_owned(), databases, login: None };
    client.tenants().create(request).await.unwrap();
}

async fn set_patterns(client: &Client, patterns: &[&str]) -> coffer_client::Result<()> {
    let database_patterns = patterns.iter().map(ToString::to_string).collect();
    client
        .tenants()
        .change(message!(ChangeTenantRequest { name: "acme".to_owned(), database_patterns }))
        .await
        .map(drop)
}

/// Creates the user `ada` in `database`, with `grants` of the form `ROLE@DATABASE`.
pub(in crate::tests::tenants) async fn create_user(client: &Client, database: &str, grants: &[&str]) {
    let parts = grants.iter().map(|grant| grant.split_once('@').unwrap());
    let roles = Vec::from_iter(parts.map(|(role, database)| doc! { "role": role, "db": database }));
    let command = doc! { "createUser": "ada", "pwd": "a long enough secret", "roles": roles };
    client.database(database).run_command(&command).await.unwrap();
}

/// The grants of the user `ada` of `database`; `None` if there is no such user.
pub(in crate::tests::tenants) async fn roles(client: &Client, database: &str) -> Option<Vec<String>> {
    let reply = client.database(database).run_command(&doc! { "usersInfo": "ada" }).await.unwrap();
    let user = reply.get_array("users").unwrap().first()?.as_document().unwrap();
    let text =
        |grant: &Document| format!("{}@{}", grant.get_str("role").unwrap(), grant.get_str("db").unwrap());
    Some(user.get_array("roles").unwrap().iter().map(|grant| text(grant.as_document().unwrap())).collect())
}
