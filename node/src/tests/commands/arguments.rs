//! Every argument of every command × what it does not take: refused with MongoDB's code, and nothing is changed.

use std::collections::BTreeSet;

use Takes::{
    Any, Change, Collation, Collection, Condition, Count, CountLimit, Documents, Fields, Filter, Flag, Index,
    LooseFlag, Number, Pipeline, Projection, Sort, Text, Variables,
};
use bson::{Bson, Document, doc};
use bytes::Bytes;
use coffer_commands::{Trait, has_trait};
use coffer_proto::v1::RunCommandRequest;

use super::{Commands, ReplicaSet, SHOP, everything, limits, refusal};

/// Placeholder bytes that are replaced by invalid UTF-8 in the encoded command. Long enough that no length or type in a
/// command equals them.
const NO_TEXT: &str = "\u{1}\u{2}\u{3}\u{4}\u{5}\u{6}";

/// What an argument takes.
#[derive(Clone, Copy)]
enum Takes {
    /// The name of a collection.
    Collection,
    Text,
    Flag,
    /// A flag that may be a number, too.
    LooseFlag,
    Number,
    /// The limit of a count, which has its own code.
    CountLimit,
    /// A number from zero on.
    Count,
    /// The name or the fields of an index.
    Index,
    /// A document that is only parsed if it has the right fields.
    Fields,
    /// A document with any fields.
    Any,
    Collation,
    Documents,
    /// A filter on the description of something.
    Condition,
    /// A filter on `rows`.
    Filter,
    Sort,
    Projection,
    Variables,
    /// An update of `rows`.
    Change,
    Pipeline,
}

