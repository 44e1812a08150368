//! Index advice: each is followed, and its gain is compared with what the query then examines.

use bson::{Document, Regex, doc};
use coffer_proto::v1::monitoring_client::MonitoringClient;
use coffer_proto::v1::{QueriesRequest, QueryShape};

use super::{Commands, ReplicaSet, TestMember};

/// More than a sample has.
const ROWS: i32 = 4000;

fn row(n: i32) -> Document {
    doc! {
        "_id": n, "user": n % 400, "even": n % 2, "at": n, "price": n * 7 % 1000, "name": format!("name{n:04}"),
        "tags": [n % 10, 10 + n % 3], "shops": [n % 200, 200], "items": [{ "sku": n % 250, "count": n % 5 }],
        "state": if n < 200 { "open" } else { "done" }, "hidden": n % 100, "partial": n % 100, "sparse": n % 100,
        "indexed": n % 500, "time": n,
    }
}

fn find(filter: Document) -> Document {
    doc! { "find": "rows", "filter": filter, "batchSize": ROWS }
}

fn first(filter: Document, sort: Document) -> Document {
    doc! { "find": "rows", "filter": filter, "sort": sort, "limit": 10 }
}

fn regex(pattern: &str, options: &str) -> Regex {
    Regex { pattern: pattern.try_into().unwrap(), options: options.try_into().unwrap() }
}

