//! Partitions follow their vectors through all writes, and stay within their sizes.

use std::assert_matches;

use bson::doc;
use coffer_testkit::seeded;
use rand::RngExt;

use super::{
    Embedder, Index,
    changes::{delete_all, random_command},
    packed,
};
use crate::{Format, IndexKind, SearchError, keys, vector::Sizes};

/// A few hundred vectors cause splits and merges of partitions and of groups.
const TINY: Sizes = Sizes {
    min_documents: 50,
    batch: 8,
    min_codes: 6,
    max_codes: 32,
    max_patch: 4,
    max_centres: 8,
    compared_centres: 32,
};

fn tiny(similarity: &str) -> Index {
    Index::of_vectors(Embedder::DIMENSIONS, similarity).sized(TINY)
}

#[test]
fn partitions_stay_intact_under_random_writes() {
    let random = &mut seeded();
    let embedder = Embedder::new(random);
    let common = packed(&embedder.vector(random, 0.0));
    for similarity in ["cosine", "dotProduct", "euclidean"] {
        let mut index = tiny(similarity);
        let mut most_partitions = 0;
        for round in 0..60 {
            index.write(random_command(random, |random| match random.random_range(0..20) {
                0 => doc! {},
                1 => doc! { "v": &common },
                2 => doc! { "v": packed(&[0.0; Embedder::DIMENSIONS as usize]) },
                _ => doc! { "v": packed(&embedder.vector(random, 0.0)) },
            }));
            most_partitions = most_partitions.max(index.count_keys(keys::PARTITIONS));
            if round % 3 == 2 {
                index.verify().unwrap();
            }
        }
        assert!(most_partitions > 3 * TINY.max_centres, "{most_partitions}");
        delete_all(&mut index);
    }
}

#[test]
fn a_placed_vector_is_found_as_soon_as_it_is_written() {
    let random = &mut seeded();
    let embedder = Embedder::new(random);
    let mut index = tiny("euclidean")
        .with(embedder.vectors(random, 700, 0.0).iter().map(|vector| doc! { "v": packed(vector) }));
    let mut vectors = Vec::new();
    for _ in 0..300 {
        let id = random.random_range(0..1100);
        let vector = embedder.vector(random, 0.0);
        index.write([(id, Some(doc! { "v": packed(&vector) }))].into());
        assert_eq!(index.approximate(&vector, &doc! {})[0], (id, 1.0));
        vectors.push((id, vector));
    }
    for (id, vector) in vectors {
        index.write([(id, None)].into());
        assert!(index.approximate(&vector, &doc! {})[0].1 < 1.0);
    }
}

#[test]
fn an_index_serves_while_its_vectors_are_placed() {
    let random = &mut seeded();
    let embedder = Embedder::new(random);
    let vectors = embedder.vectors(random, 1400, 0.0);
    let mut index = tiny("euclidean").sized(Sizes { min_documents: 1200, ..TINY });
    let document = |id: u32| (id, Some(doc! { "v": packed(&vectors[id as usize]) }));
    index.write((0..1199).map(document).collect());
    assert_eq!(index.count_keys(keys::HOMES), 0);
    for id in 1199..1400 {
        index.write([document(id)].into());
        let wanted = random.random_range(0..=id);
        assert_eq!(index.approximate(&vectors[wanted as usize], &doc! {})[0], (wanted, 1.0));
    }
    assert!(index.count_keys(keys::HOMES) > 2 * (1400 - TINY.batch), "the writes have caught up");
    index.verify().unwrap();
}

#[test]
fn equal_vectors_fill_their_partitions() {
    let sizes = Sizes { min_documents: 1, ..Sizes::USUAL };
    let mut index =
        Index::of_vectors(3, "cosine").sized(sizes).with((0..10_000).map(|_| doc! { "v": [1, 2, 3] }));
    let partitions = index.count_keys(keys::PARTITIONS);
    assert!((40..=80).contains(&partitions), "{partitions}");
    assert!(*index.keys.lookups.get_mut() < 1000);
    assert_eq!(index.approximate(&[1.0, 2.0, 3.0], &doc! {}).len(), 10);
    index.verify().unwrap();
}

