//! Patterns, query strings, synonyms, places, embedded documents, vectors and score functions in `$search`.

use bson::{Bson, DateTime, Document, bson, doc};

use super::{Index, assert_matches, ids, message, of_texts, on_t, ranking};
use crate::IndexKind;

fn assert_scores(index: &Index, stage: &Document, expected: &[(u32, f32)]) {
    let found = index.search(stage);
    let is_close =
        |(own, other): (&(u32, f32), &(u32, f32))| own.0 == other.0 && (own.1 - other.1).abs() < 1e-4;
    assert!(found.len() == expected.len() && found.iter().zip(expected).all(is_close), "{stage}: {found:?}");
}

#[test]
fn regular_expressions_have_lucenes_syntax_and_match_whole_terms() {
    let texts = ["New York", "Newark", "a$b", "room 7", "room 12", "x"];
    for field in [doc! { "type": "string", "analyzer": "lucene.keyword" }, doc! { "type": "token" }] {
        let regex = |pattern| on_t("regex", pattern, doc! {});
        assert_matches(
            &of_texts(field, &texts),
            &[
                (regex("New"), &[]),
                (regex("New.*k"), &[0, 1]),
                (regex("New ?[A-Za]+(or|r)k"), &[0, 1]),
                (regex("a$b|x"), &[2, 5]),
                (regex("xy?"), &[5]),
                (regex(r"room \d{2}"), &[4]),
                (regex("room <1-10>"), &[3]),
                (regex("\"a$\"@"), &[2]),
                (regex("[^a-w]"), &[5]),
                (regex("#"), &[]),
            ],
        );
    }
    let analyzed = on_t("regex", "YOR[J-L]", doc! { "allowAnalyzedField": true });
    assert_matches(&of_texts(doc! { "type": "string" }, &texts), &[(analyzed, &[0])]);
}

#[test]
fn a_query_string_combines_words_as_lucene_does() {
    let rows = [("red fox", "ann"), ("red hen", "bob"), ("blue fox", "bob"), ("fox red", "cid")];
    let index = Index::of_text(doc! { "dynamic": true }).with(rows.map(|(t, by)| doc! { "t": t, "by": by }));
    let query = |query| doc! { "queryString": { "defaultPath": "t", "query": query } };
    assert_matches(
        &index,
        &[
            (query("hen blue"), &[1, 2]),
            (query("red AND fox"), &[0, 3]),
            // `AND` binds no closer than `OR`: it makes its neighbours required.
            (query("hen OR blue AND fox"), &[2]),
            (query("(hen OR blue) AND by:bob"), &[1, 2]),
            (query("fox AND NOT by:(ann OR bob)"), &[3]),
            (query("+fox -red"), &[2]),
            (query("\"red fox\""), &[0]),
            (query("\"red fox\"~2"), &[0, 3]),
            (query("BL* h?n"), &[1, 2]),
            (query("blu~1"), &[2]),
            (query("/h.n/^2"), &[1]),
            (query("by:[ann TO bob}"), &[0]),
            (query("by:{ann TO *]"), &[1, 2, 3]),
            (query(r"hen\:"), &[1]),
            (query("*:cid"), &[3]),
            (query("*:*"), &[0, 1, 2, 3]),
        ],
    );
}

#[test]
fn the_old_operator_search_is_text_or_phrase() {
    let index = of_texts(doc! { "type": "string" }, &["red fox", "fox red", "hen"]);
    assert_eq!(
        index.search(&on_t("search", "fox hen", doc! {})),
        index.search(&on_t("text", "fox hen", doc! {}))
    );
    assert_matches(&index, &[(on_t("search", "red fox", doc! { "phrase": { "prefix": false } }), &[0])]);
}

#[test]
fn more_like_this_ranks_by_the_shared_words() {
    let index =
        of_texts(doc! { "type": "string" }, &["the red fox", "the blue whale", "the red hen", "nothing"]);
    let like = doc! { "moreLikeThis": { "like": [{ "t": "The fox", "n": 1 }, { "t": ["red"], "unknown": "whale" }] } };
    assert_eq!(ranking(&index.search(&like)), [0, 2, 1]);
}

