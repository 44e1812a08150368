//! Filters: parsed once per command, matched against every document in their range.

mod support;

use std::hint::black_box;

use bson::{Bson, Document, doc};
use coffer_document::Filter;
use criterion::{BenchmarkId, Criterion, criterion_group, criterion_main};
use support::{SIZES, document, id};

/// Each is evaluated completely: it matches, or only its last part doesn't. Documents of 100 bytes have no nested
/// fields.
fn filters() -> Vec<(&'static str, Document)> {
    let many: Vec<Bson> = (0..100).map(|n| Bson::Int32(n * 10)).collect();
    vec![
        ("id", doc! {"_id": id(1)}),
        ("equal", doc! {"count": 1}),
        ("ranges", doc! {"count": {"$gte": 0, "$lt": 10}, "name": {"$gt": "user"}, "active": false}),
        ("path", doc! {"address.city": "Freiburg"}),
        ("array", doc! {"tags": "black"}),
        ("documents_in_array", doc! {"items.quantity": {"$gt": 1000}}),
        ("elem_match", doc! {"items": {"$elemMatch": {"quantity": {"$gt": 0}, "sku": "none"}}}),
        ("regex", doc! {"name": {"$regex": "no such name$"}}),
        (
            "schema",
            doc! {"$jsonSchema": {"required": ["name"], "properties": {"count": {"bsonType": "int", "minimum": 0}}}},
        ),
        ("in_100", doc! {"count": {"$in": many}}),
        ("or", doc! {"$or": [{"count": 7}, {"name": "somebody"}, {"active": true}]}),
    ]
}

fn parse(c: &mut Criterion) {
    let mut group = c.benchmark_group("filter_parse");
    for (name, filter) in filters() {
        group.bench_with_input(name, &filter, |b, filter| b.iter(|| Filter::parse(black_box(filter))));
    }
}

fn matches(c: &mut Criterion) {
    let mut group = c.benchmark_group("filter_match");
    for (name, filter) in filters() {
        let filter = Filter::parse(&filter).expect("a filter");
        for size in SIZES {
            let document = document(1, size);
            group.bench_with_input(BenchmarkId::new(name, size), &document, |b, document| {
                b.iter(|| filter.matches(black_box(document)));
            });
        }
    }
}

criterion_group! { name = benches; config = support::criterion(); targets = parse, matches }
criterion_main!(benches);
