//! A filter as the planner sees it, which `filter::clauses` makes: what has to hold, and in which sets of keys.

mod edge;
mod intervals;
mod key_range;
mod values;

use std::{cell::OnceCell, sync::Arc};

pub(crate) use edge::Edge;
pub(crate) use intervals::{Intervals, point};
pub(crate) use key_range::AFTER;
pub use key_range::KeyRange;
pub(crate) use values::{FieldKeys, Values};

use crate::{Rules, geo::Area, path::FieldPath, text::TextSearch};

/// A necessary condition for a match: implied by the filter, but possibly weaker.
pub(crate) enum Clause {
    /// All of them.
    All(Vec<Clause>),
    /// One of them.
    Any(Vec<Clause>),
    /// A condition on a field.
    Field(FieldClause),
    /// The document has one of the terms.
    Text(Arc<TextSearch>),
    /// A geometry at the path meets the area.
    Area(FieldPath, Arc<Area>),
    /// A condition that indexes can't support.
    Opaque,
}

/// A condition on the values of a field.
pub(crate) struct FieldClause {
    /// Their location, from the root of the document.
    pub(crate) path: FieldPath,
    /// The values of which one must exist.
    pub(crate) values: Values,
    /// None of them may exist instead.
    pub(crate) negated: bool,
    /// The enclosing `$elemMatch`es, from the outermost.
    pub(crate) elements: Vec<ElementMatch>,
    /// Whether it comes from an expression, for which an array in the path is one value: neither filters nor indexes
    /// work that way.
    pub(crate) computed: bool,
    /// The rules of the command that has the condition.
    rules: Rules,
    one: OnceCell<FieldKeys>,
    many: OnceCell<FieldKeys>,
}

/// An `$elemMatch`: all its conditions apply to one element.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct ElementMatch {
    /// Distinguishes it from others of the same filter.
    pub(crate) number: usize,
    /// The number of names in the path of its array.
    pub(crate) names: usize,
}

impl FieldClause {
    pub(crate) fn new(
        path: FieldPath,
        values: Values,
        negated: bool,
        elements: Vec<ElementMatch>,
        rules: Rules,
    ) -> Self {
        let one = OnceCell::new();
        let many = OnceCell::new();
        Self { path, values, negated, elements, computed: false, rules, one, many }
    }

    /// A condition of an expression.
    pub(crate) fn computed(path: FieldPath, values: Values) -> Self {
        Self { computed: true, ..Self::new(path, values, false, Vec::new(), Rules::default()) }
    }

    /// Whether a plan must expect documents that satisfy the condition with a symbol.
    pub(crate) fn admits_symbols(&self) -> bool {
        !self.rules.overlooks_symbols() && (self.negated || self.values.admits_symbols())
    }

    /// Whether there is a single value at the path, in a document or in the tested element.
    pub(crate) fn keys_of_one(&self) -> &FieldKeys {
        self.one.get_or_init(|| self.in_elements(self.values.keys_of_one(self.negated)))
    }

    /// Where there may be many.
    pub(crate) fn keys_of_many(&self) -> &FieldKeys {
        self.many.get_or_init(|| {
            if self.computed {
                return FieldKeys::new(Intervals::full(), false);
            }
            let names_element = self.path.components().iter().any(|name| name.index.is_some());
            if names_element && !self.negated && self.values.missing {
                // An index contains the element with that index, where the path also finds nothing in the documents of
                // the array.
                return FieldKeys::new(Intervals::full(), false);
            }
            self.in_elements(self.values.keys_of_many(self.negated))
        })
    }

    /// A key doesn't show whether there was an array, which `$elemMatch` requires.
    fn in_elements(&self, keys: FieldKeys) -> FieldKeys {
        FieldKeys { exact: keys.exact && self.elements.is_empty(), ..keys }
    }

    /// The number of names in the path to the innermost array whose same element both conditions test; 0 if there is
    /// none.
    pub(crate) fn common_element(&self, other: &Self) -> usize {
        self.elements
            .iter()
            .zip(&other.elements)
            .take_while(|(a, b)| a == b)
            .last()
            .map_or(0, |(element, _)| element.names)
    }
}

impl Clause {
    /// Whether its keys only apply to the collation of its filter.
    pub(crate) fn depends_on_collation(&self) -> bool {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().any(Self::depends_on_collation),
            Self::Field(field) => field.values.keys.depends_on_collation(),
            Self::Text(_) | Self::Area(..) | Self::Opaque => false,
        }
    }

    /// One of `clauses`. Conditions on the values of one field are combined: `{$or: [{a: 1}, {a: 2}]}` is an `$in`.
    pub(crate) fn any(clauses: Vec<Self>) -> Self {
        let mut merged: Vec<Self> = Vec::with_capacity(clauses.len());
        for clause in clauses {
            let Self::Field(field) = clause else {
                merged.push(clause);
                continue;
            };
            let same = merged.iter_mut().find_map(|known| match known {
                Self::Field(known) if known.can_be_merged_with(&field) => Some(known),
                _ => None,
            });
            match same {
                Some(known) => {
                    let values = std::mem::replace(&mut known.values, Values::any());
                    known.values = values.or(field.values);
                }
                None => merged.push(Self::Field(field)),
            }
        }
        match merged.len() {
            1 => merged.remove(0),
            _ => Self::Any(merged),
        }
    }
}

impl FieldClause {
    fn can_be_merged_with(&self, other: &Self) -> bool {
        !self.negated && !other.negated && self.path == other.path && self.elements == other.elements
    }
}