#[test]
fn synonyms_stand_in_for_words_and_phrases() {
    let synonyms = doc! { "name": "s", "analyzer": "lucene.english", "source": { "collection": "synonyms" } };
    let definition =
        doc! { "analyzer": "lucene.english", "mappings": { "dynamic": true }, "synonyms": [synonyms] };
    let texts =
        ["red car", "red automobiles", "New York pizza", "NYC pizza", "york is new", "a pint", "beer"];
    let mut index = Index::new(IndexKind::Text, definition).with(texts.map(|text| doc! { "t": text }));
    let with = |name, query| on_t(name, query, doc! { "synonyms": "s" });
    assert_matches(&index, &[(with("text", "cars"), &[0])]);
    index.keys.synonyms = vec![
        doc! { "mappingType": "equivalent", "synonyms": ["car", "automobile"] },
        doc! { "mappingType": "equivalent", "synonyms": ["NYC", "New York"] },
        doc! { "mappingType": "explicit", "input": ["beer"], "synonyms": ["beer", "pint"] },
    ];
    assert_matches(
        &index,
        &[
            (with("text", "cars"), &[0, 1]),
            (with("text", "nyc"), &[2, 3]),
            (with("text", "pizza in new york"), &[]),
            (on_t("text", "pizza in new york", doc! { "synonyms": "s", "matchCriteria": "all" }), &[2, 3]),
            (with("text", "beer"), &[5, 6]),
            (with("text", "pint"), &[5]),
            (with("text", "car pizza"), &[]),
            (on_t("text", "car pint", doc! { "synonyms": "s", "matchCriteria": "any" }), &[0, 1, 5]),
            (with("phrase", "nyc pizza"), &[2, 3]),
            (with("phrase", "car red"), &[]),
        ],
    );
    // Stop words leave gaps, which an input must have too. Synonyms of one word don't multiply the wordings of a phrase.
    let others = Vec::from_iter((0..99).map(|number| format!("w{number}")).chain(["red".to_owned()]));
    index.keys.synonyms.push(doc! { "mappingType": "equivalent", "synonyms": ["modern", "red as a car"] });
    index.keys.synonyms.push(doc! { "mappingType": "equivalent", "synonyms": others });
    assert_matches(&index, &[(with("text", "red car"), &[0, 1]), (with("text", "w1 w2 w3 w4 w5"), &[])]);
    index.keys.synonyms.push(doc! { "synonyms": ["secret"] });
    let refusal = message(index.try_search(&with("text", "car"), 1, 1).unwrap_err());
    assert!(refusal.contains("mappingType") && !refusal.contains("secret"), "{refusal}");
}

#[test]
fn near_scores_by_the_distance() {
    let day = |number: i64| DateTime::from_millis(number * 86_400_000);
    let documents =
        [doc! { "n": 10, "d": day(1) }, doc! { "n": [0, 12.0], "d": day(3) }, doc! { "n": "ten" }];
    let index = Index::of_text(doc! { "dynamic": true }).with(documents);
    assert_scores(&index, &doc! { "near": { "path": "n", "origin": 10, "pivot": 2 } }, &[(0, 1.0), (1, 0.5)]);
    assert_scores(
        &index,
        &doc! { "near": { "path": "d", "origin": day(4), "pivot": 86_400_000 } },
        &[(1, 0.5), (0, 0.25)],
    );
}

#[test]
fn functions_compute_scores_from_numbers() {
    let documents = [doc! { "t": "a", "n": 100 }, doc! { "t": "a", "n": -5.0 }, doc! { "t": "a" }];
    let index = Index::of_text(doc! { "dynamic": true }).with(documents);
    let relevance = index.search(&on_t("text", "a", doc! {}))[0].1;
    let scored = |score: Document| on_t("text", "a", doc! { "score": score });
    let function = |expression: Bson| scored(doc! { "function": expression });
    let boost = scored(doc! { "boost": { "path": "n", "undefined": 2 } });
    assert_scores(&index, &boost, &[(0, 100.0 * relevance), (2, 2.0 * relevance), (1, 0.0)]);
    assert_scores(
        &index,
        &function(bson!({ "log": { "path": { "value": "n", "undefined": 10 } } })),
        &[(0, 2.0), (2, 1.0), (1, 0.0)],
    );
    let sum = function(
        bson!({ "add": [{ "score": "relevance" }, { "multiply": [{ "constant": -1 }, { "path": "n" }] }] }),
    );
    assert_scores(&index, &sum, &[(1, 5.0 + relevance), (2, relevance), (0, 0.0)]);
    let bell = bson!({ "gauss": { "path": "n", "origin": 1, "scale": 5, "offset": 1, "decay": 0.25 } });
    assert_scores(&index, &function(bell), &[(2, 1.0), (1, 0.25), (0, 0.0)]);
}

