//! Combined conditions.

use std::{cell::OnceCell, collections::BTreeMap};

use super::{Clause, FieldClause, FieldKeys, Intervals};
use crate::{geo::Area, path::FieldPath, text::TextSearch};

/// Most keys of a condition for which it is evaluated again in each branch of a neighbouring `$or`.
const MAX_REPEATED_KEYS: usize = 100;

/// The same for all conditions together.
const MAX_REPEATED_KEYS_OF_ALL: usize = 400;

/// All conditions for a match, or for a match by one branch of an `$or`.
pub(super) struct Conjunction<'c> {
    /// Conditions by path.
    groups: BTreeMap<&'c str, Group<'c>>,
    /// One condition of each of these must hold.
    pub(super) alternatives: Vec<&'c [Clause]>,
    branches: OnceCell<Vec<Vec<Conjunction<'c>>>>,
    pub(super) text: Option<&'c TextSearch>,
    pub(super) areas: Vec<(&'c FieldPath, &'c Area)>,
    /// Whether there are conditions that keys can't decide.
    pub(super) opaque: bool,
}

/// The conditions on one path.
pub(super) struct Group<'c> {
    pub(super) clauses: Vec<&'c FieldClause>,
    together: OnceCell<FieldKeys>,
}

impl Group<'_> {
    /// The keys that satisfy all of them, if no document has an array in the path.
    pub(super) fn keys_of_one(&self) -> &FieldKeys {
        if let [only] = self.clauses.as_slice() {
            return only.keys_of_one();
        }
        self.together.get_or_init(|| {
            let keys = self.clauses.iter().map(|clause| clause.keys_of_one());
            keys.fold(FieldKeys::new(Intervals::full(), true), |all, keys| {
                FieldKeys::new(all.intervals.intersection(&keys.intervals), all.exact && keys.exact)
            })
        })
    }
}

impl<'c> Conjunction<'c> {
    pub(super) fn new(clause: &'c Clause) -> Self {
        let mut conjunction = Self {
            groups: BTreeMap::new(),
            alternatives: Vec::new(),
            branches: OnceCell::new(),
            text: None,
            areas: Vec::new(),
            opaque: false,
        };
        conjunction.add(clause);
        conjunction
    }

    /// One branch of an alternative, with the conditions besides the alternatives.
    pub(super) fn branch(&self, branch: &'c Clause) -> Self {
        let mut conjunction = Self::new(branch);
        let mut left = MAX_REPEATED_KEYS_OF_ALL;
        for clause in self.clauses() {
            let keys = if clause.elements.is_empty() { clause.keys_of_one() } else { clause.keys_of_many() };
            if keys.intervals.len() <= MAX_REPEATED_KEYS.min(left) {
                left -= keys.intervals.len();
                conjunction.add_field(clause);
            } else {
                conjunction.opaque = true;
            }
        }
        conjunction.opaque |= self.opaque || self.alternatives.len() > 1;
        conjunction
    }

    /// The alternatives, each branch on its own.
    pub(super) fn branches(&self) -> &[Vec<Self>] {
        self.branches.get_or_init(|| {
            self.alternatives.iter().map(|branches| branches.iter().map(Self::new).collect()).collect()
        })
    }

    fn add(&mut self, clause: &'c Clause) {
        match clause {
            Clause::All(parts) => parts.iter().for_each(|part| self.add(part)),
            Clause::Any(parts) => self.alternatives.push(parts),
            Clause::Field(field) => self.add_field(field),
            Clause::Text(search) => (self.text, self.opaque) = (Some(&**search), true),
            Clause::Area(path, area) => {
                self.areas.push((path, area));
                self.opaque = true;
            }
            Clause::Opaque => self.opaque = true,
        }
    }

    fn add_field(&mut self, clause: &'c FieldClause) {
        let group = self.groups.entry(clause.path.text());
        group
            .or_insert_with(|| Group { clauses: Vec::new(), together: OnceCell::new() })
            .clauses
            .push(clause);
    }

    /// The conditions on `path`.
    pub(super) fn on(&self, path: &FieldPath) -> Option<&Group<'c>> {
        self.groups.get(path.text())
    }

    /// All conditions on fields.
    pub(super) fn clauses(&self) -> impl Iterator<Item = &'c FieldClause> {
        self.groups.values().flat_map(|group| group.clauses.iter().copied())
    }

    /// The conditions by path.
    pub(super) fn groups(&self) -> impl Iterator<Item = &Group<'c>> {
        self.groups.values()
    }

    /// The estimated fraction of all documents that match.
    pub(super) fn share(&self) -> f64 {
        let shares = self.groups.values().map(|group| group.keys_of_one().share);
        let unknown = self.alternatives.len() + usize::from(self.opaque);
        shares.chain(std::iter::repeat_n(0.3, unknown)).product()
    }

    /// Whether it is unsatisfiable: an `$or` without branches.
    pub(super) fn is_impossible(&self) -> bool {
        self.alternatives.iter().any(|branches| branches.is_empty())
    }
}
