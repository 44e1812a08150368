//! Expressions: parsed once per command, evaluated for every document.

mod support;

use std::hint::black_box;

use bson::{Bson, bson};
use coffer_document::{Expression, Variables};
use criterion::{BenchmarkId, Criterion, criterion_group, criterion_main};
use support::{SIZES, document};

/// Typical expressions of projections, stages and `$expr`. In documents of 100 bytes most paths don't exist.
fn expressions() -> Vec<(&'static str, Bson)> {
    let price = bson!({"$multiply": ["$$this.price", "$$this.quantity"]});
    vec![
        ("path", bson!("$address.city")),
        ("arithmetic", bson!({"$multiply": [{"$add": ["$count", 1]}, "$score"]})),
        ("condition", bson!({"$cond": [{"$gte": ["$count", 10]}, "many", "few"]})),
        (
            "object",
            bson!({"name": "$name", "where": "$address", "tags": {"$size": {"$ifNull": ["$tags", []]}}}),
        ),
        ("sum_of_path", bson!({"$sum": "$items.price"})),
        (
            "filter",
            bson!({"$size": {"$ifNull": [
                {"$filter": {"input": "$items", "cond": {"$gt": ["$$this.quantity", 5]}}}, [],
            ]}}),
        ),
        ("map", bson!({"$map": {"input": "$items", "in": price.clone()}})),
        (
            "reduce",
            bson!({"$reduce": {"input": "$items", "initialValue": 0, "in": {"$add": ["$$value", price]}}}),
        ),
        ("merge", bson!({"$mergeObjects": ["$$ROOT", {"more": 1}]})),
    ]
}

fn parse(c: &mut Criterion) {
    let variables = Variables::default();
    let mut group = c.benchmark_group("expression_parse");
    for (name, expression) in expressions() {
        group.bench_with_input(name, &expression, |b, expression| {
            b.iter(|| Expression::parse(black_box(expression), &variables));
        });
    }
}

fn evaluate(c: &mut Criterion) {
    let variables = Variables::default();
    let mut group = c.benchmark_group("expression_evaluate");
    for (name, expression) in expressions() {
        let expression = Expression::parse(&expression, &variables).expect("an expression");
        for size in SIZES {
            let document = document(1, size);
            group.bench_with_input(BenchmarkId::new(name, size), &document, |b, document| {
                b.iter(|| expression.evaluate(black_box(document), &variables));
            });
        }
    }
}

criterion_group! { name = benches; config = support::criterion(); targets = parse, evaluate }
criterion_main!(benches);
