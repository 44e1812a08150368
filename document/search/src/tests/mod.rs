//! Tests of whole indexes, whose keys are in memory.

mod analyzers;
mod brute_force;
mod changes;
mod format;
mod limits;
mod listings;
mod more_operators;
mod operators;
mod partitions;
mod recall;
mod refusals;
mod rows;
mod scores;
mod vectors;

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use bson::{Bson, Document, doc};
use coffer_memory::SharedBytes;
use coffer_testkit::planted::{Bug, assert_found};
use rand::{Rng, RngExt};

use crate::{
    Definition, Difference, DocumentChange, Format, Hit, IndexKind, Listing, SearchError, Step, Store,
    TextQuery, TextSearch, Totals, VectorQuery, Verifier, Visit, WantedMetadata, error::Result, keys,
    record_key, update, vector::Sizes,
};

#[derive(Default)]
struct Keys {
    values: BTreeMap<Vec<u8>, Vec<u8>>,
    lookups: AtomicUsize,
    partitions_read: AtomicUsize,
    blocks_read: AtomicUsize,
    lists_scanned: AtomicUsize,
    written_bytes: usize,
    checks: AtomicUsize,
    /// The documents of the collection `synonyms`.
    synonyms: Vec<Document>,
    /// The encoded documents of the index's own collection, by their record keys.
    documents: BTreeMap<Vec<u8>, Vec<u8>>,
    documents_read: AtomicUsize,
}

