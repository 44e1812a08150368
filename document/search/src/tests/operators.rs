//! Which documents each operator of `$search` matches, and what each analyzer makes of a text.

use bson::{Bson, DateTime, Document, doc};

use super::{Index, ids};
use crate::{analyzer::Analyzer, options::Options};

fn assert_matches(index: &Index, cases: &[(Document, &[u32])]) {
    for (stage, expected) in cases {
        assert_eq!(ids(&index.search(stage)), *expected, "{stage}");
    }
}

fn of_texts(field: Document, texts: &[&str]) -> Index {
    Index::of_text(doc! { "fields": { "t": field } }).with(texts.iter().map(|text| doc! { "t": text }))
}

/// An operator on the path `t`.
fn on_t(name: &str, query: &str, mut options: Document) -> Document {
    options.extend(doc! { "path": "t", "query": query });
    doc! { name: options }
}

#[test]
fn analyzers_split_and_change_words() {
    for (name, text, expected) in [
        ("standard", "The Café's e-mail: 3.14, ΟΔΟΣ", "the|café's|e|mail|3.14|οδοσ"),
        ("standard", "東京 カタカナ", "東|京|カタカナ"),
        ("standard", "I ❤️ pizza🍕 🇩🇪 ½ ภาษาไทย", "i|❤️|pizza|🍕|🇩🇪|ภาษาไทย"),
        ("simple", "R2D2's Café", "r|d|s|café"),
        ("whitespace", "One,\ttwo\u{a0}three", "One,|two\u{a0}three"),
        ("keyword", "New York", "New York"),
        ("english", "The dog's running foxes", "dog|run|fox"),
        ("french", "l'hôtel et les hôtels", "hôtel|hôtel"),
        ("german", "die Häuser", "haus"),
    ] {
        let given = doc! { "analyzer": format!("lucene.{name}") };
        let options = Options::of("a test", &given, &["analyzer"]).unwrap();
        let terms = Analyzer::parse(&options, "analyzer").unwrap().unwrap().terms(text);
        assert_eq!(Vec::from_iter(terms.into_iter().map(|(term, _)| term)).join("|"), expected);
    }
}

#[test]
fn words_phrases_and_misspellings_are_found() {
    let texts = ["quick brown fox", "brown quick fox", "quick red and lazy fox", "quack", "fox fox"];
    let mut index = of_texts(doc! { "type": "string" }, &texts);
    index.write([(5, Some(doc! { "t": ["quick", "brown"] }))].into());
    assert_matches(
        &index,
        &[
            (on_t("text", "BROWN red", doc! {}), &[0, 1, 2, 5]),
            (on_t("text", "brown fox", doc! { "matchCriteria": "all" }), &[0, 1]),
            (on_t("text", "brown absent", doc! { "matchCriteria": "all" }), &[]),
            (on_t("text", "?!", doc! {}), &[]),
            (on_t("text", "qiuck", doc! { "fuzzy": { "maxEdits": 1 } }), &[0, 1, 2, 5]),
            (on_t("text", "qiuck", doc! { "fuzzy": {} }), &[0, 1, 2, 3, 5]),
            (on_t("text", "quack", doc! { "fuzzy": { "prefixLength": 3 } }), &[3]),
            (on_t("text", "quack", doc! { "fuzzy": { "maxExpansions": 1 } }), &[3]),
            // A phrase doesn't reach from one element of an array into the next.
            (on_t("phrase", "quick brown", doc! {}), &[0]),
            (on_t("phrase", "quick brown", doc! { "slop": 2 }), &[0, 1]),
            (on_t("phrase", "quick fox", doc! { "slop": 1 }), &[0, 1]),
            (on_t("phrase", "quick fox", doc! { "slop": 3 }), &[0, 1, 2]),
            (on_t("phrase", "fox fox", doc! { "slop": 9 }), &[4]),
            (on_t("wildcard", "qu?ck", doc! { "allowAnalyzedField": true }), &[0, 1, 2, 3, 5]),
            (on_t("wildcard", "*z*", doc! { "allowAnalyzedField": true }), &[2]),
        ],
    );
}

#[test]
fn a_stop_word_leaves_a_gap_in_a_phrase() {
    let index =
        of_texts(doc! { "type": "string", "analyzer": "lucene.english" }, &["king of hearts", "king hearts"]);
    assert_matches(&index, &[(on_t("phrase", "kings and heart", doc! {}), &[0])]);
}

#[test]
fn wildcards_match_whole_strings_and_can_be_escaped() {
    for field in [doc! { "type": "string", "analyzer": "lucene.keyword" }, doc! { "type": "token" }] {
        let index = of_texts(field, &["New York", "Newark", "New*", "Né"]);
        let wildcard = |pattern| on_t("wildcard", pattern, doc! {});
        assert_matches(
            &index,
            &[
                (doc! { "wildcard": { "path": { "wildcard": "*" }, "query": "N?" } }, &[3]),
                (wildcard("New*"), &[0, 1, 2]),
                (wildcard("New\\*"), &[2]),
                (wildcard("N?"), &[3]),
                (wildcard("new*"), &[]),
            ],
        );
    }
}

