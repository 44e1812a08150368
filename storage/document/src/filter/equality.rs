//! The fields for which a filter requires a single value, for upserts.

use bson::Bson;

use super::{comparison::Comparison, condition::Condition, predicate::Predicate};
use crate::ErrorCode;
use crate::{DocumentError, path::FieldPath};

/// Collects equalities from the root, through `$and` and through an `$or` of one branch, as MongoDB's upsert does. An
/// `$all` and an `$in` of one value are equalities too; the parser has converted them.
pub(super) fn fields(root: &Condition, only_id: bool) -> Result<Vec<(String, Bson)>, DocumentError> {
    let mut found: Vec<(&FieldPath, &Bson)> = Vec::new();
    collect(root, &mut found);
    found.retain(|(path, _)| !only_id || path.text().split('.').next() == Some("_id"));
    let mut ordered: Vec<&FieldPath> = found.iter().map(|(path, _)| *path).collect();
    ordered.sort_by(|a, b| a.update_order(b));
    for pair in ordered.windows(2) {
        let [first, second] = pair else { continue };
        if first == second {
            return Err(DocumentError::new(
                ErrorCode::NotSingleValueField,
                format!("cannot infer query fields to set, path '{}' is matched twice", first.text()),
            ));
        }
        if first.is_prefix_of(second) {
            return Err(DocumentError::new(
                ErrorCode::NotSingleValueField,
                format!(
                    "cannot infer query fields to set, both paths '{}' and '{}' are matched",
                    first.text(),
                    second.text()
                ),
            ));
        }
    }
    Ok(found.into_iter().map(|(path, value)| (path.text().to_owned(), value.clone())).collect())
}

fn collect<'a>(condition: &'a Condition, found: &mut Vec<(&'a FieldPath, &'a Bson)>) {
    match condition {
        Condition::And(parts) => parts.iter().for_each(|part| collect(part, found)),
        Condition::Or(parts) => {
            if let [only] = parts.as_slice() {
                collect(only, found);
            }
        }
        Condition::Field { path, predicate: Predicate::Compare(Comparison::Equal, value) } => {
            found.push((path, value));
        }
        Condition::Field { .. }
        | Condition::Not(_)
        | Condition::Computed(_)
        | Condition::Schema(_)
        | Condition::Search(_) => {}
    }
}

/// Whether the condition contains an `$expr`.
pub(super) fn computes(condition: &Condition) -> bool {
    match condition {
        Condition::And(parts) | Condition::Or(parts) => parts.iter().any(computes),
        Condition::Not(part) => computes(part),
        Condition::Computed(_) => true,
        Condition::Field { .. } | Condition::Schema(_) | Condition::Search(_) => false,
    }
}