impl Takes {
    /// What is refused, and the codes.
    fn refuses(self) -> Vec<(Bson, i32)> {
        let wrong =
            |values: &[Bson], code| values.iter().map(|value| (value.clone(), code)).collect::<Vec<_>>();
        let documents = |cases: Vec<(Document, i32)>| {
            cases.into_iter().map(|(document, code)| (document.into(), code)).collect::<Vec<(Bson, i32)>>()
        };
        let number: Bson = 1.into();
        let text: Bson = "yes".into();
        let array: Bson = vec![doc! {}].into();
        // More levels than there may be, a text that is none, and more bytes than a document has.
        let hostile = || {
            let deep = (0..210).fold(doc! {}, |inner, _| doc! { "a": inner });
            documents(vec![
                (deep, 15),
                (doc! { "a": { "b": [NO_TEXT] } }, 22),
                (doc! { "a": "x".repeat(17 << 20) }, 10334),
            ])
        };
        let document = || [wrong(&[number.clone(), text.clone(), array.clone()], 14), hostile()].concat();
        match self {
            Collection => {
                let long = "x".repeat(300);
                let names = ["", "a$b", "a\0b", ".a", &long].map(Bson::from);
                [wrong(&names, 73), wrong(&[number, array, doc! {}.into()], 73)].concat()
            }
            Text => [wrong(&[number, array], 14), wrong(&[NO_TEXT.into()], 22)].concat(),
            Flag => [LooseFlag.refuses(), wrong(&[number, 0.into(), 1.0.into()], 14)].concat(),
            LooseFlag => wrong(&[text, array, doc! {}.into()], 14),
            Number => wrong(&[text, array, true.into()], 14),
            CountLimit => wrong(&[text, array, true.into(), Bson::Null], 2),
            Count => [Number.refuses(), wrong(&[(-1).into(), i64::MIN.into(), (-1e300).into()], 2)].concat(),
            Index => wrong(&[number, array], 9),
            Fields => {
                [wrong(&[number, text, array], 14), documents(vec![(doc! { "extra": 1 }, 40415)])].concat()
            }
            Any => wrong(&[number, text, array], 14),
            Collation => [
                wrong(&[number, text, array], 14),
                documents(vec![(doc! { "strength": 2 }, 40414), (doc! { "locale": "xx" }, 2)]),
            ]
            .concat(),
            Documents => {
                [wrong(&[number.clone(), text, doc! {}.into(), vec![doc! {}.into(), number].into()], 14)]
                    .concat()
            }
            Condition => [
                document(),
                documents(vec![
                    (doc! { "$nope": 1 }, 2),
                    (doc! { "a": { "$nope": 1 } }, 2),
                    (doc! { "$and": [] }, 2),
                    (doc! { "$expr": "$a..b" }, 15998),
                    (doc! { "$expr": "$$none" }, 17276),
                    (doc! { "a": { "$regex": "(" } }, 51091),
                ]),
            ]
            .concat(),
            Filter => {
                let endless = doc! { "text": { "$regex": "^(a+)+\\1$" } };
                [Condition.refuses(), documents(vec![(endless, 51156)])].concat()
            }
            Sort => [
                document(),
                documents(vec![
                    (doc! { "a": 2 }, 15975),
                    (doc! { "a": "up" }, 15974),
                    (doc! { "a..b": 1 }, 15998),
                    (doc! { "$a": 1 }, 16410),
                ]),
            ]
            .concat(),
            Projection => [
                document(),
                documents(vec![
                    (doc! { "a": 1, "b": 0 }, 31254),
                    (doc! { "a": 1, "a.b": 1 }, 31249),
                    (doc! { "a..b": 1 }, 15998),
                    (doc! { "$a": 1 }, 16410),
                    (doc! { "a": { "$nope": 1 } }, 31325),
                ]),
            ]
            .concat(),
            Variables => [
                document(),
                documents(vec![
                    (doc! { "1": 1 }, 9),
                    (doc! { "a": "$$none" }, 17276),
                    (doc! { "a": { "$nope": 1 } }, 168),
                ]),
            ]
            .concat(),
            Change => [
                wrong(&[number, text], 9),
                documents(vec![
                    (doc! { "$nope": { "a": 1 } }, 9),
                    (doc! { "$set": 1 }, 9),
                    (doc! { "$set": { "a..b": 1 } }, 56),
                    (doc! { "$set": { "$a": 1 } }, 52),
                    (doc! { "$set": { "_id": 2 } }, 66),
                    (doc! { "$set": { "a": 1, "a.b": 1 } }, 40),
                ]),
                hostile()
                    .into_iter()
                    .map(|(value, code)| (doc! { "$set": { "a": value } }.into(), code))
                    .collect(),
                wrong(&[vec![doc! { "$match": {} }].into()], 72),
            ]
            .concat(),
            Pipeline => [
                wrong(&[number.clone(), text, doc! {}.into(), vec![number].into()], 14),
                wrong(&[vec![doc! { "$nope": 1 }].into(), vec![doc! { "a": 1 }].into()], 40324),
                wrong(&[vec![doc! {}].into(), vec![doc! { "$match": {}, "$limit": 1 }].into()], 40323),
                Filter
                    .refuses()
                    .into_iter()
                    .filter(|(value, _)| value.as_document().is_some())
                    .map(|(filter, code)| (vec![doc! { "$match": filter }].into(), code))
                    .collect(),
            ]
            .concat(),
        }
    }
}

