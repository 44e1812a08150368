//! The order of rows, their metadata, their stored source, and facets.

use bson::{Bson, DateTime, Document, bson, doc};

use super::{Index, message, of_texts, on_t, ranking};
use crate::{IndexKind, TextQuery};

/// The passages of the first row, each with its path, and with its hits in brackets.
fn highlights(index: &Index, mut stage: Document, highlight: Document) -> Vec<String> {
    stage.insert("highlight", highlight);
    super::marked_passages(&index.rows(&stage, 1)[0].1)
}

#[test]
fn values_of_all_types_sort_as_in_atlas() {
    let values = bson!([DateTime::from_millis(0), "b", true, [2.5, 9], Bson::Null, "a\0", "a", -1_i64, 3]);
    let documents = values
        .as_array()
        .unwrap()
        .iter()
        .map(|value| doc! { "v": value, "t": "a" })
        .chain([doc! { "t": "a a" }]);
    let types = ["token", "number", "date", "boolean"].map(|name| doc! { "type": name });
    let index = Index::of_text(doc! { "dynamic": true, "fields": { "v": types.to_vec() } }).with(documents);
    let sorted = |sort: Document| {
        let mut stage = on_t("text", "a", doc! {});
        stage.insert("sort", sort);
        ranking(&index.search(&stage))
    };
    assert_eq!(sorted(doc! { "v": 1 }), [4, 9, 7, 3, 8, 6, 5, 1, 2, 0]);
    assert_eq!(sorted(doc! { "v": -1 }), [0, 2, 1, 5, 6, 3, 8, 7, 4, 9]);
    assert_eq!(
        sorted(doc! { "v": { "order": 1, "noData": "highest" }, "s": { "$meta": "searchScore" } })[8..],
        [9, 4]
    );
    assert_eq!(sorted(doc! { "s": { "$meta": "searchScore", "order": 1 }, "v": -1 })[7..], [7, 4, 9]);
}

#[test]
fn null_in_an_array_sorts_as_null_does() {
    let values = [bson!(1), bson!([null, 5]), bson!(9), bson!(null)];
    let index = Index::of_text(doc! { "dynamic": true }).with(values.map(|value| doc! { "v": value }));
    for (order, no_data, expected) in [
        (1, "lowest", [1, 3, 0, 2]),
        (-1, "lowest", [2, 1, 0, 3]),
        (1, "highest", [0, 1, 2, 3]),
        (-1, "highest", [1, 3, 2, 0]),
    ] {
        let stage =
            doc! { "exists": { "path": "v" }, "sort": { "v": { "order": order, "noData": no_data } } };
        assert_eq!(ranking(&index.search(&stage)), expected, "{stage}");
    }
}

#[test]
fn a_token_serves_only_its_own_sort() {
    let index = Index::of_text(doc! { "dynamic": true }).with([doc! { "n": 1 }]);
    let stage = |direction: i32| doc! { "exists": { "path": "n" }, "sort": { "n": direction } };
    let mut other = stage(-1);
    other.insert("searchAfter", index.rows(&stage(1), 1)[0].1.get_str("searchSequenceToken").unwrap());
    assert!(message(index.try_search(&other, 1, 1).unwrap_err()).contains("the same sort"));
}

#[test]
fn highlights_are_the_sentences_with_hits() {
    let field = bson!([{ "type": "string", "analyzer": "lucene.english" }, { "type": "autocomplete" }]);
    let index = of_texts(field, &["Foxes run. Nothing here! A red fox, a blue fox and a red hen."]);
    let on_path = || doc! { "path": "t" };
    let last = "A red [fox], a blue [fox] and a red hen.";
    let fox = || on_t("text", "fox", doc! {});
    assert_eq!(highlights(&index, fox(), on_path()), ["t: [Foxes] run. ".to_owned(), format!("t: {last}")]);
    assert_eq!(
        highlights(&index, fox(), doc! { "path": "t", "maxCharsToExamine": 20 }),
        ["t: [Foxes] run. "]
    );
    let cut = of_texts(doc! { "type": "string" }, &["the foxglove is no fox"]);
    assert_eq!(highlights(&cut, fox(), doc! { "path": "t", "maxCharsToExamine": 7 }), [""; 0]);
    let both = on_t("text", "fox hen", doc! {});
    assert_eq!(highlights(&index, both, doc! { "path": { "wildcard": "*" }, "maxNumPassages": 1 }).len(), 1);
    for (operator, expected) in [
        (on_t("phrase", "red fox", doc! {}), "t: A [red] [fox], a blue fox and a red hen."),
        (on_t("autocomplete", "noth", doc! {}), "t: [Nothing] here! "),
        (on_t("text", "rum", doc! { "fuzzy": { "maxEdits": 1 } }), "t: Foxes [run]. "),
        (on_t("wildcard", "her*", doc! { "allowAnalyzedField": true }), "t: Nothing [here]! "),
        (
            doc! { "compound": { "must": on_t("text", "run", doc! {}), "mustNot": on_t("phrase", "hen red", doc! {}) } },
            "t: Foxes [run]. ",
        ),
    ] {
        assert_eq!(highlights(&index, operator, on_path()), [expected]);
    }
}

