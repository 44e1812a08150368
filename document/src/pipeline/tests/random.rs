//! Random pipelines: none panics, all are deterministic, and operations done by a store don't change the result.

use bson::{Bson, Document, bson, doc};
use coffer_testkit::seeded;
use rand::{RngExt, seq::IndexedRandom};

use super::{Pipeline, documents, same, variables};
use crate::{
    ExecutionOptions,
    pipeline::{Leading, parse::parse, stages::PipelineKind},
    testing::{MemoryHost, random_document, random_filter, random_value},
};

fn field(random: &mut impl RngExt) -> &'static str {
    ["a", "b", "c", "_id", "a.b", "b.c", "0"].choose(random).unwrap()
}

fn expression(random: &mut impl RngExt) -> Bson {
    let path = format!("${}", field(random));
    match random.random_range(0..8) {
        0 => random_value(random, 1),
        1 => bson!({"$eq": [path, random.random_range(0..3)]}),
        2 => bson!({"$cond": [path.clone(), {"x": path}, {"$getField": "c"}]}),
        3 => bson!([path, {"$ifNull": ["$b", "$$three"]}]),
        4 => bson!("$$ROOT"),
        _ => path.into(),
    }
}

fn accumulated(random: &mut impl RngExt) -> Bson {
    let operator = *["$sum", "$avg", "$min", "$max", "$first", "$last", "$push", "$addToSet", "$stdDevPop"]
        .choose(random)
        .unwrap();
    match random.random_range(0..5) {
        0 => bson!({"$topN": {"output": expression(random), "sortBy": {field(random): 1}, "n": 2}}),
        1 => bson!({"$lastN": {"input": expression(random), "n": random.random_range(0..3)}}),
        _ => bson!({operator: expression(random)}),
    }
}

fn stage(random: &mut impl RngExt, depth: usize) -> Bson {
    let one = field(random);
    let other = field(random);
    let number = random.random_range(-1..4);
    let path = format!("${one}");
    let mut nested = || pipeline(random, depth.saturating_sub(1));
    let choice = if depth == 0 { 17 } else { 22 };
    let inner = if depth == 0 { bson!([]) } else { nested() };
    match random.random_range(0..choice) {
        0 => bson!({"$match": random_filter(random, &[bson!(0), bson!(1), bson!("a")], 1)}),
        1 => bson!({"$match": {"$expr": {"$lt": [{"$rand": {}}, {"$cond": [path, 0.7, 0.4]}]}}}),
        2 => bson!({"$project": {one: expression(random), other: random.random_range(0..2)}}),
        3 => bson!({"$project": {one: 1, other: 1}}),
        4 => bson!({"$set": {one: expression(random)}}),
        5 => bson!({"$unset": one}),
        6 => bson!({"$sort": {one: if random.random() { 1 } else { -1 }}}),
        7 => bson!({"$limit": number + 3}),
        8 => bson!({"$skip": number}),
        9 => bson!({"$unwind": {"path": path, "preserveNullAndEmptyArrays": random.random::<bool>()}}),
        10 => {
            bson!({"$group": {"_id": expression(random), "a": accumulated(random), "b": accumulated(random)}})
        }
        11 => bson!({"$replaceWith": expression(random)}),
        12 => {
            bson!({"$bucketAuto": {"groupBy": path, "buckets": number, "output": {"a": accumulated(random)}}})
        }
        13 => bson!({"$setWindowFields": {"partitionBy": path, "sortBy": {other: 1}, "output": {"a": {
            "$push": expression(random), "window": {"documents": [-1, number]}
        }}}}),
        14 => bson!({"$sample": {"size": number + 2}}),
        15 => bson!({"$densify": {"field": one, "range": {"step": number, "bounds": "full"}}}),
        16 => bson!({"$sortByCount": path}),
        17 => bson!({"$unionWith": {"coll": "c", "pipeline": inner}}),
        18 => bson!({"$facet": {"a": inner}}),
        19 => {
            bson!({"$lookup": {"from": "c", "localField": one, "foreignField": other, "pipeline": inner, "as": "b"}})
        }
        20 => bson!({"$graphLookup": {
            "from": "c", "startWith": path, "connectFromField": one, "connectToField": other, "as": "b",
            "restrictSearchWithMatch": {"_id": {"$gt": number}}
        }}),
        _ => bson!({"$lookup": {"from": "c", "let": {"v": path}, "pipeline": inner, "as": one}}),
    }
}

fn pipeline(random: &mut impl RngExt, depth: usize) -> Bson {
    (0..random.random_range(0..5)).map(|_| stage(random, depth)).collect()
}

/// The pipeline without optimization, and with no operations passed to the store.
pub(super) fn verbatim(stages: &[Document]) -> Pipeline {
    let parsed = parse(stages, &Default::default(), &variables(), PipelineKind::Top, 0).unwrap();
    Pipeline {
        source: parsed.source,
        leading: Leading::everything(&variables()).unwrap(),
        filters: Vec::new(),
        late: None,
        written: Vec::new(),
        stages: parsed.stages,
        nested: parsed.nested,
        output: None,
        is_random: false,
    }
}

