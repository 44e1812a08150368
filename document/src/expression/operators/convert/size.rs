//! `$binarySize`, `$bsonSize`.

use bson::Bson;

use super::{Arguments, Operator, argument, is_null};
use crate::{DocumentError, compare::type_name};

/// The operators of this family.
pub(in super::super) const OPERATORS: &[Operator] = &[
    Operator {
        name: "$binarySize",
        arguments: Arguments::Listed(1, 1),
        apply: |values, _| match argument(values, 0) {
            Bson::String(text) => Ok(Some(Bson::Int32(text.len() as i32))),
            Bson::Binary(binary) => Ok(Some(Bson::Int32(binary.bytes.len() as i32))),
            value if is_null(value) => Ok(Some(Bson::Null)),
            other => Err(DocumentError::location(
                51276,
                format!("$binarySize requires a string or BinData argument, found: {}", type_name(other)),
            )),
        },
    },
    Operator {
        name: "$bsonSize",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| match argument(values, 0) {
            Bson::Document(document) => Ok(Some(Bson::Int32(meter.limits.measure(document)? as i32))),
            value if is_null(value) => Ok(Some(Bson::Null)),
            other => Err(DocumentError::location(
                31393,
                format!("$bsonSize requires a document input, found: {}", type_name(other)),
            )),
        },
    },
];
