//! Tables of cases, one file per family: an expression and its value for one document, or its error code.

mod accumulators;
mod arithmetic;
mod arrays;
mod edges;
mod every_operator;
mod forms;
mod functions;
mod in_place;
mod limits;
mod objects;
mod parsing;
mod random;
mod sets;

use bson::{Bson, DateTime, Decimal128, Document, bson, doc};

use super::*;
use crate::compare::identical;

fn dec(text: &str) -> Bson {
    Bson::Decimal128(text.parse::<Decimal128>().unwrap())
}

fn date(millis: i64) -> Bson {
    DateTime::from_millis(millis).into()
}

fn document() -> Document {
    doc! {
        "int": 7, "long": 7i64, "double": 2.5, "decimal": dec("2.50"), "text": "x", "null": null, "date": date(1000),
        "array": [3, 1, 2], "docs": [{"n": 1}, 5, {"n": 2}, {}, [{"n": 3}]],
        "object": {"x": 1, "y.z": 2, "$w": 3}, "yes": true, "no": false,
    }
}

fn variables() -> Variables {
    Variables::new(DateTime::from_millis(7), 1).with("v", Some(bson!({"w": 3})))
}

/// The value, undefined if it is missing, or the error code.
fn evaluate(expression: &Bson) -> Result<Bson, i32> {
    let variables = variables();
    Expression::parse(expression, &variables)
        .and_then(|expression| expression.evaluate(&document(), &variables))
        .map(|value| value.unwrap_or(Bson::Undefined))
        .map_err(|error| error.code)
}

/// Checks values bit by bit, including types.
fn check(cases: impl IntoIterator<Item = (Bson, Bson)>) {
    for (expression, expected) in cases {
        in_place::agrees(&expression, &document(), &variables());
        match evaluate(&expression) {
            Ok(value) => assert!(identical(&value, &expected), "{expression} is {value:?}, not {expected:?}"),
            Err(code) => panic!("{expression} fails with {code}"),
        }
    }
}

/// Checks errors, during parsing or evaluation.
fn check_errors(cases: impl IntoIterator<Item = (Bson, i32)>) {
    for (expression, code) in cases {
        assert_eq!(evaluate(&expression), Err(code), "{expression}");
    }
}
