//! `$lookup`, `$graphLookup` and `$unionWith`.

use std::sync::Arc;

use bson::{Bson, bson, doc};

use super::{documents, refused, run_on, same};
use crate::{
    Collation, DocumentError, ExecutionOptions, MAX_FILTER_CONDITIONS, MAX_PIPELINE_DEPTH, Pipeline,
    Variables, View, Views, testing::MemoryHost,
};

fn check(collections: [(&'static str, Bson); 2], cases: impl IntoIterator<Item = (Bson, Result<Bson, i32>)>) {
    let host = MemoryHost::new(collections.map(|(name, rows)| (name, documents(&rows))));
    // After the first row, documents come from a table, or from searches if there is an index or no memory.
    let searching = ExecutionOptions { memory_bytes: 0, ..ExecutionOptions::default() };
    for (pipeline, expected) in cases {
        for (how, host, options) in [
            ("table", &host, ExecutionOptions::default()),
            ("index", &host.indexed(), ExecutionOptions::default()),
            ("search", &host, searching),
        ] {
            let result = run_on(host, &pipeline, options);
            assert!(same(&result, &expected), "{pipeline}\nby {how} gave {result:?}\nnot  {expected:?}");
        }
    }
}

/// The documents that match each value.
#[test]
fn equal_values() {
    let pattern = |pattern: &str| {
        Bson::RegularExpression(bson::Regex {
            pattern: pattern.try_into().unwrap(),
            options: "".try_into().unwrap(),
        })
    };
    let there = bson!([
        {"_id": 0, "f": 1}, {"_id": 1, "f": 1.0}, {"_id": 2, "f": [1, 2]}, {"_id": 3, "f": [[1, 2], 3]}, {"_id": 4, "f": null},
        {"_id": 5}, {"_id": 6, "f": []}, {"_id": 7, "f": [null]}, {"_id": 8, "f": "a"}, {"_id": 9, "f": pattern("a")},
        {"_id": 10, "f": Bson::Undefined}, {"_id": 11, "f": f64::NAN}, {"_id": 12, "f": {"g": 1}}, {"_id": 13, "f": [{"g": 1}, {"g": [2]}, {}]}
    ]);
    let cases = [
        ("f", bson!(1), vec![0, 1, 2]),
        ("f", bson!([1, "a"]), vec![0, 1, 2, 8]),
        ("f", bson!([[1, 2]]), vec![2, 3]),
        ("f", bson!(null), vec![4, 5, 7]),
        ("f", bson!([]), vec![4, 5, 7]),
        ("f", bson!([[]]), vec![6]),
        ("f", pattern("a"), vec![9]),
        ("f", bson!([pattern("a"), 3]), vec![3, 9]),
        ("f", Bson::Undefined, vec![10]),
        ("f", bson!([f64::NAN, Bson::Undefined]), vec![10, 11]),
        ("f", bson!({"g": 1}), vec![12, 13]),
        ("f.g", bson!([1, 2]), vec![12, 13]),
        ("f.0", bson!(1), vec![2]),
    ];
    for (field, value, ids) in cases {
        let found: Bson = ids.iter().map(|id| bson!({"_id": *id})).collect();
        let join = bson!([{"$lookup": {
            "from": "d", "localField": "k", "foreignField": field, "as": "j", "pipeline": [{"$project": {"_id": 1}}]
        }}]);
        let row = bson!({"k": value.clone()});
        let joined = bson!({"k": value, "j": found});
        // From the second row, a table can be used.
        check(
            [("c", bson!([row.clone(), row])), ("d", there.clone())],
            [(join, Ok(bson!([joined.clone(), joined])))],
        );
    }
}

#[test]
fn lookup() {
    let here = bson!([{"_id": 1, "k": 1}, {"_id": 2, "k": [1, 2]}, {"_id": 3}, {"_id": 4, "k": []}]);
    let there =
        bson!([{"_id": "a", "f": 1}, {"_id": "b", "f": [2, 3]}, {"_id": "c", "f": null}, {"_id": "d"}]);
    let equal = |more: bson::Document| {
        let mut stage = bson::doc! {"from": "d", "localField": "k", "foreignField": "f", "as": "j"};
        stage.extend(more);
        bson!({"$lookup": stage})
    };
    let ids = || bson!([{"$project": {"_id": 1}}]);
    let many = vec![bson!({"_id": {"$ne": "a"}}); 999];
    check(
        [("c", here), ("d", there)],
        [
            (
                // An array matches by each of its elements; missing and an empty array match null and missing.
                bson!([equal(bson::doc! {"pipeline": ids()}), {"$unset": "k"}]),
                Ok(bson!([
                    {"_id": 1, "j": [{"_id": "a"}]},
                    {"_id": 2, "j": [{"_id": "a"}, {"_id": "b"}]},
                    {"_id": 3, "j": [{"_id": "c"}, {"_id": "d"}]},
                    {"_id": 4, "j": [{"_id": "c"}, {"_id": "d"}]}
                ])),
            ),
            (
                bson!([{"$limit": 1}, equal(bson::doc! {})]),
                Ok(bson!([{"_id": 1, "k": 1, "j": [{"_id": "a", "f": 1}]}])),
            ),
            (
                // The filter of the pipeline depends on the row.
                bson!([{"$project": {"_id": 1, "k": 1}}, equal(bson::doc! {"let": {"id": "$_id"}, "pipeline": [
                    {"$match": {"$expr": {"$gt": ["$$id", 1]}}}, {"$sort": {"_id": -1}}, {"$limit": 1}, {"$project": {"_id": 1}}
                ]}), {"$unset": "k"}]),
                Ok(bson!([
                    {"_id": 1, "j": []}, {"_id": 2, "j": [{"_id": "b"}]}, {"_id": 3, "j": [{"_id": "d"}]},
                    {"_id": 4, "j": [{"_id": "d"}]}
                ])),
            ),
            (
                // Errors of documents that match no row are ignored.
                bson!([{"$unwind": "$k"}, {"$match": {"k": 1}}, equal(bson::doc! {"pipeline": [
                    {"$match": {"$expr": {"$gte": [{"$divide": [1, {"$ifNull": ["$f", 0]}]}, 0]}}}, {"$count": "n"}
                ]}), {"$project": {"j": 1}}]),
                Ok(bson!([{"_id": 1, "j": [{"n": 1}]}, {"_id": 2, "j": [{"n": 1}]}])),
            ),
            (
                // A name after an array can be an index.
                bson!([{"$match": {"_id": {"$lte": 2}}}, {"$lookup": {
                    "from": "d", "localField": "k.0", "foreignField": "f", "pipeline": ids(), "as": "j"
                }}, {"$unset": "k"}]),
                Ok(bson!([{"_id": 1, "j": [{"_id": "c"}, {"_id": "d"}]}, {"_id": 2, "j": [{"_id": "a"}]}])),
            ),
            (
                // More conditions than a filter may have.
                bson!([{"$match": {"_id": 2}}, equal(bson::doc! {"pipeline": [
                    {"$match": {"$and": many}}, {"$limit": 1}, {"$project": {"_id": 1}}
                ]})]),
                Ok(bson!([{"_id": 2, "k": [1, 2], "j": [{"_id": "b"}]}])),
            ),
            (
                // Only a pipeline, with a variable.
                bson!([{"$limit": 2}, {"$lookup": {
                    "from": "d", "let": {"key": "$k"}, "as": "k.found",
                    "pipeline": [{"$match": {"$expr": {"$eq": ["$f", "$$key"]}}}, {"$project": {"own": "$$key"}}]
                }}]),
                Ok(
                    bson!([{"_id": 1, "k": {"found": [{"_id": "a", "own": 1}]}}, {"_id": 2, "k": {"found": []}}]),
                ),
            ),
            (
                // Variables of the outer pipeline are visible inside.
                bson!([{"$match": {"_id": 1}}, {"$lookup": {"from": "d", "let": {"a": "$k"}, "as": "j", "pipeline": [
                    {"$limit": 1},
                    {"$lookup": {"from": "d", "let": {"b": "$_id"}, "as": "i", "pipeline": [
                        {"$limit": 1}, {"$project": {"_id": 0, "a": "$$a", "b": "$$b", "c": "$$three"}}
                    ]}}
                ]}}]),
                Ok(
                    bson!([{"_id": 1, "k": 1, "j": [{"_id": "a", "f": 1, "i": [{"a": 1, "b": "a", "c": 3}]}]}]),
                ),
            ),
            (
                bson!([{"$match": {"_id": 1}}, {"$lookup": {"from": "none", "pipeline": [], "as": "j"}}]),
                Ok(bson!([{"_id": 1, "k": 1, "j": []}])),
            ),
            (
                bson!([{"$match": {"_id": 1}}, {"$lookup": {
                    "localField": "k", "foreignField": "x", "pipeline": [{"$documents": [{"x": 1}, {"x": 2}]}], "as": "j"
                }}]),
                Ok(bson!([{"_id": 1, "k": 1, "j": [{"x": 1}]}])),
            ),
        ],
    );
    let with = |name: &str, value: Bson| {
        let mut stage = bson::doc! {"from": "d", "localField": "k", "foreignField": "f", "as": "j"};
        stage.insert(name, value);
        bson!({"$lookup": stage})
    };
    refused([
        (bson!({"$lookup": 1}), 9),
        (bson!({"$lookup": {"from": "d", "pipeline": []}}), 9),
        (bson!({"$lookup": {"from": "d", "as": "a"}}), 9),
        (bson!({"$lookup": {"from": "d", "as": "a", "localField": "b"}}), 9),
        (bson!({"$lookup": {"as": "a", "pipeline": []}}), 9),
        (with("as", bson!(1)), 14),
        (with("as", bson!("$a")), 16410),
        (with("other", bson!(1)), 40415),
        (with("let", bson!({"x": 1})), 9),
        (with("from", bson!({"db": "x", "coll": "y"})), 9),
        (with("from", bson!("")), 73),
        (with("pipeline", bson!([{"$out": "x"}])), 51047),
        (with("pipeline", bson!([{"$match": {"$expr": "$$other"}}])), 17276),
        (bson!({"$lookup": {"from": "d", "as": "a", "pipeline": [], "let": {"X": 1}}}), 9),
    ]);
}

/// The conditions of the join and those of the pipeline are too many for one filter.
#[test]
fn lookup_with_a_large_filter() {
    let there =
        bson!([{"_id": "a", "f": 1, "x": -1}, {"_id": "b", "f": 1, "x": 5}, {"_id": "c", "f": 2, "x": 5}]);
    let host = MemoryHost::new([("c", documents(&bson!([{"_id": 1}]))), ("d", documents(&there))]);
    let conditions: Vec<Bson> = (0..MAX_FILTER_CONDITIONS as i32 - 1).map(|n| bson!({"x": n})).collect();
    let pipeline = bson!([{"$lookup": {"from": "d", "localField": "_id", "foreignField": "f", "as": "j", "pipeline": [
        {"$match": {"$or": conditions}}, {"$limit": 1}, {"$project": {"_id": 1}}
    ]}}]);
    // An index returns only the requested fields and rows.
    for host in [host.indexed(), host] {
        let result = run_on(&host, &pipeline, ExecutionOptions::default());
        assert!(same(&result, &Ok(bson!([{"_id": 1, "j": [{"_id": "b"}]}]))), "{result:?}");
    }
}

#[test]
fn graph_lookup() {
    let people = bson!([
        {"_id": 1, "name": "a"}, {"_id": 2, "name": "b", "boss": "a"}, {"_id": 3, "name": "c", "boss": ["b", "x"]},
        {"_id": 4, "name": "d", "boss": "c"}, {"_id": 5, "boss": null}
    ]);
    let chain = |more: bson::Document| {
        let mut stage = bson::doc! {
            "from": "d", "startWith": "$boss", "connectFromField": "boss", "connectToField": "name", "as": "over"
        };
        stage.extend(more);
        bson!([{"$match": {"_id": 4}}, {"$graphLookup": stage}, {"$project": {"over._id": 1, "over.depth": 1}}])
    };
    check(
        [("c", people.clone()), ("d", people.clone())],
        [
            (chain(bson::doc! {}), Ok(bson!([{"_id": 4, "over": [{"_id": 3}, {"_id": 2}, {"_id": 1}]}]))),
            (
                chain(bson::doc! {"maxDepth": 1, "depthField": "depth"}),
                Ok(bson!([{"_id": 4, "over": [{"_id": 3, "depth": 0i64}, {"_id": 2, "depth": 1i64}]}])),
            ),
            (
                chain(bson::doc! {"restrictSearchWithMatch": {"_id": {"$ne": 2}}}),
                Ok(bson!([{"_id": 4, "over": [{"_id": 3}]}])),
            ),
            (
                // Cycles end, and null doesn't match missing names.
                bson!([{"$match": {"_id": {"$in": [1, 5]}}}, {"$graphLookup": {
                    "from": "d", "startWith": "$name", "connectFromField": "name", "connectToField": "name", "as": "self"
                }}, {"$project": {"self._id": 1}}]),
                Ok(bson!([{"_id": 1, "self": [{"_id": 1}]}, {"_id": 5, "self": []}])),
            ),
            (
                bson!([{"$match": {"_id": 5}}, {"$graphLookup": {
                    "from": "d", "startWith": null, "connectFromField": "x", "connectToField": "boss", "as": "none"
                }}, {"$project": {"none._id": 1}}]),
                Ok(bson!([{"_id": 5, "none": [{"_id": 5}]}])),
            ),
        ],
    );
    let with = |name: &str, value: Bson| {
        let mut stage = bson::doc! {
            "from": "d", "startWith": "$a", "connectFromField": "a", "connectToField": "b", "as": "c"
        };
        stage.insert(name, value);
        bson!({"$graphLookup": stage})
    };
    refused([
        (bson!({"$graphLookup": 4}), 9),
        (with("maxDepth", bson!("x")), 40100),
        (with("maxDepth", bson!(-1)), 40101),
        (with("maxDepth", bson!(2.3)), 40102),
        (with("as", bson!(0)), 40103),
        (with("connectToField", bson!("$a")), 16410),
        (with("depthField", bson!("$a")), 16410),
        (with("notAField", bson!(1)), 40104),
        (with("restrictSearchWithMatch", bson!(1)), 40185),
        (with("from", bson!(-1)), 9),
        (with("from", bson!("")), 73),
        (bson!({"$graphLookup": {"from": "d"}}), 40105),
        (bson!({"$graphLookup": {"startWith": 1}}), 9),
    ]);
}

#[test]
fn union_with() {
    check(
        [("c", bson!([{"_id": 1}, {"_id": 2}])), ("d", bson!([{"_id": 2, "x": 1}, {"_id": 3}]))],
        [
            (
                bson!([{"$unionWith": "d"}, {"$project": {"_id": 1}}]),
                Ok(bson!([{"_id": 1}, {"_id": 2}, {"_id": 2}, {"_id": 3}])),
            ),
            (
                bson!([{"$limit": 1}, {"$unionWith": {"coll": "d", "pipeline": [{"$match": {"x": 1}}]}}]),
                Ok(bson!([{"_id": 1}, {"_id": 2, "x": 1}])),
            ),
            (
                bson!([{"$unionWith": {"pipeline": [{"$documents": [{"y": 1}]}]}}, {"$limit": 3}]),
                Ok(bson!([{"_id": 1}, {"_id": 2}, {"y": 1}])),
            ),
            // The limit is reached before the other collection is read.
            (bson!([{"$unionWith": "d"}, {"$limit": 1}]), Ok(bson!([{"_id": 1}]))),
        ],
    );
    refused([
        (bson!({"$unionWith": 1}), 9),
        (bson!({"$unionWith": {"pipeline": []}}), 9),
        (bson!({"$unionWith": {"coll": "d", "x": 1}}), 40415),
        (bson!({"$unionWith": {"coll": "d", "pipeline": 1}}), 14),
        (bson!({"$unionWith": {"coll": "d", "pipeline": [{"$merge": "x"}]}}), 31441),
    ]);
}

/// Parsing each level twice would take a million times as long.
#[test]
fn joins_of_a_view_nest_to_the_greatest_depth() {
    let host = MemoryHost::new([("c", documents(&bson!([{"_id": 1, "shown": true}, {"_id": 2}])))]);
    let view = View {
        source: "c".to_owned(),
        stages: documents(&bson!([{"$match": {"shown": true}}, {"$unset": "shown"}])),
        collation: Collation::default(),
    };
    for equal in [doc! {}, doc! {"localField": "_id", "foreignField": "_id"}] {
        let mut stages = Vec::new();
        let mut wanted = doc! {"_id": 1};
        for _ in 0..MAX_PIPELINE_DEPTH {
            let mut lookup = doc! {"from": "v", "pipeline": stages, "as": "in"};
            lookup.extend(equal.clone());
            (stages, wanted) = (vec![doc! {"$lookup": lookup}], doc! {"_id": 1, "in": [wanted]});
        }
        let find = |name: &str| Ok::<_, DocumentError>((name == "v").then(|| view.clone()));
        let views = Views::resolve("c", &stages, &view.collation, &find).unwrap();
        let variables = Arc::new(Variables::default().with_views(views));
        let pipeline = Pipeline::parse(&stages, &variables).unwrap();
        let mut rows = pipeline.execute(host.clone(), "c", &variables, ExecutionOptions::default()).unwrap();
        assert_eq!(rows.next().unwrap().unwrap().get("in"), wanted.get("in"));
    }
}

#[test]
fn a_row_joins_any_amount_if_the_result_is_unwound() {
    let events = Vec::from_iter((0..2000).map(|id| doc! {"_id": id, "of": 1, "text": "x".repeat(20_000)}));
    let host = MemoryHost::new([("c", vec![doc! {"_id": 1}, doc! {"_id": 2}]), ("events", events)]);
    let correlated = bson!([{"$match": {"$expr": {"$eq": ["$of", "$$id"]}}}]);
    for lookup in [
        bson!({"from": "events", "localField": "_id", "foreignField": "of", "as": "e"}),
        bson!({"from": "events", "let": {"id": "$_id"}, "pipeline": correlated, "as": "e"}),
    ] {
        let pipeline = bson!([
            {"$lookup": lookup},
            {"$unwind": {"path": "$e", "includeArrayIndex": "at", "preserveNullAndEmptyArrays": true}},
            {"$group": {
                "_id": "$_id", "rows": {"$count": {}}, "bytes": {"$sum": {"$binarySize": "$e.text"}},
                "inOrder": {"$sum": {"$cond": [{"$eq": ["$at", "$e._id"]}, 1, 0]}},
            }},
        ]);
        let expected = bson!([
            {"_id": 1, "rows": 2000, "bytes": 40_000_000, "inOrder": 2000},
            {"_id": 2, "rows": 1, "bytes": 0, "inOrder": 0},
        ]);
        assert_eq!(run_on(&host, &pipeline, ExecutionOptions::default()), Ok(expected));
    }
}
