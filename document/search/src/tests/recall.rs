//! Approximate searches find the closest vectors whatever the data, the history and the filter, and read little for that.

use std::sync::atomic::Ordering::Relaxed;

use bson::{Document, doc};
use coffer_testkit::seeded;
use rand::{Rng, RngExt};

use super::{Index, ids, packed};
use crate::{keys, vector::Sizes};

const DIMENSIONS: usize = 64;
const TOPICS: usize = 40;
const SIMILARITIES: [&str; 3] = ["cosine", "dotProduct", "euclidean"];

/// Partitions of the usual size, which also a small index gets.
const EARLY: Sizes = Sizes { min_documents: 1000, ..Sizes::USUAL };

/// Partitions of a quarter of that size, so that a few ten thousand vectors have more groups than a search compares.
const SMALL: Sizes = Sizes { min_codes: 16, max_codes: 128, max_centres: 16, compared_centres: 192, ..EARLY };

fn noise(random: &mut impl Rng, count: usize) -> Vec<f32> {
    // The sum of three uniform numbers is about normal, with a variance of 1.
    (0..count).map(|_| (0..3).map(|_| random.random_range(-1.0..1.0_f32)).sum()).collect()
}

fn unit(vector: Vec<f32>) -> Vec<f32> {
    let length = vector.iter().map(|element| element * element).sum::<f32>().sqrt();
    vector.iter().map(|element| element / length).collect()
}

/// A vector of length 1 near `centre`, which has the length 1 too. Two such vectors have a cosine of about 1 - `spread`².
fn around(random: &mut impl Rng, centre: &[f32], spread: f32) -> Vec<f32> {
    let offset = unit(noise(random, centre.len()));
    unit(centre.iter().zip(offset).map(|(element, offset)| element + spread * offset).collect())
}

/// Makes vectors of length 1 that overlapping topics have in 20 directions, with some noise in the others.
struct Topics {
    centres: Vec<Vec<f32>>,
    directions: Vec<Vec<f32>>,
}

impl Topics {
    fn new(random: &mut impl Rng) -> Self {
        let centres = (0..TOPICS).map(|_| noise(random, 20)).collect();
        Self { centres, directions: (0..20).map(|_| noise(random, DIMENSIONS)).collect() }
    }

    fn vector(&self, random: &mut impl Rng, topic: usize) -> Vec<f32> {
        let mut vector = noise(random, DIMENSIONS);
        for ((direction, centre), offset) in
            self.directions.iter().zip(&self.centres[topic]).zip(noise(random, 20))
        {
            vector.iter_mut().zip(direction).for_each(|(element, part)| *element += (centre + offset) * part);
        }
        unit(vector)
    }

    fn queries(&self, random: &mut impl Rng, count: usize) -> Vec<Vec<f32>> {
        (0..count).map(|number| self.vector(random, number % TOPICS)).collect()
    }

    /// An index of `count` vectors, which arrive in commands of a thousand. The `tag` of a document is its topic.
    fn index(
        &self,
        random: &mut impl Rng,
        mut index: Index,
        count: u32,
        topic_of: impl Fn(usize) -> usize,
    ) -> Index {
        for start in (0..count).step_by(1000) {
            let document = |id: u32| {
                let topic = topic_of(id as usize);
                (id, Some(doc! { "v": packed(&self.vector(random, topic)), "tag": topic as i32, "year": id }))
            };
            index.write((start..count.min(start + 1000)).map(document).collect());
        }
        index
    }
}

fn empty(similarity: &str, sizes: Sizes) -> Index {
    Index::of_vectors(DIMENSIONS as i32, similarity).sized(sizes)
}

/// The share of the `limit` closest documents that searches with 100 candidates find.
fn recall(index: &Index, queries: &[Vec<f32>], filter: &Document, limit: usize) -> f64 {
    let found = queries.iter().map(|query| {
        let search = |mut options: Document| {
            options.extend(doc! { "queryVector": packed(query), "limit": limit as i32, "filter": filter });
            index.try_closest(options).unwrap()
        };
        let approximate = search(doc! { "numCandidates": 100 });
        assert!(
            ids(&approximate).is_sorted_by(|lower, higher| lower < higher),
            "a document is returned twice"
        );
        let exact = search(doc! { "exact": true });
        approximate.iter().filter(|(_, score)| *score >= exact[limit - 1].1).count()
    });
    found.sum::<usize>() as f64 / (queries.len() * limit) as f64
}

