//! Tests of whole indexes, whose keys are in memory.

mod changes;
mod format;
mod operators;
mod refusals;
mod scores;
mod vectors;

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use bson::{Document, doc};
use coffer_testkit::planted::{Bug, assert_found};
use rand::{Rng, RngExt};

use crate::{
    Definition, DocumentChange, Hit, IndexKind, SearchError, Step, Store, TextQuery, TextSearch, Totals,
    VectorQuery, Verifier, Visit, error::Result, record_key, update,
};

#[derive(Default)]
struct Keys {
    values: BTreeMap<Vec<u8>, Vec<u8>>,
    lookups: AtomicUsize,
}

impl Store for Keys {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.lookups.fetch_add(1, Relaxed);
        Ok(self.values.get(key).cloned())
    }

    fn scan(&self, range: Range<&[u8]>, _: bool, visit: Visit<'_>) -> Result<()> {
        let from = |start: Vec<u8>| self.values.range(start..).take_while(|(key, _)| &key[..] < range.end);
        let mut rest = from(range.start.to_vec());
        while let Some((key, value)) = rest.next() {
            match visit(key, value)? {
                Step::Next => {}
                Step::SkipTo(later) => rest = from(later),
                Step::Stop => break,
            }
        }
        Ok(())
    }

    fn check(&self) -> Result<()> {
        Ok(())
    }

    fn share(&self, helpers: usize, task: &(dyn Fn() + Sync)) {
        std::thread::scope(|scope| {
            (0..helpers.min(2)).for_each(|_| drop(scope.spawn(task)));
            task();
        });
    }
}

/// The id and the score of each match, best first.
type Matches = Vec<(u32, f32)>;

/// An index with its documents, which are known by numbers.
struct Index {
    given: (IndexKind, Document),
    definition: Definition,
    keys: Keys,
    documents: BTreeMap<u32, Document>,
}

impl Index {
    fn new(kind: IndexKind, given: Document) -> Self {
        let definition = Definition::parse(kind, &given).unwrap();
        Self { given: (kind, given), definition, keys: Keys::default(), documents: BTreeMap::new() }
    }

    fn of_text(mappings: Document) -> Self {
        Self::new(IndexKind::Text, doc! { "mappings": mappings })
    }

    /// Of the vectors at `v`, with filters on `tag` and `year`.
    fn of_vectors(dimensions: i32, similarity: &str) -> Self {
        let vector =
            doc! { "type": "vector", "path": "v", "numDimensions": dimensions, "similarity": similarity };
        let filters = ["tag", "year"].map(|path| doc! { "type": "filter", "path": path });
        Self::new(IndexKind::Vectors, doc! { "fields": [vector, &filters[0], &filters[1]] })
    }

    /// With `documents`, whose ids are their places.
    fn with(mut self, documents: impl IntoIterator<Item = Document>) -> Self {
        self.write((0..).zip(documents.into_iter().map(Some)).collect());
        self
    }

    /// One command. `None` deletes.
    fn write(&mut self, changes: BTreeMap<u32, Option<Document>>) {
        let encode = |document: Option<&Document>| document.map(|document| document.to_vec().unwrap());
        let encoded =
            Vec::from_iter(changes.iter().map(|(id, after)| {
                (id.to_be_bytes(), encode(self.documents.get(id)), encode(after.as_ref()))
            }));
        let documents = encoded.iter().map(|(key, before, after)| DocumentChange {
            record_key: key,
            before: before.as_deref(),
            after: after.as_deref(),
        });
        let written = update(&self.keys, &self.definition, documents).unwrap();
        let count = written.len();
        let written = BTreeMap::from_iter(written);
        assert_eq!(written.len(), count, "a key occurs twice");
        for (key, value) in written {
            match value {
                Some(value) => self.keys.values.insert(key, value),
                None => self.keys.values.remove(&key),
            };
        }
        for (id, after) in changes {
            match after {
                Some(document) => self.documents.insert(id, document),
                None => self.documents.remove(&id),
            };
        }
    }

    /// A new index of the same documents.
    fn fresh(&self) -> Self {
        let mut fresh = Self::new(self.given.0, self.given.1.clone());
        fresh.write(self.documents.iter().map(|(id, document)| (*id, Some(document.clone()))).collect());
        fresh
    }

    fn verify(&self) -> Result<()> {
        let mut verifier = Verifier::new(&self.keys, &self.definition);
        for (id, document) in &self.documents {
            verifier.add_document(&id.to_be_bytes(), &document.to_vec().unwrap())?;
        }
        verifier.finish()
    }

    fn totals(&self) -> Totals {
        Totals::read(&self.keys).unwrap()
    }

