//! Decoding and encoding documents, part of every command and every read.

mod support;

use std::hint::black_box;

use coffer_document::{decode_document, validate_document};
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use support::{SIZES, document};

fn decode(c: &mut Criterion) {
    let mut group = c.benchmark_group("decode");
    for size in SIZES {
        let document = document(1, size);
        let bytes = document.to_vec().expect("it can be encoded");
        group.throughput(Throughput::Bytes(size as u64));
        group.bench_with_input(BenchmarkId::new("decode", size), &bytes, |b, bytes| {
            b.iter(|| decode_document(black_box(bytes)));
        });
        group.bench_with_input(BenchmarkId::new("validate", size), &bytes, |b, bytes| {
            b.iter(|| validate_document(black_box(bytes)));
        });
        group.bench_with_input(BenchmarkId::new("encode", size), &document, |b, document| {
            b.iter(|| black_box(document).to_vec());
        });
    }
}

criterion_group! { name = benches; config = support::criterion(); targets = decode }
criterion_main!(benches);
