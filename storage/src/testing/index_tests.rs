//! Index commands, and what a unique index rejects.

use bson::{Bson, Document, doc};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{
    CollectionOptions, CommandResult, CreateCollection, DropCollection, InsertDocuments, ModifyCollection,
    RenameCollection, UpdateDocuments, command::Action,
};

use super::{
    TestNode,
    commands::{
        build_all, bytes, code, count, create_database, create_indexes, delete, drop_indexes, find, index,
        insert, stretch, update,
    },
};
use crate::simulation::indexes::compare_indexes;

fn node() -> (tempfile::TempDir, TestNode, u64) {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::open(dir.path(), 1);
    node.append(openraft::EntryPayload::Blank);
    let database = node.run(create_database("shop")).database_id;
    (dir, node, database)
}

fn names(node: &TestNode, db: u64, collection: &str) -> Vec<String> {
    let indexes =
        node.engine.catalogs().list_indexes(DatabaseId(db), collection).unwrap().unwrap_or_default();
    let name = |specification: &Document| specification.get_str("name").unwrap().to_owned();
    indexes.iter().map(|index| name(&index.specification)).collect()
}

/// The number of indexes before and after, and whether a build is pending.
fn counts(result: &CommandResult) -> (u32, u32, bool) {
    let indexes = result.indexes.unwrap_or_default();
    (indexes.before, indexes.after, indexes.build > 0)
}

#[test]
fn indexes_are_created_all_or_none() {
    let (_dir, mut node, db) = node();
    let spec = |keys: Document, name: &str| doc! {"key": keys, "name": name};
    let new = node.run(create_indexes(db, "c", &[spec(doc! {"a": 1}, "a_1"), spec(doc! {"b": -1}, "b_-1")]));
    assert_eq!(
        (code(&new), counts(&new)),
        (0, (1, 3, false)),
        "nothing is to be built of an empty collection"
    );
    assert!(new.indexes.unwrap().created_collection);
    let again = node.run(create_indexes(db, "c", &[spec(doc! {"a": 1}, "a_1")]));
    assert_eq!((code(&again), counts(&again)), (0, (3, 3, false)));
    let cases = [
        (vec![spec(doc! {"c": 1}, "c_1"), spec(doc! {"b": 1}, "a_1")], 86),
        (vec![spec(doc! {"c": 1}, "c_1"), spec(doc! {"a": 1}, "other")], 85),
        (vec![spec(doc! {"c": 1}, "c_1"), spec(doc! {"d": "no such kind"}, "d")], 67),
    ];
    for (specs, expected) in cases {
        assert_eq!(code(&node.run(create_indexes(db, "c", &specs))), expected, "{specs:?}");
        assert_eq!(names(&node, db, "c"), ["_id_", "a_1", "b_-1"], "none of them is there");
    }
    let many: Vec<_> = (0..61).map(|n| spec(doc! {format!("f{n}"): 1}, &format!("f{n}"))).collect();
    assert_eq!(counts(&node.run(create_indexes(db, "c", &many))), (3, 64, false));
    assert_eq!(code(&node.run(create_indexes(db, "c", &[spec(doc! {"z": 1}, "z")]))), 67);
}

#[test]
fn indexes_are_dropped_by_name_by_keys_in_a_list_and_all() {
    let (_dir, mut node, db) = node();
    let specs: Vec<_> = ["a", "b", "c", "d", "e"].map(|f| doc! {"key": {f: 1}, "name": f}).into();
    node.run(insert(db, "c", &[doc! {"_id": 1, "a": 1}]));
    node.run(create_indexes(db, "c", &specs));
    build_all(&mut node, 0);
    let dropped = node.run(drop_indexes(db, "c", vec![index("a", None)]));
    assert_eq!((code(&dropped), counts(&dropped).0), (0, 6));
    node.run(drop_indexes(db, "c", vec![index("", Some(doc! {"b": 1}))]));
    assert_eq!(names(&node, db, "c"), ["_id_", "c", "d", "e"]);
    for (wrong, expected) in [
        (index("a", None), 27),
        (index("", Some(doc! {"c": -1})), 27),
        (index("_id_", None), 72),
        (index("", Some(doc! {"_id": 1})), 72),
    ] {
        let list = vec![index("c", None), wrong.clone()];
        assert_eq!(code(&node.run(drop_indexes(db, "c", list))), expected, "{wrong:?}");
        assert_eq!(names(&node, db, "c").len(), 4, "all or none");
    }
    node.run(drop_indexes(db, "c", vec![index("c", None), index("d", None)]));
    assert_eq!(names(&node, db, "c"), ["_id_", "e"]);
    node.run(drop_indexes(db, "c", vec![]));
    assert_eq!(names(&node, db, "c"), ["_id_"]);
    assert_eq!(code(&node.run(drop_indexes(db, "none", vec![]))), 26);
    let instance = node.engine.databases().instance(DatabaseId(db)).unwrap();
    assert_eq!(instance.with_prefix(b"i").count(), 0, "their entries are gone");
}