#[test]
fn autocomplete_finds_parts_of_words() {
    let texts = ["Crème brûlée", "brown cream", "ice"];
    let complete = |query, options| on_t("autocomplete", query, options);
    assert_matches(
        &of_texts(doc! { "type": "autocomplete" }, &texts),
        &[
            (complete("cre", doc! {}), &[0, 1]),
            (complete("c", doc! {}), &[]),
            (complete("rea", doc! {}), &[]),
            (complete("creme b", doc! { "tokenOrder": "sequential" }), &[0]),
            (complete("ic bro", doc! {}), &[1, 2]),
            (complete("ise", doc! { "fuzzy": { "maxEdits": 1 } }), &[2]),
        ],
    );
    let other =
        |tokenization| of_texts(doc! { "type": "autocomplete", "tokenization": tokenization }, &texts);
    assert_matches(&other("nGram"), &[(complete("rea", doc! {}), &[1])]);
    assert_matches(
        &other("rightEdgeGram"),
        &[(complete("eam", doc! {}), &[1]), (complete("cre", doc! {}), &[])],
    );
}

#[test]
fn values_are_compared_within_their_types() {
    let day = |number: i64| DateTime::from_millis(number * 86_400_000);
    let values: [Bson; 8] = [
        1.into(),
        1.0.into(),
        2.5.into(),
        vec![0, 9].into(),
        day(1).into(),
        true.into(),
        Bson::Null,
        "One".into(),
    ];
    let fields = doc! { "name": { "type": "token", "normalizer": "lowercase" } };
    let index = Index::of_text(doc! { "dynamic": true, "fields": fields })
        .with(values.into_iter().map(|value| doc! { "a": { "b": &value }, "name": value }).chain([doc! {}]));
    assert_matches(
        &index,
        &[
            (doc! { "equals": { "path": "a.b", "value": 1_i64 } }, &[0, 1]),
            (doc! { "equals": { "path": "a.b", "value": Bson::Null } }, &[6]),
            (doc! { "equals": { "path": "name", "value": "ONE" } }, &[7]),
            (doc! { "in": { "path": "a.b", "value": [9, true] } }, &[3, 5]),
            // One element of an array must be within both bounds.
            (doc! { "range": { "path": "a.b", "gt": 1, "lte": 2.5 } }, &[2]),
            (doc! { "range": { "path": "a.b", "lt": day(2) } }, &[4]),
            (doc! { "exists": { "path": "a" } }, &[0, 1, 2, 3, 4, 5, 6, 7]),
            (doc! { "compound": { "mustNot": { "exists": { "path": "a.b" } } } }, &[8]),
        ],
    );
}

#[test]
fn paths_can_be_patterns_and_name_other_analyzers() {
    let title =
        doc! { "type": "string", "multi": { "stems": { "type": "string", "analyzer": "lucene.english" } } };
    let index = Index::of_text(doc! { "dynamic": true, "fields": { "title": title } })
        .with([doc! { "title": "foxes" }, doc! { "parts": [{ "note": "fox" }] }]);
    let fox = |path: Bson| doc! { "text": { "path": path, "query": "fox" } };
    assert_matches(
        &index,
        &[
            (fox("title".into()), &[]),
            (fox(doc! { "value": "title", "multi": "stems" }.into()), &[0]),
            (fox(doc! { "wildcard": "par*" }.into()), &[1]),
            (fox("parts.note".into()), &[1]),
        ],
    );
}

#[test]
fn compound_counts_its_optional_clauses() {
    let index = of_texts(doc! { "type": "string" }, &["a b", "a c", "b c d", "d"]);
    let [a, b_or_c, d] = ["a", "b c", "d"].map(|query| on_t("text", query, doc! {}));
    assert_matches(
        &index,
        &[
            (doc! { "compound": { "should": [&a, &b_or_c], "minimumShouldMatch": 2 } }, &[0, 1]),
            (doc! { "compound": { "filter": &d, "should": &b_or_c } }, &[2, 3]),
            (doc! { "compound": { "filter": &d, "should": &b_or_c, "minimumShouldMatch": 1 } }, &[2]),
            (doc! { "compound": { "should": &b_or_c, "mustNot": &a } }, &[2]),
        ],
    );
}

#[test]
fn a_dynamic_mapping_leaves_out_the_numbers_of_an_embedding() {
    let index = Index::of_text(doc! { "dynamic": true }).with([doc! { "v": Vec::from_iter(0..384) }]);
    assert!(index.keys.values.len() < 10, "{}", index.keys.values.len());
}

#[test]
fn a_document_with_too_many_terms_is_counted_and_left_out() {
    let huge = Vec::from_iter((0..250_000).map(|number| format!("w{number}"))).join(" ");
    let index = of_texts(doc! { "type": "string" }, &[&huge, "w1"]);
    assert_eq!((index.totals().documents, index.totals().unfit), (2, 1));
    assert_matches(&index, &[(on_t("text", "w1", doc! {}), &[1])]);
    index.verify().unwrap();
}