/// Valid commands with their arguments. In a path, each array stands for its first element.
fn commands() -> Vec<(Document, Vec<(&'static str, Takes)>)> {
    let update = doc! { "update": "rows", "updates": [{ "q": { "_id": 1 }, "u": { "$set": { "a": 1 } } }] };
    let delete = doc! { "delete": "rows", "deletes": [{ "q": {}, "limit": 0 }] };
    let modify = doc! { "findAndModify": "rows", "query": { "_id": 1 }, "update": { "$set": { "a": 1 } } };
    let bulk =
        |operation: Document| doc! { "bulkWrite": 1, "ops": [operation], "nsInfo": [{ "ns": "shop.rows" }] };
    let aggregate = doc! { "aggregate": "rows", "pipeline": [], "cursor": {} };
    let privilege = doc! { "resource": { "cluster": true }, "actions": ["top"] };
    let explain = |command: &Document| doc! { "explain": command };
    vec![
        (
            doc! { "insert": "rows", "documents": [{}] },
            vec![
                ("insert", Collection),
                ("documents", Documents),
                ("ordered", Flag),
                ("bypassDocumentValidation", LooseFlag),
            ],
        ),
        (
            update.clone(),
            vec![
                ("update", Collection),
                ("updates", Documents),
                ("updates.q", Filter),
                ("updates.u", Change),
                ("updates.multi", Flag),
                ("updates.upsert", Flag),
                ("updates.arrayFilters", Documents),
                ("updates.hint", Index),
                ("updates.sort", Sort),
                ("updates.collation", Collation),
                ("ordered", Flag),
                ("let", Variables),
                ("bypassDocumentValidation", LooseFlag),
            ],
        ),
        (
            delete.clone(),
            vec![
                ("delete", Collection),
                ("deletes", Documents),
                ("deletes.q", Filter),
                ("deletes.limit", Number),
                ("deletes.hint", Index),
                ("deletes.collation", Collation),
                ("ordered", Flag),
                ("let", Variables),
            ],
        ),
        (
            modify.clone(),
            vec![
                ("findAndModify", Collection),
                ("query", Filter),
                ("update", Change),
                ("sort", Sort),
                ("fields", Projection),
                ("remove", LooseFlag),
                ("new", LooseFlag),
                ("upsert", LooseFlag),
                ("arrayFilters", Documents),
                ("hint", Index),
                ("let", Variables),
                ("collation", Collation),
                ("bypassDocumentValidation", LooseFlag),
            ],
        ),
        (
            bulk(doc! { "insert": 0, "document": {} }),
            vec![
                ("ops", Documents),
                ("ops.document", Any),
                ("nsInfo", Documents),
                ("nsInfo.ns", Text),
                ("ordered", Flag),
                ("errorsOnly", Flag),
                ("let", Any),
                ("cursor", Fields),
                ("cursor.batchSize", Count),
                ("bypassDocumentValidation", LooseFlag),
            ],
        ),
        (
            bulk(doc! { "update": 0, "filter": { "_id": 1 }, "updateMods": { "$set": { "a": 1 } } }),
            vec![
                ("ops.filter", Filter),
                ("ops.updateMods", Change),
                ("let", Variables),
                ("ops.multi", Flag),
                ("ops.upsert", Flag),
                ("ops.arrayFilters", Documents),
                ("ops.hint", Index),
                ("ops.sort", Sort),
                ("ops.collation", Collation),
            ],
        ),
        (
            bulk(doc! { "delete": 0, "filter": {} }),
            vec![
                ("ops.filter", Filter),
                ("ops.multi", Flag),
                ("ops.hint", Index),
                ("ops.collation", Collation),
            ],
        ),
        (
            doc! { "find": "rows" },
            vec![
                ("find", Collection),
                ("filter", Filter),
                ("projection", Projection),
                ("sort", Sort),
                ("skip", Count),
                ("limit", Count),
                ("batchSize", Count),
                ("singleBatch", Flag),
                ("noCursorTimeout", Flag),
                ("hint", Index),
                ("let", Variables),
                ("allowDiskUse", Flag),
                ("collation", Collation),
            ],
        ),
        (
            doc! { "count": "rows" },
            vec![
                ("count", Collection),
                ("query", Filter),
                ("skip", Count),
                ("limit", CountLimit),
                ("hint", Index),
                ("let", Variables),
                ("collation", Collation),
            ],
        ),
        (
            doc! { "distinct": "rows", "key": "a" },
            vec![
                ("distinct", Collection),
                ("key", Text),
                ("query", Filter),
                ("hint", Index),
                ("let", Variables),
                ("collation", Collation),
            ],
        ),
        (
            aggregate.clone(),
            vec![
                ("pipeline", Pipeline),
                ("cursor", Fields),
                ("cursor.batchSize", Count),
                ("explain", Flag),
                ("hint", Index),
                ("let", Variables),
                ("allowDiskUse", Flag),
                ("collation", Collation),
                ("bypassDocumentValidation", LooseFlag),
            ],
        ),
        (doc! { "getMore": 1_i64, "collection": "rows" }, vec![("collection", Text), ("batchSize", Count)]),
        (doc! { "killCursors": "rows", "cursors": [] }, vec![("cursors", Documents)]),
        (doc! { "startSession": 1 }, vec![]),
        (doc! { "abortTransaction": 1 }, vec![]),
        (doc! { "commitTransaction": 1 }, vec![]),
        (doc! { "getClusterParameter": "*" }, vec![]),
        (doc! { "setClusterParameter": { "transactionIsolation": { "level": "snapshot" } } }, vec![]),
        (doc! { "refreshSessions": [] }, vec![("refreshSessions", Documents)]),
        (doc! { "endSessions": [] }, vec![("endSessions", Documents)]),
        (doc! { "killSessions": [] }, vec![("killSessions", Documents)]),
        (doc! { "killAllSessions": [] }, vec![("killAllSessions", Documents)]),
        (
            doc! { "create": "new" },
            vec![
                ("create", Collection),
                ("validator", Condition),
                ("validationLevel", Text),
                ("validationAction", Text),
                ("collation", Collation),
            ],
        ),
        (
            doc! { "collMod": "rows", "index": { "name": "text_1", "hidden": true } },
            vec![
                ("collMod", Collection),
                ("validator", Condition),
                ("validationLevel", Text),
                ("validationAction", Text),
                ("index", Fields),
                ("index.name", Text),
                ("index.keyPattern", Any),
                ("index.hidden", LooseFlag),
                ("index.expireAfterSeconds", Number),
            ],
        ),
        (doc! { "convertToCapped": "rows", "size": 4096 }, vec![("convertToCapped", Collection)]),
        (doc! { "drop": "rows" }, vec![("drop", Collection)]),
        (doc! { "dropDatabase": 1 }, vec![]),
        (
            doc! { "renameCollection": "shop.rows", "to": "shop.new" },
            vec![("renameCollection", Text), ("to", Text), ("dropTarget", Flag)],
        ),
        (doc! { "listCollections": 1 }, vec![("filter", Condition), ("nameOnly", Flag), ("cursor", Fields)]),
        (doc! { "listDatabases": 1 }, vec![("filter", Condition), ("nameOnly", LooseFlag)]),
        (
            doc! { "createIndexes": "rows", "indexes": [{ "key": { "a": 1 }, "name": "a_1" }] },
            vec![("createIndexes", Collection), ("indexes", Documents), ("indexes.name", Text)],
        ),
        (doc! { "dropIndexes": "rows", "index": "text_1" }, vec![("dropIndexes", Collection)]),
        (doc! { "listIndexes": "rows" }, vec![("listIndexes", Collection), ("cursor", Fields)]),
        (
            doc! { "createSearchIndexes": "rows", "indexes": [{ "definition": { "mappings": {} } }] },
            vec![
                ("createSearchIndexes", Collection),
                ("indexes", Documents),
                ("indexes.name", Text),
                ("indexes.type", Text),
                ("indexes.definition", Any),
            ],
        ),
        (
            doc! { "updateSearchIndex": "rows", "name": "default", "definition": { "mappings": {} } },
            vec![("updateSearchIndex", Collection), ("name", Text), ("id", Text), ("definition", Any)],
        ),
        (
            doc! { "dropSearchIndex": "rows", "name": "default" },
            vec![("dropSearchIndex", Collection), ("name", Text), ("id", Text)],
        ),
        (
            doc! { "listSearchIndexes": "rows" },
            vec![("listSearchIndexes", Collection), ("name", Text), ("id", Text), ("cursor", Fields)],
        ),
        (explain(&doc! { "find": "rows" }), vec![("explain.filter", Filter), ("verbosity", Text)]),
        (explain(&doc! { "count": "rows" }), vec![("explain.query", Filter)]),
        (explain(&doc! { "distinct": "rows", "key": "a" }), vec![("explain.query", Filter)]),
        (explain(&aggregate), vec![("explain.pipeline", Pipeline)]),
        (explain(&update), vec![("explain.updates.q", Filter), ("explain.updates.u", Change)]),
        (explain(&delete), vec![("explain.deletes.q", Filter)]),
        (explain(&modify), vec![("explain.query", Filter), ("explain.update", Change)]),
        (doc! { "collStats": "rows" }, vec![("collStats", Collection), ("scale", Number)]),
        (doc! { "dbStats": 1 }, vec![("scale", Number)]),
        (doc! { "compact": "rows" }, vec![("compact", Collection), ("force", Flag)]),
        (doc! { "validate": "rows" }, vec![("validate", Collection)]),
        (doc! { "ping": 1 }, vec![]),
        (doc! { "profile": 0 }, vec![("slowms", Number), ("sampleRate", Number)]),
        (doc! { "hello": 1 }, vec![]),
        (doc! { "isMaster": 1 }, vec![]),
        (doc! { "buildInfo": 1 }, vec![]),
        (doc! { "connectionStatus": 1 }, vec![("showPrivileges", LooseFlag)]),
        (doc! { "currentOp": 1 }, vec![]),
        (doc! { "dataSize": "shop.rows" }, vec![("dataSize", Text), ("estimate", LooseFlag)]),
        (doc! { "dbHash": 1 }, vec![]),
        (doc! { "filemd5": 1 }, vec![]),
        (doc! { "getLog": "global" }, vec![("getLog", Text)]),
        (doc! { "killOp": 1, "op": 0 }, vec![("op", Number)]),
        (doc! { "usersInfo": 1 }, vec![("showPrivileges", LooseFlag)]),
        (
            doc! { "cloneCollectionAsCapped": "absent", "toCollection": "copy", "size": 9 },
            vec![("toCollection", Text)],
        ),
        (doc! { "connPoolStats": 1 }, vec![]),
        (doc! { "fsync": 1 }, vec![("lock", LooseFlag)]),
        (doc! { "getDefaultRWConcern": 1 }, vec![("inMemory", Flag)]),
        (doc! { "setDefaultRWConcern": 1 }, vec![]),
        (doc! { "setParameter": 1 }, vec![]),
        (doc! { "planCacheClear": "rows" }, vec![]),
        (doc! { "planCacheClearFilters": "rows" }, vec![]),
        (doc! { "planCacheListFilters": "rows" }, vec![]),
        (
            doc! { "validateDBMetadata": 1, "db": "shop", "apiParameters": { "version": "1" } },
            vec![("db", Text)],
        ),
        (doc! { "getCmdLineOpts": 1 }, vec![]),
        (doc! { "getParameter": 1 }, vec![]),
        (doc! { "hostInfo": 1 }, vec![]),
        (doc! { "listCommands": 1 }, vec![]),
        (doc! { "replSetGetConfig": 1 }, vec![]),
        (doc! { "replSetGetStatus": 1 }, vec![]),
        (doc! { "serverStatus": 1 }, vec![]),
        (doc! { "top": 1 }, vec![]),
        (doc! { "whatsmyuri": 1 }, vec![]),
        (doc! { "rolesInfo": 1 }, vec![]),
        (
            doc! { "createUser": "new", "pwd": "p", "roles": [] },
            vec![("createUser", Text), ("pwd", Text), ("customData", Any)],
        ),
        (doc! { "updateUser": "absent", "pwd": "p" }, vec![("updateUser", Text), ("pwd", Text)]),
        (doc! { "grantRolesToUser": "absent", "roles": ["read"] }, vec![("grantRolesToUser", Text)]),
        (doc! { "revokeRolesFromUser": "absent", "roles": ["read"] }, vec![("revokeRolesFromUser", Text)]),
        (doc! { "dropUser": "absent" }, vec![("dropUser", Text)]),
        (
            doc! { "createRole": "new", "privileges": [], "roles": ["absent"] },
            vec![("createRole", Text), ("privileges", Documents)],
        ),
        (doc! { "updateRole": "absent", "roles": [] }, vec![("authenticationRestrictions", Documents)]),
        (doc! { "grantRolesToRole": "absent", "roles": ["read"] }, vec![]),
        (doc! { "revokeRolesFromRole": "absent", "roles": ["read"] }, vec![]),
        (doc! { "grantPrivilegesToRole": "absent", "privileges": [&privilege] }, vec![]),
        (doc! { "revokePrivilegesFromRole": "absent", "privileges": [&privilege] }, vec![]),
        (doc! { "dropRole": "absent" }, vec![("dropRole", Text)]),
        (doc! { "dropAllRolesFromDatabase": 1 }, vec![]),
        (doc! { "dropAllUsersFromDatabase": 1 }, vec![]),
        (doc! { "_mergeAuthzCollections": 1, "db": "shop" }, vec![("db", Text), ("drop", LooseFlag)]),
        (
            doc! { "applyOps": [{ "op": "i", "ns": "shop.rows", "o": { "_id": [] } }] },
            vec![("applyOps", Documents)],
        ),
        (doc! { "authenticate": 1, "mechanism": "PLAIN" }, vec![("mechanism", Text)]),
        (doc! { "saslStart": 1, "mechanism": "PLAIN" }, vec![("mechanism", Text)]),
        (doc! { "saslContinue": 1 }, vec![]),
        // Last, for tests that send all samples as one user.
        (doc! { "logout": 1 }, vec![]),
    ]
}

/// With the database on which a driver must run it.
pub fn as_of_driver(mut command: Document) -> Document {
    if command.contains_key("killOp") {
        command.insert("$db", "admin");
    }
    command
}

/// Valid commands, at least one of each name.
pub fn samples() -> Vec<Document> {
    commands().into_iter().map(|(command, _)| command).collect()
}

/// What all commands take.
const SHARED: [(&str, Takes); 6] = [
    ("$db", Text),
    ("maxTimeMS", Number),
    ("lsid", Fields),
    ("txnNumber", Number),
    ("readConcern", Fields),
    ("writeConcern", Fields),
];

/// Puts a value in its place.
fn set(document: &mut Document, path: &str, value: Bson) {
    let Some((first, rest)) = path.split_once('.') else {
        document.insert(path, value);
        return;
    };
    match document.entry(first.to_owned()).or_insert_with(|| doc! {}.into()) {
        Bson::Document(inner) => set(inner, rest, value),
        Bson::Array(elements) => set(elements[0].as_document_mut().unwrap(), rest, value),
        other => panic!("{path}: {other:?}"),
    }
}

/// The encoded command.
fn request(command: &Document) -> RunCommandRequest {
    let mut bytes = command.to_vec().unwrap();
    if let Some(place) = bytes.windows(NO_TEXT.len()).position(|some| some == NO_TEXT.as_bytes()) {
        bytes[place..place + NO_TEXT.len()].fill(0xff);
    }
    RunCommandRequest {
        database: SHOP.to_owned(),
        command: Bytes::from(bytes),
        ..RunCommandRequest::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_argument_refuses_what_it_does_not_take() {
    let set_of_one = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let server = Commands::of(set_of_one.leader().await);
    let text = format!("{}b", "a".repeat(60));
    server.ok(doc! { "insert": "rows", "documents": [{ "_id": 1, "text": text }] }).await;
    let index = doc! { "key": { "text": 1 }, "name": "text_1" };
    server.ok(doc! { "createIndexes": "rows", "indexes": [index] }).await;
    let before = everything(&server).await;

    let commands = commands();
    let known: BTreeSet<&str> =
        commands.iter().map(|(command, _)| &**command.keys().next().unwrap()).collect();
    assert_eq!(
        known,
        coffer_commands::commands().map(|spec| spec.name).collect::<BTreeSet<_>>(),
        "every command has its line"
    );
    let mut wrong = Vec::new();
    for (command, arguments) in &commands {
        let name = command.keys().next().unwrap().as_str();
        let takes_any = matches!(
            name,
            "currentOp" | "getParameter" | "hello" | "isMaster" | "serverStatus" | "setParameter"
        );
        let mut cases = if takes_any { vec![] } else { vec![("extra", 1.into(), 40415)] };
        if has_trait(name, Trait::Writes) && matches!(arguments.first(), Some((_, Collection))) {
            cases.push((name, "system.a".into(), 73));
        }
        for (path, takes) in arguments.iter().chain(&SHARED) {
            cases.extend(takes.refuses().into_iter().map(|(value, code)| (*path, value, code)));
        }
        for (path, value, expected) in cases {
            let mut command = command.clone();
            set(&mut command, path, value.clone());
            let found = refusal(server.send(request(&command)).await);
            // An argument of the wrong type is named, so that it is known that it was the one to be refused.
            let last = path.rsplit('.').next().unwrap_or(path);
            let is_right = found
                .as_ref()
                .is_some_and(|(code, message)| *code == expected && (*code != 14 || message.contains(last)));
            if !is_right {
                let value: String = value.to_string().chars().take(80).collect();
                wrong.push(format!("{name}, {path}: {value}: {found:?} instead of {expected}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}:\n{}", wrong.len(), wrong.join("\n"));
    assert_eq!(everything(&server).await, before);
    set_of_one.stop().await;
}
