//! `$arrayToObject`, `$concatArrays`, `$objectToArray`, `$range`, `$reverseArray`, `$size`.

use std::borrow::Cow;

use bson::{Bson, Document};

use super::{Arguments, MeteredOperator, Value, elements::collect};
use crate::{
    DocumentError,
    compare::type_name,
    expression::{
        meter::Meter,
        value::{array, int32, is_nullish, null, number, type_of},
    },
};

/// The operators of this family.
pub(super) const OPERATORS: &[MeteredOperator] = &[
    MeteredOperator { name: "$arrayToObject", arguments: Arguments::Listed(1, 1), apply: array_to_object },
    MeteredOperator {
        name: "$concatArrays",
        arguments: Arguments::Listed(0, usize::MAX),
        apply: concatenate,
    },
    MeteredOperator { name: "$objectToArray", arguments: Arguments::Listed(1, 1), apply: object_to_array },
    MeteredOperator { name: "$range", arguments: Arguments::Listed(2, 3), apply: range },
    MeteredOperator {
        name: "$reverseArray",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| {
            let elements = array(values[0].take(), |found| {
                DocumentError::location(
                    34435,
                    format!("The argument to $reverseArray must be an array, but was of type: {found}"),
                )
            })?;
            elements.map_or(Ok(null()), |elements| collect(elements.rev(), meter))
        },
    },
    MeteredOperator {
        name: "$size",
        arguments: Arguments::Listed(1, 1),
        apply: |values, _| match values[0].as_deref() {
            // A document has fewer than 2^31 elements, and an expression has no memory for more.
            Some(Bson::Array(elements)) => Ok(Some(Cow::Owned(Bson::Int32(elements.len() as i32)))),
            _ => Err(DocumentError::location(
                17124,
                format!("The argument to $size must be an array, but was of type: {}", type_of(&values[0])),
            )),
        },
    },
];

fn concatenate<'v>(values: &mut [Value<'v>], meter: &Meter) -> Result<Value<'v>, DocumentError> {
    let mut all = Vec::new();
    for value in values {
        let elements = array(value.take(), |found| {
            DocumentError::location(28664, format!("$concatArrays only supports arrays, not {found}"))
        })?;
        let Some(elements) = elements else { return Ok(null()) };
        all.reserve(elements.len());
        for element in elements {
            all.push(meter.own(element)?);
        }
    }
    Ok(Some(Cow::Owned(Bson::Array(all))))
}

fn range<'v>(values: &mut [Value<'v>], meter: &Meter) -> Result<Value<'v>, DocumentError> {
    let whole = |index: usize, role: &str, codes: [i32; 2]| match values.get(index) {
        None => Ok(1),
        Some(value) if number(value).is_none() => Err(DocumentError::location(
            codes[0],
            format!("$range requires a numeric {role} value, found value of type: {}", type_of(value)),
        )),
        Some(value) => int32(value).map(i64::from).ok_or_else(|| {
            DocumentError::location(
                codes[1],
                format!("$range requires a {role} value that can be represented as a 32-bit integer"),
            )
        }),
    };
    let start = whole(0, "starting", [34443, 34444])?;
    let end = whole(1, "ending", [34445, 34446])?;
    let step = whole(2, "step", [34447, 34448])?;
    if step == 0 {
        return Err(DocumentError::location(34449, "$range requires a non-zero step value"));
    }
    let distance = if step > 0 { end - start } else { start - end };
    let count = if distance > 0 { (distance as u64).div_ceil(step.unsigned_abs()) } else { 0 };
    meter.check_room(count as usize)?;
    // All are between two int32s.
    let numbers = (0..count as i64).map(|index| Bson::Int32((start + index * step) as i32));
    Ok(Some(Cow::Owned(Bson::Array(numbers.collect()))))
}

fn object_to_array<'v>(values: &mut [Value<'v>], meter: &Meter) -> Result<Value<'v>, DocumentError> {
    let pair = |name: String, value: Bson| {
        let fields = [("k".to_owned(), Bson::String(name)), ("v".to_owned(), value)];
        Bson::Document(fields.into_iter().collect())
    };
    let pairs = match values[0].take() {
        Some(value) if matches!(*value, Bson::Document(_)) => match meter.own(value)? {
            Bson::Document(document) => document.into_iter().map(|(name, value)| pair(name, value)).collect(),
            _ => Vec::new(),
        },
        value if is_nullish(&value) => return Ok(null()),
        value => {
            return Err(DocumentError::location(
                40390,
                format!("$objectToArray requires a document input, found: {}", type_of(&value)),
            ));
        }
    };
    Ok(Some(Cow::Owned(Bson::Array(pairs))))
}

fn array_to_object<'v>(values: &mut [Value<'v>], meter: &Meter) -> Result<Value<'v>, DocumentError> {
    let elements = array(values[0].take(), |found| {
        DocumentError::location(40386, format!("$arrayToObject requires an array input, found: {found}"))
    })?;
    let Some(elements) = elements else { return Ok(null()) };
    let mut document = Document::new();
    let mut pairs: Option<bool> = None;
    for element in elements {
        // The first element determines the form of all.
        let has_pairs = match (&*element, pairs) {
            (Bson::Array(_), None | Some(true)) => true,
            (Bson::Document(_), None | Some(false)) => false,
            (other, expected) => {
                let code = expected.map_or(40398, |pairs| if pairs { 40396 } else { 40391 });
                return Err(DocumentError::location(
                    code,
                    format!(
                        "$arrayToObject requires either [key, value] arrays or {{k: .., v: ..}} objects, all of one \
                         form; found: {}",
                        type_name(other)
                    ),
                ));
            }
        };
        pairs = Some(has_pairs);
        let (name, value) = match meter.own(element)? {
            Bson::Array(pair) => from_pair(pair)?,
            Bson::Document(fields) => from_fields(fields)?,
            _ => continue,
        };
        document.insert(name, value);
    }
    Ok(Some(Cow::Owned(Bson::Document(document))))
}

/// A field from `[key, value]`.
fn from_pair(pair: Vec<Bson>) -> Result<(String, Bson), DocumentError> {
    let [key, value] = <[Bson; 2]>::try_from(pair).map_err(|_| {
        DocumentError::location(
            40397,
            "$arrayToObject requires arrays with a key and a value, but one does not have 2 elements",
        )
    })?;
    Ok((key_name(key, 40395, 4_940_400)?, value))
}

/// A field from `{k: key, v: value}`.
fn from_fields(mut fields: Document) -> Result<(String, Bson), DocumentError> {
    if fields.len() != 2 {
        return Err(DocumentError::location(
            40392,
            "$arrayToObject requires objects with the keys 'k' and 'v' alone, but one has more or fewer",
        ));
    }
    match (fields.remove("k"), fields.remove("v")) {
        (Some(key), Some(value)) => Ok((key_name(key, 40394, 4_940_401)?, value)),
        _ => Err(DocumentError::location(
            40393,
            "$arrayToObject requires an object with keys 'k' and 'v'; one of them is missing",
        )),
    }
}

fn key_name(key: Bson, not_a_string: i32, with_zero: i32) -> Result<String, DocumentError> {
    match key {
        Bson::String(name) if name.contains('\0') => {
            Err(DocumentError::location(with_zero, "Key field cannot contain an embedded null byte"))
        }
        Bson::String(name) => Ok(name),
        other => Err(DocumentError::location(
            not_a_string,
            format!("$arrayToObject requires keys of type string. Found key type: {}", type_name(&other)),
        )),
    }
}