/// Commands, with the keys and names that are advised.
fn cases() -> Vec<(Document, &'static str)> {
    let pipeline =
        vec![doc! { "$match": { "even": 1 } }, doc! { "$sort": { "price": -1 } }, doc! { "$limit": 5 }];
    vec![
        (find(doc! { "user": 7 }), r#"{"user": 1}"#),
        (find(doc! { "name": "nobody" }), r#"{"name": 1}"#),
        (find(doc! { "even": 1, "user": { "$in": [7, 9] } }), r#"{"user": 1, "even": 1}"#),
        (
            first(doc! { "even": 1, "price": { "$gt": 100 } }, doc! { "at": -1 }),
            r#"{"even": 1, "at": -1, "price": 1}"#,
        ),
        // A range that few pass is better than the order.
        (first(doc! { "price": { "$lt": 10 } }, doc! { "name": 1 }), r#"{"price": 1}"#),
        // The index of the order has the matches at its far end.
        (first(doc! { "state": "open" }, doc! { "time": -1 }), r#"{"state": 1, "time": -1}"#),
        (doc! { "aggregate": "rows", "pipeline": pipeline, "cursor": {} }, r#"{"even": 1, "price": -1}"#),
        (
            find(doc! { "items": { "$elemMatch": { "count": 2, "sku": 7 } } }),
            r#"{"items.sku": 1, "items.count": 1}"#,
        ),
        (find(doc! { "$or": [{ "user": 7 }, { "price": 7 }] }), r#"{"user": 1}{"price": 1}"#),
        (find(doc! { "$or": [{ "indexed": 7 }, { "user": 9 }] }), r#"{"user": 1}"#),
        (find(doc! { "$or": [{ "user": 7 }, { "tags": { "$size": 1 } }] }), ""),
        // No index can have two arrays.
        (find(doc! { "tags": 7, "shops": 7 }), r#"{"shops": 1}"#),
        // The second range is the selective one.
        (find(doc! { "at": { "$gt": 10 }, "price": { "$gt": 990 } }), r#"{"price": 1}"#),
        (find(doc! { "name": regex("ame0007", "i") }), ""),
        (doc! { "count": "rows", "query": { "name": regex("^name001", "") } }, r#"{"name": 1}"#),
        (find(doc! { "hidden": 7 }), r#"{"hidden": 1} unhide hidden_1"#),
        (find(doc! { "partial": 7 }), r#"{"partial": 1} as partial_1_v2"#),
        (find(doc! { "sparse": null }), r#"{"sparse": 1} as sparse_1_v2"#),
        // An index would pass as many.
        (doc! { "find": "rows", "filter": { "state": "done" }, "skip": 3000, "limit": 1 }, ""),
    ]
}

async fn shapes(member: &TestMember, id: &str) -> Vec<QueryShape> {
    let request = QueriesRequest { id: id.to_owned(), ..QueriesRequest::default() };
    MonitoringClient::new(member.channel()).queries(request).await.unwrap().into_inner().shapes
}

fn examined(shape: &QueryShape) -> u64 {
    shape.keys_examined.max(shape.documents_examined)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn advice_can_be_followed_and_gains_what_it_says() {
    let set = ReplicaSet::start_with(1, super::limits(), 1 << 30).await;
    let leader = set.leader().await;
    let commands = Commands::of(leader);
    let indexes = [
        doc! { "key": { "hidden": 1 }, "hidden": true },
        doc! { "key": { "partial": 1 }, "partialFilterExpression": { "even": 0 } },
        doc! { "key": { "sparse": 1 }, "sparse": true },
        doc! { "key": { "indexed": 1 } },
        doc! { "key": { "time": 1 } },
    ];
    let mut wrong = Vec::new();
    commands.ok(doc! { "createIndexes": "rows", "indexes": indexes.to_vec() }).await;
    commands.ok(doc! { "insert": "rows", "documents": Vec::from_iter((0..ROWS).map(row)) }).await;
    for (number, (mut command, wanted)) in cases().into_iter().enumerate() {
        // A name of its own keeps the shapes of the other cases from being tried again.
        let name = format!("rows{number}");
        let before = if number == 0 { "rows".to_owned() } else { format!("rows{}", number - 1) };
        let rename = doc! { "renameCollection": format!("{}.{before}", super::SHOP), "to": format!("{}.{name}", super::SHOP) };
        commands.ok(rename).await;
        let kind = command.keys().next().unwrap().clone();
        command.insert(&kind, &name);
        commands.ok(command.clone()).await;
        let listed = shapes(leader, "").await;
        let shape = listed.iter().find(|shape| shape.collection == name && shape.command == kind).unwrap();
        let advice = shape.advice.clone().unwrap_or_default();
        let said = advice.indexes.iter().map(|index| match (index.hidden, index.name.as_str()) {
            (true, name) => format!("{} unhide {name}", index.key),
            (false, "") => index.key.clone(),
            (false, name) => format!("{} as {name}", index.key),
        });
        let said: String = said.collect();
        if said != wanted {
            wrong.push(format!("{command}: {said}, not {wanted}"));
        }
        if said.is_empty() {
            continue;
        }

        let mut undo = Vec::new();
        for index in &advice.indexes {
            if index.hidden {
                commands
                    .ok(doc! { "collMod": &name, "index": { "name": &index.name, "hidden": false } })
                    .await;
                continue;
            }
            let key: Document = serde_json::from_str(&index.key).unwrap();
            let mut spec = doc! { "key": key.clone() };
            spec.extend((!index.name.is_empty()).then(|| ("name".to_owned(), index.name.clone().into())));
            commands.ok(doc! { "createIndexes": &name, "indexes": [spec] }).await;
            undo.extend(index.name.is_empty().then(|| doc! { "dropIndexes": &name, "index": key }));
        }
        commands.ok(command.clone()).await;
        let later = shapes(leader, &shape.ids[0]).await.remove(0);
        let after = (later.keys_examined - shape.keys_examined)
            .max(later.documents_examined - shape.documents_examined);
        let is_near = |estimate: u64, real: u64| estimate <= 2 * real + 5 && real <= 2 * estimate + 5;
        if !is_near(advice.examined_before, examined(shape)) || !is_near(advice.examined_after, after) {
            wrong.push(format!("{command}: {advice:?}, but {} and then {after}", examined(shape)));
        }
        assert_eq!(later.advice, None, "{command}");
        for command in undo {
            commands.ok(command).await;
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    set.stop().await;
}
