//! Sliding windows compared with windows that are recomputed for each row.

use std::collections::VecDeque;

use bson::{Bson, Document, bson, doc};
use coffer_testkit::seeded;
use rand::{RngExt, seq::IndexedRandom};

use super::{function::Gather, gathered::Gathered};
use crate::{Variables, accumulator::Accumulator, compare::identical, raw::Row};

/// All kinds of accumulators over `v`. Ranking ones return the number `i` of a row, which identifies it among equal
/// ones.
fn accumulators() -> Vec<Bson> {
    let mut all: Vec<Bson> = ["$sum", "$avg", "$stdDevPop", "$stdDevSamp", "$min", "$max", "$first", "$last"]
        .into_iter()
        .chain(["$push", "$addToSet"])
        .map(|operator| bson!({operator: "$v"}))
        .collect();
    for n in [1, 2, 5] {
        let many = ["$firstN", "$lastN", "$minN", "$maxN"];
        all.extend(many.map(|operator| bson!({operator: {"input": "$v", "n": n}})));
        let ranked = ["$topN", "$bottomN"];
        all.extend(ranked.map(|operator| bson!({operator: {"output": "$i", "sortBy": {"v": 1}, "n": n}})));
    }
    all.extend(["$top", "$bottom"].map(|operator| bson!({operator: {"output": "$i", "sortBy": {"v": -1}}})));
    all.push(bson!({"$count": {}}));
    all.push(bson!({"$median": {"input": "$v", "method": "approximate"}}));
    all.push(bson!({"$percentile": {"input": "$v", "p": [0, 0.3, 0.5, 0.9, 1], "method": "approximate"}}));
    all
}

fn gather(accumulator: &Bson, variables: &Variables) -> Gather {
    let (operator, argument) = accumulator.as_document().unwrap().iter().next().unwrap();
    Gather::Accumulator(Accumulator::parse(operator, argument, variables).unwrap())
}

/// Whether two results are equal; deviations only approximately.
fn same(a: &Bson, b: &Bson) -> bool {
    match (a, b) {
        (Bson::Double(a), Bson::Double(b)) if a.is_finite() => (a - b).abs() < 1e-6 * a.abs().max(1.0),
        _ => identical(a, b),
    }
}

#[test]
fn moving_gives_what_gathering_anew_gives() {
    let mut random = seeded();
    let variables = Variables::default();
    // Many are equal; their types show which one was returned.
    let pool = [
        bson!(1),
        bson!(1i64),
        bson!(1.0),
        bson!(2),
        bson!(2.0),
        bson!(-3.5),
        Bson::Decimal128("0.25".parse().unwrap()),
        Bson::Decimal128("1E+40".parse().unwrap()),
        bson!("a"),
        Bson::Symbol("a".to_owned()),
        bson!(null),
        bson!([1]),
        bson!({"a": 1}),
        bson!(f64::NAN),
        bson!(f64::INFINITY),
        bson!(f64::NEG_INFINITY),
    ];
    for accumulator in accumulators() {
        let gather = gather(&accumulator, &variables);
        for round in 0..20 {
            let values = &pool[..if round % 2 == 0 { 6 } else { pool.len() }];
            let mut moving = Gathered::new(&gather, true, &variables).unwrap();
            let empty = moving.held();
            let mut rows: VecDeque<Document> = VecDeque::new();
            for i in 0..100 {
                let mut row = doc! {"i": i};
                if random.random_range(0..10) > 0 {
                    row.insert("v", values.choose(&mut random).unwrap().clone());
                }
                moving
                    .add(gather.input(&Row::new(&row.to_vec().unwrap(), &variables), &Bson::Null).unwrap())
                    .unwrap();
                rows.push_back(row);
                let leave = *[0, 0, 1, 1, 2, rows.len()].choose(&mut random).unwrap();
                for _ in 0..leave.min(rows.len()) {
                    rows.pop_front();
                    moving.remove_first();
                }
                moving.restore(&gather, &variables).unwrap();
                let mut anew = Gathered::new(&gather, false, &variables).unwrap();
                for row in &rows {
                    anew.add(
                        gather.input(&Row::new(&row.to_vec().unwrap(), &variables), &Bson::Null).unwrap(),
                    )
                    .unwrap();
                }
                let moving = moving.value().unwrap();
                let anew = anew.value().unwrap();
                assert!(same(&moving, &anew), "{accumulator} over {rows:?}: {moving}, not {anew}");
            }
            while moving.first().is_some() {
                moving.remove_first();
            }
            if let Gathered::Sliding(..) = moving {
                assert_eq!(moving.held(), empty, "{accumulator} holds on to what is gone");
            }
        }
    }
}

/// If the cost of a row grew with the window, this would take many minutes.
#[test]
fn wide_windows_cost_no_more_than_narrow_ones() {
    let variables = Variables::default();
    let width = 5_000;
    // Rising and falling values are the worst case for minimum or maximum.
    let values: [fn(i32) -> Bson; 4] = [
        |i| i.into(),
        |i| (-i).into(),
        |i| (i % 7).into(),
        |i| if i % 2 == 0 { f64::NAN } else { 1.0 }.into(),
    ];
    for accumulator in accumulators() {
        // These return the whole window.
        if ["$push", "$addToSet"]
            .iter()
            .any(|operator| accumulator.as_document().unwrap().contains_key(*operator))
        {
            continue;
        }
        let gather = gather(&accumulator, &variables);
        for value in values {
            let mut moving = Gathered::new(&gather, true, &variables).unwrap();
            for i in 0..2 * width {
                let row = doc! {"i": i, "v": value(i)};
                moving
                    .add(gather.input(&Row::new(&row.to_vec().unwrap(), &variables), &Bson::Null).unwrap())
                    .unwrap();
                if i >= width {
                    moving.remove_first();
                }
                moving.restore(&gather, &variables).unwrap();
                moving.value().unwrap();
            }
        }
    }
}