    fn matches(&self, hits: impl IntoIterator<Item = Hit>) -> Matches {
        hits.into_iter().map(|hit| (id_of(&record_key(&self.keys, hit).unwrap()), hit.score)).collect()
    }

    /// The first `count` matches of a `$search` that expects to need `wanted`.
    fn try_search(&self, stage: &Document, wanted: u64, count: usize) -> Result<Matches> {
        let query = TextQuery::parse("$search", stage)?;
        let mut search = TextSearch::start(&self.keys, &self.definition, query, Some(wanted))?;
        let hits = std::iter::from_fn(|| search.next_hit(&self.keys, &self.definition).unwrap());
        Ok(self.matches(hits.take(count)))
    }

    /// All matches. So many are wanted that none is skipped.
    fn search(&self, stage: &Document) -> Matches {
        self.try_search(stage, u64::MAX, usize::MAX).unwrap()
    }

    /// `options` are added to those of a search for the ten closest at `v`.
    fn try_closest(&self, options: Document) -> Result<Matches> {
        let mut stage = doc! { "index": "default", "path": "v", "limit": 10 };
        stage.extend(options);
        let fetch = |key: &[u8]| Ok(self.documents[&id_of(key)].to_vec().unwrap());
        Ok(self.matches(VectorQuery::parse(&stage)?.run(&self.keys, &self.definition, &fetch)?))
    }

    fn exact(&self, vector: &[f32], filter: &Document) -> Matches {
        self.try_closest(doc! { "queryVector": vector, "exact": true, "filter": filter }).unwrap()
    }

    fn approximate(&self, vector: &[f32], filter: &Document) -> Matches {
        self.try_closest(doc! { "queryVector": vector, "numCandidates": 50, "filter": filter }).unwrap()
    }

    /// The share of the ten closest that approximate searches find.
    fn recall(&self, queries: &[Vec<f32>], filter: &Document) -> f64 {
        let mut found = 0;
        let mut all = 0;
        for query in queries {
            let exact = self.exact(query, filter);
            let approximate = self.approximate(query, filter);
            found += exact.iter().filter(|hit| approximate.contains(hit)).count();
            all += exact.len();
        }
        assert!(all > 0, "nothing passes {filter}");
        found as f64 / all as f64
    }
}

fn id_of(record_key: &[u8]) -> u32 {
    u32::from_be_bytes(record_key.try_into().unwrap())
}

/// Ascending.
fn ids(matches: &Matches) -> Vec<u32> {
    let mut ids = Vec::from_iter(matches.iter().map(|(id, _)| *id));
    ids.sort_unstable();
    ids
}

/// The message of a request's error.
fn message(error: SearchError) -> String {
    match error {
        SearchError::Request(error) => error.message,
        other => panic!("{other:?} is no fault of the request"),
    }
}

/// A text whose words are distributed as in a language: few are common, and most are rare.
fn random_text(random: &mut impl Rng, most_words: usize) -> String {
    let count = random.random_range(1..=most_words);
    Vec::from_iter((0..count).map(|_| format!("w{}", 500_f64.powf(random.random()) as u32))).join(" ")
}

/// Makes vectors that are like embeddings: they vary in far fewer directions than they have dimensions.
struct Embedder {
    directions: Vec<Vec<f32>>,
}

impl Embedder {
    const DIMENSIONS: i32 = 200;

    fn new(random: &mut impl Rng) -> Self {
        let direction = |_| (0..Self::DIMENSIONS).map(|_| random.random_range(-1.0..1.0)).collect();
        Self { directions: (0..12).map(direction).collect() }
    }

    /// `shift` is added to each element.
    fn vector(&self, random: &mut impl Rng, shift: f32) -> Vec<f32> {
        let mut vector =
            Vec::from_iter((0..Self::DIMENSIONS).map(|_| shift + random.random_range(-0.2..0.2)));
        for direction in &self.directions {
            let weight: f32 = random.random_range(-1.0..1.0);
            vector.iter_mut().zip(direction).for_each(|(element, part)| *element += weight * part);
        }
        vector
    }

    fn vectors(&self, random: &mut impl Rng, count: usize, shift: f32) -> Vec<Vec<f32>> {
        (0..count).map(|_| self.vector(random, shift)).collect()
    }
}

#[test]
fn each_planted_bug_is_found() {
    for (bug, test) in [
        (Bug::SearchKeepsOldVector, "a_vector_is_found_as_soon_as_it_is_written"),
        (Bug::SearchSkipsTail, "a_vector_is_found_as_soon_as_it_is_written"),
        (Bug::SearchFiltersAfterLimit, "filters_lose_no_recall"),
        (Bug::SearchOmitsMean, "recall_holds_for_vectors_far_from_zero"),
        (Bug::SearchBoundTooLow, "skipping_changes_no_result"),
    ] {
        assert_found(bug, test);
    }
}