#[test]
fn a_build_goes_on_between_writes_and_says_how_far_it_is() {
    let (_dir, mut node, db) = node();
    let documents: Vec<_> = (0..20).map(|n| doc! {"_id": n, "n": n % 7, "tags": [n, n + 1]}).collect();
    node.run(insert(db, "c", &documents));
    let specs = [doc! {"key": {"n": 1}, "name": "n"}, doc! {"key": {"tags": 1}, "name": "tags"}];
    let created = node.run(create_indexes(db, "c", &specs));
    assert_eq!(counts(&created), (1, 3, true));
    let build = created.indexes.unwrap().build;
    let mut stretches = 0;
    while let Some(next) = node.engine.catalogs().next_build_stretch() {
        let progress =
            node.engine.catalogs().list_indexes(DatabaseId(db), "c").unwrap().unwrap()[1].progress.unwrap();
        assert_eq!((progress.build, progress.documents), (build, 6 * stretches));
        let result = node.run(Action::BuildIndex(stretch(next, 6)));
        assert_eq!(code(&result), 0);
        stretches += 1;
        // Before and after the position of the build.
        for id in [1, 18] {
            let change = doc! {"$inc": {"n": 1}, "$push": {"tags": stretches as i64 * 100}};
            node.run(Action::Update(update(db, "c", doc! {"_id": id}, change)));
        }
        node.run(Action::Delete(delete(db, "c", doc! {"_id": {"$in": [2, 17]}})));
        compare_indexes(&node.engine).unwrap();
    }
    assert_eq!(stretches, 4, "20 documents, of which one went before the build came to it");
    let listed = node.engine.catalogs().list_indexes(DatabaseId(db), "c").unwrap().unwrap();
    assert!(listed.iter().all(|index| index.progress.is_none()));
}

#[test]
fn a_build_that_finds_a_duplicate_removes_all_that_were_created_with_it() {
    let (_dir, mut node, db) = node();
    let documents: Vec<_> =
        (0..20).map(|n| doc! {"_id": n, "email": format!("secret{}", n.min(15))}).collect();
    node.run(insert(db, "c", &documents));
    node.run(create_indexes(db, "c", &[doc! {"key": {"_id": 1, "email": 1}, "name": "stays"}]));
    let specs = [
        doc! {"key": {"email": 1}, "name": "email", "unique": true},
        doc! {"key": {"other": 1}, "name": "other"},
    ];
    node.run(create_indexes(db, "c", &specs));
    let failed = build_all(&mut node, 5);
    let message = &failed.error.as_ref().unwrap().message;
    assert_eq!(code(&failed), 11000);
    assert!(message.contains("email") && !message.contains("secret"), "{message}");
    assert!(failed.indexes.unwrap().build > 0, "it says which build has failed");
    assert_eq!(names(&node, db, "c"), ["_id_", "stays"]);
    compare_indexes(&node.engine).unwrap();
    assert!(node.engine.catalogs().next_build_stretch().is_none());
}

