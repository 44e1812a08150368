//! What belongs to a user, how far its roles reach, and when they end.

use std::time::Duration;

use bson::{Document, doc};
use coffer_access::AccessSettings;

use super::{PASSWORD, Secured, granted};
use crate::tests::commands::batch;
use crate::tests::mongo::session;
use crate::tests::{TIMEOUT, insert};

fn roles(command: &str, user: &str, role: &str) -> Document {
    doc! { command: user, "roles": granted(&[role]), "$db": "admin" }
}

fn write() -> Document {
    doc! { "insert": "rows", "documents": [{}, {}] }
}

fn read_anywhere() -> Document {
    doc! { "find": "rows", "batchSize": 1, "$readPreference": { "mode": "nearest" } }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revocation_holds_for_the_next_write_on_every_connection() {
    let secured = Secured::start(3).await;
    let mut wire = secured.user("ada", &[]).await;
    let mut operator = secured.operator().await;
    let grpc = secured.visitor(secured.set.leader().await, None).grpc(Some(("ada", PASSWORD)));
    for (command, code) in [("grantRolesToUser", 0), ("revokeRolesFromUser", 13)].repeat(20) {
        operator.ok(roles(command, "ada", "readWrite")).await;
        let call = grpc.passes("/coffer.v1.Documents/Insert", insert("rows", [doc! {}]));
        assert_eq!(tokio::join!(wire.code(write()), call), (code, code == 0));
    }
    // Another user of the same name inherits no connection.
    operator.ok(doc! { "dropUser": "ada", "$db": "admin" }).await;
    operator
        .ok(doc! { "createUser": "ada", "pwd": "other", "roles": granted(&["readWrite"]), "$db": "admin" })
        .await;
    assert_eq!(wire.code(write()).await, 13);
    assert!(!grpc.passes("/coffer.v1.Documents/Insert", insert("rows", [doc! {}])).await);
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_applies_revocations_and_stops_reading_when_it_is_out_of_touch() {
    let settings = AccessSettings { max_staleness: Duration::from_secs(3), ..AccessSettings::default() };
    let mut secured = Secured::start_with_quick_elections(settings).await;
    secured.user("ada", &["readWrite"]).await.ok(write()).await;
    secured.user("bob", &["read"]).await;
    let follower = secured.set.follower().await;
    let mut ada = secured.login(follower, "ada").await;
    let mut bob = secured.login(follower, "bob").await;
    let (_, cursor) = batch(&bob.ok(read_anywhere()).await);
    secured.operator().await.ok(roles("revokeRolesFromUser", "bob", "read")).await;
    secured.set.applied_everywhere(secured.set.leader().await.last_index()).await;
    assert_eq!(bob.code(read_anywhere()).await, 13);
    assert_eq!(bob.code(doc! { "getMore": cursor, "collection": "rows" }).await, 13);

    let count = doc! { "count": "rows", "$readPreference": { "mode": "nearest" } };
    ada.ok(count.clone()).await;
    let alone = follower.id;
    for id in (1..=3).filter(|id| *id != alone) {
        secured.set.kill(id);
    }
    let refused = async {
        while !ada.run(count.clone()).await.to_string().contains("out of touch") {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, refused).await.unwrap();
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_cursors_and_retries_belong_to_their_user() {
    let secured = Secured::start(1).await;
    let mut ada = secured.user("ada", &["readWrite"]).await;
    let mut bob = secured.user("bob", &["readWrite"]).await;
    let count = doc! {
        "findAndModify": "counters", "update": { "$inc": { "n": 1 } }, "upsert": true, "new": true,
        "lsid": session(1), "txnNumber": 1_i64,
    };
    let counted = |reply: Document| reply.get_document("value").unwrap().get_i32("n").unwrap();
    assert_eq!(
        [ada.ok(count.clone()).await, bob.ok(count.clone()).await, ada.ok(count).await].map(counted),
        [1, 2, 1]
    );

    ada.ok(write()).await;
    for of_session in [doc! { "lsid": session(1) }, doc! {}] {
        let within = |command: Document| command.into_iter().chain(of_session.clone()).collect::<Document>();
        let (_, cursor) = batch(&ada.ok(within(read_anywhere())).await);
        let more = within(doc! { "getMore": cursor, "collection": "rows" });
        assert_ne!(bob.code(more.clone()).await, 0);
        bob.run(within(doc! { "killCursors": "rows", "cursors": [cursor] })).await;
        bob.ok(doc! { "killSessions": [session(1)] }).await;
        bob.ok(doc! { "killSessions": [] }).await;
        bob.ok(doc! { "endSessions": [session(1)] }).await;
        assert_eq!(batch(&secured.login(secured.set.leader().await, "ada").await.ok(more).await).0.len(), 1);
    }
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_command_reaches_beyond_the_databases_of_its_user() {
    let secured = Secured::start(1).await;
    let mut ada = secured.user("ada", &["readWrite"]).await;
    let mut root = secured.user("root", &["root"]).await;
    root.ok(doc! { "insert": "rows", "documents": [{ "a": "salary" }], "$db": "staff" }).await;
    ada.ok(write()).await;
    let pipeline = |stage: Document| doc! { "aggregate": "rows", "pipeline": [stage], "cursor": {} };
    let other = doc! { "db": "staff", "coll": "rows" };
    for command in [
        doc! { "find": "rows", "$db": "staff" },
        doc! { "dataSize": "staff.rows" },
        doc! { "renameCollection": "staff.rows", "to": "staff.gone" },
        doc! { "renameCollection": "shop.rows", "to": "staff.rows" },
        doc! { "bulkWrite": 1, "ops": [{ "delete": 1, "filter": {} }], "nsInfo": [{ "ns": "shop.rows" }, { "ns": "staff.rows" }] },
        doc! { "insert": "rows", "documents": [{}], "bypassDocumentValidation": true },
        doc! { "usersInfo": { "user": "root", "db": "admin" } },
        doc! { "aggregate": 1, "pipeline": [{ "$currentOp": { "allUsers": true } }], "cursor": {}, "$db": "admin" },
        pipeline(doc! { "$out": &other }),
        pipeline(doc! { "$merge": { "into": &other } }),
    ] {
        assert_eq!(ada.code(command.clone()).await, 13, "{command}");
    }
    for stage in
        [doc! { "$lookup": { "from": &other, "pipeline": [], "as": "a" } }, doc! { "$unionWith": &other }]
    {
        assert!(!ada.run(pipeline(stage)).await.to_string().contains("salary"));
    }
    let listed = ada.ok(doc! { "listDatabases": 1, "$db": "admin" }).await.to_string();
    assert!(listed.contains("shop") && !listed.contains("staff"), "{listed}");
    assert_eq!(secured.user("bob", &["read"]).await.code(pipeline(doc! { "$out": "copy" })).await, 13);
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_administrator_neither_becomes_nor_takes_over_an_owner() {
    let secured = Secured::start(1).await;
    let mut ada = secured.user("ada", &["userAdminAnyDatabase"]).await;
    let mut bob = secured.user("bob", &[]).await;
    secured.user("owner", &["projectOwner"]).await;
    let password = |user| doc! { "updateUser": user, "pwd": "new", "$db": "admin" };
    for command in [
        roles("grantRolesToUser", "ada", "projectOwner"),
        roles("updateUser", "ada", "root"),
        roles("revokeRolesFromUser", "owner", "projectOwner"),
        password("owner"),
        doc! { "dropUser": "owner", "$db": "admin" },
    ] {
        assert_eq!(ada.code(command.clone()).await, 13, "{command}");
    }
    ada.ok(roles("grantRolesToUser", "bob", "read")).await;
    assert_eq!(bob.code(roles("updateUser", "bob", "readWrite")).await, 13);
    assert_eq!([bob.code(password("ada")).await, bob.code(password("bob")).await], [13, 0]);
    let shown = ada.run(doc! { "usersInfo": 1, "showCredentials": true, "$db": "admin" }).await.to_string();
    assert!(!shown.contains("storedKey"), "{shown}");
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_has_the_leader_write_results_with_the_rights_of_its_client() {
    let secured = Secured::start(3).await;
    secured.user("ada", &["readWrite"]).await.ok(write()).await;
    secured.user("bob", &["read"]).await;
    secured.set.applied_everywhere(secured.set.leader().await.last_index()).await;
    let follower = secured.set.follower().await;
    let mut ada = secured.login(follower, "ada").await;
    let mut bob = secured.login(follower, "bob").await;
    let preference = doc! { "mode": "secondaryPreferred" };
    for (stage, target) in [("$out", "copied"), ("$merge", "merged")] {
        let pipeline = [doc! { stage: target }];
        let copy = doc! { "aggregate": "rows", "pipeline": pipeline.to_vec(), "cursor": {}, "$readPreference": &preference };
        let count = doc! { "count": target, "$readPreference": &preference };
        assert_eq!(bob.code(copy.clone()).await, 13);
        assert_eq!(ada.ok(count.clone()).await.get_i32("n").unwrap(), 0);
        ada.ok(copy).await;
        assert_eq!(ada.ok(count).await.get_i32("n").unwrap(), 2);
    }
    secured.set.stop().await;
}
