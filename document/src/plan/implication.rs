//! Decides whether a filter selects only documents that a partial index contains.

use std::cell::Cell;

use super::{Clause, FieldClause, conjunction::Conjunction};

/// Comparisons after which the result counts as unknown. Each level of one filter can be compared with each of the
/// other.
const MAX_STEPS: usize = 2_000;

/// Whether all documents that satisfy `asked` satisfy `clause`. False if unknown.
pub(super) fn implies(asked: &Conjunction<'_>, clause: &Clause) -> bool {
    implies_within(asked, clause, &Cell::new(MAX_STEPS))
}

fn implies_within(asked: &Conjunction<'_>, clause: &Clause, steps: &Cell<usize>) -> bool {
    let Some(left) = steps.get().checked_sub(1) else { return false };
    steps.set(left);
    let directly = match clause {
        // Each part checks the branches of `asked`.
        Clause::All(parts) => return parts.iter().all(|part| implies_within(asked, part, steps)),
        Clause::Any(parts) => parts.iter().any(|part| implies_within(asked, part, steps)),
        Clause::Field(wanted) => {
            let known = asked.on(&wanted.path).map_or(&[][..], |group| &group.clauses);
            known.iter().any(|known| field_implies(known, wanted))
        }
        Clause::Text(_) | Clause::Area(..) | Clause::Opaque => false,
    };
    let in_all =
        |branches: &Vec<Conjunction<'_>>| branches.iter().all(|branch| implies_within(branch, clause, steps));
    directly || asked.branches().iter().any(in_all)
}

/// Whether a document that satisfies `known` satisfies `wanted`: one of its values is in the set.
pub(super) fn field_implies(known: &FieldClause, wanted: &FieldClause) -> bool {
    if known.computed {
        return false;
    }
    // Conditions on an array element imply conditions on the values at the path, but not the reverse.
    if known.path != wanted.path || wanted.negated || !wanted.elements.is_empty() {
        return false;
    }
    // An element that is an array lacks fields that the path doesn't search in it.
    if !wanted.values.exact_but_symbols || (!known.elements.is_empty() && known.values.missing) {
        return false;
    }
    // `{a: "x"}` matches the symbol "x", but `{a: {$type: "string"}}` doesn't.
    if !wanted.values.exact && known.admits_symbols() {
        return false;
    }
    if known.negated {
        // Neither null nor missing, so there is a value. A longer path may find nothing.
        return known.path.components().len() == 1
            && known.elements.is_empty()
            && known.values.exact
            && known.values.missing
            && wanted.values.keys.is_full();
    }
    (!known.values.missing || wanted.values.missing) && known.values.keys.is_subset_of(&wanted.values.keys)
}