/// Each case starts with `{_id: 1, a: 1}`, `{_id: 2, a: 2}` and `{_id: 3, a: 3}` and a unique index on `a`. It lists
/// the error code and the resulting documents by `_id`.
#[test]
fn a_unique_index_holds_under_all_kinds_of_writes() {
    type Case = (&'static str, fn(u64) -> Action, i32, Vec<(i32, Bson)>);
    fn many(db: u64, filter: Document, change: Document) -> Action {
        let mut update = update(db, "c", filter, change);
        update.multi = true;
        Action::Update(update)
    }
    fn upsert(db: u64, filter: Document, change: Document) -> Action {
        let mut update = update(db, "c", filter, change);
        update.upsert = true;
        Action::Update(update)
    }
    fn with(changes: &[(i32, Bson)]) -> Vec<(i32, Bson)> {
        let mut all: std::collections::BTreeMap<i32, Bson> = (1..4).map(|n| (n, n.into())).collect();
        all.extend(changes.iter().cloned());
        all.into_iter().collect()
    }
    let cases: Vec<Case> = vec![
        ("insert", |db| insert(db, "c", &[doc! {"_id": 4, "a": 2}]), 11000, with(&[])),
        (
            "two of one insert",
            |db| insert(db, "c", &[doc! {"_id": 4, "a": 4}, doc! {"_id": 5, "a": 4.0}]),
            11000,
            with(&[(4, 4.into())]),
        ),
        ("an element", |db| insert(db, "c", &[doc! {"_id": 4, "a": [7, 3]}]), 11000, with(&[])),
        (
            "the same element twice",
            |db| insert(db, "c", &[doc! {"_id": 4, "a": [7, 7]}]),
            0,
            with(&[(4, vec![7, 7].into())]),
        ),
        ("one that lacks it", |db| insert(db, "c", &[doc! {"_id": 4}]), 0, with(&[(4, Bson::Undefined)])),
        (
            "two that lack it",
            |db| insert(db, "c", &[doc! {"_id": 4}, doc! {"_id": 5, "a": Bson::Null}]),
            11000,
            with(&[(4, Bson::Undefined)]),
        ),
        (
            "update",
            |db| Action::Update(update(db, "c", doc! {"_id": 1}, doc! {"$set": {"a": 3}})),
            11000,
            with(&[]),
        ),
        (
            "replacement",
            |db| Action::Update(update(db, "c", doc! {"_id": 1}, doc! {"a": 3})),
            11000,
            with(&[]),
        ),
        (
            "to itself",
            |db| Action::Update(update(db, "c", doc! {"_id": 1}, doc! {"$set": {"a": 1.0, "b": 1}})),
            0,
            with(&[(1, 1.0.into())]),
        ),
        // Each takes the value that the previous one has released.
        (
            "moved down",
            |db| many(db, doc! {}, doc! {"$inc": {"a": -1}}),
            0,
            vec![(1, 0.into()), (2, 1.into()), (3, 2.into())],
        ),
        // The first would take a value that the second still has, as in MongoDB.
        ("moved up", |db| many(db, doc! {}, doc! {"$inc": {"a": 1}}), 11000, with(&[])),
        ("to one value", |db| many(db, doc! {}, doc! {"$set": {"a": 9}}), 11000, with(&[(1, 9.into())])),
        ("upsert", |db| upsert(db, doc! {"_id": 4}, doc! {"$set": {"a": 1}}), 11000, with(&[])),
        (
            "upsert of another",
            |db| upsert(db, doc! {"_id": 4}, doc! {"$set": {"a": 4}}),
            0,
            with(&[(4, 4.into())]),
        ),
    ];
    for built in [false, true] {
        for (what, action, expected, rest) in &cases {
            let (_dir, mut node, db) = node();
            let unique = create_indexes(db, "c", &[doc! {"key": {"a": 1}, "name": "a_1", "unique": true}]);
            let first: Vec<_> = (1..4).map(|n| doc! {"_id": n, "a": n}).collect();
            if built {
                node.run(insert(db, "c", &first));
                node.run(unique);
                build_all(&mut node, 2);
            } else {
                node.run(unique);
                node.run(insert(db, "c", &first));
            }
            let result = node.run(action(db));
            let failure = result.failures.first().and_then(|failure| failure.error.as_ref());
            let found = failure.map_or(code(&result), |error| error.code);
            assert_eq!(found, *expected, "{what}");
            let left: Vec<(i32, Bson)> = find(&node, db, "c", doc! {}, |_| ())
                .unwrap()
                .iter()
                .map(|document| {
                    (document.get_i32("_id").unwrap(), document.get("a").cloned().unwrap_or(Bson::Undefined))
                })
                .collect();
            assert_eq!(&left, rest, "{what}");
            compare_indexes(&node.engine).unwrap_or_else(|error| panic!("{what}: {error}"));
        }
    }
}

#[test]
fn what_is_deleted_is_free_again_and_an_unordered_insert_goes_on() {
    let (_dir, mut node, db) = node();
    node.run(create_indexes(db, "c", &[doc! {"key": {"a": 1}, "name": "a", "unique": true}]));
    node.run(insert(db, "c", &[doc! {"_id": 1, "a": 1}]));
    node.run(Action::Delete(delete(db, "c", doc! {"a": 1})));
    let documents = [doc! {"_id": 2, "a": 1}, doc! {"_id": 3, "a": 1}, doc! {"_id": 4, "a": 2}];
    let unordered = InsertDocuments {
        database_id: db,
        collection: "c".to_owned(),
        documents: documents.iter().map(bytes).collect(),
        ..InsertDocuments::default()
    };
    let result = node.run(Action::Insert(unordered));
    assert_eq!((result.inserted, result.failures.len(), result.failures[0].index), (2, 1, 1));
    assert_eq!(count(&node, db, "c", doc! {}, 0, 0), 2, "what was refused is not counted");
    compare_indexes(&node.engine).unwrap();
}

#[test]
fn the_key_that_is_taken_is_told_beside_the_message() {
    let (_dir, mut node, db) = node();
    let keys = doc! {"a.b": -1, "c": 1};
    node.run(create_indexes(db, "c", &[doc! {"key": keys.clone(), "name": "k", "unique": true}]));
    node.run(insert(db, "c", &[doc! {"_id": "x", "a": {"b": [5, 6]}}, doc! {"_id": "y", "a": {"b": 7}}]));
    let in_index = doc! {"keyPattern": keys, "keyValue": {"a.b": 6, "c": Bson::Null}};
    let set = |multi: bool| {
        let filter = doc! {"_id": "y"};
        Action::Update(UpdateDocuments { multi, ..update(db, "c", filter, doc! {"$set": {"a.b": 6}}) })
    };
    for (action, expected) in [
        (insert(db, "c", &[doc! {"_id": "x"}]), doc! {"keyPattern": {"_id": 1}, "keyValue": {"_id": "x"}}),
        (insert(db, "c", &[doc! {"_id": "z", "a": {"b": [8, 6]}}]), in_index.clone()),
        (set(false), in_index.clone()),
        (set(true), in_index),
        (insert(db, "c", &[doc! {"_id": "z"}]), doc! {}),
    ] {
        let result = node.run(action);
        let error = result.failures.first().map_or(&result.error, |failure| &failure.error);
        let details = error.as_ref().map_or(&[][..], |error| &error.details);
        let found = if details.is_empty() {
            doc! {}
        } else {
            coffer_document::decode_document(details).unwrap()
        };
        assert_eq!(found, expected);
    }
}

#[test]
fn indexes_go_with_their_collection() {
    let (_dir, mut node, db) = node();
    let spec = [doc! {"key": {"a": 1}, "name": "a"}];
    for name in ["one", "two"] {
        node.run(create_indexes(db, name, &spec));
        node.run(insert(db, name, &[doc! {"_id": name, "a": name}]));
    }
    let uuid = |node: &TestNode, name: &str| {
        let all = node.engine.catalogs().list_collections(DatabaseId(db)).unwrap();
        all.into_iter().find(|collection| collection.name == name).map(|collection| collection.uuid)
    };
    let rename = |from: &str, to: &str, drop_target| {
        let name = from.to_owned();
        let to = to.to_owned();
        Action::RenameCollection(RenameCollection { database_id: db, name, to, drop_target, target: None })
    };
    let before = uuid(&node, "one");
    assert_ne!(before, uuid(&node, "two"));
    assert_eq!(code(&node.run(rename("one", "two", false))), 48);
    assert_eq!(code(&node.run(rename("none", "two", true))), 26);
    assert_eq!(code(&node.run(rename("one", "one", true))), 20);
    let renamed = node.run(rename("one", "two", true));
    assert_eq!((code(&renamed), renamed.deleted), (0, 1));
    assert_eq!((uuid(&node, "one"), uuid(&node, "two")), (None, before));
    assert_eq!(names(&node, db, "two"), ["_id_", "a"]);
    assert_eq!(find(&node, db, "two", doc! {}, |_| ()).unwrap(), [doc! {"_id": "one", "a": "one"}]);
    let instance = node.engine.databases().instance(DatabaseId(db)).unwrap();
    assert_eq!(instance.with_prefix(b"i").count(), 1);
    compare_indexes(&node.engine).unwrap();
    let drop = DropCollection { database_id: db, name: "two".to_owned() };
    assert_eq!(counts(&node.run(Action::DropCollection(drop))).0, 2);
    assert_eq!((instance.with_prefix(b"i").count(), instance.with_prefix(b"x").count()), (0, 0));
}

#[test]
fn a_rename_replaces_only_the_target_that_it_expects() {
    let (_dir, mut node, db) = node();
    let options = || {
        let validator = bytes(&doc! {"n": {"$gte": 0}});
        Some(CollectionOptions { validator, ..CollectionOptions::default() })
    };
    let create = |options| {
        Action::CreateCollection(CreateCollection {
            database_id: db,
            name: "to".to_owned(),
            options,
            ..Default::default()
        })
    };
    let with_index = |name: &str| create_indexes(db, "to", &[doc! {"key": {name: 1}, "name": name}]);
    let drop = |name: &str| Action::DropCollection(DropCollection { database_id: db, name: name.to_owned() });
    let made = || vec![create(options()), with_index("a")];
    for (what, before, meanwhile, expected) in [
        ("as it was", made(), vec![], 0),
        ("made anew in the same way", made(), [vec![drop("to")], made()].concat(), 0),
        ("with more documents", vec![create(None)], vec![insert(db, "to", &[doc! {}])], 0),
        ("still missing", vec![], vec![], 0),
        ("with another index", made(), vec![with_index("b")], 125),
        ("without its index", made(), vec![drop_indexes(db, "to", vec![])], 125),
        ("with other options", made(), vec![drop("to"), create(None), with_index("a")], 125),
        ("gone", vec![create(None)], vec![drop("to")], 125),
        ("there by now", vec![], vec![create(None)], 125),
    ] {
        let run_all = |node: &mut TestNode, actions: Vec<Action>| {
            for action in actions {
                assert_eq!(code(&node.run(action)), 0, "{what}");
            }
        };
        run_all(&mut node, before);
        node.run(insert(db, "from", &[doc! {"_id": "new"}]));
        let target = Some(node.engine.catalogs().collection_definition(DatabaseId(db), "to").unwrap());
        run_all(&mut node, meanwhile);
        let name = "from".to_owned();
        let to = "to".to_owned();
        let rename = RenameCollection { database_id: db, name, to, drop_target: true, target };
        assert_eq!(code(&node.run(Action::RenameCollection(rename))), expected, "{what}");
        let left = find(&node, db, "from", doc! {}, |_| ()).unwrap().len();
        assert_eq!(left, usize::from(expected != 0), "{what}");
        // One of them may be missing.
        for name in ["from", "to"] {
            node.run(drop(name));
        }
    }
}

#[test]
fn an_expiry_is_changed_and_listed_for_the_leader() {
    let (_dir, mut node, db) = node();
    node.run(create_indexes(db, "c", &[doc! {"key": {"seen": 1}, "name": "seen", "expireAfterSeconds": 60}]));
    let modify = |options: Document| {
        Action::ModifyCollection(ModifyCollection {
            database_id: db,
            name: "c".to_owned(),
            index: Some(index("", Some(doc! {"seen": 1}))),
            index_options: bytes(&options),
            ..ModifyCollection::default()
        })
    };
    let changed = node.run(modify(doc! {"expireAfterSeconds": 90}));
    let answer = coffer_document::decode_document(&changed.document).unwrap();
    assert_eq!(answer, doc! {"expireAfterSeconds_old": 60, "expireAfterSeconds_new": 90});
    assert_eq!(code(&node.run(modify(doc! {"unique": true}))), 72);
    node.run(insert(db, "c", &[doc! {"seen": bson::DateTime::from_millis(0)}]));
    assert!(node.engine.catalogs().databases_with_expiries(89_999).is_empty());
    let indexes = node.engine.catalogs().due_expiries(DatabaseId(db), 90_000).unwrap();
    let found: Vec<_> = indexes
        .iter()
        .map(|index| (index.database.0, index.collection.as_str(), index.spec.expire_after_seconds()))
        .collect();
    assert_eq!(found, [(db, "c", Some(90))]);
}
