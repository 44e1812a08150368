//! Each rule fires where it should, and no rule changes the rows.

use bson::{Bson, Document, bson, doc};
use coffer_testkit::seeded;
use rand::{RngExt, seq::IndexedRandom};

use super::{ExecutionOptions, Pipeline, documents, random::verbatim, run_on, same, variables};
use crate::testing::MemoryHost;

/// The filter and the sorted fields that the store gets, and the names of the other stages.
fn plan(stages: &Bson) -> String {
    let pipeline = Pipeline::parse(&documents(stages), &variables()).unwrap();
    let sort = Vec::from_iter(pipeline.leading.sort.fields().map(|(path, _)| path.text()));
    let names = Vec::from_iter(pipeline.stages.iter().map(|stage| stage.name.as_str()));
    format!("{:?} {sort:?} {}", Vec::from_iter(pipeline.leading_filter().keys()), names.join(" "))
        .replace('"', "")
}

#[test]
fn stages_move_towards_the_documents() {
    let join = || bson!({"$lookup": {"from": "c", "localField": "a", "foreignField": "b", "as": "j"}});
    let divides = || bson!({"$expr": {"$divide": [1, "$a"]}});
    for (stages, expected) in [
        (bson!([join(), {"$sort": {"a": 1}}, {"$skip": 1}, {"$limit": 2}]), "[] [a] $skip $limit $lookup"),
        (
            bson!([join(), {"$sort": {"a": 1}}, {"$set": {"x": 1}}, {"$limit": 2}]),
            "[] [a] $limit $lookup $set",
        ),
        (bson!([join(), {"$sort": {"j.a": 1}}, {"$limit": 2}]), "[] [] $lookup $sort $limit"),
        (
            bson!([join(), {"$match": {}}, {"$sort": {"a": 1}}, {"$match": {}}, {"$limit": 2}]),
            "[] [a] $limit $lookup",
        ),
        (bson!([join(), {"$sort": {"a": 1}}]), "[] [] $lookup $sort"),
        (bson!([join(), {"$sample": {"size": 2}}]), "[] [] $sample $lookup"),
        (bson!([join(), {"$count": "n"}]), "[] [] $count"),
        (bson!([join(), {"$match": {"$and": [{"j.a": 1}, {"a": 1}]}}]), "[a] [] $lookup $match"),
        (bson!([join(), {"$match": {"j.a": 1}}, {"$match": {"a": 1}}]), "[a] [] $lookup $match"),
        (bson!([join(), {"$match": {"j.a": 1}}, {"$match": divides()}]), "[] [] $lookup $match $match"),
        (bson!([join(), {"$match": {"$and": [{"j.a": 1}, divides()]}}]), "[] [] $lookup $match"),
        (
            bson!([{"$project": {"x": "$a"}}, {"$match": {"x.y": 1}}, {"$sort": {"x": 1}}, {"$limit": 2}]),
            "[a.y] [a] $limit $project",
        ),
        (bson!([{"$project": {"x": "$a.b"}}, {"$match": {"x": 1}}]), "[] [] $project $match"),
        (bson!([{"$project": {"_id.a": 1}}, {"$match": {"_id.b": 1}}]), "[] [] $project $match"),
        (
            bson!([{"$unionWith": "c"}, {"$match": {"b": 1}}, {"$sort": {"a": 1}}, {"$limit": 2}]),
            "[b] [a] $limit $unionWith $sort $limit",
        ),
    ] {
        assert_eq!(plan(&stages), expected, "{stages}");
    }
}

#[test]
fn documents_that_travel_whole_lose_what_no_later_stage_reads() {
    let read = |last: Bson| {
        let stages = bson!([{"$group": {"_id": "$a", "all": {"$push": "$$ROOT"}}}, {"$replaceWith": {"$last": "$all"}}, last]);
        let fields = Pipeline::parse(&documents(&stages), &variables()).unwrap().leading.fields.clone();
        fields.map(|fields| Vec::from_iter(fields).join(" "))
    };
    assert_eq!(read(bson!({"$project": {"b": 1}})).unwrap(), "_id a b");
    assert_eq!(read(bson!({"$project": {"b": 0}})), None);
}

#[test]
fn a_field_is_pruned_behind_its_last_reader_if_rows_are_copied_later() {
    let stages =
        |middle: Bson, key: &str| bson!([{"$set": {"n": {"$sum": "$a"}}}, middle, {"$sortByCount": key}]);
    let pruning = stages(bson!({"$unwind": "$j"}), "$n");
    assert_eq!(plan(&pruning), "[] [] $set prune $unwind $group $sort");
    assert_eq!(plan(&stages(bson!({"$unwind": "$j"}), "$a.b")), "[] [] $set $unwind $group $sort");
    assert_eq!(plan(&stages(bson!({"$match": {"n": 1}}), "$n")), "[] [] $set $match $group $sort");
    assert_eq!(Pipeline::parse(&documents(&pruning), &variables()).unwrap().later_stages().len(), 4);
}