#[test]
fn places_are_found_by_their_relations() {
    let point = |x: f64, y: f64| doc! { "type": "Point", "coordinates": [x, y] };
    let square = |low: f64, high: f64| doc! { "type": "Polygon", "coordinates": [[[low, low], [high, low], [high, high], [low, high], [low, low]]] };
    let places = [
        bson!(point(1.0, 1.0)),
        bson!([point(179.0, 0.0), point(1.0, 2.0)]),
        bson!(square(0.0, 3.0)),
        bson!(point(200.0, 0.0)),
    ];
    let index = Index::of_text(doc! { "fields": { "at": { "type": "geo", "indexShapes": true } } })
        .with(places.map(|at| doc! { "at": at }));
    assert_eq!(index.totals().unfit, 1);
    let within = |name: &str, region: Document| doc! { "geoWithin": { "path": "at", name: region } };
    let shape = |relation, geometry| doc! { "geoShape": { "path": "at", "relation": relation, "geometry": geometry } };
    assert_matches(
        &index,
        &[
            (within("box", doc! { "bottomLeft": point(0.0, 0.0), "topRight": point(5.0, 1.5) }), &[0]),
            (within("box", doc! { "bottomLeft": point(170.0, -1.0), "topRight": point(-170.0, 1.0) }), &[1]),
            // A degree of latitude has 111,195 metres.
            (within("circle", doc! { "center": point(1.0, 0.0), "radius": 111_200 }), &[0]),
            (within("circle", doc! { "center": point(1.0, 0.0), "radius": 111_190 }), &[]),
            (within("geometry", square(-1.0, 4.0)), &[0, 1]),
            (shape("within", square(-1.0, 4.0)), &[0, 2]),
            (shape("intersects", square(1.5, 9.0)), &[2]),
            (shape("disjoint", square(1.5, 9.0)), &[0, 1]),
            (shape("contains", point(1.0, 1.0)), &[0, 2]),
        ],
    );
    assert_scores(
        &index,
        &doc! { "near": { "path": "at", "origin": point(1.0, 2.0), "pivot": 111_195 } },
        &[(1, 1.0), (0, 0.5)],
    );
    index.verify().unwrap();
}

#[test]
fn conditions_on_embedded_documents_hold_for_one_of_them() {
    let parts = doc! { "type": "embeddedDocuments", "dynamic": true };
    let items = doc! { "type": "embeddedDocuments", "dynamic": true, "fields": { "parts": parts } };
    let mut index = Index::of_text(doc! { "fields": { "items": items } }).with([
        doc! { "items": [{ "t": "pen", "n": 1 }, { "t": "ink", "n": 5, "parts": [{ "t": "cap" }] }] },
        doc! { "items": [{ "t": "pen", "n": 5, "parts": [{ "t": "nib" }, { "t": "cap" }] }, { "t": "pen", "n": 3 }] },
        doc! { "items": { "t": "pen" } },
    ]);
    let word = |path, word| doc! { "text": { "path": path, "query": word } };
    let inside =
        |path, operator: Document| doc! { "embeddedDocument": { "path": path, "operator": operator } };
    let pen_and =
        |other: Document| inside("items", doc! { "compound": { "must": [word("items.t", "pen"), other] } });
    let many_pens = pen_and(doc! { "range": { "path": "items.n", "gt": 2 } });
    let cap = inside("items.parts", word("items.parts.t", "cap"));
    assert_matches(
        &index,
        &[
            (many_pens.clone(), &[1]),
            (cap.clone(), &[0, 1]),
            (pen_and(cap), &[1]),
            (inside("items", doc! { "compound": { "mustNot": word("items.t", "pen") } }), &[0]),
            (word("items.t", "pen"), &[]),
        ],
    );
    for (aggregate, score) in [("sum", 8.0), ("maximum", 5.0), ("minimum", 3.0), ("mean", 4.0)] {
        let by_number = doc! { "text": { "path": "items.t", "query": "pen", "score": { "function": { "path": "items.n" } } } };
        let score_option =
            doc! { "embedded": { "aggregate": aggregate, "outerScore": { "boost": { "value": 2 } } } };
        let stage =
            doc! { "embeddedDocument": { "path": "items", "operator": by_number, "score": score_option } };
        assert_scores(&index, &stage, &[(1, 2.0 * score), (0, 2.0), (2, 0.0)]);
    }
    index.write([(0, Some(doc! { "items": [{ "t": "pen", "n": 9 }] })), (1, None)].into());
    assert_matches(&index, &[(many_pens, &[0])]);
    index.verify().unwrap();
}