#[test]
fn random_pipelines() {
    let mut random = seeded();
    let mut rows: Vec<Document> = Vec::new();
    let mut ran = 0;
    let mut empty = 0;
    for round in 0..6000 {
        if round % 50 == 0 {
            rows = (0..random.random_range(0..12))
                .map(|id| {
                    let mut row = doc! {"_id": id};
                    row.extend(random_document(&mut random, 2));
                    row
                })
                .collect();
        }
        let stages = pipeline(&mut random, 2);
        let Ok(parsed) = Pipeline::parse(&documents(&stages), &variables()) else { continue };
        let host = MemoryHost::new([("c", rows.clone())]);
        // Some would take very long. Pipelines that end early in their original order also do so in any other.
        let run = |pipeline: &Pipeline, host: &MemoryHost, steps: usize, memory_bytes: usize| {
            let options = ExecutionOptions { memory_bytes, allow_disk_use: true };
            let rows = pipeline.execute(host.stopping_after(steps), "c", &variables(), options);
            let rows =
                rows.and_then(|rows| rows.map(|row| row.map(Bson::Document)).collect::<Result<_, _>>());
            rows.map(Bson::Array).map_err(|error| error.code)
        };
        let as_written = run(&verbatim(&documents(&stages)), &host, 5_000, 0);
        let result = run(&parsed, &host, 50_000, 1 << 20);
        assert!(
            same(&result, &run(&parsed, &host, 50_000, 1 << 20)),
            "{stages} gives another result the second time"
        );
        // A row that an earlier filter removed can't cause an error.
        if as_written.is_ok() {
            let indexed = run(&parsed, &host.indexed(), 50_000, 0);
            for (what, other) in [("reordered", &result), ("with an index", &indexed)] {
                assert!(
                    same(&as_written, other),
                    "{stages}\nover {rows:?}\n{what} {other:?}\nnot {as_written:?}"
                );
            }
            ran += 1;
            empty += usize::from(as_written == Ok(bson!([])));
        }
    }
    assert!(ran > 1000 && empty < ran / 2, "{ran} ran, {empty} of them gave nothing");
}

/// Names with a meaning in some stage.
const WORDS: &[&str] = &[
    "$match",
    "$project",
    "$set",
    "$unset",
    "$group",
    "$sort",
    "$limit",
    "$skip",
    "$unwind",
    "$count",
    "$lookup",
    "$facet",
    "$replaceRoot",
    "$replaceWith",
    "$sortByCount",
    "$bucket",
    "$bucketAuto",
    "$sample",
    "$unionWith",
    "$out",
    "$merge",
    "$graphLookup",
    "$setWindowFields",
    "$densify",
    "$fill",
    "$documents",
    "$redact",
    "$sum",
    "$push",
    "$topN",
    "$percentile",
    "$shift",
    "$derivative",
    "$integral",
    "$expMovingAvg",
    "$linearFill",
    "$locf",
    "$rank",
    "_id",
    "a",
    "b.c",
    "path",
    "from",
    "as",
    "pipeline",
    "let",
    "localField",
    "foreignField",
    "groupBy",
    "boundaries",
    "buckets",
    "default",
    "output",
    "granularity",
    "size",
    "field",
    "range",
    "step",
    "bounds",
    "unit",
    "partitionByFields",
    "partitionBy",
    "sortBy",
    "window",
    "documents",
    "newRoot",
    "startWith",
    "connectFromField",
    "connectToField",
    "maxDepth",
    "coll",
    "into",
    "on",
    "whenMatched",
    "value",
    "method",
    "input",
    "n",
    "p",
    "by",
    "alpha",
    "N",
    "",
    "$",
    "a..b",
];

fn argument(random: &mut impl RngExt, depth: usize) -> Bson {
    match random.random_range(0..if depth == 0 { 6 } else { 10 }) {
        0 => random_value(random, 1),
        1 | 2 => (*WORDS.choose(random).unwrap()).into(),
        3 => (*["$a", "$$ROOT", "full", "R5", "day", "unbounded", "current", "approximate", "locf"]
            .choose(random)
            .unwrap())
        .into(),
        4 => Bson::Int32(random.random_range(-1..4)),
        5 => Bson::Double(f64::from(random.random_range(-2..8)) / 4.0),
        6 => (0..random.random_range(0..3)).map(|_| argument(random, depth - 1)).collect(),
        _ => {
            let fields = (0..random.random_range(0..4))
                .map(|_| ((*WORDS.choose(random).unwrap()).to_owned(), argument(random, depth - 1)));
            Bson::Document(fields.collect())
        }
    }
}

#[test]
fn no_specification_panics() {
    let mut random = seeded();
    let rows = (0..5).map(|id| doc! {"_id": id, "a": random_value(&mut random, 1), "b": {"c": id}}).collect();
    let host = MemoryHost::new([("a", rows)]);
    let mut accepted = 0;
    for _ in 0..100_000 {
        let mut stage = doc! {};
        stage.insert(*WORDS[..27].choose(&mut random).unwrap(), argument(&mut random, 3));
        let Ok(pipeline) = Pipeline::parse(&[stage], &variables()) else { continue };
        accepted += 1;
        if let Ok(rows) =
            pipeline.execute(host.stopping_after(100), "a", &variables(), ExecutionOptions::default())
        {
            rows.for_each(drop);
        }
    }
    assert!(accepted > 1000, "{accepted}");
}
