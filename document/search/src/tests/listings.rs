//! Searches find every block of a column or of codes, wherever the block lies among the listings.

use bson::doc;

use super::{Index, Keys, packed};
use crate::{Listing, Store, keys};

/// The numbers of so many documents span four listings.
const COUNT: u32 = 200_000;

/// No document of the second listing is left, so that listing is empty.
fn is_deleted(id: u32) -> bool {
    (65_000..132_000).contains(&id)
}

#[test]
fn a_facet_counts_the_documents_of_all_listings() {
    let documents = (0..COUNT).map(|id| doc! { "part": id / 50_000 });
    let mut index = Index::of_text(doc! { "fields": { "part": { "type": "number" } } }).with(documents);
    index.write((0..COUNT).filter(|id| is_deleted(*id)).map(|id| (id, None)).collect());
    let facet = doc! { "type": "number", "path": "part", "boundaries": [0, 1, 2, 3, 4] };
    let meta = index.try_meta(&doc! { "facet": { "facets": { "parts": facet } } }).unwrap();
    let buckets = [50_000_i64, 15_000, 18_000, 50_000].into_iter().zip(0..);
    let buckets = Vec::from_iter(buckets.map(|(count, part)| doc! { "_id": part, "count": count }));
    assert_eq!(meta.get_document("facet").unwrap(), &doc! { "parts": { "buckets": buckets } });
}

#[test]
fn a_vector_search_reads_the_codes_of_all_listings() {
    let vector = |id: u32| [id as f32, 0.0];
    let mut index = Index::of_vectors(2, "euclidean");
    index.definition.vectors[0].partition_sizes = None;
    let mut index = index.with((0..COUNT).map(|id| doc! { "v": packed(&vector(id)) }));
    index.write((0..COUNT).filter(|id| is_deleted(*id)).map(|id| (id, None)).collect());
    for id in [0, 64_999, 132_000, 196_606, 196_607, 196_608, COUNT - 1] {
        assert_eq!(index.approximate(&vector(id), &doc! {})[0], (id, 1.0));
    }
}

#[test]
fn a_scan_lists_only_the_keys_with_the_prefix() {
    let key = |number| keys::numbered(&[keys::CODES, 0, 0], number);
    let values = [65_535, 65_536, 70_000, 131_071, 131_072].map(|number| (key(number), Vec::new()));
    let store = Keys { values: values.into(), ..Keys::default() };
    let prefix = Listing::prefix_of(&key(65_536)).to_vec();
    let encoded = Listing::scan(&store, &prefix).unwrap();
    assert_eq!(encoded[..], store.list(&prefix).unwrap()[..]);
    let listed = Vec::from_iter((65_536..131_072).filter(|number| Listing::new(&encoded).has(&key(*number))));
    assert_eq!(listed, [65_536, 70_000, 131_071]);
}