#[test]
fn pruned_and_late_fields_take_no_memory_in_a_window() {
    let host =
        MemoryHost::new([("c", (0..100).map(|id| doc! {"_id": id, "text": "x".repeat(10_000)}).collect())]);
    let run = |stages: Bson| {
        run_on(&host, &stages, ExecutionOptions { memory_bytes: 200_000, allow_disk_use: false })
    };
    let window = || bson!({"$setWindowFields": {"sortBy": {"_id": -1}, "output": {"rank": {"$rank": {}}}}});
    let measure = || bson!({"$set": {"n": {"$strLenBytes": "$text"}}});
    let total = || bson!({"$group": {"_id": null, "n": {"$sum": "$n"}}});
    assert!(run(bson!([window(), measure(), total()])).is_err());
    assert_eq!(run(bson!([measure(), window(), total()])), Ok(bson!([{"_id": null, "n": 1_000_000}])));
    assert_eq!(
        run(bson!([window(), {"$facet": {"all": [{"$count": "n"}], "page": [{"$limit": 1}]}}])),
        Ok(bson!([{"all": [{"n": 100}], "page": [{"_id": 99, "text": "x".repeat(10_000), "rank": 1}]}]))
    );
}

/// Few and small values, so that conditions hold and joins find something.
fn value(random: &mut impl RngExt, depth: usize) -> Bson {
    match random.random_range(0..if depth == 0 { 7 } else { 11 }) {
        0 => Bson::Null,
        1 => Bson::Double(1.0),
        2..7 => Bson::Int32(random.random_range(0..3)),
        7 | 8 => fields(random, depth - 1).into(),
        _ => (0..random.random_range(0..3)).map(|_| value(random, depth - 1)).collect(),
    }
}

fn fields(random: &mut impl RngExt, depth: usize) -> Document {
    (0..4).map(|_| ((*["a", "b", "j"].choose(random).unwrap()).to_owned(), value(random, depth))).collect()
}

fn collection(random: &mut impl RngExt) -> MemoryHost {
    MemoryHost::new([(
        "c",
        (0..8).map(|id| doc! {"_id": id}.into_iter().chain(fields(random, 2)).collect()).collect(),
    )])
}

fn path(random: &mut impl RngExt) -> &'static str {
    ["a", "a", "b", "j", "j", "j.a", "j.b", "j.j", "j.j.a", "a.b", "_id", "_id.a", "j.0", "j.0.a"]
        .choose(random)
        .unwrap()
}