#[test]
fn a_split_of_equal_vectors_leaves_each_half_a_fifth() {
    let sizes = Sizes { min_documents: 1, ..Sizes::USUAL };
    let documents = (0..sizes.max_codes + sizes.batch).map(|_| doc! { "v": [1, 2, 3] });
    let index = Index::of_vectors(3, "cosine").sized(sizes).with(documents);
    let homes = index.keys.values.iter().filter(|(key, _)| key[0] == keys::HOMES);
    let mut partitions = Vec::from_iter(homes.map(|(_, partition)| partition));
    partitions.sort();
    let counts = Vec::from_iter(partitions.chunk_by(|first, second| first == second).map(<[_]>::len));
    assert!(counts.len() == 4 && counts.iter().all(|count| *count >= sizes.max_codes / 5), "{counts:?}");
}

#[test]
fn partitions_are_merged_after_deletions() {
    let random = &mut seeded();
    let vectors = Embedder::new(random).vectors(random, 3000, 0.0);
    let mut index = tiny("cosine").with(vectors.iter().map(|vector| doc! { "v": packed(vector) }));
    index.write((0..3000).filter(|id| id % 10 != 0).map(|id| (id, None)).collect());
    let partitions = index.count_keys(keys::PARTITIONS);
    assert!(partitions * TINY.min_codes <= 2 * 300, "{partitions}");
    index.verify().unwrap();
}

#[test]
fn the_verifier_notices_the_loss_of_any_key_of_the_partitions() {
    let random = &mut seeded();
    let vectors = Embedder::new(random).vectors(random, 200, 0.0);
    let mut index = tiny("cosine").with(vectors.iter().map(|vector| doc! { "v": packed(vector) }));
    for kind in [keys::PLACEMENTS, keys::PARTITIONS, keys::PATCHES, keys::CENTRES, keys::HOMES] {
        let of_kind = Vec::from_iter(index.keys.values.keys().filter(|key| key[0] == kind).cloned());
        for key in [of_kind.first().unwrap(), of_kind.last().unwrap()] {
            let value = index.keys.values.remove(key).unwrap();
            assert_matches!(index.verify(), Err(SearchError::Damaged(_)), "{}", key.escape_ascii());
            index.keys.values.insert(key.clone(), value);
        }
    }
    index.verify().unwrap();
    index.keys.values.insert(b"z".to_vec(), Vec::new());
    assert_matches!(index.verify(), Err(SearchError::Damaged("it has an unknown key")));
}

#[test]
fn an_insert_writes_at_most_five_kilobytes_for_its_partitions() {
    const STORED: u32 = 36_000;
    const INSERTED: u32 = 4096;
    let random = &mut seeded();
    let embedders = [Embedder::new(random), Embedder::new(random)];
    let mut vector =
        || embedders.iter().flat_map(|one| one.vector(random, 0.0)).take(384).collect::<Vec<_>>();
    let documents = Vec::from_iter((0..STORED + INSERTED).map(|_| doc! { "v": packed(&vector()) }));
    let [flat, partitioned] = [Format::First, Format::LATEST].map(|format| {
        let given = Index::of_vectors(384, "cosine").given.1;
        let mut index =
            Index::with_format(IndexKind::Vectors, format, given).with(documents[..STORED as usize].to_vec());
        index.keys.written_bytes = 0;
        (STORED..STORED + INSERTED)
            .for_each(|id| index.write([(id, Some(documents[id as usize].clone()))].into()));
        assert_eq!(index.count_keys(keys::PARTITIONS) > 0, format > Format::First);
        index.keys.written_bytes / INSERTED as usize
    });
    eprintln!("an insert writes {flat} bytes without partitions, and {partitioned} with them");
    assert!(partitioned <= flat + 5000);
}
