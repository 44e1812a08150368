//! Lets a read pass most branches of a long `$or`, such as a list of pairs of values.
//!
//! Invariant: the same documents match.

use bson::Bson;

use super::{
    clauses::paths_of, comparison::Comparison, condition::Condition, predicate::Predicate,
    value_set::ValueSet,
};
use crate::{Collation, Variables, path::FieldPath, raw::RawValue};

/// The same `$or`, with each group of its branches behind an `$in` of their values. `None` if it is short or something else.
pub(super) fn grouped(condition: &Condition, variables: &Variables) -> Option<Condition> {
    let Condition::Or(branches) = condition else { return None };
    let group = |branches: &[Condition]| {
        let any = Condition::Or(branches.to_vec());
        Condition::all(implied(branches, variables.collation()).into_iter().chain([any]).collect())
    };
    (branches.len() >= variables.thresholds.grouped_branches && paths_of(condition).is_some())
        .then(|| Condition::Or(branches.chunks(2 * branches.len().isqrt()).map(group).collect()))
}

/// An `$in` that holds if one of `branches` does: of the field on which they differ most.
fn implied(branches: &[Condition], collation: &Collation) -> Option<Condition> {
    let sets = equalities(branches.first()?).filter_map(|(path, _)| {
        let value = |branch| equalities(branch).find(|(own, _)| *own == path).map(|(_, value)| value.clone());
        Some((path, ValueSet::new(branches.iter().map(value).collect::<Option<_>>()?, collation)))
    });
    let (path, values) = sets.max_by_key(|(_, values)| values.iter().count())?;
    Some(Condition::Field { path: path.clone(), predicate: Predicate::In(values) })
}

/// Those among its first few conditions.
fn equalities(branch: &Condition) -> impl Iterator<Item = (&FieldPath, &Bson)> {
    let parts = if let Condition::And(parts) = branch { parts } else { std::slice::from_ref(branch) };
    parts.iter().take(4).filter_map(|part| match part {
        Condition::Field { path, predicate: Predicate::Compare(Comparison::Equal, value) } => {
            RawValue::of_scalar(value).filter(|value| !value.is_nullish()).map(|_| (path, value))
        }
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use bson::doc;

    use crate::{Filter, steps_taken};

    #[test]
    fn a_read_tests_few_branches_of_a_list_of_pairs() {
        let pairs = Vec::from_iter((0..200).map(|n| doc! {"kind": n % 2, "n": n}));
        let filter = Filter::parse(&doc! {"$or": pairs}).unwrap().cheapest_first();
        for n in 0..210 {
            let before = steps_taken();
            let found = filter.matches_encoded(&doc! {"kind": 1, "n": f64::from(n)}.to_vec().unwrap());
            assert_eq!(found, Ok(n < 200 && n % 2 == 1));
            assert!(steps_taken() - before < 60);
        }
    }
}
