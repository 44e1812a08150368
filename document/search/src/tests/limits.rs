//! Small input can't take much memory or time between two checks of the store, and what an index can't hold is counted.

use std::sync::atomic::Ordering::Relaxed;

use bson::{bson, doc};

use super::{Index, assert_matches, marked_passages, message, of_texts, on_t};
use crate::IndexKind;

#[test]
fn each_repetition_of_a_word_in_a_phrase_is_checked() {
    const REPETITIONS: usize = 300;
    let index = of_texts(doc! { "type": "string" }, &[&"a ".repeat(100), "b"]);
    let checks_of = |stage| {
        let before = index.keys.checks.load(Relaxed);
        index.rows(&stage, 1);
        index.keys.checks.load(Relaxed) - before
    };
    // Planning checks once for each word too.
    assert!(checks_of(on_t("phrase", &"a ".repeat(REPETITIONS), doc! {})) >= 2 * REPETITIONS);
    let should = [on_t("text", "a", doc! {}), on_t("phrase", &("a ".repeat(REPETITIONS) + "b"), doc! {})];
    let stage = doc! { "compound": { "should": should.to_vec() }, "highlight": { "path": "t" } };
    assert!(checks_of(stage) >= 5 * REPETITIONS);
}

#[test]
fn a_query_with_synonyms_has_a_limit_of_words() {
    let synonyms =
        doc! { "name": "s", "analyzer": "lucene.standard", "source": { "collection": "synonyms" } };
    let index = Index::new(IndexKind::Text, doc! { "mappings": { "dynamic": true }, "synonyms": [synonyms] });
    let stage = on_t("text", &"a ".repeat(1001), doc! { "synonyms": "s" });
    assert!(message(index.try_search(&stage, 1, 1).unwrap_err()).contains("1000 words"));
}

#[test]
fn a_pattern_with_many_matches_in_a_long_text_leaves_the_document_out() {
    let filter = bson!({ "type": "regex", "pattern": "A", "replacement": "", "matches": "all" });
    let analyzer = doc! { "name": "own", "tokenizer": { "type": "keyword" }, "tokenFilters": [filter] };
    let definition = doc! { "analyzers": [analyzer], "analyzer": "own", "mappings": { "dynamic": true } };
    let index = Index::new(IndexKind::Text, definition)
        .with([10_000, 200_000].map(|length| doc! { "t": "A".repeat(length) }));
    assert_eq!(index.totals().unfit, 1);
}

#[test]
fn patterns_see_the_end_of_a_long_term() {
    let start = "a".repeat(1100);
    let [pdf, txt] = [".pdf", ".txt"].map(|end| format!("{start}{end}"));
    let wildcard = |pattern: &str| on_t("wildcard", pattern, doc! {});
    for field in [doc! { "type": "token" }, doc! { "type": "string", "analyzer": "lucene.keyword" }] {
        let index = of_texts(field, &[&pdf, &txt, &pdf, "b.pdf"]);
        // Ranges and sorts see only the start.
        assert_eq!(index.totals().unfit, 3);
        assert_matches(&index, &[(wildcard("aa*"), &[0, 1, 2]), (wildcard("b*f"), &[3])]);
        assert_eq!(index.keys.documents_read.load(Relaxed), 0);
        assert_matches(
            &index,
            &[
                (wildcard("*.pdf"), &[0, 2, 3]),
                (wildcard("*a"), &[]),
                (wildcard("*.t*"), &[1]),
                (on_t("regex", "a+", doc! {}), &[]),
                (on_t("regex", r"a+\.txt", doc! {}), &[1]),
                (doc! { "compound": { "mustNot": wildcard("*.pdf") } }, &[1]),
            ],
        );
    }

    let name = doc! { "type": "token", "normalizer": "lowercase" };
    let files = doc! { "type": "embeddedDocuments", "fields": { "name": name } };
    let index = Index::of_text(doc! { "fields": { "files": files } }).with([
        doc! { "files": [{ "name": &txt }] },
        doc! { "files": [{ "name": &txt }, { "name": pdf.to_uppercase() }] },
    ]);
    let operator = doc! { "wildcard": { "path": "files.name", "query": "*.pdf" } };
    assert_matches(&index, &[(doc! { "embeddedDocument": { "path": "files", "operator": operator } }, &[1])]);

    let index = of_texts(doc! { "type": "string", "analyzer": "lucene.keyword" }, &[&pdf]);
    let mut stage = wildcard("*.pdf");
    stage.insert("highlight", doc! { "path": "t" });
    assert_eq!(marked_passages(&index.rows(&stage, 1)[0].1), [format!("t: [{pdf}]")]);
}

#[test]
fn repeated_values_and_paths_count_as_one_term() {
    let numbers = Vec::from_iter((0..210_000).map(|number| number % 10));
    let objects = Vec::from_iter((0..110_000).map(|number| doc! { "x": number % 3, "ok": true }));
    let index = Index::of_text(doc! { "dynamic": true })
        .with([doc! { "t": "needle", "v": numbers }, doc! { "t": "needle", "v": objects }]);
    assert_eq!(index.totals().unfit, 0);
    assert_matches(&index, &[(on_t("text", "needle", doc! {}), &[0, 1])]);
}
