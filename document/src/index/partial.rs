//! The filter of a partial index.

use bson::{Bson, Document};

use crate::Rules;
use crate::{Collation, DocumentError, Filter, Variables, limits::MAX_PARTIAL_CONDITIONS, truth::is_true};

/// The documents in a partial index.
#[derive(Clone)]
pub(crate) struct PartialFilter {
    /// As it was written.
    pub(crate) document: Document,
    pub(crate) filter: Filter,
}

impl PartialFilter {
    /// Parses the filter.
    ///
    /// # Errors
    ///
    /// Those of [`Filter::parse`], and `CannotCreateIndex` for an operator that partial indexes don't support, and for
    /// more than [`MAX_PARTIAL_CONDITIONS`] conditions.
    pub(super) fn parse(
        document: &Document,
        collation: &Collation,
        rules: Rules,
    ) -> Result<Self, DocumentError> {
        let filter = Filter::parse_with(
            document,
            Variables::default().with_rules(rules).with_collation(collation.clone()).into(),
        )?;
        check(document, rules)?;
        if filter.conditions() > MAX_PARTIAL_CONDITIONS {
            return Err(DocumentError::cannot_create_index(format!(
                "the filter of a partial index can have at most {MAX_PARTIAL_CONDITIONS} conditions; use \
                 $in for many values of one field"
            )));
        }
        Ok(Self { document: document.clone(), filter })
    }
}

/// Checks the operators against those that MongoDB takes. The parser has limited the nesting.
fn check(filter: &Document, rules: Rules) -> Result<(), DocumentError> {
    for (name, value) in filter {
        match (name.as_str(), value) {
            ("$and" | "$or", Bson::Array(parts)) => {
                for part in parts {
                    if let Bson::Document(part) = part {
                        check(part, rules)?;
                    }
                }
            }
            ("$comment", _) => {}
            (operator, _) if operator.starts_with('$') => return Err(unsupported(operator)),
            (_, Bson::Document(operators)) => check_operators(operators, rules)?,
            (_, Bson::RegularExpression(_)) => return Err(unsupported("$regex")),
            _ => {}
        }
    }
    Ok(())
}

/// Checks the value of a field, which is a value to compare with unless its first name is an operator.
fn check_operators(operators: &Document, rules: Rules) -> Result<(), DocumentError> {
    let first = operators.keys().next().map_or("", String::as_str);
    if !first.starts_with('$') || matches!(first, "$ref" | "$id" | "$db") {
        return Ok(());
    }
    for (operator, value) in operators {
        match (operator.as_str(), value) {
            ("$in" | "$geoWithin" | "$within" | "$geoIntersects", _) if !rules.lacks_partial_operators() => {}
            ("$all", Bson::Array(members)) if !rules.lacks_partial_operators() && !members.is_empty() => {
                members.iter().try_for_each(|member| check(&bson::doc! { "member": member }, rules))?;
            }
            ("$in", Bson::Array(members))
                if members.iter().any(|member| matches!(member, Bson::RegularExpression(_))) =>
            {
                return Err(unsupported("$regex"));
            }
            ("$eq" | "$gt" | "$gte" | "$lt" | "$lte" | "$in" | "$type", _) => {}
            ("$exists", value) if is_true(value) => {}
            ("$exists", _) => return Err(unsupported("{$exists: false}")),
            (operator, _) => return Err(unsupported(operator)),
        }
    }
    Ok(())
}

fn unsupported(operator: &str) -> DocumentError {
    DocumentError::cannot_create_index(format!(
        "Expression not supported in partial index: {operator}; use equality, $exists: true, $gt, $gte, $lt, $lte, $in, \
         $all, $type, $geoWithin, $geoIntersects, $and and $or"
    ))
}
