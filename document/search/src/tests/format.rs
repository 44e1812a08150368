//! The keys and values that documents get are a format on disk.

use bson::{bson, doc};
use sha2::{Digest, Sha256};

use super::Index;
use crate::{Format, IndexKind};

fn fingerprint(index: &Index) -> u64 {
    let mut hash = Sha256::new();
    for part in index.keys.values.iter().flat_map(|(key, value)| [key, value]) {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    u64::from_be_bytes(hash.finalize()[..8].try_into().unwrap())
}

/// If this fails, stored indexes no longer fit their documents: add a `Format`, and build older indexes again.
#[test]
fn stored_indexes_keep_their_meaning() {
    let element = |number: i32| f64::from(number * 7919 % 1009) / 1009.0 - 0.4;
    let document = |id: i32| doc! { "v": Vec::from_iter((0..200).map(|place| element(200 * id + place))), "tag": id % 3 };
    let vectors = Index::of_vectors(200, "cosine").with((0..300).map(document));

    // Every character, since a new version of Unicode can change its class or its case.
    let characters = Vec::from_iter(('\0'..='\u{1ffff}').flat_map(|character| ['a', character, ' ']));
    let prose =
        "The runners' houses, l'été dernier, größere Häuser, книги, İstanbul'da evler, niños corriendo";
    let texts = characters.chunks(9000).map(String::from_iter).chain((0..200).map(|_| prose.to_owned()));
    let others = ["simple", "whitespace", "english", "french", "german", "russian", "spanish", "turkish"]
        .map(|name| (name.to_owned(), doc! { "analyzer": format!("lucene.{name}") }.into()));
    let words = doc! { "type": "string", "multi": bson::Document::from_iter(others) };
    let mappings =
        doc! { "mappings": { "dynamic": true, "fields": { "t": [words, { "type": "autocomplete" }] } } };
    let texts = Vec::from_iter(texts.map(|text| doc! { "t": text, "number": 1.5, "flag": true }));
    let [first, second] = [Format::First, Format::Second].map(|format| {
        let index = Index::with_format(IndexKind::Text, format, mappings.clone()).with(texts.clone());
        assert_eq!(index.totals().unfit, 0);
        fingerprint(&index)
    });
    assert_eq!(
        (fingerprint(&vectors), first, second),
        (1_304_279_304_585_463_032, 4_764_666_240_734_025_201, 7_562_549_941_740_668_927)
    );
}

/// The same for the types and the analyzers that the second format has added. These depend on the versions of libraries too.
#[test]
fn stored_indexes_with_custom_analyzers_keep_their_meaning() {
    let characters = Vec::from_iter(('\0'..='\u{1ffff}').flat_map(|character| [character, 'a', ' ']));
    let prose =
        "<p>Fish &amp; chips, caf&eacute;</p> at https://example.org/a?b, or ada@example.org; Wi-Fi's 東京都";
    let analyzers = bson!([
        { "name": "links", "charFilters": [{ "type": "htmlStrip" }], "tokenizer": { "type": "uaxUrlEmail" },
          "tokenFilters": [{ "type": "wordDelimiterGraph" }, { "type": "asciiFolding" }] },
        { "name": "classes", "charFilters": [{ "type": "icuNormalize" }], "tokenizer": { "type": "regexSplit", "pattern": r"\P{L}+" } },
    ]);
    let others = ["links", "classes", "lucene.cjk", "lucene.italian", "lucene.portuguese"];
    let others = others.map(|name| (name.replace('.', "_"), doc! { "analyzer": name }.into()));
    let fields = doc! {
        "t": [{ "type": "string", "multi": bson::Document::from_iter(others) }, { "type": "stringFacet" }],
        "at": { "type": "geo" },
        "parts": { "type": "embeddedDocuments", "dynamic": true },
    };
    let texts = characters.chunks(9000).map(String::from_iter).chain([prose.to_owned()]);
    let document = |text| doc! { "t": text, "at": { "type": "Point", "coordinates": [1, 2] }, "parts": [{ "a": 1 }, { "a": "b" }] };
    let index = Index::with_format(
        IndexKind::Text,
        Format::Second,
        doc! { "analyzers": analyzers, "mappings": { "fields": fields } },
    )
    .with(texts.map(document));
    assert_eq!((index.totals().unfit, fingerprint(&index)), (0, 15_436_477_614_275_472_418));
}
