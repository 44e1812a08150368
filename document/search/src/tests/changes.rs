//! An index that has been changed answers as a fresh one does.

use std::assert_matches;
use std::collections::BTreeMap;

use bson::{Document, doc};
use coffer_testkit::seeded;
use rand::{Rng, RngExt};

use super::{Embedder, Index, Matches, random_text};
use crate::{SearchError, keys};

const IDS: u32 = 2500;

/// A command that writes one document or many, scattered or in a row, and deletes none, some or nearly all of them.
pub(super) fn random_command<R: Rng>(
    random: &mut R,
    document: impl Fn(&mut R) -> Document,
) -> BTreeMap<u32, Option<Document>> {
    let count = [1, 5, 60, 700][random.random_range(0..4)];
    let share_deleted = [0.0, 0.0, 0.3, 0.97][random.random_range(0..4)];
    let start = random.random_range(0..IDS);
    let is_scattered = random.random_bool(0.5);
    let change = |place| {
        let id = if is_scattered { random.random_range(0..IDS) } else { (start + place) % IDS };
        (id, (!random.random_bool(share_deleted)).then(|| document(random)))
    };
    (0..count).map(change).collect()
}

/// Documents with equal scores are in the order in which they have entered an index, which is part of its history.
fn by_id(mut matches: Matches) -> Matches {
    matches.sort_by_key(|(id, _)| *id);
    matches
}

pub(super) fn delete_all(index: &mut Index) {
    index.write(index.documents.keys().map(|id| (*id, None)).collect());
    index.verify().unwrap();
    let left = Vec::from_iter(
        index.keys.values.keys().filter(|key| key[..] != *keys::TOTALS && key[0] != keys::TAILS),
    );
    assert_eq!(left, Vec::<&Vec<u8>>::new());
}

#[test]
fn text_scores_equal_those_of_a_fresh_index() {
    let random = &mut seeded();
    let title = vec![doc! { "type": "string" }, doc! { "type": "autocomplete" }];
    let mut index = Index::of_text(doc! { "dynamic": true, "fields": { "title": title } });
    for round in 0..60 {
        index.write(random_command(random, |random| {
            let mut document = doc! { "year": random.random_range(0..50), "title": random_text(random, 3) };
            if random.random_bool(0.8) {
                document.insert("body", vec![random_text(random, 30), random_text(random, 5)]);
            }
            document
        }));
        if round % 6 != 5 {
            continue;
        }
        index.verify().unwrap();
        let fresh = index.fresh();
        for stage in [
            doc! { "text": { "path": ["title", "body"], "query": random_text(random, 6) } },
            doc! { "text": { "path": "body", "query": "w123", "fuzzy": { "maxEdits": 1 } } },
            doc! { "phrase": { "path": "body", "query": "w1 w2", "slop": 2 } },
            doc! { "autocomplete": { "path": "title", "query": "w1" } },
            doc! { "range": { "path": "year", "gte": 10, "lt": 20 } },
            doc! { "compound": { "mustNot": { "exists": { "path": "body" } } } },
        ] {
            assert_eq!(by_id(index.search(&stage)), by_id(fresh.search(&stage)), "{stage}");
        }
    }
    delete_all(&mut index);
}

#[test]
fn exact_searches_equal_those_of_a_fresh_index_and_recall_holds() {
    let random = &mut seeded();
    let embedder = Embedder::new(random);
    let mut index = Index::of_vectors(Embedder::DIMENSIONS, "cosine");
    let mut recalls = Vec::new();
    for round in 0..60 {
        index.write(random_command(random, |random| match random.random_range(0..20) {
            0 => doc! { "tag": 1 },
            1 => doc! { "tag": 1, "v": [1.0] },
            _ => doc! { "tag": random.random_range(0..4), "v": embedder.vector(random, 0.0) },
        }));
        if round % 6 != 5 || index.documents.len() < 100 {
            continue;
        }
        index.verify().unwrap();
        let fresh = index.fresh();
        let queries = embedder.vectors(random, 5, 0.0);
        assert_eq!(index.totals().unfit, fresh.totals().unfit);
        for filter in [doc! {}, doc! { "tag": 1 }] {
            queries
                .iter()
                .for_each(|query| assert_eq!(index.exact(query, &filter), fresh.exact(query, &filter)));
            recalls.push(index.recall(&queries, &filter));
        }
    }
    assert!(recalls.iter().sum::<f64>() / recalls.len() as f64 >= 0.98, "{recalls:?}");
    delete_all(&mut index);
}

#[test]
fn a_vector_is_found_as_soon_as_it_is_written() {
    let random = &mut seeded();
    let embedder = Embedder::new(random);
    let documents = embedder.vectors(random, 700, 0.0).into_iter().map(|vector| doc! { "v": vector });
    let mut index = Index::of_vectors(Embedder::DIMENSIONS, "euclidean").with(documents);
    for _ in 0..300 {
        let id = random.random_range(0..1100);
        let vector = embedder.vector(random, 0.0);
        index.write([(id, Some(doc! { "v": &vector }))].into());
        assert_eq!(index.approximate(&vector, &doc! {})[0], (id, 1.0));
    }
}

#[test]
fn a_change_of_a_field_that_is_not_indexed_writes_nothing() {
    let mut index = Index::of_vectors(2, "cosine").with([doc! { "v": [1, 2], "views": 1 }]);
    let before = index.keys.values.clone();
    index.write([(0, Some(doc! { "views": 2, "v": [1, 2] }))].into());
    assert!(index.keys.values == before);
}

#[test]
fn the_verifier_notices_the_loss_of_any_key() {
    let random = &mut seeded();
    let text = Index::of_text(doc! { "dynamic": true }).with((0..200).map(|_| doc! { "t": "one two three" }));
    let vectors = Index::of_vectors(2, "euclidean")
        .with((0..260).map(|_| doc! { "v": [random.random::<f32>(), 1.0], "tag": 1 }));
    for mut index in [text, vectors] {
        let mut sample = Vec::from_iter(index.keys.values.keys().cloned());
        sample.dedup_by_key(|key| (key[0], key.len()));
        for key in sample {
            let value = index.keys.values.remove(&key).unwrap();
            assert_matches!(index.verify(), Err(SearchError::Damaged(_)), "{}", key.escape_ascii());
            index.keys.values.insert(key, value);
        }
        index.verify().unwrap();
    }
}
