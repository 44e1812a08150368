//! The fields for which a filter requires a single value, for upserts.

use bson::Bson;

use super::{comparison::Comparison, condition::Condition, predicate::Predicate};
use crate::{DocumentError, ErrorCode, Rules, compare::identical, path::FieldPath};

/// Collects equalities from the root, through `$and` and through an `$or` that comes down to one branch, as MongoDB's upsert
/// does. An `$all` and an `$in` of one value are equalities too; the parser has converted them.
pub(super) fn fields(
    root: &Condition,
    only_id: bool,
    rules: Rules,
) -> Result<Vec<(String, Bson)>, DocumentError> {
    let mut found: Vec<(&FieldPath, &Bson)> = Vec::new();
    collect(root, rules, &mut found);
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

fn collect<'a>(condition: &'a Condition, rules: Rules, found: &mut Vec<(&'a FieldPath, &'a Bson)>) {
    match condition {
        Condition::And(parts) => parts.iter().for_each(|part| collect(part, rules, found)),
        Condition::Or(parts) => {
            only_branch(parts, rules).into_iter().for_each(|only| collect(only, rules, found))
        }
        other => found.extend(equality(other)),
    }
}

fn equality(condition: &Condition) -> Option<(&FieldPath, &Bson)> {
    match condition {
        Condition::Field { path, predicate: Predicate::Compare(Comparison::Equal, value) } => {
            Some((path, value))
        }
        _ => None,
    }
}

fn only_branch(branches: &[Condition], rules: Rules) -> Option<&Condition> {
    if branches.len() == 1 || rules.counts_void_branches() {
        return branches.first().filter(|_| branches.len() == 1);
    }
    let mut possible = branches.iter().filter(|branch| constant(branch) != Some(false));
    let first = possible.next()?;
    let is_same = |other: &Condition| {
        equality(first).zip(equality(other)).is_some_and(|(a, b)| a.0 == b.0 && identical(a.1, b.1))
    };
    possible.all(is_same).then_some(first)
}

/// Its result, if its form shows that all documents have the same.
fn constant(condition: &Condition) -> Option<bool> {
    let decided_by = |parts: &[Condition], decisive: bool| {
        let constants = Vec::from_iter(parts.iter().map(constant));
        match constants.contains(&Some(decisive)) {
            true => Some(decisive),
            false => (!constants.contains(&None)).then_some(!decisive),
        }
    };
    match condition {
        Condition::And(parts) => decided_by(parts, false),
        Condition::Or(parts) => decided_by(parts, true),
        Condition::Not(part) => constant(part).map(|result| !result),
        Condition::Field { predicate: Predicate::In(values), .. } => {
            values.iter().next().is_none().then_some(false)
        }
        Condition::Field { .. } | Condition::Computed(_) | Condition::Schema(_) | Condition::Search(_) => {
            None
        }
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
