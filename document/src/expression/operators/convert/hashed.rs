//! `$toHashedIndexKey`: the number that MongoDB's hashed indexes have for a value.

use bson::{Bson, doc};
use md5::{Digest, Md5};

use super::{Arguments, Operator, argument};
use crate::{DocumentError, number::Number, work};

/// The operators of this family.
pub(in super::super) const OPERATORS: &[Operator] = &[Operator {
    name: "$toHashedIndexKey",
    arguments: Arguments::Listed(1, 1),
    apply: |values, _| {
        let mut hash = Md5::new_with_prefix([0; 4]);
        add(&mut hash, None, argument(values, 0))?;
        Ok(hash.finalize().first_chunk().map(|bytes| Bson::Int64(i64::from_le_bytes(*bytes))))
    },
}];

fn add(hash: &mut Md5, name: Option<&str>, value: &Bson) -> Result<(), DocumentError> {
    work::spend(1)?;
    hash.update(rank(value).to_le_bytes());
    if let Some(name) = name {
        hash.update([name.as_bytes(), &[0]].concat());
    }
    match (value, Number::of(value)) {
        (Bson::Document(fields), _) => {
            fields.iter().try_for_each(|(name, field)| add(hash, Some(name), field))?;
            hash.update([0; 4]);
        }
        (Bson::Array(elements), _) => {
            elements
                .iter()
                .enumerate()
                .try_for_each(|(at, element)| add(hash, Some(&at.to_string()), element))?;
            hash.update([0; 4]);
        }
        (_, Some(number)) => {
            let round = if let Bson::Decimal128(_) = value { f64::round_ties_even } else { f64::trunc };
            hash.update(
                number.to_integer().unwrap_or_else(|| round(number.to_double()) as i64).to_le_bytes(),
            );
        }
        _ => {
            let bytes = doc! { "": value }
                .to_vec()
                .map_err(|_| DocumentError::invalid_bson("the value can't be encoded"))?;
            work::spend(bytes.len() / 64)?;
            // Without the document around it.
            hash.update(&bytes[6..bytes.len() - 1]);
        }
    }
    Ok(())
}

/// Types that compare with each other have one.
fn rank(value: &Bson) -> i32 {
    match value {
        Bson::MinKey => -1,
        Bson::Undefined => 0,
        Bson::Null => 5,
        Bson::Int32(_) | Bson::Int64(_) | Bson::Double(_) | Bson::Decimal128(_) => 10,
        Bson::String(_) | Bson::Symbol(_) => 15,
        Bson::Document(_) => 20,
        Bson::Array(_) => 25,
        Bson::Binary(_) => 30,
        Bson::ObjectId(_) => 35,
        Bson::Boolean(_) => 40,
        Bson::DateTime(_) => 45,
        Bson::Timestamp(_) => 47,
        Bson::RegularExpression(_) => 50,
        Bson::DbPointer(_) => 55,
        Bson::JavaScriptCode(_) => 60,
        Bson::JavaScriptCodeWithScope(_) => 65,
        Bson::MaxKey => 127,
    }
}