impl Store for Keys {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(self.lend(key)?.map(|value| value.to_vec()))
    }

    fn lend(&self, key: &[u8]) -> Result<Option<SharedBytes>> {
        let counter = if key[0] == keys::CODES { &self.blocks_read } else { &self.lookups };
        counter.fetch_add(1, Relaxed);
        self.partitions_read.fetch_add(usize::from(key[0] == keys::PARTITIONS), Relaxed);
        Ok(self.values.get(key).map(|value| value[..].into()))
    }

    // This store stands for one whose cache has all listings, so a listing counts as no read.
    fn list(&self, prefix: &[u8]) -> Result<SharedBytes> {
        let keys = self.values.range(prefix.to_vec()..keys::after_prefix(prefix)).map(|(key, _)| key);
        let keys = keys.inspect(|key| assert!(Listing::covers(key) && Listing::prefix_of(key) == prefix));
        Ok(Vec::from_iter(keys.flat_map(|key| Listing::entry_of(key)))[..].into())
    }

    fn scan(&self, range: Range<&[u8]>, _: bool, visit: Visit<'_>) -> Result<()> {
        let from = |start: Vec<u8>| self.values.range(start..).take_while(|(key, _)| &key[..] < range.end);
        let mut rest = from(range.start.to_vec());
        while let Some((key, value)) = rest.next() {
            self.blocks_read.fetch_add(usize::from(key[0] == keys::CODES), Relaxed);
            self.lists_scanned.fetch_add(usize::from(key[0] == keys::HEADS), Relaxed);
            match visit(key, value)? {
                Step::Next => {}
                Step::SkipTo(later) => rest = from(later),
                Step::Stop => break,
            }
        }
        Ok(())
    }

    fn each_document(&self, collection: &str, visit: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
        let mut documents = self.synonyms.iter().filter(|_| collection == "synonyms");
        documents.try_for_each(|document| visit(&document.to_vec().unwrap()))
    }

    fn document(&self, record_key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.documents_read.fetch_add(1, Relaxed);
        Ok(Some(self.documents[record_key].clone()))
    }

    fn check(&self) -> Result<()> {
        self.checks.fetch_add(1, Relaxed);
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
        Self::with_format(kind, Format::LATEST, given)
    }

    fn with_format(kind: IndexKind, format: Format, given: Document) -> Self {
        let definition = Definition::parse(kind, format, &given).unwrap();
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

    /// With other sizes of partitions.
    fn sized(mut self, sizes: Sizes) -> Self {
        self.definition.vectors[0].partition_sizes = Some(sizes);
        self
    }

    /// The number of keys of a kind.
    fn count_keys(&self, kind: u8) -> usize {
        self.keys.values.range(vec![kind]..vec![kind + 1]).count()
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
            is_known: before.is_some(),
            after: after.as_deref(),
            difference: Difference::of(&self.definition, before.as_deref(), after.as_deref(), &|| Ok(()))
                .unwrap(),
        });
        let written = update(&self.keys, &self.definition, documents, &mut { usize::MAX }).unwrap();
        let count = written.len();
        let written = BTreeMap::from_iter(written);
        assert_eq!(written.len(), count, "a key occurs twice");
        for (key, value) in written {
            self.keys.written_bytes += key.len() + value.as_ref().map_or(0, Vec::len);
            match value {
                Some(value) => self.keys.values.insert(key, value),
                None => self.keys.values.remove(&key),
            };
        }
        // Only patterns read documents through the store, and an index of vectors has no patterns.
        if self.given.0 == IndexKind::Text {
            let stored = encoded.into_iter().filter_map(|(key, _, after)| Some((key.to_vec(), after?)));
            self.keys.documents.extend(stored);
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
        let mut fresh = Self::with_format(self.given.0, self.definition.format, self.given.1.clone());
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

    /// The first `count` rows of a `$search`, each with its id and all its metadata.
    fn rows(&self, stage: &Document, count: usize) -> Vec<(u32, Document)> {
        let Self { keys, definition, .. } = self;
        let query = TextQuery::parse("$search", stage).unwrap();
        let mut search = TextSearch::start(keys, definition, query, Some(2)).unwrap();
        let next = || {
            let hit = search.next_hit(keys, definition).unwrap()?;
            let id = id_of(&record_key(keys, hit).unwrap());
            let wanted = WantedMetadata { highlights: true, score_details: true, token: true };
            let document = self.documents[&id].to_vec().unwrap();
            let mut metadata = search.metadata(keys, definition, (hit, &document), wanted).unwrap();
            metadata.insert("searchScore", f64::from(hit.score));
            Some((id, metadata))
        };
        std::iter::from_fn(next).take(count).collect()
    }

    /// The row of a `$searchMeta`.
    fn try_meta(&self, stage: &Document) -> Result<Document> {
        TextQuery::parse("$searchMeta", stage)?.meta(&self.keys, &self.definition)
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

/// In the order of the rows.
fn ranking(matches: &Matches) -> Vec<u32> {
    matches.iter().map(|(id, _)| *id).collect()
}

fn assert_matches(index: &Index, cases: &[(Document, &[u32])]) {
    for (stage, expected) in cases {
        assert_eq!(ids(&index.search(stage)), *expected, "{stage}");
    }
}

/// An index of `texts` at the path `t`, which has the type or the types `field`.
fn of_texts(field: impl Into<Bson>, texts: &[&str]) -> Index {
    Index::of_text(doc! { "fields": { "t": field.into() } }).with(texts.iter().map(|text| doc! { "t": text }))
}

/// An operator on the path `t`.
fn on_t(name: &str, query: &str, mut options: Document) -> Document {
    options.extend(doc! { "path": "t", "query": query });
    doc! { name: options }
}

/// The highlights of a row, each with its path, and with its hits in brackets.
fn marked_passages(metadata: &Document) -> Vec<String> {
    let documents = |all: &[Bson]| Vec::from_iter(all.iter().map(|one| one.as_document().unwrap().clone()));
    let piece = |piece: Document| match (piece.get_str("type").unwrap(), piece.get_str("value").unwrap()) {
        ("hit", value) => format!("[{value}]"),
        (_, value) => value.to_owned(),
    };
    let passage = |passage: Document| {
        let text = String::from_iter(documents(passage.get_array("texts").unwrap()).into_iter().map(piece));
        format!("{}: {text}", passage.get_str("path").unwrap())
    };
    documents(metadata.get_array("searchHighlights").unwrap()).into_iter().map(passage).collect()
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

/// A vector as BSON's binary floats, which take far less memory than an array.
fn packed(vector: &[f32]) -> Bson {
    let bytes =
        [0x27, 0].into_iter().chain(vector.iter().flat_map(|element| element.to_le_bytes())).collect();
    bson::Binary { subtype: bson::spec::BinarySubtype::Vector, bytes }.into()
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
        (Bug::SearchKeepsOldCopy, "partitions_stay_intact_under_random_writes"),
        (Bug::SearchSplitForgetsHomes, "partitions_stay_intact_under_random_writes"),
        (Bug::SearchSkipsPatches, "a_placed_vector_is_found_as_soon_as_it_is_written"),
        (Bug::SearchSkipsUnplaced, "an_index_serves_while_its_vectors_are_placed"),
        (Bug::SearchSplitsUnevenly, "a_split_of_equal_vectors_leaves_each_half_a_fifth"),
        (Bug::SearchNeverMerges, "partitions_are_merged_after_deletions"),
        (Bug::SearchReadsFixedPartitions, "a_filter_for_another_topic_loses_no_recall"),
        (Bug::SearchFiltersAfterStop, "a_filter_for_another_topic_loses_no_recall"),
        (Bug::SearchScoresTwice, "recall_holds_among_near_duplicates"),
        (Bug::SearchBoundTooLow, "skipping_changes_no_result"),
    ] {
        assert_found(bug, test);
    }
}
