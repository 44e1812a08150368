//! The keys that matches have in the derived fields of text, geospatial and wildcard indexes.

use super::{Clause, Edge, FieldClause, FieldKeys, Intervals, conjunction::Conjunction, indexed::Indexed};
use crate::{
    compare::TypeClass,
    encode_key,
    geo::{Area, cell_key, cell_ranges},
    index::{FieldKind, IndexKind, Wildcard, multikey},
    path::FieldPath,
};

/// The most paths of a filter for which one wildcard index is considered.
const MAX_LEAVES: usize = 32;

impl<'c> Indexed<'c> {
    /// Itself, or for a wildcard index one for each path of `clause` that it covers.
    pub(super) fn for_each_leaf(self, clause: &'c Clause) -> impl Iterator<Item = Self> {
        let mut leaves = Vec::new();
        let IndexKind::Wildcard(wildcard) = self.spec.kind() else {
            return Some(self).into_iter().chain(leaves);
        };
        let mut open = vec![clause];
        while leaves.len() < MAX_LEAVES
            && let Some(clause) = open.pop()
        {
            match clause {
                Clause::All(parts) | Clause::Any(parts) => open.extend(parts.iter().rev()),
                Clause::Field(FieldClause { path, .. })
                    if wildcard.covers(path.text())
                        && leaves.iter().all(|known| known.leaf != Some(path)) =>
                {
                    let has_array = Wildcard::may_have_array(self.multikey, path);
                    // Entries don't have the positions of elements.
                    if !has_array || path.components().iter().all(|name| name.index.is_none()) {
                        let multikey = if has_array {
                            multikey::any_arrays(self.spec.derived_position() + 1)
                        } else {
                            0
                        };
                        leaves.push(Self { leaf: Some(path), multikey, ..self });
                    }
                }
                _ => {}
            }
        }
        None.into_iter().chain(leaves)
    }

    /// Whether every match has entries: these indexes lack documents without a term, a geometry or the path.
    pub(super) fn has_derived_entries(&self, conjunction: &Conjunction<'_>) -> bool {
        match self.spec.kind() {
            IndexKind::Plain => true,
            IndexKind::Text(..) => conjunction.text.is_some(),
            IndexKind::Geo(_) => {
                self.spec.geo_fields().any(|(path, _)| self.area(conjunction, path).is_some())
            }
            IndexKind::Wildcard(_) => self.leaf_keys(conjunction).is_some(),
        }
    }

    /// For the derived field at `position`; `None` if `conjunction` doesn't restrict it.
    pub(super) fn derived_keys(&self, conjunction: &Conjunction<'_>, position: usize) -> Option<FieldKeys> {
        let field = &self.fields()[position];
        let intervals = match (field.kind, self.spec.kind()) {
            (FieldKind::Term, _) => {
                Intervals::of_points(conjunction.text?.terms.iter().flat_map(|term| encode_key(&term.into())))
            }
            (FieldKind::LeafPath, _) => Intervals::point(encode_key(&self.leaf?.text().into()).ok()?),
            (FieldKind::Cell, IndexKind::Geo(surface)) => match self.area(conjunction, &field.path)? {
                _ if self.finds_nearest => Intervals::of_class(TypeClass::Number),
                area => {
                    let key = |cell| encode_key(&cell_key(cell)).unwrap_or_default();
                    let ranges = cell_ranges(area.covering(*surface), self.has_array(position)).into_iter();
                    Intervals::union(ranges.map(|(first, last)| {
                        Intervals::between(Edge::before(key(first)), Edge::after(key(last)))
                    }))
                }
            },
            _ => self.leaf_keys(conjunction).filter(|keys| self.shares(keys))?,
        };
        Some(FieldKeys::new(intervals, false))
    }

    fn area<'a>(&self, conjunction: &Conjunction<'a>, path: &FieldPath) -> Option<&'a Area> {
        let IndexKind::Geo(surface) = self.spec.kind() else { return None };
        conjunction
            .areas
            .iter()
            .find(|(own, area)| *own == path && area.suits(*surface))
            .map(|(_, area)| *area)
    }

    fn leaf_keys(&self, conjunction: &Conjunction<'_>) -> Option<Intervals> {
        let clauses = conjunction.on(self.leaf?)?.clauses.iter();
        let needs_value =
            |clause: &&&FieldClause| !clause.negated && !clause.computed && !clause.values.missing;
        let keys = clauses.filter(needs_value).map(|clause| match &clause.values.keys {
            // Documents and arrays have no keys of their contents.
            keys if keys.meets(TypeClass::Document) || keys.meets(TypeClass::Array) => Intervals::full(),
            keys => keys.clone(),
        });
        match self.multikey {
            0 => keys.reduce(|all, keys| all.intersection(&keys)),
            _ => keys.min_by(|a, b| a.share().total_cmp(&b.share())),
        }
    }
}
