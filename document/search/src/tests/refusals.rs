//! What is wrong or not built is refused by its name.

use bson::{Bson, Document, doc};

use super::{Index, message};
use crate::{Definition, IndexKind};

fn assert_names(message: &str, part: &str) {
    assert!(message.contains(part), "\"{message}\" lacks \"{part}\"");
}

#[test]
fn wrong_definitions_are_refused() {
    let refusal = |kind, definition: Document| Definition::parse(kind, &definition).err().unwrap().message;
    let field = |field: Document| doc! { "mappings": { "fields": { "t": field } } };
    for (definition, part) in [
        (doc! {}, "mappings"),
        (doc! { "fields": [] }, "give the index the type vectorSearch"),
        (doc! { "mappings": { "dynamic": "yes" } }, "dynamic"),
        (doc! { "mappings": {}, "synonyms": [{ "name": "a" }] }, "synonyms"),
        (doc! { "mappings": {}, "storedSource": true }, "storedSource"),
        (doc! { "mappings": {}, "analyzer": "lucene.klingon" }, "lucene.klingon"),
        (field(doc! {}), "needs a \"type\""),
        (field(doc! { "type": "string", "similarity": { "type": "boolean" } }), "bm25"),
        (field(doc! { "type": "geo" }), "\"geo\""),
        (field(doc! { "type": "string", "analyser": "lucene.simple" }), "analyser"),
        (field(doc! { "type": "autocomplete", "minGrams": 5, "maxGrams": 4 }), "maxGrams"),
    ] {
        assert_names(&refusal(IndexKind::Text, definition), part);
    }
    let vector = |changes: Document| {
        let mut field = doc! { "type": "vector", "path": "v", "numDimensions": 2, "similarity": "cosine" };
        field.extend(changes);
        field
    };
    for (fields, part) in [
        (vec![], "a field of the type vector"),
        (vec![vector(doc! {}), vector(doc! {})], "twice"),
        (vec![vector(doc! { "numDimensions": 8193 })], "numDimensions"),
        (vec![vector(doc! { "numDimensions": 1.5 })], "numDimensions"),
        (vec![vector(doc! { "similarity": "dot" })], "dotProduct"),
        (vec![vector(doc! { "hnswOptions": { "edges": 16 } })], "edges"),
        (vec![vector(doc! { "path": "" })], "path"),
        (vec![vector(doc! { "type": "autoEmbed" })], "autoEmbed"),
    ] {
        assert_names(&refusal(IndexKind::Vectors, doc! { "fields": fields }), part);
    }
}

#[test]
fn wrong_vector_searches_are_refused() {
    let index = Index::of_vectors(2, "cosine");
    for (changes, part) in [
        (doc! { "queryVector": [1, 2, 3] }, "indexed with 2 dimensions but queried with 3"),
        (doc! { "queryVector": [0, 0] }, "zeros"),
        (doc! { "queryVector": [f64::INFINITY, 0] }, "finite"),
        (doc! { "queryVector": "a question" }, "queryVector"),
        (doc! { "path": "tag" }, "tag is not indexed as vector"),
        (doc! { "limit": 0 }, "limit"),
        (doc! { "numCandidates": 9 }, "numCandidates"),
        (doc! { "numCandidates": 10_001 }, "numCandidates"),
        (doc! { "numCandidates": Bson::Null }, "numCandidates"),
        (doc! { "exact": true }, "numCandidates"),
        (doc! { "query": "a question" }, "\"query\""),
        (doc! { "filter": { "owner": 1 } }, "owner"),
        (doc! { "filter": { "tag": { "$regex": "a" } } }, "$regex"),
        (doc! { "filter": { "$expr": true } }, "$expr"),
    ] {
        let mut options = doc! { "queryVector": [1, 0], "numCandidates": 10 };
        options.extend(changes);
        assert_names(&message(index.try_closest(options).unwrap_err()), part);
    }
}

#[test]
fn wrong_text_searches_are_refused() {
    let index = Index::of_text(doc! { "dynamic": true }).with([doc! { "t": "a" }]);
    let text = doc! { "path": "t", "query": "a" };
    let many_words = Vec::from_iter((0..5000).map(|number| format!("w{number}"))).join(" ");
    for (stage, part) in [
        (doc! {}, "exactly one operator"),
        (doc! { "text": &text, "phrase": &text }, "exactly one operator"),
        (doc! { "regex": &text }, "regex"),
        (doc! { "facet": {} }, "facet"),
        (doc! { "text": &text, "highlight": { "path": "t" } }, "highlight"),
        (doc! { "text": &text, "sort": { "t": 1 } }, "sort"),
        (doc! { "text": &text, "scoreDetails": true }, "scoreDetails"),
        (doc! { "text": { "path": "t", "query": "a", "synonyms": "mine" } }, "synonyms"),
        (doc! { "text": { "path": "t", "query": "" } }, "query"),
        (doc! { "text": { "query": "a" } }, "path"),
        (doc! { "text": { "path": "t", "query": "a", "score": { "function": {} } } }, "function"),
        (doc! { "text": { "path": "t", "query": many_words } }, "more than 4096"),
        (doc! { "text": { "path": { "value": "t", "multi": "stems" }, "query": "a" } }, "no multi 'stems'"),
        (doc! { "compound": {} }, "needs a clause"),
        (doc! { "range": { "path": "t", "gt": 1, "lt": "z" } }, "one type"),
        (doc! { "equals": { "path": "t", "value": "a" } }, "indexed as token"),
        (doc! { "autocomplete": &text }, "indexed as autocomplete"),
        (doc! { "wildcard": &text }, "allowAnalyzedField"),
    ] {
        assert_names(&message(index.try_search(&stage, 1, 1).unwrap_err()), part);
    }
}