#[test]
fn a_text_index_can_have_vectors() {
    let fields = doc! { "v": { "type": "knnVector", "dimensions": 2, "similarity": "euclidean" }, "tag": { "type": "token" } };
    let index = Index::of_text(doc! { "dynamic": true, "fields": fields }).with(
        (0..9).map(|id| doc! { "v": [id, 0], "tag": if id % 2 == 0 { "even" } else { "odd" }, "t": "a" }),
    );
    let odd = doc! { "equals": { "path": "tag", "value": "odd" } };
    assert_scores(&index, &doc! { "knnBeta": { "path": "v", "vector": [4, 0], "k": 1 } }, &[(4, 1.0)]);
    assert_scores(
        &index,
        &doc! { "knnBeta": { "path": "v", "vector": [0, 0], "k": 2, "filter": odd } },
        &[(1, 0.5), (3, 0.1)],
    );
    assert_eq!(ids(&index.exact(&[0.0, 0.0], &doc! { "tag": "odd" })), [1, 3, 5, 7]);
    let by_words = index.try_closest(doc! { "queryVector": [0, 0], "exact": true, "filter": { "t": "a" } });
    assert!(message(by_words.unwrap_err()).contains("indexed as token"));
    index.verify().unwrap();
}

#[test]
fn a_query_string_ignores_clauses_without_terms_and_compares_tokens_as_a_whole() {
    let fields =
        doc! { "t": { "type": "string", "analyzer": "lucene.english" }, "brand": { "type": "token" } };
    let rows = [("The Lord of the Rings", "Fleet"), ("red rings", "Summit Gear"), ("red shoes", "Fleet")];
    let index = Index::of_text(doc! { "fields": fields })
        .with(rows.map(|(t, brand)| doc! { "t": t, "brand": brand }));
    let query = |query| doc! { "queryString": { "defaultPath": "t", "query": query } };
    assert_matches(
        &index,
        &[
            (query("+the +rings"), &[0, 1]),
            (query("rings AND (the OR a) AND & AND lord"), &[0]),
            (query("the -rings"), &[]),
            (query("lord - shoes"), &[0, 2]),
            (query("red AND NOT brand:Fleet"), &[1]),
            (query("brand:\"Summit Gear\" brand:Summit"), &[1]),
            (query("lorx~0.7 shoz^2~1"), &[0, 2]),
        ],
    );
    assert!(message(index.try_search(&query("brand:Flet~1"), 1, 1).unwrap_err()).contains("is a token"));
}

#[test]
fn a_pattern_is_normalized_like_the_terms() {
    let analyzer = doc! {
        "name": "own",
        "charFilters": [{ "type": "mapping", "mappings": { "-": "" } }],
        "tokenizer": { "type": "keyword" },
        "tokenFilters": [{ "type": "icuFolding" }],
    };
    let definition = doc! { "analyzers": [analyzer], "analyzer": "own", "mappings": { "dynamic": true } };
    let index = Index::new(IndexKind::Text, definition)
        .with(["555-1234", "Äxb", "a*b"].map(|text| doc! { "t": text }));
    let wildcard = |pattern| on_t("wildcard", pattern, doc! {});
    assert_matches(
        &index,
        &[(wildcard("555-12*"), &[0]), (wildcard("Ä?B"), &[1, 2]), (wildcard("a＊b"), &[2])],
    );

    let both = of_texts(bson!([{ "type": "token" }, { "type": "string" }]), &["Red Shoes", "shoes"]);
    let of_words = on_t("wildcard", "Sh*", doc! { "allowAnalyzedField": true });
    assert_matches(&both, &[(wildcard("Red Sh*"), &[0]), (of_words, &[0, 1])]);
}

