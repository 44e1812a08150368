use std::iter;

use coffer_testkit::seeded;
use rand::{RngExt, seq::IndexedRandom};

use super::*;
use crate::{
    expression::operators::{self, Arguments},
    testing::{random_document, random_value},
};

#[test]
fn chance_follows_from_seed_and_document() {
    let rand = bson!({"$rand": {}});
    let draw = |seed: u64, document: &Document| {
        let variables = Variables::new(DateTime::from_millis(0), seed);
        let both = Expression::parse(&bson!([rand.clone(), rand.clone()]), &variables).unwrap();
        let again = Expression::parse(&rand, &variables).unwrap();
        let mut numbers = vec![again.evaluate(document, &variables).unwrap().unwrap().as_f64().unwrap()];
        if let Some(Bson::Array(both)) = both.evaluate(document, &variables).unwrap() {
            numbers.extend(both.iter().filter_map(Bson::as_f64));
        }
        numbers
    };
    let mut all = Vec::new();
    for seed in 0..20 {
        for id in 0..20 {
            let numbers = draw(seed, &doc! {"_id": id});
            assert_eq!(numbers, draw(seed, &doc! {"_id": id}), "the same on every member");
            all.extend(numbers);
        }
    }
    let mean = all.iter().sum::<f64>() / all.len() as f64;
    assert!(all.iter().all(|number| (0.0..1.0).contains(number)) && (0.45..0.55).contains(&mean), "{mean}");
    all.sort_by(f64::total_cmp);
    all.dedup();
    assert_eq!(all.len(), 20 * 20 * 3);
    check_errors([(bson!({"$rand": 1}), 10065)]);
}

/// A random expression, with suitable and unsuitable literals.
pub(super) fn random_expression(
    random: &mut impl RngExt,
    operators: &[(&str, Arguments)],
    depth: usize,
) -> Bson {
    if depth == 0 || random.random_range(0..4) == 0 {
        let paths = ["$a", "$b", "$c.a", "$$ROOT", "$$CURRENT.b", "$$this", "$a.b.c"];
        let texts = [
            "day",
            "2024-02-29T23:59:59.999Z",
            "Europe/Berlin",
            "%Y-%m",
            "-12.5e3",
            "\u{df}a\u{1F600}",
            "a*",
        ];
        return match random.random_range(0..6) {
            0 => bson!({"$literal": random_value(random, 2)}),
            1 => (*texts.choose(random).unwrap()).into(),
            2 => date(random.random_range(-1 << 42..1 << 42)),
            3 => bson!([random.random_range(-3..4), 2.5, "x", 2i64]),
            4 => Bson::Int32(random.random_range(-3..4)),
            _ => (*paths.choose(random).unwrap()).into(),
        };
    }
    let mut inner = || random_expression(random, operators, depth - 1);
    let a = inner();
    let b = inner();
    let c = inner();
    match random.random_range(0..30) {
        0 => bson!({"$map": {"input": a, "in": b}}),
        1 => bson!({"$filter": {"input": a, "cond": b, "limit": c}}),
        2 => bson!({"$reduce": {"input": a, "initialValue": b, "in": c}}),
        3 => bson!({"$let": {"vars": {"this": a, "CURRENT": b}, "in": c}}),
        4 => bson!({"$switch": {"branches": [{"case": a, "then": b}], "default": c}}),
        5 => bson!({"$zip": {"inputs": [a, b], "useLongestLength": true, "defaults": [c, 1]}}),
        6 => bson!({"$sortArray": {"input": a, "sortBy": {"a": 1, "b": -1}}}),
        7 => bson!({"$setField": {"field": "a", "input": a, "value": b}}),
        8 => bson!({"$cond": [a, b, c]}),
        9 => bson!({"$ifNull": [a, b, c]}),
        10 => bson!({"$and": [a, {"$or": [b, c]}]}),
        11 => bson!({"x": a, "y": [b, c]}),
        _ => {
            let (name, arguments) = operators.choose(random).unwrap();
            let given = [a, b, c].into_iter();
            let argument: Bson = match arguments {
                Arguments::Listed(least, most) => {
                    let length = random.random_range(*least..=3.max(*least)).min(*most);
                    Bson::Array(given.chain(iter::repeat(1.into())).take(length).collect())
                }
                Arguments::Form(form) => {
                    let names = form.names.iter().map(|name| (*name).to_owned());
                    Bson::Document(names.zip(given.chain(iter::repeat("day".into()))).collect())
                }
            };
            Bson::Document([((*name).to_owned(), argument)].into_iter().collect())
        }
    }
}

/// For any expression and document: no panic, and the same bits twice.
#[test]
fn random_expressions_are_evaluated_alike() {
    let mut random = seeded();
    let operators = operators::all();
    let mut values = 0;
    let mut errors = 0;
    for _ in 0..20_000 {
        let expression = random_expression(&mut random, &operators, 3);
        let document = random_document(&mut random, 3);
        let evaluate = || {
            let variables =
                Variables::new(DateTime::from_millis(1), 2).with("this", Some(bson!([1, 2.5, "x"])));
            let value = Expression::parse(&expression, &variables)?.evaluate(&document, &variables)?;
            Ok::<_, DocumentError>(value.unwrap_or(Bson::Undefined))
        };
        match (evaluate(), evaluate()) {
            (Ok(first), Ok(second)) => {
                assert!(identical(&first, &second), "{expression} of {document}");
                values += 1;
            }
            (first, second) => {
                assert_eq!(first.err(), second.err(), "{expression} of {document}");
                errors += 1;
            }
        }
    }
    assert!(values > 1000 && errors > 1000, "{values} values and {errors} errors test something");
}
