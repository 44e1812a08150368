//! The array element that `$` refers to in updates and projections, if several conditions traverse arrays.
//!
//! MongoDB's manual leaves that open. Its answers are in `cluster-tests/compare/cases/positional.jsonl`: of two
//! conditions, the one whose operator stands later in [`PRECEDENCE`] decides, then the one with the greater path, then the
//! one written later. An `$or` of equalities on one path behaves like an `$in`. Other `$or`s, negations and `$expr` select
//! no element.
//!
//! [`Condition::matches`] keeps the element of the last condition that finds one, so a filter is put into that order.

use bson::Bson;

use super::{comparison::Comparison, condition::Condition, predicate::Predicate};

/// The operators in the order of their influence on `$`. Those without one only matter within an `$elemMatch`.
const PRECEDENCE: [&str; 21] = [
    "$and",
    "$or",
    "$elemMatch with fields",
    "$elemMatch with operators",
    "$size",
    "$eq",
    "$lte",
    "$lt",
    "$gt",
    "$gte",
    "$regex",
    "$mod",
    "$exists",
    "$in",
    "$bitsAllSet",
    "$bitsAllClear",
    "$bitsAnySet",
    "$bitsAnyClear",
    "$not",
    "$type",
    "$expr",
];

/// An equivalent of `condition` in which the deciding condition comes last.
pub(super) fn in_order(condition: &Condition) -> Condition {
    let ordered = |inner: &Condition| Box::new(in_order(inner));
    match condition {
        Condition::And(parts) => conjunction(parts.iter().map(in_order)),
        Condition::Or(branches) => disjunction(branches.iter().map(in_order)),
        Condition::Field { path, predicate: Predicate::ElementWith(inner) } => {
            Condition::Field { path: path.clone(), predicate: Predicate::ElementWith(ordered(inner)) }
        }
        Condition::Field { path, predicate: Predicate::ElementThat(inner) } => {
            Condition::Field { path: path.clone(), predicate: Predicate::ElementThat(ordered(inner)) }
        }
        other => other.clone(),
    }
}

/// The parts of a nested `$and` count as written after the others.
fn conjunction(parts: impl Iterator<Item = Condition>) -> Condition {
    let (nested, direct): (Vec<_>, Vec<_>) = parts.partition(|part| matches!(part, Condition::And(_)));
    let unpack = |part| if let Condition::And(parts) = part { parts } else { vec![part] };
    let mut all: Vec<Condition> = direct.into_iter().chain(nested.into_iter().flat_map(unpack)).collect();
    all.sort_by_cached_key(Influence::of);
    Condition::all(all)
}

/// An `$or` selects an element only if one condition is left of it.
fn disjunction(branches: impl Iterator<Item = Condition>) -> Condition {
    let unpack = |branch| if let Condition::Or(branches) = branch { branches } else { vec![branch] };
    let is_impossible = |branch: &Condition| matches!(branch, Condition::Field { predicate: Predicate::In(values), .. } if values.iter().next().is_none());
    let mut possible: Vec<Condition> =
        branches.flat_map(unpack).filter(|branch| !is_impossible(branch)).collect();
    if possible.iter().any(|branch| matches!(branch, Condition::And(parts) if parts.is_empty())) {
        return Condition::And(Vec::new());
    }
    if possible.len() == 1 {
        return possible.remove(0);
    }
    as_in(&possible).unwrap_or(Condition::Or(possible))
}

/// The `$in` that lists the same values of one path, if there is one.
fn as_in(branches: &[Condition]) -> Option<Condition> {
    let Condition::Field { path, .. } = branches.first()? else { return None };
    let member = |branch: &Condition| match branch {
        // In an `$in`, it would be a pattern.
        Condition::Field { predicate: Predicate::Compare(_, Bson::RegularExpression(_)), .. } => None,
        Condition::Field {
            path: own,
            predicate: listed @ (Predicate::Compare(Comparison::Equal, _) | Predicate::Regex(_)),
        } => (own == path).then(|| listed.clone()),
        _ => None,
    };
    let members = branches.iter().map(member).collect::<Option<_>>()?;
    Some(Condition::Field { path: path.clone(), predicate: Predicate::Any(members) })
}

/// Of two conditions, the greater one decides.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Influence {
    operator: Option<usize>,
    path: String,
    inner: Vec<Influence>,
}

impl Influence {
    fn of(condition: &Condition) -> Self {
        use std::slice::from_ref;
        let (name, inner): (_, &[Condition]) = match condition {
            Condition::And(parts) => ("$and", parts),
            Condition::Or(parts) => ("$or", parts),
            Condition::Not(part) => ("$not", from_ref(part)),
            Condition::Computed(_) | Condition::Schema(_) | Condition::Search(_) => ("$expr", &[]),
            Condition::Field { predicate: Predicate::ElementWith(inner), .. } => {
                ("$elemMatch with fields", from_ref(inner))
            }
            Condition::Field { predicate: Predicate::ElementThat(inner), .. } => (
                "$elemMatch with operators",
                if let Condition::And(parts) = &**inner { parts } else { from_ref(inner) },
            ),
            Condition::Field { predicate, .. } => (predicate.name(), &[]),
        };
        let path = if let Condition::Field { path, .. } = condition { path.text() } else { "" };
        let operator = PRECEDENCE.iter().position(|known| *known == name);
        Self { operator, path: path.to_owned(), inner: inner.iter().map(Self::of).collect() }
    }
}
