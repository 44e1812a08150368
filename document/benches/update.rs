//! Updates applied to a decoded document.

mod support;

use std::hint::black_box;

use bson::{Document, doc};
use coffer_document::{Filter, Update};
use criterion::{BenchmarkId, Criterion, criterion_group, criterion_main};
use support::{SIZES, document};

fn updates(size: usize) -> Vec<(&'static str, Document)> {
    let mut replacement = document(2, size);
    replacement.remove("_id");
    vec![
        ("inc", doc! {"$inc": {"count": 1}}),
        (
            "set_and_unset",
            doc! {"$set": {"name": "another", "address.zip": "79100", "seen.first": true}, "$unset": {"active": ""}},
        ),
        ("push", doc! {"$push": {"tags": "white"}}),
        ("unchanged", doc! {"$set": {"count": 1, "active": false}}),
        ("replace", replacement),
    ]
}

fn parse(c: &mut Criterion) {
    let mut group = c.benchmark_group("update_parse");
    for (name, update) in updates(1 << 10) {
        group.bench_with_input(name, &update, |b, update| b.iter(|| Update::parse(black_box(update))));
    }
}

fn apply(c: &mut Criterion) {
    let mut group = c.benchmark_group("update_apply");
    let filter = Filter::parse(&doc! {}).expect("a filter");
    for size in SIZES {
        let document = document(1, size);
        for (name, update) in updates(size) {
            let update = Update::parse(&update).expect("an update");
            update.apply(&document, &filter).expect("it fits the document");
            group.bench_with_input(BenchmarkId::new(name, size), &document, |b, document| {
                b.iter(|| update.apply(black_box(document), &filter));
            });
        }
    }
}

criterion_group! { name = benches; config = support::criterion(); targets = parse, apply }
criterion_main!(benches);
