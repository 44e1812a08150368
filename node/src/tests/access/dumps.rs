//! Who gets users out through a dump, and what a restore can make of them.

use bson::{Bson, Document, doc};

use super::visitor::SecureWire;
use super::{Secured, granted};
use crate::tests::commands::batch;

async fn dump(wire: &mut SecureWire) -> Vec<Document> {
    batch(&wire.ok(doc! { "find": "system.users", "$db": "admin" }).await).0
}

/// Each user with its roles.
async fn names(wire: &mut SecureWire) -> String {
    let show = |user: &Document| {
        let roles = user
            .get_array("roles")
            .unwrap()
            .iter()
            .map(|role| role.as_document().unwrap().get_str("role").unwrap());
        format!("{}({})", user.get_str("user").unwrap(), roles.collect::<Vec<_>>().join(" "))
    };
    dump(wire).await.iter().map(show).collect::<Vec<_>>().join(" ")
}

fn like(model: &Document, name: &str, roles: Bson) -> Document {
    doc! { "_id": format!("admin.{name}"), "user": name, "db": "admin", "credentials": &model["credentials"], "roles": roles }
}

fn merge(drop: bool) -> Document {
    doc! { "_mergeAuthzCollections": 1, "tempUsersCollection": "admin.tempusers", "db": "", "drop": drop, "$db": "admin" }
}

async fn restore(wire: &mut SecureWire, users: &[Document], merge: Document) -> i32 {
    wire.ok(doc! { "insert": "tempusers", "documents": users, "$db": "admin" }).await;
    let code = wire.code(merge).await;
    wire.ok(doc! { "drop": "tempusers", "$db": "admin" }).await;
    code
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_backups_and_administrators_read_the_keys_of_passwords() {
    let secured = Secured::start(1).await;
    secured.user("owner", &["projectOwner"]).await;
    let mut backup = secured.user("b", &["backup"]).await;
    let mut restorer = secured.user("r", &["restore"]).await;
    assert_eq!([names(&mut backup).await, names(&mut restorer).await], ["b(backup) r(restore)", ""]);
    let mut admin = secured.user("a", &["restore", "userAdminAnyDatabase"]).await;
    assert_eq!(names(&mut admin).await, "a(restore userAdminAnyDatabase) r(restore)");
    let version = doc! { "getParameter": 1, "authSchemaVersion": 1, "cursorTimeoutMillis": 1 };
    assert!(!backup.ok(version.clone()).await.contains_key("cursorTimeoutMillis"));
    assert_eq!(restorer.code(version).await, 13, "mongorestore stops there, before it has changed anything");
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_grants_only_what_its_user_could_and_never_the_key() {
    let secured = Secured::start(1).await;
    secured.user("owner", &["projectOwner"]).await;
    let mut root = secured.user("root", &["root"]).await;
    let mut admin = secured.user("admin", &["userAdminAnyDatabase"]).await;
    let model = dump(&mut root).await.remove(0);
    let before = names(&mut root).await;
    let users = [
        like(&model, "ada", granted(&["read"])),
        like(&model, "eve", granted(&["projectOwner", "root"])),
        like(&model, "owner", granted(&[])),
    ];
    let damaged = doc! { "user": "x", "db": "admin", "credentials": { "SCRAM-SHA-256": {} } };
    assert_eq!(restore(&mut admin, &users, merge(false)).await, 13);
    assert_eq!(restore(&mut admin, &users[..1], merge(true)).await, 13);
    assert_eq!(
        admin.code(doc! { "applyOps": [{ "op": "i", "ns": "admin.system.users", "o": &users[1] }] }).await,
        13
    );
    assert_eq!(restore(&mut root, &[users[0].clone(), damaged], merge(true)).await, 2);
    assert_eq!(root.code(merge(true)).await, 26, "what was staged may have been lost with a leader");
    assert_eq!(names(&mut root).await, before);

    assert_eq!(restore(&mut root, &users, merge(true)).await, 0);
    assert_eq!(names(&mut root).await, "ada(read) eve(root) owner(projectOwner) root(root)");
    secured.login(secured.set.leader().await, "ada").await.ok(doc! { "find": "rows" }).await;
    let diff = doc! { "$v": 2, "diff": { "u": { "roles": granted(&["projectOwner", "dbAdmin"]) } } };
    let entries = [
        doc! { "op": "u", "ns": "admin.system.users", "o2": { "_id": "admin.ada" }, "o": diff },
        doc! { "op": "d", "ns": "admin.system.users", "o": { "_id": "admin.eve" } },
    ];
    root.ok(doc! { "applyOps": entries.to_vec() }).await;

    // In MongoDB, this is a name like any other.
    root.ok(doc! { "insert": "temproles", "documents": [{ "role": "organizationOwner", "db": "admin" }], "$db": "admin" }).await;
    let with_roles =
        merge(false).into_iter().chain(doc! { "tempRolesCollection": "admin.temproles" }).collect();
    assert_eq!(
        restore(&mut root, &[like(&model, "bob", granted(&["organizationOwner"]))], with_roles).await,
        0
    );
    assert_eq!(
        names(&mut root).await,
        "ada(dbAdmin) bob(organizationOwner.custom) owner(projectOwner) root(root)"
    );
    secured.set.stop().await;
}
