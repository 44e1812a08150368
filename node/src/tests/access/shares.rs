//! What the user administrator of one database can't do to others.

use bson::{Document, doc};

use super::roles::on;
use super::{PASSWORD, Secured, granted};

fn role(name: &str, privileges: &[Document]) -> Document {
    doc! { "createRole": name, "privileges": privileges, "roles": [] }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_restrictions_of_a_role_are_changed_only_by_who_may_manage_all_its_holders() {
    let secured = Secured::start(1).await;
    let mut root = secured.user("root", &["root"]).await;
    let mut admin = secured.user("admin", &["userAdmin"]).await;
    let elsewhere = vec![doc! { "clientSource": ["192.0.2.1"] }];
    let restrict = |name: &str| doc! { "updateRole": name, "authenticationRestrictions": &elsewhere };
    for name in ["held", "inner", "lock", "near"] {
        admin.ok(role(name, &[])).await;
    }
    admin.ok(doc! { "createUser": "clerk", "pwd": PASSWORD, "roles": ["lock"] }).await;
    admin.ok(restrict("lock")).await;
    admin.ok(doc! { "updateRole": "near", "authenticationRestrictions": [{ "clientSource": ["127.0.0.0/8"] }] }).await;
    admin.ok(doc! { "grantRolesToRole": "held", "roles": ["inner", "near"] }).await;
    root.ok(doc! { "grantRolesToUser": "root", "roles": [{ "role": "held", "db": "shop" }], "$db": "admin" })
        .await;

    let restored = doc! { "role": "held", "db": "shop", "authenticationRestrictions": &elsewhere };
    admin.ok(doc! { "insert": "temproles", "documents": [restored], "$db": "admin" }).await;
    for command in [
        restrict("held"),
        restrict("inner"),
        doc! { "grantRolesToRole": "inner", "roles": ["lock"] },
        doc! { "updateRole": "held", "roles": ["lock", "near"] },
        doc! { "_mergeAuthzCollections": 1, "tempRolesCollection": "admin.temproles", "db": "shop", "drop": true, "$db": "admin" },
        doc! { "dropRole": "near" },
    ] {
        assert_eq!(admin.code(command.clone()).await, 13, "{command}");
    }
    admin.ok(doc! { "updateRole": "held", "privileges": [on("rows", &["find"])] }).await;
    admin.ok(doc! { "dropRole": "inner" }).await;
    root.ok(doc! { "dropRole": "near" }).await;
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_roles_fill_only_the_share_of_their_database() {
    let secured = Secured::start(1).await;
    let mut root = secured.user("root", &["root"]).await;
    let mut admin = secured.user("admin", &["userAdmin"]).await;
    let other = doc! { "createUser": "other", "pwd": PASSWORD, "roles": [{ "role": "userAdmin", "db": "books" }], "$db": "admin" };
    root.ok(other).await;
    let privileges: Vec<_> = (0..2700).map(|number| on(&number.to_string(), &["find"])).collect();
    let mut codes = Vec::new();
    for number in 0..15 {
        codes.push(admin.code(role(&format!("large{number}"), &privileges)).await);
    }
    assert_eq!(codes, [&[0; 14][..], &[2]].concat());
    let mut other = secured.login(secured.set.leader().await, "other").await;
    other.ok(doc! { "createRole": "clerk", "privileges": [], "roles": ["read"], "$db": "books" }).await;
    root.ok(role("more", &privileges)).await;
    let user = doc! { "createUser": "ada", "pwd": PASSWORD, "roles": granted(&["read"]) };
    assert_eq!(admin.code(user.clone()).await, 2);
    admin.ok(doc! { "dropRole": "large0" }).await;
    admin.ok(user).await;

    let stage = |database: &str| {
        let staged = doc! { "role": "staged", "db": database, "padding": "x".repeat(1200 << 10) };
        doc! { "insert": "temproles", "documents": [staged], "$db": "admin" }
    };
    assert_eq!(
        [admin.code(stage("shop")).await, admin.code(stage("shop")).await, other.code(stage("books")).await],
        [0, 2, 0]
    );
    secured.set.stop().await;
}
