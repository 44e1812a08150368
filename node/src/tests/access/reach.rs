//! Ways around a missing right: cursors, views, statistics and `explain`; and what needs no right.

use bson::{Document, doc};
use coffer_proto::v1::AggregateRequest;

use super::roles::{on, set_privileges, with_clerk};
use super::{PASSWORD, Secured};
use crate::tests::commands::batch;

fn pipeline(collection: impl Into<bson::Bson>, stages: &[Document]) -> Document {
    doc! { "aggregate": collection.into(), "pipeline": stages, "cursor": {} }
}

fn with(mut command: Document, more: Document) -> Document {
    command.extend(more);
    command
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_batch_needs_all_rights_that_its_cursor_has_used() {
    let secured = Secured::start(1).await;
    let (mut root, mut ada) = with_clerk(&secured, &[]).await;
    let own = on("rows", &["find"]);
    let unread = doc! { "cursor": { "batchSize": 0 } };
    let many: Vec<_> = (0..20).map(|number| doc! { "$unionWith": format!("other{number}") }).collect();
    let nested = doc! { "$lookup": { "from": "rows", "as": "a", "pipeline": [{ "$unionWith": "secret" }] } };
    let names = doc! { "listCollections": 1, "nameOnly": true, "authorizedCollections": true };
    for (command, cursor, lost) in [
        (pipeline("rows", &[doc! { "$unionWith": "secret" }]), "rows", on("secret", &["find"])),
        (pipeline("rows", &[nested]), "rows", on("secret", &["find"])),
        (pipeline("rows", &many), "rows", on("", &["find"])),
        (names, "$cmd.listCollections", on("", &["listCollections"])),
    ] {
        root.ok(set_privileges(&[own.clone(), lost])).await;
        let id = batch(&ada.ok(with(command.clone(), unread.clone())).await).1;
        let more = doc! { "getMore": id, "collection": cursor, "batchSize": 1 };
        assert_eq!(batch(&ada.ok(more.clone()).await).0.len(), 1, "{command}");
        root.ok(set_privileges(std::slice::from_ref(&own))).await;
        assert_eq!(ada.code(more).await, 13, "{command}");
    }
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metadata_shows_no_field_that_a_view_hides() {
    let secured = Secured::start(1).await;
    let (mut root, mut ada) = with_clerk(&secured, &[on("", &["find"])]).await;
    root.ok(doc! { "insert": "staff", "documents": [{ "a": 1, "pay": "hidden", "home": [71, 71] }] }).await;
    let indexes = [
        doc! { "key": { "a": 1, "pay": 1 }, "name": "pay" },
        doc! { "key": { "home": "2d" }, "name": "home" },
    ];
    root.ok(doc! { "createIndexes": "staff", "indexes": indexes.to_vec() }).await;
    let hide = doc! { "$project": { "a": 1 } };
    let meta = |kind: &str| doc! { "k": { "$meta": kind } };
    let key = doc! { "$project": meta("indexKey") };
    let near = doc! { "$geoNear": { "near": [0, 0], "distanceField": "d" } };
    let find_key = [doc! { "$match": { "a": 1 } }, key.clone()];
    for (name, source, stages) in [
        ("public", "staff", vec![hide.clone()]),
        ("outer", "public", find_key.to_vec()),
        ("near", "staff", vec![near, hide]),
        ("some", "staff", vec![doc! { "$match": { "a": 1 } }]),
    ] {
        root.ok(doc! { "create": name, "viewOn": source, "pipeline": stages }).await;
    }
    for command in [
        with(pipeline("public", std::slice::from_ref(&key)), doc! { "hint": "pay" }),
        pipeline("public", &[doc! { "$facet": { "a": [&key] } }]),
        pipeline("rows", &[doc! { "$unionWith": { "coll": "public", "pipeline": find_key.to_vec() } }]),
        pipeline("near", &[doc! { "$project": meta("geoNearPoint") }]),
        doc! { "find": "public", "filter": { "$expr": { "$gt": [{ "$meta": "indexKey" }, 0] } }, "hint": "pay" },
        doc! { "find": "outer" },
    ] {
        assert_eq!(ada.code(command.clone()).await, 167, "{command}");
    }
    // The projection of a find gets no metadata from a view.
    let found = ada.ok(doc! { "find": "public", "projection": meta("indexKey"), "hint": "pay" }).await;
    assert!(batch(&found).0.len() == 1 && !found.to_string().contains("hidden"), "{found}");
    assert_eq!(ada.code(doc! { "find": "near", "projection": meta("geoNearPoint") }).await, 40218);
    assert!(ada.ok(pipeline("some", &[key])).await.to_string().contains("hidden"), "it hides no field");
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statistics_and_explain_need_the_right_of_what_they_stand_for() {
    let secured = Secured::start(1).await;
    let (mut root, mut ada) = with_clerk(&secured, &[]).await;
    let grpc = secured.visitor(secured.set.leader().await, None).grpc(Some(("ada", PASSWORD)));
    let indexes = doc! { "$indexStats": {} };
    let find = on("", &["find", "createCollection"]);
    let joined = |stage: &Document| doc! { "$lookup": { "from": "rows", "as": "a", "pipeline": [stage] } };
    let explain = |command: Document| doc! { "explain": command };
    for (command, action) in [
        (pipeline("rows", &[joined(&indexes)]), "indexStats"),
        (pipeline("rows", &[joined(&doc! { "$collStats": {} })]), "collStats"),
        (pipeline("rows", &[indexes.clone(), doc! { "$unwind": "$name" }]), "indexStats"),
        (doc! { "create": "indexes", "viewOn": "rows", "pipeline": [&indexes] }, "indexStats"),
        (explain(pipeline("rows", std::slice::from_ref(&indexes))), "indexStats"),
        (explain(doc! { "update": "rows", "updates": [{ "q": {}, "u": {} }] }), "update"),
        (explain(doc! { "delete": "rows", "deletes": [{ "q": {}, "limit": 0 }] }), "remove"),
        (explain(doc! { "findAndModify": "rows", "remove": true }), "remove"),
        (
            explain(pipeline("rows", &[doc! { "$merge": { "into": "rows", "whenMatched": "fail" } }])),
            "insert",
        ),
    ] {
        for (privileges, code) in [(vec![find.clone()], 13), (vec![find.clone(), on("rows", &[action])], 0)] {
            root.ok(set_privileges(&privileges)).await;
            assert_eq!(ada.code(command.clone()).await, code, "{command}");
            if let (true, Ok(stages)) = (command.contains_key("aggregate"), command.get_array("pipeline")) {
                let typed = AggregateRequest {
                    database: "shop".to_owned(),
                    collection: "rows".to_owned(),
                    pipeline: stages
                        .iter()
                        .map(|stage| stage.as_document().unwrap().to_vec().unwrap().into())
                        .collect(),
                    ..Default::default()
                };
                assert_eq!(
                    grpc.passes("/coffer.v1.Documents/Aggregate", typed).await,
                    code == 0,
                    "{command}"
                );
            }
        }
    }
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_without_roles_sees_its_own_commands_and_no_names() {
    let secured = Secured::start(1).await;
    let (mut root, mut ada) = with_clerk(&secured, &[]).await;
    root.ok(doc! { "create": "view", "viewOn": "rows", "pipeline": [{ "$match": {} }] }).await;
    for stage in [
        doc! { "$changeStream": { "allChangesForCluster": true } },
        doc! { "$documents": [] },
        doc! { "$documents": [], "$changeStream": {} },
        doc! { "$currentOp": {} },
        doc! { "$listLocalSessions": {} },
    ] {
        let mut codes = Vec::new();
        for name in ["view", "rows", "missing"] {
            let command = pipeline(name, std::slice::from_ref(&stage));
            codes.push(ada.code(with(command.clone(), doc! { "explain": true })).await);
            codes.push(ada.code(doc! { "explain": command }).await);
        }
        assert!(codes.iter().all(|code| *code == codes[0] && *code != 0), "{stage}: {codes:?}");
    }

    // A transaction of another user is there for as long as needed.
    let session =
        doc! { "id": bson::Binary { subtype: bson::spec::BinarySubtype::Uuid, bytes: vec![1; 16] } };
    root.ok(doc! { "find": "rows", "lsid": session, "txnNumber": 1_i64, "startTransaction": true, "autocommit": false }).await;
    let admin = |command: Document| with(command, doc! { "$db": "admin" });
    let stage = |all: bool| admin(pipeline(1, &[doc! { "$currentOp": { "allUsers": all } }]));
    let own = ada.ok(admin(doc! { "currentOp": 1, "$ownOps": true })).await;
    assert_eq!([own.get_array("inprog").unwrap().len(), batch(&ada.ok(stage(false)).await).0.len()], [1, 1]);
    assert_eq!([ada.code(admin(doc! { "currentOp": 1 })).await, ada.code(stage(true)).await], [13, 13]);
    let mut tool = secured.user("tool", &["clusterMonitor"]).await;
    assert_eq!(
        [batch(&tool.ok(stage(false)).await).0.len(), batch(&tool.ok(stage(true)).await).0.len()],
        [1, 2]
    );
    let names = doc! { "listCollections": 1, "nameOnly": true, "authorizedCollections": true };
    assert_eq!((batch(&tool.ok(names.clone()).await).0.len(), ada.code(names).await), (3, 13));
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everybody_can_end_their_own_commands_only() {
    let secured = Secured::start(1).await;
    let mut ada = secured.user("ada", &["read"]).await;
    let mut bob = secured.user("bob", &["read"]).await;
    let mut waiting = secured.login(secured.set.leader().await, "ada").await;
    let stream = batch(&waiting.ok(pipeline("rows", &[doc! { "$changeStream": {} }])).await).1;
    let kill = async {
        let id = loop {
            let own = ada.ok(doc! { "currentOp": 1, "$ownOps": true, "op": "getmore", "$db": "admin" }).await;
            if let Some(found) = own.get_array("inprog").unwrap().first() {
                break found.as_document().unwrap()["opid"].clone();
            }
        };
        let kill = doc! { "killOp": 1, "op": id, "$db": "admin" };
        [bob.code(kill.clone()).await, ada.code(kill).await]
    };
    let codes = tokio::join!(
        waiting.code(doc! { "getMore": stream, "collection": "rows", "maxTimeMS": 600_000 }),
        kill
    );
    assert_eq!(codes, (11601, [13, 0]));
    secured.set.stop().await;
}