fn stages(random: &mut impl RngExt, depth: usize) -> Vec<Bson> {
    let mut all = Vec::new();
    for _ in 0..random.random_range(0..3 + 2 * depth) {
        let [one, other, third] = [(); 3].map(|()| path(random));
        let read = format!("${other}");
        let number = random.random_range(1..4);
        let stage = match random.random_range(0..if depth == 0 { 17 } else { 24 }) {
            0 => bson!({"$match": {one: {"$ne": number}, other: {"$ne": []}}}),
            1 => {
                bson!({"$match": {"$and": [{one: {"$exists": true}}, {"$or": [{other: {"$size": 1}}, {third: {"$lt": 2}}]}]}})
            }
            2 if number == 1 => bson!({"$match": {}}),
            2 => bson!({"$match": {"$expr": {"$ne": [read, number]}}}),
            3 => bson!({"$project": {one: read, third: 1}}),
            4 => bson!({"$project": {one: number % 2, other: number % 2}}),
            5 => bson!({"$project": {"a": {"$size": read}, one: 1}}),
            6 if number == 1 => bson!({"$redact": {"$cond": [{"$eq": [read, 1]}, "$$PRUNE", "$$DESCEND"]}}),
            6 if number == 2 => bson!({"$replaceWith": {"$mergeObjects": [{"b": read}, "$$ROOT"]}}),
            7 if number == 1 => {
                bson!({"$project": {"a": {"$getField": {"field": "a", "input": read}}, "j": 1}})
            }
            7 if number == 2 => bson!({"$group": {
                "_id": read,
                "j": {"$topN": {"n": 2, "sortBy": {one: 1}, "output": "$$ROOT"}},
                "a": {"$lastN": {"n": 2, "input": "$$ROOT"}},
            }}),
            6 | 7 => bson!({"$set": {one: read}}),
            8 => bson!({"$unset": one}),
            9 if number == 1 => {
                all.push(bson!({"$sort": {one: -1}}));
                let page = bson!([{"$skip": 1}, {"$limit": 3}, {"$project": {other: 1}}]);
                bson!({"$facet": {"a": [{"$count": "a"}], "j": page}})
            }
            9..12 => {
                all.push(bson!({"$sort": {one: 1, other: -1}}));
                bson!({"$limit": number + 2})
            }
            12 if number == 1 => bson!({"$skip": 1}),
            12 if number == 2 => bson!({"$replaceWith": {"$first": "$j"}}),
            12 => bson!({"$project": {"a": {"$slice": ["$j", 1]}, "b": {"$arrayElemAt": ["$j", -1]}}}),
            13 if number == 1 => {
                all.push(bson!({"$unwind": {"path": "$j", "includeArrayIndex": third}}));
                bson!({"$match": {"$or": [{"j": 1}, {one: 1}, {other: 2}]}})
            }
            13 => bson!({"$unwind": read}),
            14 => {
                bson!({"$unwind": {"path": read, "includeArrayIndex": one, "preserveNullAndEmptyArrays": true}})
            }
            15 if number > 1 => {
                bson!({"$group": {"_id": read, "j": {"$push": "$$ROOT"}, "a": {"$last": "$$ROOT"}}})
            }
            15 => bson!({"$group": {"_id": read, "j": {"$push": format!("${one}")}}}),
            16 => bson!({"$setWindowFields": {"sortBy": {third: 1}, "output": {one: {"$max": read}}}}),
            17 | 18 => bson!({"$unionWith": {"coll": "c", "pipeline": stages(random, depth - 1)}}),
            19 => bson!({"$graphLookup": {
                "from": "c", "startWith": read, "connectFromField": one, "connectToField": "_id", "as": "j", "depthField": third,
            }}),
            20 => bson!({"$lookup": {"from": "c", "localField": one, "foreignField": other, "as": third}}),
            _ => bson!({"$lookup": {
                "from": "c", "localField": one, "foreignField": "a", "pipeline": stages(random, depth - 1), "as": "j",
            }}),
        };
        all.push(stage);
    }
    all
}

#[test]
fn the_rows_are_those_of_the_pipeline_as_it_is_written() {
    let mut random = seeded();
    let mut with_rows = 0;
    for _ in 0..9000 {
        let host = collection(&mut random);
        let stages = Bson::Array(stages(&mut random, 2));
        if Pipeline::parse(&documents(&stages), &variables()).is_err() {
            continue;
        }
        let options = ExecutionOptions::default();
        let rows =
            verbatim(&documents(&stages)).execute(host.stopping_after(3000), "c", &variables(), options);
        let Ok(expected) = rows.and_then(Iterator::collect::<Result<Bson, _>>) else { continue };
        with_rows += usize::from(expected != bson!([]));
        let rows = run_on(&host, &stages, options);
        assert!(
            same(&rows, &Ok(expected.clone())),
            "{stages}\ngives {:?}\nnot   {expected}",
            rows.map(|rows| rows.to_string())
        );
    }
    assert!(with_rows > 3000, "{with_rows}");
}

/// Stages that a late fetch can follow.
fn early_stages(random: &mut impl RngExt) -> Vec<Document> {
    Vec::from_iter((0..random.random_range(0..4)).map(|_| {
        let one = path(random);
        let other = path(random);
        match random.random_range(0..10) {
            0 | 1 => doc! {"$sort": {one: 1}},
            2 => doc! {"$set": {one: format!("${other}")}},
            3 => doc! {"$set": {"new": format!("${other}")}},
            4 => doc! {"$setWindowFields": {"sortBy": {other: 1}, "output": {one: {"$count": {}}}}},
            5 => doc! {"$unwind": {"path": format!("${one}"), "preserveNullAndEmptyArrays": true}},
            6 => doc! {"$unwind": {"path": format!("${one}"), "includeArrayIndex": other}},
            7 => doc! {"$lookup": {"from": "c", "localField": one, "foreignField": "_id", "as": other}},
            8 => doc! {"$match": {one: {"$ne": 1}}},
            _ => doc! {"$skip": 1},
        }
    }))
}

fn page(random: &mut impl RngExt) -> Vec<Document> {
    let mut stages = early_stages(random);
    stages.extend([doc! {"$limit": 5}, doc! {"$sample": {"size": 5}}].choose(random).cloned());
    stages.extend(random.random::<bool>().then(|| doc! {"$project": {path(random): 1, "b": 1, "new": 1}}));
    stages
}