#[test]
fn highlights_cover_paths_that_the_query_does_not_name() {
    let stems = doc! { "stems": { "type": "string", "analyzer": "lucene.english" } };
    let field = bson!([{ "type": "string", "multi": stems }, { "type": "autocomplete" }]);
    let parts = doc! { "type": "embeddedDocuments", "dynamic": true };
    let index = Index::of_text(doc! { "fields": { "t": &field, "title": field, "parts": parts } })
        .with([doc! { "t": "Green tea", "title": "All about tea cups", "parts": [{ "t": "all" }] }]);
    let tea = || on_t("text", "tea", doc! {});
    let or_tea = |other: Document| doc! { "compound": { "should": [tea(), other] } };
    let embedded = doc! { "path": "parts", "operator": { "text": { "path": "parts.t", "query": "all" } } };
    for (operator, expected) in [
        (tea(), "title: All about [tea] cups"),
        (on_t("text", "tea cups", doc! {}), "title: All about [tea] [cups]"),
        (or_tea(on_t("phrase", "all about", doc! {})), "title: [All] [about] [tea] cups"),
        (on_t("wildcard", "t*", doc! { "allowAnalyzedField": true }), "title: All about [tea] cups"),
        (on_t("autocomplete", "te", doc! {}), "title: All about [tea] cups"),
        (or_tea(doc! { "embeddedDocument": embedded }), "title: All about [tea] cups"),
    ] {
        for path in [bson!(["t", "title"]), bson!({ "wildcard": "t*" })] {
            assert_eq!(
                highlights(&index, operator.clone(), doc! { "path": path }),
                ["t: Green [tea]", expected]
            );
        }
    }
    let cup = |path: Bson| highlights(&index, on_t("text", "green cup", doc! {}), doc! { "path": path });
    assert_eq!(cup(bson!("title")), [""; 0]);
    assert_eq!(cup(bson!({ "value": "title", "multi": "stems" })), ["title: All about tea [cups]"]);
}

#[test]
fn score_details_add_up_to_the_score() {
    fn check(details: &Document) -> f64 {
        let parts =
            details.get_array("details").unwrap().iter().map(|part| check(part.as_document().unwrap()));
        let parts = Vec::from_iter(parts);
        let value = details.get_f64("value").unwrap();
        let computed = match details.get_str("description").unwrap() {
            text if text.contains("sum of") => parts.iter().sum(),
            text if text.contains("boost * idf * tf") => parts.iter().product(),
            _ => value,
        };
        assert!((computed - value).abs() < 1e-5, "{details}");
        value
    }
    let texts = Vec::from_iter((0..50).map(|number| format!("red fox {}", "hen ".repeat(number % 7))));
    let index = of_texts(doc! { "type": "string" }, &Vec::from_iter(texts.iter().map(String::as_str)));
    let optional = [
        on_t("text", "hen", doc! { "score": { "boost": { "value": 3 } } }),
        on_t("phrase", "red fox", doc! {}),
    ];
    let stage = doc! { "compound": { "must": on_t("text", "fox red", doc! {}), "should": optional.to_vec() }, "scoreDetails": true };
    let rows = index.rows(&stage, usize::MAX);
    assert_eq!(rows.len(), 50);
    for (_, row) in &rows {
        assert_eq!(
            check(row.get_document("searchScoreDetails").unwrap()),
            row.get_f64("searchScore").unwrap()
        );
    }
    assert!(rows[0].1.to_string().contains("t:red fox"));
}

