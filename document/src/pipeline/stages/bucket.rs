//! `$bucket`.

use bson::{Bson, Document};

use super::{Scope, group_key::GroupKey, group_syntax::Group};
use crate::{
    DocumentError,
    compare::{TypeClass, type_name},
    expression::Expression,
    path::UsedFields,
};

/// Reads the argument of `$bucket`.
pub(super) fn parse(argument: &Bson, scope: &Scope<'_>) -> Result<Group, DocumentError> {
    let Bson::Document(fields) = argument else {
        return Err(wrong(
            40201,
            format!("Argument to $bucket stage must be an object, but found {}", type_name(argument)),
        ));
    };
    let mut value = None;
    let mut boundaries = None;
    let mut default = None;
    let mut output = None;
    for (name, argument) in fields {
        match (name.as_str(), argument) {
            ("groupBy", _) if is_computed(argument) => {
                value = Some(Expression::parse(argument, scope.variables)?)
            }
            ("groupBy", _) => {
                return Err(wrong(
                    40202,
                    "The $bucket 'groupBy' field must be defined as a $-prefixed path or an expression"
                        .to_owned(),
                ));
            }
            ("boundaries", Bson::Array(values)) => boundaries = Some(parse_boundaries(values, scope)?),
            ("boundaries", _) => {
                return Err(wrong(
                    40200,
                    format!(
                        "The $bucket 'boundaries' field must be an array, but found {}",
                        type_name(argument)
                    ),
                ));
            }
            ("default", _) => {
                default = Some(constant(argument, scope)?.ok_or_else(|| {
                    wrong(40195, "The $bucket 'default' field must be a constant expression".to_owned())
                })?);
            }
            ("output", Bson::Document(fields)) => output = Some(fields),
            ("output", _) => {
                return Err(wrong(
                    40196,
                    format!(
                        "The $bucket 'output' field must be an object, but found {}",
                        type_name(argument)
                    ),
                ));
            }
            (unknown, _) => return Err(wrong(40197, format!("Unrecognized option to $bucket: {unknown}."))),
        }
    }
    let (Some(value), Some(boundaries)) = (value, boundaries) else {
        return Err(wrong(40198, "$bucket requires 'groupBy' and 'boundaries' to be specified.".to_owned()));
    };
    if let (Some(default), Some((_, first)), Some((_, last))) =
        (&default, boundaries.first(), boundaries.last())
        && scope.variables.collation().compare(default, first).is_ge()
        && scope.variables.collation().compare(default, last).is_lt()
    {
        return Err(wrong(
            40199,
            "The $bucket 'default' field must be less than the lowest boundary or greater than or equal to the highest \
             boundary."
                .to_owned(),
        ));
    }
    let fields = Group::parse_output(output, scope)?;
    Ok(Group { key: GroupKey::Bucket { value, boundaries, default }, fields })
}

/// Whether an argument is a path or an operator rather than a literal.
pub(super) fn is_computed(argument: &Bson) -> bool {
    match argument {
        Bson::String(path) => path.starts_with('$'),
        Bson::Document(expression) => expression.keys().next().is_some_and(|name| name.starts_with('$')),
        _ => false,
    }
}

/// The value of an expression that reads no fields and no variables of a join; `None` for others.
fn constant(expression: &Bson, scope: &Scope<'_>) -> Result<Option<Bson>, DocumentError> {
    if !UsedFields::of_expression(expression).is_empty() || scope.variables.awaits_value(expression) {
        return Ok(None);
    }
    Expression::parse(expression, scope.variables)?.evaluate(&Document::new(), scope.variables)
}

fn parse_boundaries(values: &[Bson], scope: &Scope<'_>) -> Result<Vec<(Vec<u8>, Bson)>, DocumentError> {
    let mut boundaries: Vec<(Vec<u8>, Bson)> = Vec::with_capacity(values.len());
    for (index, value) in values.iter().enumerate() {
        let value = constant(value, scope)?.ok_or_else(|| {
            wrong(40191, "The $bucket 'boundaries' field must be an array of constant values".to_owned())
        })?;
        let key = scope.variables.collation().key(&value)?;
        if let Some((last_key, last)) = boundaries.last() {
            if TypeClass::of(last) != TypeClass::of(&value) {
                return Err(wrong(
                    40193,
                    format!(
                        "All values in the the 'boundaries' option to $bucket must have the same type. Found conflicting \
                         types {} and {}.",
                        type_name(last),
                        type_name(&value)
                    ),
                ));
            }
            if *last_key >= key {
                return Err(wrong(
                    40194,
                    format!(
                        "The 'boundaries' option to $bucket must be sorted, but elements {} and {index} are not in sorted \
                         order",
                        index - 1
                    ),
                ));
            }
        }
        boundaries.push((key, value));
    }
    if boundaries.len() < 2 {
        return Err(wrong(
            40192,
            format!(
                "The $bucket 'boundaries' field must have at least 2 values, but found {} value(s).",
                values.len()
            ),
        ));
    }
    Ok(boundaries)
}

fn wrong(code: i32, text: String) -> DocumentError {
    DocumentError::location(code, text)
}
