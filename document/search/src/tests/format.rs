//! The keys and values that documents get are a format on disk.

use bson::doc;
use sha2::{Digest, Sha256};

use super::Index;
use crate::FORMAT;

fn fingerprint(index: &Index) -> u64 {
    let mut hash = Sha256::new();
    for part in index.keys.values.iter().flat_map(|(key, value)| [key, value]) {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    u64::from_be_bytes(hash.finalize()[..8].try_into().unwrap())
}

/// If this fails, stored indexes no longer fit their documents: raise `FORMAT`, and build older indexes again.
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
    let text =
        Index::of_text(doc! { "dynamic": true, "fields": { "t": [words, { "type": "autocomplete" }] } })
            .with(texts.map(|text| doc! { "t": text, "number": 1.5, "flag": true }));

    assert_eq!(text.totals().unfit, 0);
    assert_eq!(
        (FORMAT, fingerprint(&vectors), fingerprint(&text)),
        (1, 1_304_279_304_585_463_032, 4_764_666_240_734_025_201)
    );
}