fn paged_facet(random: &mut impl RngExt) -> Vec<Document> {
    let other = match random.random_range(0..5) {
        0 => page(random),
        1 => early_stages(random),
        2 => vec![doc! {"$sortByCount": format!("${}", path(random))}],
        _ => vec![doc! {"$count": "n"}],
    };
    [early_stages(random), vec![doc! {"$facet": {"other": other, "page": page(random)}}]].concat()
}

#[test]
fn fields_that_are_fetched_behind_a_limit_are_those_that_would_have_travelled() {
    let mut random = seeded();
    let mut fetching = [0, 0];
    for kind in [0, 1].repeat(9000) {
        let host = collection(&mut random);
        let stages = if kind == 0 { page(&mut random) } else { paged_facet(&mut random) };
        let pipeline = Pipeline::parse(&stages, &variables()).unwrap();
        let options = ExecutionOptions::default();
        fetching[kind] += usize::from(
            pipeline.late.as_ref().is_some_and(|late| late.pays(&host, "c", true, &variables()).unwrap()),
        );
        let [found, expected] = [pipeline, verbatim(&stages)].map(|pipeline| {
            let rows = pipeline.execute(host.clone(), "c", &variables(), options).unwrap();
            rows.collect::<Result<Bson, _>>().map_err(|error| error.code)
        });
        assert!(
            expected.is_err() || same(&found, &expected),
            "{stages:?}\ngives {found:?}\nnot   {expected:?}"
        );
    }
    assert!(fetching.iter().all(|count| *count > 300), "{fetching:?}");
}

#[test]
fn keys_that_a_scan_has_prepared_give_the_same_rows_and_errors() {
    let mut random = seeded();
    let mut with_rows = 0;
    for _ in 0..2000 {
        let host = collection(&mut random);
        let [one, other] = [(); 2].map(|()| path(&mut random));
        let key = format!("${one}");
        let read = format!("${other}");
        let top = doc! {"$topN": {"n": 2, "sortBy": {other: 1}, "output": "$$ROOT"}};
        let stages = documents(&match random.random_range(0..6) {
            0 => bson!([{"$sort": {one: 1, other: -1}}, {"$limit": 2}]),
            1 => bson!([{"$set": {"n": read}}, {"$sort": {"n": -1}}, {"$limit": 3}]),
            2 => bson!([{"$group": {"_id": {"k": key}, "all": {"$push": read}, "top": top}}]),
            3 => bson!([{"$group": {"_id": key, "last": {"$last": &read}, "n": {"$sum": {"$abs": read}}}}]),
            4 => bson!([{"$bucketAuto": {"groupBy": key, "buckets": 3, "output": {"n": {"$max": read}}}}]),
            _ => {
                bson!([{"$setWindowFields": {"partitionBy": key, "sortBy": {other: 1}, "output": {"n": {"$rank": {}}}}}])
            }
        });
        let options =
            ExecutionOptions { memory_bytes: 1 << random.random_range(8..16), allow_disk_use: true };
        // A scan prepares nothing behind this.
        let unprepared = [vec![doc! {"$redact": "$$KEEP"}], stages.clone()].concat();
        let [found, expected] = [&stages, &unprepared].map(|stages| run_on(&host, &stages.into(), options));
        assert!(same(&found, &expected), "{stages:?}\ngives {found:?}\nnot   {expected:?}");
        with_rows += usize::from(found.is_ok());
    }
    assert!((1000..2000).contains(&with_rows), "{with_rows}");
}

#[test]
fn a_join_on_a_variable_finds_what_a_scan_for_each_row_does() {
    let mut random = seeded();
    for _ in 0..2000 {
        let host = collection(&mut random);
        let [local, foreign, other] = [(); 3].map(|()| format!("${}", path(&mut random)));
        let condition = bson!({"$and": [{"$ne": [other, 2]}, {"$eq": [foreign, "$$v"]}]});
        let run = |host: &MemoryHost, condition: Bson| {
            let inner = bson!([{"$match": {"$expr": condition}}, {"$sort": {"b": -1}}, {"$limit": 3}]);
            let join =
                bson!({"$lookup": {"from": "c", "let": {"v": &local}, "pipeline": inner, "as": "found"}});
            run_on(host, &bson!([join, {"$project": {"found._id": 1}}]), ExecutionOptions::default())
        };
        // An `$or` hides the equality.
        let expected = run(&host, bson!({"$or": [&condition]}));
        assert!(expected.is_ok());
        assert_eq!(run(&host, condition.clone()), expected, "{local}: {condition}");
        assert_eq!(run(&host.indexed(), condition.clone()), expected, "{local}: {condition}");
    }
}