fn assert_recall(case: &str, index: &Index, queries: &[Vec<f32>], filter: &Document, least: f64) {
    // Smaller limits need more queries for the same precision.
    for (limit, share) in [(1, 1), (10, 2), (100, 10)] {
        let recall = recall(index, &queries[..queries.len() / share], filter, limit);
        eprintln!("{case}, limit {limit}: recall {recall:.3}");
        assert!(recall >= least, "{case}, limit {limit}: {recall}");
    }
}

#[test]
fn recall_holds_after_drifting_inserts_and_after_deletions() {
    const COUNT: u32 = 30_000;
    let random = &mut seeded();
    let topics = Topics::new(random);
    let queries = topics.queries(random, 200);
    for similarity in SIMILARITIES {
        let mut index =
            topics.index(random, empty(similarity, SMALL), COUNT, |id| id * TOPICS / COUNT as usize);
        assert_recall(&format!("{similarity}, by topic"), &index, &queries, &doc! {}, 0.98);
        assert!(index.keys.partitions_read.load(Relaxed) > 0 && index.count_keys(keys::CENTRES) > 30);
        // Half of the topics go, and three of five documents of the others.
        let deleted = Vec::from_iter((0..COUNT).filter(|id| *id < COUNT / 2 || id % 5 < 3));
        deleted.chunks(500).for_each(|some| index.write(some.iter().map(|id| (*id, None)).collect()));
        assert_recall(&format!("{similarity}, 80 % deleted"), &index, &queries, &doc! {}, 0.98);
    }
}

#[test]
fn a_filter_for_another_topic_loses_no_recall() {
    let random = &mut seeded();
    let topics = Topics::new(random);
    let queries = topics.queries(random, 200);
    for similarity in SIMILARITIES {
        let index = topics.index(random, empty(similarity, SMALL), 30_000, |id| id % TOPICS);
        for filter in
            [doc! { "tag": { "$lt": 4 } }, doc! { "tag": 7 }, doc! { "tag": { "$not": { "$gt": 0 } } }]
        {
            assert_recall(&format!("{similarity}, {filter}"), &index, &queries, &filter, 0.98);
        }
    }
}

#[test]
fn recall_holds_among_near_duplicates() {
    let random = &mut seeded();
    let topics = Topics::new(random);
    let original = topics.vector(random, 0);
    let queries = Vec::from_iter((0..100).map(|_| around(random, &original, 0.05)));
    for (similarity, duplicates, sizes) in
        [("cosine", 10_000, Sizes::USUAL), ("dotProduct", 10_000, EARLY), ("euclidean", 500, Sizes::USUAL)]
    {
        let document = |id: usize| match id % (20_000 / duplicates) {
            0 => doc! { "v": packed(&around(random, &original, 0.05)) },
            _ => doc! { "v": packed(&topics.vector(random, id % TOPICS)) },
        };
        let index = empty(similarity, sizes).with((0..20_000).map(document));
        assert_recall(&format!("{similarity}, {duplicates} duplicates"), &index, &queries, &doc! {}, 0.95);
    }
}

#[test]
fn recall_holds_in_two_tight_groups() {
    let random = &mut seeded();
    let centres = [(); 2].map(|()| unit(noise(random, DIMENSIONS)));
    let vectors = Vec::from_iter((0..100_100).map(|id| around(random, &centres[id % 2], 0.1)));
    let (queries, stored) = vectors.split_at(100);
    for (similarity, count) in [("cosine", 100_000), ("dotProduct", 10_000), ("euclidean", 40_000)] {
        let index = empty(similarity, Sizes::USUAL)
            .with(stored[..count].iter().map(|vector| doc! { "v": packed(vector) }));
        assert_recall(&format!("{similarity}, {count} vectors"), &index, queries, &doc! {}, 0.95);
        for id in (0..count).step_by(count / 50 + 1) {
            assert_eq!(index.approximate(&stored[id], &doc! {})[0].0, id as u32);
        }
    }
}

