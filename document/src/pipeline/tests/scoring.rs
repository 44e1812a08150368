//! `$score` and the fusions. The host of these tests takes the scores of a search from the field at `path`.
//! `cluster-tests/compare/cases/fusion.jsonl` has more cases, with MongoDB's answers.

use bson::{Bson, Document, bson, doc};

use super::{check, documents, refused, run_on, variables};
use crate::{Collation, DocumentError, ExecutionOptions, Pipeline, View, Views, testing::MemoryHost};

fn rows() -> Bson {
    bson!([{"_id": 1, "a": 1.0, "b": 5.0}, {"_id": 2, "a": 1.0, "b": 7.0}, {"_id": 3, "a": 3.0, "b": 3.0}, {"_id": 4}])
}

/// The `_id` and the score of each row behind `stage`.
fn scored(stage: Bson) -> Bson {
    bson!([stage, {"$project": {"s": {"$meta": "score"}}}])
}

fn scores(expected: &[(i32, f64)]) -> Bson {
    expected.iter().map(|(id, score)| doc! {"_id": id, "s": score}).collect()
}

#[test]
fn searches_are_fused_by_rank_and_equal_scores_share_a_rank() {
    let fusion = bson!({"$rankFusion": {
        "input": {"pipelines": {
            "vectors": [{"$vectorSearch": {"path": "a"}}],
            "words": [{"$search": {"path": "b"}}, {"$limit": 2}],
        }},
        "combination": {"weights": {"words": 2}},
    }});
    let expected = [(2, 1.0 / 62.0 + 2.0 / 61.0), (1, 1.0 / 62.0 + 2.0 / 62.0), (3, 1.0 / 61.0)];
    check([(scored(fusion), rows(), Ok(scores(&expected)))]);
}

#[test]
fn searches_are_fused_by_score() {
    let fusion = |normalization: &str, combination: Bson| {
        let pipelines = bson!({"x": [{"$vectorSearch": {"path": "a"}}], "y": [{"$search": {"path": "b"}}]});
        let input = bson!({"pipelines": pipelines, "normalization": normalization});
        scored(bson!({"$scoreFusion": {"input": input, "combination": combination}}))
    };
    let product = bson!({"method": "expression", "expression": {"$multiply": ["$$x", "$$y", "$_id"]}});
    check([
        (fusion("none", bson!({})), rows(), Ok(scores(&[(2, 4.0), (1, 3.0), (3, 3.0)]))),
        // A weight applies after the scaling, which would undo it.
        (
            fusion("minMaxScaler", bson!({"weights": {"x": 4}})),
            rows(),
            Ok(scores(&[(3, 2.0), (2, 0.5), (1, 0.25)])),
        ),
        (fusion("none", product), rows(), Ok(scores(&[(3, 27.0), (2, 14.0), (1, 5.0)]))),
    ]);
}

#[test]
fn a_score_replaces_only_the_latest_score() {
    let stages = bson!([
        {"$search": {"path": "b"}},
        {"$score": {"score": {"$meta": "score"}, "normalization": "minMaxScaler", "weight": 0.5}},
        {"$project": {"_id": 0, "s": {"$meta": "score"}, "t": {"$meta": "searchScore"}}},
    ]);
    check([(stages, rows(), Ok(bson!([{"s": 0.5, "t": 7.0}, {"s": 0.25, "t": 5.0}, {"s": 0.0, "t": 3.0}])))]);
}

#[test]
fn the_condition_of_a_join_applies_to_every_input() {
    let fusion = bson!({"$rankFusion": {"input": {"pipelines": {"x": [{"$sort": {"a": 1}}], "y": [{"$sort": {"b": 1}}]}}}});
    let join = bson!({"from": "c", "localField": "_id", "foreignField": "_id", "pipeline": scored(fusion), "as": "j"});
    let stages = bson!([{"$limit": 2}, {"$lookup": join}, {"$unwind": "$j"}, {"$replaceWith": "$j"}]);
    check([(stages, rows(), Ok(scores(&[(1, 2.0 / 61.0), (2, 2.0 / 61.0)])))]);
}

