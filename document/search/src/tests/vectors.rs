//! What `$vectorSearch` finds, and its scores.

use bson::{Binary, Bson, Document, doc, spec::BinarySubtype};
use coffer_testkit::seeded;
use rand::RngExt;

use super::{Embedder, Index, ids};
use crate::IndexKind;

const FLOATS: u8 = 0x27;
const BYTES: u8 = 0x03;
const BITS: u8 = 0x10;

fn binary(element: u8, bytes: &[u8]) -> Bson {
    Binary { subtype: BinarySubtype::Vector, bytes: [&[element, 0], bytes].concat() }.into()
}

fn scores(dimensions: i32, similarity: &str, stored: Bson, query: Bson) -> Vec<f32> {
    let index = Index::of_vectors(dimensions, similarity).with([doc! { "v": stored }]);
    let found = index.try_closest(doc! { "queryVector": query, "numCandidates": 10 }).unwrap();
    found.into_iter().map(|(_, score)| score).collect()
}

#[test]
fn scores_are_those_of_atlas() {
    let floats = binary(FLOATS, [3.0, 4.0].map(f32::to_le_bytes).as_flattened());
    assert_eq!(scores(2, "cosine", vec![3, 4].into(), vec![0, 2].into()), [0.9]);
    assert_eq!(scores(2, "cosine", floats, vec![0, 2].into()), [0.9]);
    assert_eq!(scores(2, "dotProduct", vec![0.5, 0.0].into(), vec![1, 0].into()), [0.75]);
    assert_eq!(scores(2, "euclidean", vec![1, 1].into(), vec![1, 4].into()), [0.1]);
    assert_eq!(scores(2, "cosine", binary(BYTES, &[3, 4]), binary(BYTES, &[0, 2])), [0.9]);
    assert_eq!(scores(8, "euclidean", binary(BITS, &[0b1011_0000]), binary(BITS, &[0b1000_0001])), [0.25]);
}

#[test]
fn a_query_meets_only_vectors_with_its_type_of_elements() {
    assert_eq!(scores(2, "cosine", binary(BYTES, &[3, 4]), vec![3, 4].into()), Vec::<f32>::new());
}

#[test]
fn unfit_vectors_are_counted_and_left_out() {
    let unfit: [Bson; 7] = [
        vec![1].into(),
        vec![0, 0].into(),
        vec![f64::NAN, 1.0].into(),
        vec![1e300, 1.0].into(),
        vec![Bson::from("1"), 1.into()].into(),
        "text".into(),
        binary(FLOATS, &[0; 7]),
    ];
    let yet_to_come = [doc! {}, doc! { "v": Bson::Null }];
    let documents =
        [doc! { "v": [1, 1] }].into_iter().chain(unfit.map(|value| doc! { "v": value })).chain(yet_to_come);
    let mut index = Index::of_vectors(2, "cosine").with(documents);
    assert_eq!((index.totals().documents, index.totals().unfit), (10, 7));
    assert_eq!(ids(&index.exact(&[1.0, 0.0], &doc! {})), [0]);

    index.write([(1, Some(doc! { "v": [1, 2] })), (2, None)].into());
    assert_eq!(index.totals().unfit, 5);
    assert_eq!(ids(&index.exact(&[1.0, 0.0], &doc! {})), [0, 1]);
}

#[test]
fn filters_match_as_those_of_find_do() {
    let tags: [Bson; 6] =
        ["a".into(), "b".into(), vec!["a", "c"].into(), 1.into(), vec![0, 9].into(), 2.5.into()];
    let documents =
        tags.into_iter().map(|tag| doc! { "v": [1], "tag": tag }).chain([doc! { "v": [1], "year": 1 }]);
    let index = Index::of_vectors(1, "cosine").with(documents);
    let cases: [(Document, &[u32]); 12] = [
        (doc! { "tag": "a" }, &[0, 2]),
        (doc! { "tag": { "$eq": 1.0 } }, &[3]),
        (doc! { "tag": { "$ne": "a" } }, &[1, 3, 4, 5, 6]),
        (doc! { "tag": { "$in": ["c", 9] } }, &[2, 4]),
        (doc! { "tag": { "$nin": ["a", "b", 0] } }, &[3, 5, 6]),
        (doc! { "tag": { "$gt": "a" } }, &[1, 2]),
        // Each bound can be met by another element of an array.
        (doc! { "tag": { "$gt": 1, "$lt": 3 } }, &[4, 5]),
        (doc! { "tag": { "$not": { "$gte": 1 } } }, &[0, 1, 2, 6]),
        (doc! { "tag": { "$exists": false } }, &[6]),
        (doc! { "$or": [{ "tag": "b" }, { "year": 1 }] }, &[1, 6]),
        (doc! { "$and": [{ "tag": "a" }, { "tag": "c" }] }, &[2]),
        (doc! { "$nor": [{ "tag": { "$gte": 0 } }, { "tag": "a" }] }, &[1, 6]),
    ];
    for (filter, expected) in cases {
        assert_eq!(ids(&index.exact(&[1.0], &filter)), expected, "{filter}");
        assert_eq!(ids(&index.approximate(&[1.0], &filter)), expected, "{filter}");
    }
}

