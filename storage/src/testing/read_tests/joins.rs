//! A join finds what a find for each row does, in the same order, whether it reads an index or a table.

use bson::{Bson, Document, bson, doc};

use super::Reads;
use crate::{FindQuery, meter::Meter};

fn key(id: i32) -> Bson {
    match id % 23 {
        0 => Bson::Null,
        1 => Bson::Double((id % 150).into()),
        2 => format!("{}", id % 3).into(),
        3 | 4 => Bson::Int64(7),
        _ => (id % 150).into(),
    }
}

fn shop(index: &Document, has_arrays: bool) -> Reads {
    let mut reads = Reads::new();
    let keys = |id: i32| if id % 10 == 0 { bson!([key(id + 2), key(id + 1), key(id + 2)]) } else { key(id) };
    reads.insert("rows", &Vec::from_iter((0..300).map(|id| doc! {"_id": id, "k": keys(id)})));
    let other = |id: i32| doc! {"_id": id, "k": if has_arrays { keys(id) } else { key(id) }, "n": id % 7};
    reads.insert("other", &Vec::from_iter((0..500).rev().map(other)));
    reads.index("other", std::slice::from_ref(index));
    reads
}

#[test]
fn each_row_gets_what_a_find_returns() {
    let partial = doc! {"key": {"k": 1}, "partialFilterExpression": {"n": 1}};
    let collated = doc! {"key": {"k": 1}, "collation": {"locale": "en"}, "hidden": true};
    for index in [doc! {"k": 1}, doc! {"k": 1, "n": -1}, doc! {"k": -1}, partial, collated] {
        for (has_arrays, field) in [(false, "k"), (true, "k"), (false, "_id")] {
            let reads = shop(&index, has_arrays);
            let join =
                doc! {"$lookup": {"from": "other", "localField": "k", "foreignField": field, "as": "found"}};
            for row in reads.aggregate("rows", &[join]).unwrap() {
                let keys =
                    row.get_array("k").cloned().unwrap_or_else(|_| vec![row.get("k").unwrap().clone()]);
                let expected = reads
                    .find(FindQuery { filter: doc! {field: {"$in": keys}}, ..reads.query("other") }, 1000);
                assert_eq!(row.get("found"), Some(&expected.unwrap().into()), "{field} with {index}");
            }
        }
    }
}

#[test]
fn only_a_long_join_reads_the_whole_collection() {
    let reads = shop(&doc! {"k": 1}, false);
    let examined = |rows: i32| {
        let inner = bson!([{"$match": {"$expr": {"$eq": ["$k", "$$k"]}}}]);
        let join = doc! {"$lookup": {"from": "other", "let": {"k": 20}, "pipeline": inner, "as": "found"}};
        let meter = Meter::start();
        let joined =
            meter.clone().during(|| reads.aggregate("rows", &[doc! {"$limit": rows}, join])).unwrap();
        assert!(joined.iter().all(|row| row.get_array("found").unwrap().len() == 4));
        (meter.read().keys, meter.read().documents)
    };
    assert_eq!(examined(10), (40, 50));
    let (keys, documents) = examined(300);
    assert!(keys < 300, "{keys}");
    assert_eq!(documents, 300 + keys + 500);
}

#[test]
fn many_values_of_a_row_find_the_same_on_both_sides_of_a_probes_limit() {
    let mut reads = Reads::new();
    let others = Vec::from_iter((0..1200).map(|id| doc! {"_id": id, "of": id / 4}));
    reads.insert("others", &others);
    reads.index("others", &[doc! {"of": 1}]);
    let join =
        doc! {"$lookup": {"from": "others", "localField": "keys", "foreignField": "of", "as": "found"}};
    for count in [0, 15, 16, 64, 65, 256, 257] {
        reads.insert("rows", &[doc! {"_id": count, "keys": Vec::from_iter((0..count).rev())}]);
        let rows = reads.aggregate("rows", &[doc! {"$match": {"_id": count}}, join.clone()]).unwrap();
        assert!(rows[0].get("found") == Some(&others[..4 * count as usize].to_vec().into()), "{count}");
    }
}
