//! Projections, applied to each document of a find.

mod support;

use std::hint::black_box;

use bson::doc;
use coffer_document::Projection;
use criterion::{BenchmarkId, Criterion, criterion_group, criterion_main};
use support::{SIZES, document};

fn apply(c: &mut Criterion) {
    let mut group = c.benchmark_group("projection");
    for (name, projection) in [
        ("include", doc! {"name": 1, "count": 1}),
        ("include_in_array", doc! {"items.sku": 1}),
        ("exclude", doc! {"text": 0, "items.price": 0}),
    ] {
        let projection = Projection::parse(&projection).expect("a projection");
        for size in SIZES {
            let document = document(1, size);
            group.bench_with_input(BenchmarkId::new(name, size), &document, |b, document| {
                b.iter(|| projection.apply(black_box(document)));
            });
        }
    }
}

criterion_group! { name = benches; config = support::criterion(); targets = apply }
criterion_main!(benches);
