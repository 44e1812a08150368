//! Random filters that often contain `_id`.

use bson::{Bson, Document, bson, doc};
use rand::{RngExt, seq::IndexedRandom};

use super::values::{name, random_value};

/// A filter whose operands come from `pool`, so that it has a chance to match, nested up to `depth` levels.
pub(crate) fn random_filter(random: &mut impl RngExt, pool: &[Bson], depth: usize) -> Document {
    if depth > 0 && random.random_range(0..3) == 0 {
        let operator = *["$and", "$or", "$nor"].choose(random).unwrap();
        let count = random.random_range(1..4);
        let parts: Vec<Bson> =
            (0..count).map(|_| Bson::Document(random_filter(random, pool, depth - 1))).collect();
        return doc! { operator: parts };
    }
    let mut filter = Document::new();
    for _ in 0..random.random_range(1..3) {
        let path = match random.random_range(0..6) {
            0..4 => "_id".to_owned(),
            4 => name(random).to_owned(),
            _ => format!("{}.{}", name(random), name(random)),
        };
        filter.insert(path, random_condition(random, pool, depth));
    }
    filter
}

/// Operators for a field, with `$elemMatch` and `$not` nested up to `depth` levels.
pub(crate) fn random_condition(random: &mut impl RngExt, pool: &[Bson], depth: usize) -> Document {
    let mut operators = Document::new();
    for _ in 0..random.random_range(1..3) {
        let operator = *OPERATORS[..OPERATORS.len() - if depth == 0 { 3 } else { 0 }].choose(random).unwrap();
        operators.insert(operator, argument(random, pool, operator, depth));
    }
    operators
}

/// The operators on fields; the last three contain others.
const OPERATORS: &[&str] = &[
    "$eq",
    "$eq",
    "$ne",
    "$gt",
    "$gte",
    "$lt",
    "$lte",
    "$in",
    "$in",
    "$nin",
    "$exists",
    "$all",
    "$size",
    "$type",
    "$regex",
    "$mod",
    "$bitsAllSet",
    "$bitsAnySet",
    "$bitsAllClear",
    "$bitsAnyClear",
    "$not",
    "$elemMatch",
    "$elemMatch",
];

fn argument(random: &mut impl RngExt, pool: &[Bson], operator: &str, depth: usize) -> Bson {
    match operator {
        "$in" | "$nin" | "$all" => {
            Bson::Array((0..random.random_range(0..4)).map(|_| operand(random, pool)).collect())
        }
        "$exists" => Bson::Boolean(random.random()),
        "$size" => Bson::Int32(random.random_range(0..4)),
        "$type" => {
            (*["number", "string", "object", "array", "null", "bool", "int"].choose(random).unwrap()).into()
        }
        "$regex" => (*["^a", "b$", "^ab?", ".", "^\\x01", "(a)\\1"].choose(random).unwrap()).into(),
        "$mod" => bson!([random.random_range(1..4), random.random_range(-1..2)]),
        "$not" => random_condition(random, pool, depth - 1).into(),
        "$elemMatch" if random.random() => random_condition(random, pool, depth - 1).into(),
        "$elemMatch" => doc! { name(random): random_condition(random, pool, depth - 1) }.into(),
        _ if !operator.starts_with("$bits") => operand(random, pool),
        _ if random.random() => bson!([random.random_range(0..3), random.random_range(0..70)]),
        _ => Bson::Int32(random.random_range(0..4)),
    }
}

/// A valid operand: neither a regular expression nor undefined.
fn operand(random: &mut impl RngExt, pool: &[Bson]) -> Bson {
    loop {
        let value = if random.random_range(0..4) > 0 {
            pool.choose(random).unwrap().clone()
        } else {
            random_value(random, 1)
        };
        if !matches!(value, Bson::RegularExpression(_) | Bson::Undefined) {
            return value;
        }
    }
}