#[test]
fn the_stored_source_has_the_selected_fields() {
    let document = doc! { "_id": 1, "a": { "b": 1, "c": 2 }, "list": [{ "b": 1, "c": 2 }, 3], "d": 4 };
    let stored = |option: Bson| {
        let index = Index::new(IndexKind::Text, doc! { "mappings": {}, "storedSource": option });
        index
            .definition
            .stored_source(&document.to_vec().unwrap())
            .ok()
            .map(|bytes| Document::from_reader(&bytes[..]).unwrap())
    };
    assert_eq!(stored(true.into()), Some(document.clone()));
    assert_eq!(stored(false.into()), None);
    let included = doc! { "_id": 1, "a": { "b": 1, "c": 2 }, "list": [{ "b": 1 }] };
    assert_eq!(stored(bson!({ "include": ["a", "a.b", "list.b"] })), Some(included));
    let excluded = doc! { "_id": 1, "a": { "c": 2 }, "list": [{ "c": 2 }, 3] };
    assert_eq!(stored(bson!({ "exclude": ["_id", "a.b", "list.b", "d"] })), Some(excluded));
}

#[test]
fn facets_count_each_document_once_in_a_bucket() {
    let day = |number: i64| DateTime::from_millis(number * 86_400_000);
    let tag = bson!([{ "type": "token", "normalizer": "lowercase" }, { "type": "stringFacet" }]);
    let fields = doc! { "tag": tag, "n": { "type": "numberFacet" }, "d": { "type": "dateFacet" } };
    let index = Index::of_text(doc! { "fields": fields }).with([
        doc! { "tag": ["B", "A", "B"], "n": [1, 2.5, -1, 99], "d": day(1) },
        doc! { "tag": "B", "n": 5_i64, "d": day(2) },
        doc! { "tag": "c", "n": Bson::Null },
    ]);
    let facets = doc! {
        "tags": { "type": "string", "path": "tag", "numBuckets": 2 },
        "sizes": { "type": "number", "path": "n", "boundaries": [0, 5, 7, 10.0], "default": "other" },
        "days": { "type": "date", "path": "d", "boundaries": [day(0), day(2)] },
    };
    let stage = doc! { "facet": { "facets": facets } };
    let buckets = |all: &[(Bson, i64)]| doc! { "buckets": Vec::from_iter(all.iter().map(|(id, count)| doc! { "_id": id, "count": count })) };
    let expected = doc! {
        "tags": buckets(&[("B".into(), 2), ("A".into(), 1)]),
        "sizes": buckets(&[(0.into(), 1), (5.into(), 1), (7.into(), 0), ("other".into(), 1)]),
        "days": buckets(&[(day(0).into(), 1)]),
    };
    assert_eq!(index.try_meta(&stage).unwrap(), doc! { "count": { "lowerBound": 3_i64 }, "facet": expected });
    let missing = TextQuery::parse("$searchMeta", &on_t("text", "a", doc! {})).unwrap().meta_without_index();
    assert_eq!(missing, doc! { "count": { "total": 0_i64 } });
    let of_words = doc! { "facet": { "facets": { "a": { "type": "string", "path": "n" } } } };
    assert!(message(index.try_meta(&of_words).unwrap_err()).contains("indexed as token"));
}

#[test]
fn a_stray_string_among_numbers_sorts_as_a_missing_value() {
    let index = Index::of_text(doc! { "dynamic": true }).with([
        doc! { "n": 2 },
        doc! { "n": 1 },
        doc! { "n": "on request" },
    ]);
    assert_eq!(ranking(&index.search(&doc! { "exists": { "path": "n" }, "sort": { "n": 1 } })), [2, 1, 0]);
}

#[test]
fn the_bucket_of_a_long_token_has_its_start() {
    let start = "x".repeat(1024);
    let index = of_texts(doc! { "type": "token" }, &[&format!("{start}y")]);
    let meta =
        index.try_meta(&doc! { "facet": { "facets": { "f": { "type": "string", "path": "t" } } } }).unwrap();
    assert_eq!(
        meta.get_document("facet").unwrap(),
        &doc! { "f": { "buckets": [{ "_id": start, "count": 1_i64 }] } }
    );
}