#[test]
fn a_much_longer_vector_is_found_by_its_product_from_any_direction() {
    let random = &mut seeded();
    let topics = Topics::new(random);
    let mut index = topics.index(random, empty("dotProduct", SMALL), 10_000, |id| id % TOPICS);
    let long = |id: u32| {
        Vec::from_iter(topics.vector(random, id as usize % TOPICS).iter().map(|element| 5.0 * element))
    };
    index.write(
        (0..20)
            .zip((0..20).map(long))
            .map(|(id, vector)| (id, Some(doc! { "v": packed(&vector) })))
            .collect(),
    );
    assert_recall("long vectors", &index, &topics.queries(random, 100), &doc! {}, 0.98);
}

#[test]
fn ten_times_the_vectors_read_at_most_four_times_the_partitions() {
    let random = &mut seeded();
    let topics = Topics::new(random);
    let queries = topics.queries(random, 100);
    let [few, many] = [15_000, 150_000].map(|count| {
        let index = topics.index(random, empty("cosine", EARLY), count, |id| id % TOPICS);
        index.keys.partitions_read.store(0, Relaxed);
        assert!(recall(&index, &queries, &doc! {}, 10) >= 0.98);
        index.keys.partitions_read.load(Relaxed) as f64 / queries.len() as f64
    });
    eprintln!("a search reads {few} partitions of the small index, and {many} of the large one");
    assert!(few > 0.0 && many <= 4.0 * few);
}

#[test]
fn a_narrow_filter_reads_only_the_blocks_with_its_documents() {
    let random = &mut seeded();
    let topics = Topics::new(random);
    let index = topics.index(random, empty("cosine", Sizes::USUAL), 20_000, |id| id % TOPICS);
    let ranges = [3000, 15_000].map(|start| doc! { "year": { "$gte": start, "$lt": start + 300 } });
    let filter = doc! { "$or": ranges.to_vec() };
    index.keys.blocks_read.store(0, Relaxed);
    assert!(recall(&index, &topics.queries(random, 10), &filter, 10) >= 0.98);
    let blocks = index.keys.blocks_read.load(Relaxed);
    assert!(blocks <= 10 * 6, "{blocks}");
}

#[test]
fn a_range_is_read_only_if_testing_the_closest_documents_would_take_longer() {
    let random = &mut seeded();
    let topics = Topics::new(random);
    let index = topics.index(random, empty("cosine", Sizes::USUAL), 40_000, |id| id % TOPICS);
    let queries = topics.queries(random, 20);
    for (width, is_read) in [(400, true), (3000, true), (6000, true), (25_000, false), (39_000, false)] {
        let filter = doc! { "year": { "$gte": 500, "$lt": 500 + width } };
        index.keys.lists_scanned.store(0, Relaxed);
        index.keys.partitions_read.store(0, Relaxed);
        index.approximate(&queries[0], &filter);
        let lists = index.keys.lists_scanned.load(Relaxed);
        let expected = if is_read { width as usize } else { 0 };
        assert!((expected..expected + 600).contains(&lists), "{width} values: {lists} lists");
        // The documents of the range are neighbours, so their codes are in few blocks.
        assert_eq!(index.keys.partitions_read.load(Relaxed) == 0, is_read, "{width} values");
        assert!(recall(&index, &queries, &filter, 10) >= 0.98, "{width} values");
    }
}

#[test]
fn a_long_range_that_excludes_the_closest_documents_loses_no_recall() {
    let random = &mut seeded();
    let topics = Topics::new(random);
    let index = topics.index(random, empty("cosine", Sizes::USUAL), 40_000, |id| id / 1000);
    let queries = Vec::from_iter((0..20).map(|topic| topics.vector(random, topic % 5)));
    assert!(recall(&index, &queries, &doc! { "year": { "$gte": 5000 } }, 10) >= 0.98);
}
