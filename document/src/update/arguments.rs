//! The arguments of the operators.

use std::cell::Cell;

use bson::{Bson, DateTime, Document, Timestamp};

use super::{
    add_to_set::AddToSet, arithmetic::Arithmetic, bits::Bits, change::Change, modifier::Modifier, pull::Pull,
    push::Push,
};
use crate::{DocumentError, Variables, compare::type_name, decode::value_length, number::Number};

/// All operators, to recognize those without fields.
pub(super) const OPERATORS: &[&str] = &[
    "$set",
    "$unset",
    "$inc",
    "$mul",
    "$min",
    "$max",
    "$rename",
    "$setOnInsert",
    "$currentDate",
    "$push",
    "$addToSet",
    "$pop",
    "$pull",
    "$pullAll",
    "$bit",
];

/// Rejects an unknown operator.
pub(super) fn check_known(operator: &str) -> Result<(), DocumentError> {
    if OPERATORS.contains(&operator) { Ok(()) } else { Err(unknown(operator)) }
}

fn unknown(operator: &str) -> DocumentError {
    DocumentError::failed_to_parse(format!(
        "Unknown modifier: {operator}. Expected a valid update modifier or pipeline-style update specified as an array"
    ))
}

/// Parses `operator`, any except `$rename`, with `argument` at `path`. `patterns` counts the regular expressions of the
/// whole update.
///
/// # Errors
///
/// `FailedToParse` for an unknown operator, others for an invalid argument.
pub(super) fn change(
    operator: &str,
    path: &str,
    argument: &Bson,
    variables: &Variables,
    patterns: &Cell<usize>,
) -> Result<Change, DocumentError> {
    let modifier = match operator {
        "$unset" => return Ok(Change::Unset),
        "$setOnInsert" => return Ok(Change::SetOnInsert(crate::memory::copy(argument)?)),
        "$set" => Modifier::Set(crate::memory::copy(argument)?),
        "$inc" => Modifier::Arithmetic(Arithmetic::add(path, argument)?, variables.rules()),
        "$mul" => Modifier::Arithmetic(Arithmetic::multiply(path, argument)?, variables.rules()),
        "$min" => Modifier::Least(argument.clone(), variables.collation().clone()),
        "$max" => Modifier::Greatest(argument.clone(), variables.collation().clone()),
        "$currentDate" => Modifier::Set(current_date(path, argument, variables.current_date())?),
        "$push" => Modifier::Push(Push::parse(argument, variables.collation())?),
        "$addToSet" => Modifier::AddToSet(AddToSet::parse(argument, variables.collation())?),
        "$pop" => pop(path, argument)?,
        "$pull" => Modifier::Pull(Pull::parse(argument, variables, patterns)?),
        "$pullAll" => Modifier::Pull(Pull::parse_all(argument, variables.collation())?),
        "$bit" => Modifier::Bits(Bits::parse(path, argument)?),
        _ => return Err(unknown(operator)),
    };
    let growth = match modifier {
        Modifier::PopFirst | Modifier::PopLast | Modifier::Pull(_) => 0,
        // None adds more than its argument.
        _ => value_length(argument)?,
    };
    Ok(Change::Modify { modifier, growth })
}

fn pop(path: &str, argument: &Bson) -> Result<Modifier, DocumentError> {
    let Some(number) = Number::of(argument) else {
        return Err(DocumentError::failed_to_parse(format!(
            "Expected a number in: '{path}', but found type {}",
            type_name(argument)
        )));
    };
    match number.to_integer() {
        Some(1) => Ok(Modifier::PopLast),
        Some(-1) => Ok(Modifier::PopFirst),
        _ => Err(DocumentError::failed_to_parse(format!("$pop expects 1 or -1 for '{path}'"))),
    }
}

/// The time of the command, in the requested type.
fn current_date(path: &str, argument: &Bson, now: DateTime) -> Result<Bson, DocumentError> {
    match argument {
        // Whichever boolean it is.
        Bson::Boolean(_) => Ok(Bson::DateTime(now)),
        Bson::Document(options) => typed_date(path, options, now),
        _ => Err(DocumentError::bad_value(format!(
            "{} is not valid type for $currentDate. Please use a boolean ('true') or a $type expression \
             ({{$type: 'timestamp/date'}}) for '{path}'.",
            type_name(argument)
        ))),
    }
}

fn typed_date(path: &str, options: &Document, now: DateTime) -> Result<Bson, DocumentError> {
    if let Some(option) = options.keys().find(|name| *name != "$type") {
        return Err(DocumentError::bad_value(format!("Unrecognized $currentDate option: {option}")));
    }
    match options.get("$type") {
        Some(Bson::String(name)) if name == "date" => Ok(Bson::DateTime(now)),
        Some(Bson::String(name)) if name == "timestamp" => Ok(Bson::Timestamp(timestamp(now))),
        _ => Err(DocumentError::bad_value(format!(
            "The '$type' string field is required to be 'date' or 'timestamp': {{$currentDate: {{'{path}': \
             {{$type: 'date'}}}}}}"
        ))),
    }
}

/// Seconds and, since there is no operation counter here, the milliseconds plus 1: later times have greater timestamps.
fn timestamp(now: DateTime) -> Timestamp {
    let milliseconds = now.timestamp_millis().max(0);
    Timestamp {
        time: u32::try_from(milliseconds / 1000).unwrap_or(u32::MAX),
        increment: u32::try_from(milliseconds % 1000).unwrap_or_default() + 1,
    }
}
