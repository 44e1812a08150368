//! The order of values: comparison, and key encoding. Every write encodes the document's `_id`.

mod support;

use std::hint::black_box;

use bson::{Bson, doc, oid::ObjectId};
use coffer_document::{compare, encode_key};
use criterion::{BenchmarkId, Criterion, criterion_group, criterion_main};
use support::{SIZES, document};

/// Typical `_id`s, and a rare, more expensive one.
fn values() -> Vec<(&'static str, Bson)> {
    vec![
        ("int32", Bson::Int32(123_456)),
        ("int64", Bson::Int64(1 << 60)),
        ("double", Bson::Double(1234.5678)),
        ("decimal", Bson::Decimal128("1234.5678".parse().expect("a decimal"))),
        ("string", Bson::String("customer/0001234/order/99".to_owned())),
        ("object_id", Bson::ObjectId(ObjectId::from_bytes([7; 12]))),
        ("compound", doc! {"tenant": "north", "number": 123_456_i64}.into()),
    ]
}

fn encode(c: &mut Criterion) {
    let mut group = c.benchmark_group("encode_key");
    for (name, value) in values() {
        group.bench_with_input(name, &value, |b, value| b.iter(|| encode_key(black_box(value))));
    }
}

/// Equal values, so that each is compared completely.
fn order(c: &mut Criterion) {
    let mut group = c.benchmark_group("compare");
    let documents = SIZES.map(|size| (format!("document/{size}"), Bson::Document(document(1, size))));
    let values = values().into_iter().map(|(name, value)| (name.to_owned(), value));
    for (name, value) in values.chain(documents) {
        let pair = (value.clone(), value);
        group.bench_with_input(BenchmarkId::from_parameter(name), &pair, |b, (left, right)| {
            b.iter(|| compare(black_box(left), black_box(right)));
        });
    }
}

criterion_group! { name = benches; config = support::criterion(); targets = encode, order }
criterion_main!(benches);
