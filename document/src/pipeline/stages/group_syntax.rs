//! `$group`, also used by `$bucket` and `$sortByCount`.

use bson::{Bson, Document, doc};

use super::{Scope, group_key::GroupKey};
use crate::{DocumentError, accumulator::Accumulator, compare::type_name, expression::Expression};

/// Groups rows by key. The groups are sorted by their `_id`; MongoDB defines no order.
pub(in crate::pipeline) struct Group {
    pub(super) key: GroupKey,
    pub(super) fields: Vec<(String, Accumulator)>,
}

impl Group {
    pub(super) fn parse(argument: &Bson, scope: &Scope<'_>) -> Result<Self, DocumentError> {
        let Bson::Document(specification) = argument else {
            return Err(DocumentError::location(15947, "a group's fields must be specified in an object"));
        };
        let mut key = None;
        let mut fields = Vec::with_capacity(specification.len());
        for (name, value) in specification {
            if name == "_id" {
                key = Some(GroupKey::Value { value: parse_id(value, scope)?, only: only_field(value) });
            } else {
                fields.push(parse_field(name, value, scope)?);
            }
        }
        let key =
            key.ok_or_else(|| DocumentError::location(15955, "a group specification must include an _id"))?;
        Ok(Self { key, fields })
    }

    /// Parses the output fields of `$bucket` and `$bucketAuto`; the default is a count.
    pub(super) fn parse_output(
        output: Option<&Document>,
        scope: &Scope<'_>,
    ) -> Result<Vec<(String, Accumulator)>, DocumentError> {
        let count = doc! {"count": {"$sum": 1}};
        output.unwrap_or(&count).iter().map(|(name, value)| parse_field(name, value, scope)).collect()
    }
}

/// The `_id` of a group: an expression; a document of expressions must not look like a projection.
fn parse_id(id: &Bson, scope: &Scope<'_>) -> Result<Expression, DocumentError> {
    if let Bson::Document(fields) = id
        && !fields.keys().next().is_some_and(|name| name.starts_with('$'))
        && fields.values().any(|value| {
            matches!(
                value,
                Bson::Int32(_) | Bson::Int64(_) | Bson::Double(_) | Bson::Decimal128(_) | Bson::Boolean(_)
            )
        })
    {
        return Err(DocumentError::location(17390, "$group does not support inclusion-style expressions"));
    }
    Expression::parse(id, scope.variables)
}

/// The field of an `_id` that is a document with a single expression.
fn only_field(id: &Bson) -> Option<String> {
    let fields = id.as_document().filter(|fields| fields.len() == 1)?;
    fields.keys().find(|name| !name.starts_with('$')).cloned()
}

/// Parses `name: {$accumulator: argument}`.
fn parse_field(name: &str, value: &Bson, scope: &Scope<'_>) -> Result<(String, Accumulator), DocumentError> {
    let wrong = |code, text: String| Err(DocumentError::location(code, text));
    if name.contains('.') {
        return wrong(40235, format!("The field name '{name}' cannot contain '.'"));
    }
    if name.starts_with('$') {
        return wrong(40236, format!("The field name '{name}' cannot be an operator name"));
    }
    let fields = match value {
        Bson::Document(fields) => fields,
        _ => {
            return wrong(
                40234,
                format!("The field '{name}' must be an accumulator object, not {}", type_name(value)),
            );
        }
    };
    match fields.iter().next() {
        Some((operator, argument)) if operator.starts_with('$') && fields.len() == 1 => {
            Ok((name.to_owned(), Accumulator::parse(operator, argument, scope.variables)?))
        }
        Some((operator, _)) if operator.starts_with('$') => {
            wrong(40238, format!("The field '{name}' must specify one accumulator"))
        }
        _ => wrong(40234, format!("The field '{name}' must be an accumulator object")),
    }
}
