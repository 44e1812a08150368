//! Custom roles, restrictions of addresses, and SCRAM-SHA-1. Real drivers use them in the test of migrations.

use bson::{Document, doc};
use coffer_access::{AccessSettings, CALLS};
use coffer_proto::v1::{AggregateRequest, UpdateRequest};

use super::visitor::SecureWire;
use super::{PASSWORD, Secured, granted};
use crate::tests::commands::{as_of_driver, batch, samples};

pub fn on(collection: &str, actions: &[&str]) -> Document {
    doc! { "resource": { "db": "shop", "collection": collection }, "actions": actions }
}

pub fn set_privileges(privileges: &[Document]) -> Document {
    doc! { "updateRole": "clerk", "privileges": privileges, "$db": "admin" }
}

/// The connections of a root, and of `ada` with the role `clerk`.
pub async fn with_clerk(secured: &Secured, privileges: &[Document]) -> (SecureWire, SecureWire) {
    let mut root = secured.user("root", &["root"]).await;
    let ada = secured.user("ada", &[]).await;
    root.ok(doc! { "createRole": "clerk", "privileges": privileges, "roles": [], "$db": "admin" }).await;
    root.ok(doc! { "grantRolesToUser": "ada", "roles": ["clerk"], "$db": "admin" }).await;
    for name in ["rows", "secret"] {
        root.ok(doc! { "insert": name, "documents": [{}, {}, {}] }).await;
    }
    (root, ada)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_command_needs_the_action_of_its_row() {
    let secured = Secured::start(1).await;
    let (mut root, mut ada) = with_clerk(&secured, &[]).await;
    let actions: Vec<_> = CALLS
        .iter()
        .map(|(right, _)| *right)
        .chain(coffer_commands::commands().map(|spec| spec.right))
        .filter_map(|right| right.action())
        .collect::<std::collections::BTreeSet<_>>()
        .into_iter()
        .collect();
    let mut commands = samples();
    commands.dedup_by_key(|command| command.keys().next().cloned());
    for command in commands.into_iter().map(as_of_driver) {
        let name = command.keys().next().unwrap().as_str();
        let Some(own) = coffer_commands::spec_of(name).unwrap().right.action() else { continue };
        // What it needs besides, and what could stand in for its own.
        let (further, alternative): (&[&str], _) = match name {
            "_mergeAuthzCollections" => (&["createRole", "setAuthenticationRestriction"], ""),
            "createRole" => (&["grantRole"], ""),
            "cloneCollectionAsCapped" => (&["convertToCapped", "createIndex", "find"], ""),
            "updateRole" => (&["revokeRole"], ""),
            "findAndModify" => (&["update"], ""),
            "create" | "renameCollection" => (&[], "insert"),
            _ => (&[], ""),
        };
        let others: Vec<_> =
            actions.iter().copied().filter(|action| ![own, alternative].contains(action)).collect();
        for (actions, is_refused) in [(others, true), ([further, &[own]].concat(), false)] {
            root.ok(set_privileges(&[
                on("", &actions),
                doc! { "resource": { "cluster": true }, "actions": actions },
            ]))
            .await;
            assert_eq!(ada.code(command.clone()).await == 13, is_refused, "{command}");
        }
    }
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_update_takes_away_only_what_its_caller_may_revoke() {
    let secured = Secured::start(1).await;
    let of = |database: &str, actions: &[&str]| doc! { "resource": { "db": database, "collection": "" }, "actions": actions };
    let both = ["grantRole", "revokeRole"];
    let (mut root, mut ada) = with_clerk(&secured, &[of("admin", &both), of("shop", &both[..1])]).await;
    let reader = doc! { "role": "read", "db": "shop" };
    root.ok(doc! { "createUser": "bob", "pwd": "secret", "roles": [&reader], "$db": "admin" }).await;
    root.ok(doc! { "createRole": "viewer", "privileges": [], "roles": [&reader], "$db": "admin" }).await;
    let updates = [
        doc! { "updateUser": "bob", "roles": [], "$db": "admin" },
        doc! { "updateRole": "viewer", "roles": [], "$db": "admin" },
    ];
    for update in updates.clone() {
        assert_eq!(ada.code(update).await, 13);
    }
    root.ok(set_privileges(&[of("admin", &both), of("shop", &both)])).await;
    for update in updates {
        ada.ok(update).await;
    }
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_privilege_on_one_collection_opens_no_other() {
    let secured = Secured::start(1).await;
    let define = on("", &["collMod", "createCollection", "dropCollection", "renameCollectionSameDB"]);
    let (mut root, mut ada) = with_clerk(
        &secured,
        &[on("rows", &["find", "update", "changeStream"]), on("view", &["find"]), define],
    )
    .await;
    let pipeline = |stage: Document| doc! { "aggregate": "rows", "pipeline": [stage], "cursor": {} };
    let join = |name: &str| doc! { "$facet": { "a": [{ "$lookup": { "from": "rows", "as": "a", "pipeline": [{ "$unionWith": name }] } }] } };
    let bulk = |name: &str, upsert| doc! { "bulkWrite": 1, "ops": [{ "update": 1, "filter": {}, "updateMods": {}, "upsert": upsert }], "nsInfo": [{ "ns": "shop.rows" }, { "ns": format!("shop.{name}") }] };
    let grpc = secured.visitor(secured.set.leader().await, None).grpc(Some(("ada", PASSWORD)));
    for (name, code) in [("rows", 0), ("secret", 13)] {
        for command in [
            doc! { "find": name },
            doc! { "find": format!("system.buckets.{name}") },
            doc! { "explain": { "count": name } },
            doc! { "dataSize": format!("shop.{name}") },
            doc! { "aggregate": name, "pipeline": [{ "$changeStream": {} }], "cursor": {} },
            pipeline(join(name)),
            doc! { "explain": pipeline(join(name)) },
            pipeline(
                doc! { "$graphLookup": { "from": name, "startWith": 1, "connectFromField": "a", "connectToField": "a", "as": "a" } },
            ),
            pipeline(doc! { "$merge": { "into": name, "whenNotMatched": "discard" } }),
            bulk(name, false),
            doc! { "create": "view", "viewOn": name },
            doc! { "collMod": "view", "viewOn": "rows", "pipeline": [join(name)] },
            doc! { "applyOps": [{ "op": "u", "ns": format!("shop.{name}"), "o2": { "_id": 1 }, "o": { "_id": 1 } }] },
        ] {
            assert_eq!(ada.code(command.clone()).await, code, "{command}");
        }
        let database = "shop".to_owned();
        let collection = "rows".to_owned();
        let update = UpdateRequest {
            database: database.clone(),
            collection: collection.clone(),
            upsert: code != 0,
            ..Default::default()
        };
        let joins = AggregateRequest {
            database,
            collection,
            pipeline: vec![join(name).to_vec().unwrap().into()],
            ..Default::default()
        };
        assert_eq!(grpc.passes("/coffer.v1.Documents/Aggregate", joins).await, code == 0);
        assert_eq!(grpc.passes("/coffer.v1.Documents/Update", update).await, code == 0);
    }
    for command in [
        doc! { "update": "rows", "updates": [{ "q": {}, "u": {} }, { "q": {}, "u": {}, "upsert": true }] },
        doc! { "findAndModify": "rows", "remove": true },
        bulk("rows", true),
        pipeline(doc! { "$out": "rows" }),
        doc! { "renameCollection": "shop.secret", "to": "shop.rows", "dropTarget": true },
        doc! { "aggregate": 1, "pipeline": [{ "$changeStream": {} }], "cursor": {} },
        doc! { "filemd5": 1 },
        doc! { "listCollections": 1 },
    ] {
        assert_eq!(ada.code(command.clone()).await, 13, "{command}");
    }

    root.ok(set_privileges(&[on("rows", &["find", "changeStream"])])).await;
    let listed = ada.ok(doc! { "listCollections": 1, "nameOnly": true, "authorizedCollections": true }).await;
    assert_eq!(batch(&listed).0, [doc! { "name": "rows", "type": "collection" }]);
    assert_eq!(
        ada.ok(doc! { "listDatabases": 1, "nameOnly": true }).await["databases"],
        bson::bson!([{ "name": "shop" }])
    );
    let more = doc! { "getMore": batch(&ada.ok(pipeline(doc! { "$changeStream": {} })).await).1, "collection": "rows" };
    root.ok(doc! { "insert": "rows", "documents": [{}] }).await;
    assert_eq!(batch(&ada.ok(more.clone()).await).0.len(), 1);
    root.ok(
        doc! { "revokePrivilegesFromRole": "clerk", "privileges": [on("rows", &["find"])], "$db": "admin" },
    )
    .await;
    assert_eq!(ada.code(more).await, 13);
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_role_reaches_further_than_its_author_or_outlives_its_drop() {
    let secured = Secured::start(1).await;
    let (mut root, mut ada) = with_clerk(&secured, &[on("rows", &["find"])]).await;
    let mut admin = secured.user("admin", &["userAdminAnyDatabase"]).await;
    let everything = doc! { "resource": { "anyResource": true }, "actions": ["anyAction"] };
    let inherit = |role| doc! { "grantRolesToRole": "clerk", "roles": granted(&[role]), "$db": "admin" };
    assert_eq!(
        [admin.code(set_privileges(&[everything])).await, admin.code(inherit("root")).await],
        [13, 13]
    );
    assert_eq!([root.code(inherit("projectOwner")).await, root.code(inherit("clusterAdmin")).await], [49, 0]);
    for mut command in [
        doc! { "grantRolesToUser": "admin", "roles": ["clerk"] },
        doc! { "updateUser": "ada", "pwd": "mine" },
        doc! { "dropAllUsersFromDatabase": 1 },
        doc! { "dropAllRolesFromDatabase": 1 },
    ] {
        command.insert("$db", "admin");
        assert_eq!(admin.code(command.clone()).await, 13, "{command}");
    }
    ada.ok(doc! { "find": "rows" }).await;
    root.ok(doc! { "dropRole": "clerk", "$db": "admin" }).await;
    root.ok(
        doc! { "createRole": "clerk", "privileges": [on("rows", &["find"])], "roles": [], "$db": "admin" },
    )
    .await;
    assert_eq!(ada.code(doc! { "find": "rows" }).await, 13);
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_must_meet_the_restrictions_of_its_user_and_of_each_role() {
    let secured = Secured::start(1).await;
    let (mut root, mut ada) = with_clerk(&secured, &[on("rows", &["find"])]).await;
    let leader = secured.set.leader().await;
    let here = doc! { "clientSource": ["::1", "127.1.0.0/16"], "serverAddress": ["127.0.0.0/8"] };
    let elsewhere = doc! { "serverAddress": ["192.0.2.1"] };
    for (of_user, of_role, is_admitted) in [
        (vec![&elsewhere, &here], vec![], true),
        (vec![&here], vec![&elsewhere], false),
        (vec![&doc! { "clientSource": [] }], vec![&here], false),
    ] {
        root.ok(doc! { "updateUser": "ada", "authenticationRestrictions": of_user, "$db": "admin" }).await;
        root.ok(doc! { "updateRole": "clerk", "authenticationRestrictions": of_role, "$db": "admin" }).await;
        let login = secured.visitor(leader, None).wire().await.unwrap().scram("ada", PASSWORD).await;
        assert_eq!(
            [login, ada.code(doc! { "find": "rows" }).await],
            if is_admitted { [0, 0] } else { [18, 13] }
        );
        assert_eq!(
            secured
                .visitor(leader, None)
                .grpc(Some(("ada", PASSWORD)))
                .passes("/coffer.v1.Documents/ListDatabases", ())
                .await,
            is_admitted
        );
    }
    assert_eq!(root.code(doc! { "updateUser": "ada", "authenticationRestrictions": [{ "clientSource": ["localhost"] }], "$db": "admin" }).await, 2);
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sha_1_is_off_unless_it_is_turned_on() {
    for (scram_sha1, mechanisms) in
        [(false, vec!["SCRAM-SHA-256"]), (true, vec!["SCRAM-SHA-1", "SCRAM-SHA-256"])]
    {
        let secured =
            Secured::start_with(1, AccessSettings { scram_sha1, ..AccessSettings::default() }).await;
        let mut ada = secured.user("ada", &[]).await;
        let offered = ada.ok(doc! { "hello": 1, "saslSupportedMechs": "admin.nobody" }).await;
        let stored = ada
            .ok(doc! { "usersInfo": "ada", "filter": { "mechanisms": &mechanisms }, "$db": "admin" })
            .await;
        assert_eq!(
            (&offered["saslSupportedMechs"], stored.get_array("users").unwrap().len()),
            (&mechanisms.into(), 1)
        );
        assert_eq!(ada.code(doc! { "saslStart": 1, "mechanism": "SCRAM-SHA-1" }).await == 334, !scram_sha1);
        secured.set.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_profile_names_other_users_only_to_administrators_and_has_no_passwords() {
    let secured = Secured::start(1).await;
    let (mut root, mut ada) = with_clerk(&secured, &[on("rows", &["find"])]).await;
    let mut reader = secured.user("reader", &["read"]).await;
    let mut watcher = secured.user("watcher", &["monitor"]).await;
    root.ok(doc! { "profile": 2 }).await;
    root.ok(doc! { "find": "secret" }).await;
    root.ok(doc! { "createUser": "bob", "pwd": PASSWORD, "roles": [] }).await;
    let join = doc! { "aggregate": "rows", "pipeline": [{ "$unionWith": "secret" }], "cursor": {} };
    assert_eq!(ada.code(join).await, 13);
    reader.ok(doc! { "find": "rows" }).await;

    let find = doc! { "find": "system.profile" };
    let entries = batch(&reader.ok(find.clone()).await).0;
    assert_eq!(
        Vec::from_iter(entries.iter().map(|entry| entry.contains_key("client"))),
        [false, false, true]
    );
    let text = format!("{entries:?}");
    assert!(text.contains("reader@admin") && !text.contains("root") && !text.contains("ada"), "{text}");
    let of_root = doc! { "count": "system.profile", "query": { "user": "root@admin" } };
    assert_eq!(reader.ok(of_root).await.get_i32("n").unwrap(), 0);

    assert_eq!([ada.code(find.clone()).await, watcher.code(find.clone()).await], [13, 13]);
    root.ok(set_privileges(&[on("system.profile", &["find"])])).await;
    for mut user in
        [ada, secured.user("keeper", &["dbAdmin"]).await, secured.user("tool", &["clusterMonitor"]).await]
    {
        for read in [find.clone(), doc! { "aggregate": "system.profile", "pipeline": [], "cursor": {} }] {
            let entries = user.ok(read).await.to_string();
            assert!(entries.contains("root@admin") && !entries.contains(PASSWORD), "{entries}");
        }
        assert_eq!(user.code(doc! { "find": "secret" }).await, 13);
    }
    secured.set.stop().await;
}