#[test]
fn temporary_files_and_indexes_change_no_result() {
    let row = |n: i32| doc! {"_id": n, "a": n * 7 % 40, "b": n * 11 % 97, "text": "x".repeat(200)};
    let host = MemoryHost::new([("c", (0..300).map(row).collect())]);
    let scaled = bson!({"$score": {"score": "$a", "normalization": "minMaxScaler", "scoreDetails": true}});
    let by_rank = bson!({"pipelines": {"x": [{"$sort": {"a": 1}}], "y": [{"$sort": {"b": -1, "_id": 1}}, {"$limit": 150}]}});
    let by_score =
        bson!({"pipelines": {"x": [scaled], "y": [{"$score": {"score": "$b"}}]}, "normalization": "sigmoid"});
    for (name, input) in [("$rankFusion", by_rank), ("$scoreFusion", by_score)] {
        let stages = bson!([
            {name: {"input": input, "scoreDetails": true}},
            {"$skip": 5},
            {"$limit": 200},
            {"$project": {"text": 1, "details": {"$meta": "scoreDetails"}}},
        ]);
        let expected = run_on(&host, &stages, ExecutionOptions::default());
        assert_eq!(documents(expected.as_ref().unwrap()).len(), 200);
        let small = ExecutionOptions { memory_bytes: 4000, allow_disk_use: true };
        assert_eq!(run_on(&host, &stages, small), expected);
        assert_eq!(run_on(&host.indexed(), &stages, small), expected);
        assert_eq!(run_on(&host, &stages, ExecutionOptions { allow_disk_use: false, ..small }), Err(292));
    }
}

#[test]
fn a_score_is_available_only_behind_its_stage() {
    let score = bson!({"$score": {"score": 1}});
    let shown = bson!({"$project": {"s": {"$meta": "score"}}});
    let cases = [
        bson!([&shown, &score]),
        bson!([&score, {"$group": {"_id": 1}}, &shown]),
        bson!([&score, {"$project": {"d": {"$meta": "scoreDetails"}}}]),
        bson!([{"$facet": {"f": [&score], "g": [&shown]}}]),
        bson!([{"$score": {"score": {"$meta": "score"}}}]),
    ];
    check(cases.map(|stages| (stages, rows(), Err(40218))));
    let faceted = bson!([{"$limit": 1}, {"$facet": {"f": [score, shown]}}]);
    check([(faceted, rows(), Ok(bson!([{"f": scores(&[(1, 1.0)])}])))]);
}

fn fusion_of(stages: Bson) -> Document {
    doc! {"$rankFusion": {"input": {"pipelines": {"x": stages}}}}
}

#[test]
fn an_input_reads_only_documents_of_its_own_collection() {
    let sort = bson!({"$sort": {"a": 1}});
    let inputs = [
        bson!([&sort, {"$unionWith": "other"}]),
        bson!([&sort, {"$lookup": {"from": "other", "pipeline": [], "as": "j"}}]),
        bson!([&sort, {"$out": "other"}]),
        bson!([{"$listSearchIndexes": {}}, &sort]),
        bson!([{"$collStats": {}}, &sort]),
        bson!([{"$searchMeta": {}}, &sort]),
    ];
    refused(inputs.map(|stages| (fusion_of(stages).into(), 9191103)));
    refused([(bson!({"$facet": {"f": [fusion_of(bson!([sort]))]}}), 40600)]);
}

#[test]
fn a_view_is_not_fused() {
    let view = View { source: "c".to_owned(), stages: Vec::new(), collation: Collation::default() };
    let find = |name: &str| Ok::<_, DocumentError>((name == "v").then(|| view.clone()));
    let stages = [fusion_of(bson!([{"$search": {}}]))];
    assert_eq!(Views::resolve("v", &stages, &Collation::default(), &find).err().unwrap().code, 166);
}

#[test]
fn an_explanation_shows_the_fusion() {
    let stages = [fusion_of(bson!([{"$search": {}}])), doc! {"$limit": 3}];
    assert_eq!(Pipeline::parse(&stages, &variables()).unwrap().later_stages(), stages);
}