#[test]
fn the_joined_form_of_a_word_stands_for_its_parts() {
    let filter = doc! { "type": "wordDelimiterGraph", "delimiterOptions": { "concatenateWords": true, "preserveOriginal": true } };
    let analyzer = doc! { "name": "own", "tokenizer": { "type": "whitespace" }, "tokenFilters": [filter] };
    let definition = doc! { "analyzers": [analyzer], "analyzer": "own", "mappings": { "dynamic": true } };
    let texts = ["my wifi router", "my wi-fi router", "my wi fi router", "wi router"];
    let index = Index::new(IndexKind::Text, definition).with(texts.map(|text| doc! { "t": text }));
    let all = on_t("text", "wi-fi", doc! { "matchCriteria": "all" });
    assert_matches(&index, &[(all, &[0, 1, 2]), (on_t("phrase", "my wi-fi router", doc! {}), &[0, 1, 2])]);
}

#[test]
fn a_word_with_a_joined_form_needs_that_form_or_all_of_its_parts() {
    let texts = ["PS5 console", "5 apples", "5 PS", "wifi 6", "wi 6", "fi 6 wi", "wifi"];
    let index_with = |options: Document| {
        let filter = doc! { "type": "wordDelimiterGraph", "delimiterOptions": options };
        let analyzer =
            doc! { "name": "own", "tokenizer": { "type": "whitespace" }, "tokenFilters": [filter] };
        let definition = doc! { "analyzers": [analyzer], "analyzer": "own", "mappings": { "dynamic": true } };
        Index::new(IndexKind::Text, definition).with(texts.map(|text| doc! { "t": text }))
    };
    let text = |query| on_t("text", query, doc! {});
    assert_matches(
        &index_with(doc! { "preserveOriginal": true, "concatenateWords": true }),
        &[
            (text("PS5"), &[0, 2]),
            (text("PS5 apples"), &[0, 1, 2]),
            (text("wi-fi-6"), &[3, 5]),
            (on_t("text", "PS5 console", doc! { "matchCriteria": "all" }), &[0]),
            (on_t("text", "PS5", doc! { "fuzzy": { "maxEdits": 1, "prefixLength": 3 } }), &[0, 2]),
            (doc! { "queryString": { "defaultPath": "t", "query": "PS5" } }, &[0, 2]),
        ],
    );
    assert_matches(&index_with(doc! { "concatenateAll": true }), &[(text("PS-5"), &[0, 2])]);
    let without_parts =
        doc! { "preserveOriginal": true, "generateWordParts": false, "generateNumberParts": false };
    assert_matches(&index_with(without_parts), &[(text("PS5"), &[0])]);
    // Without a joined form, each part is a word of the query.
    assert_matches(&index_with(doc! {}), &[(text("PS5"), &[0, 1, 2])]);
}

#[test]
fn a_synonym_can_begin_or_end_with_a_stop_word() {
    let synonyms = doc! { "name": "s", "analyzer": "lucene.english", "source": { "collection": "synonyms" } };
    let definition =
        doc! { "analyzer": "lucene.english", "mappings": { "dynamic": true }, "synonyms": [synonyms] };
    let texts = ["visit the Netherlands today", "visit Holland today", "vitamin A pills", "retinol pills"];
    let mut index = Index::new(IndexKind::Text, definition).with(texts.map(|text| doc! { "t": text }));
    index.keys.synonyms = vec![
        doc! { "mappingType": "equivalent", "synonyms": ["Holland", "the Netherlands"] },
        doc! { "mappingType": "equivalent", "synonyms": ["vitamin A", "retinol"] },
    ];
    for (place, text) in texts.into_iter().enumerate() {
        let expected: &[u32] = if place < 2 { &[0, 1] } else { &[2, 3] };
        assert_matches(&index, &[(on_t("phrase", text, doc! { "synonyms": "s" }), expected)]);
    }
}