#[test]
fn filters_lose_no_recall() {
    let random = &mut seeded();
    let embedder = Embedder::new(random);
    let document = |year| doc! { "v": embedder.vector(random, 0.0), "year": year, "tag": year % 50 };
    let index = Index::of_vectors(Embedder::DIMENSIONS, "cosine").with((0..16_000).map(document));
    let queries = embedder.vectors(random, 10, 0.0);
    for filter in [
        doc! {},
        doc! { "tag": 7 },
        doc! { "tag": { "$ne": 7 } },
        doc! { "year": { "$lt": 30 } },
        // These ranges have too many values to be read first. In the second, too few of the closest documents pass.
        doc! { "year": { "$gte": 3000 } },
        doc! { "year": { "$not": { "$gte": 150 } } },
    ] {
        assert!(index.recall(&queries, &filter) >= 0.98, "{filter}");
    }
}

#[test]
fn the_closest_documents_are_tested_by_nested_paths_too() {
    let random = &mut seeded();
    let embedder = Embedder::new(random);
    let vector =
        doc! { "type": "vector", "path": "v", "numDimensions": Embedder::DIMENSIONS, "similarity": "cosine" };
    let filters = ["film.year", "film.cast.role"].map(|path| doc! { "type": "filter", "path": path });
    let document = |year: i32| {
        doc! { "v": embedder.vector(random, 0.0), "film": { "year": year, "cast": [{ "role": year % 2 }] } }
    };
    let index = Index::new(IndexKind::Vectors, doc! { "fields": [vector, &filters[0], &filters[1]] })
        .with((0..16_000).map(document));
    // The range is too long to be read, so neither side of `$nor` narrows the documents that are tested.
    let filter = doc! { "$nor": [{ "film.year": { "$lt": 10_000 } }, { "film.cast.role": 1 }] };
    for query in embedder.vectors(random, 5, 0.0) {
        let found = ids(&index.approximate(&query, &filter));
        assert_eq!(found.len(), 10);
        assert!(found.iter().all(|year| *year >= 10_000 && year % 2 == 0), "{found:?}");
    }
}

#[test]
fn recall_holds_for_vectors_far_from_zero() {
    let random = &mut seeded();
    let embedder = Embedder::new(random);
    let mut vectors = embedder.vectors(random, 4000, 20.0);
    // An outlier must not spoil the mean of its block.
    vectors.iter_mut().step_by(200).for_each(|vector| vector[random.random_range(0..9)] = -1e6);
    let queries = embedder.vectors(random, 10, 20.0);
    for similarity in ["cosine", "dotProduct", "euclidean"] {
        let documents = vectors.iter().map(|vector| doc! { "v": vector });
        let mut index = Index::of_vectors(Embedder::DIMENSIONS, similarity).with(documents);
        *index.keys.lookups.get_mut() = 0;
        let recall = index.recall(&queries, &doc! {});
        assert!(recall >= 0.98, "{similarity}: {recall}");
        // With poor codes, a search would keep its recall by scoring most vectors.
        let lookups = *index.keys.lookups.get_mut() / queries.len();
        assert!(lookups < 300, "{similarity}: {lookups}");
    }
}

#[test]
fn more_candidates_are_scored_where_codes_tell_little() {
    let random = &mut seeded();
    let centres = Embedder::new(random).vectors(random, 10, 0.0);
    let in_a_plane = Vec::from_iter((0..10_030).map(|_| vec![random.random(), random.random()]));
    let near =
        |centre: &Vec<f32>| centre.iter().map(|element| element + random.random_range(-0.3..0.3)).collect();
    let near_duplicates: Vec<Vec<f32>> = centres.iter().cycle().take(10_030).map(near).collect();
    for vectors in [in_a_plane, near_duplicates] {
        let (queries, stored) = vectors.split_at(30);
        let index = Index::of_vectors(stored[0].len() as i32, "euclidean")
            .with(stored.iter().map(|vector| doc! { "v": vector }));
        let recall = index.recall(queries, &doc! {});
        assert!(recall >= 0.98, "{} dimensions: {recall}", stored[0].len());
    }
}

#[test]
fn recall_holds_for_bytes_and_bits() {
    let random = &mut seeded();
    let embedder = Embedder::new(random);
    let bytes = |vector: &Vec<f32>| {
        binary(BYTES, &Vec::from_iter(vector.iter().map(|element| (element * 20.0) as i8 as u8)))
    };
    let bits = |vector: &Vec<f32>| {
        let byte = |eight: &[f32]| eight.iter().fold(0, |byte, element| byte << 1 | u8::from(*element > 0.0));
        binary(BITS, &Vec::from_iter(vector.chunks(8).map(byte)))
    };
    for encode in [bytes, bits] as [fn(&Vec<f32>) -> Bson; 2] {
        let vectors = embedder.vectors(random, 3000, 0.0);
        let index = Index::of_vectors(Embedder::DIMENSIONS, "euclidean")
            .with(vectors.iter().map(|vector| doc! { "v": encode(vector) }));
        let mut found = 0;
        for query in embedder.vectors(random, 10, 0.0) {
            let [exact, approximate] =
                [("exact", Bson::from(true)), ("numCandidates", 100.into())].map(|(option, value)| {
                    index.try_closest(doc! { "queryVector": encode(&query), option: value }).unwrap()
                });
            found += exact.iter().filter(|hit| approximate.contains(hit)).count();
        }
        assert!(found >= 98, "{found}");
    }
}
