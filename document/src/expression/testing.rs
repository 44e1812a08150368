//! Tables of expressions and their values, for tests of operators.

use bson::{Bson, DateTime, Document, doc};

use super::{Expression, Variables, environment::Environment, meter::Meter};
use crate::ErrorCode;
use crate::compare::identical;

/// Compares the values of expressions bit by bit, or their error codes. A missing value is undefined here. `$none` is a
/// missing field, `$null` is null.
pub(super) fn check(cases: impl IntoIterator<Item = (Bson, Result<Bson, i32>)>) {
    let document = doc! {"null": null, "undefined": Bson::Undefined, "text": "text", "number": 5};
    let variables = Variables::default();
    for (expression, expected) in cases {
        let value = Expression::parse(&expression, &variables)
            .and_then(|expression| expression.evaluate(&document, &variables));
        let is_expected = match (&value, &expected) {
            (Ok(value), Ok(expected)) => identical(value.as_ref().unwrap_or(&Bson::Undefined), expected),
            (Err(error), Err(code)) => error.code == *code,
            _ => false,
        };
        let value = value.map_err(|error| (error.code, error.message));
        assert!(is_expected, "{expression}\n gives {value:?}\n not   {expected:?}");
    }
}

/// A date from ISO 8601.
pub(super) fn date(text: &str) -> Bson {
    DateTime::parse_rfc3339_str(text).unwrap().into()
}

/// The number of steps to evaluate an expression for `document`.
pub(super) fn steps(expression: &Bson, document: &Document) -> usize {
    let variables = Variables::default();
    let expression = Expression::parse(expression, &variables).unwrap();
    let is_enough = |steps: usize| {
        let meter = Meter::with_limits(usize::MAX, steps, &variables);
        let value = expression.root.evaluate(&Environment::new(document, &variables, &meter));
        match value.map_err(|error| error.code) {
            Ok(_) => true,
            Err(code) if code == ErrorCode::MaxTimeMSExpired => false,
            Err(code) => panic!("it fails with {code}"),
        }
    };
    // Between an insufficient and a sufficient number of steps.
    let mut less = 0;
    let mut enough = 1 << 30;
    while enough - less > 1 {
        let middle = less + (enough - less) / 2;
        if is_enough(middle) { enough = middle } else { less = middle }
    }
    enough
}
