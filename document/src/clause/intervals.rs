//! Sets of keys.

use std::sync::Arc;

use super::edge::Edge;
use crate::compare::TypeClass;

/// The keys between pairs of edges: ascending, separate, none empty.
#[derive(Clone, PartialEq, Eq, Default)]
pub(crate) struct Intervals {
    /// Shared, since an `$in` can be long and there can be many indexes.
    ranges: Arc<Vec<(Edge, Edge)>>,
}

impl Intervals {
    /// Every key.
    pub(crate) fn full() -> Self {
        Self::between(Edge::start_of(TypeClass::MinKey), Edge::end_of(TypeClass::MaxKey))
    }

    /// No key.
    pub(crate) fn empty() -> Self {
        Self::default()
    }

    /// The key itself.
    pub(crate) fn point(key: Vec<u8>) -> Self {
        Self::between(Edge::before(key.clone()), Edge::after(key))
    }

    /// The keys of a class.
    pub(crate) fn of_class(class: TypeClass) -> Self {
        Self::between(Edge::start_of(class), Edge::end_of(class))
    }

    /// The keys between two edges; none if they are not in order.
    pub(crate) fn between(lower: Edge, upper: Edge) -> Self {
        Self { ranges: Arc::new(if lower < upper { vec![(lower, upper)] } else { Vec::new() }) }
    }

    /// These keys.
    pub(crate) fn of_points(keys: impl Iterator<Item = Vec<u8>>) -> Self {
        Self::merged(keys.map(|key| (Edge::before(key.clone()), Edge::after(key))).collect())
    }

    /// The union of the sets.
    pub(crate) fn union(sets: impl IntoIterator<Item = Self>) -> Self {
        Self::merged(sets.into_iter().flat_map(|set| Arc::unwrap_or_clone(set.ranges)).collect())
    }

    fn merged(mut ranges: Vec<(Edge, Edge)>) -> Self {
        ranges.sort_unstable();
        ranges.dedup_by(|(lower, upper), (_, last)| {
            let overlaps = lower <= last;
            if overlaps && upper > last {
                std::mem::swap(last, upper);
            }
            overlaps
        });
        Self { ranges: Arc::new(ranges) }
    }

    /// The keys in both.
    pub(crate) fn intersection(&self, other: &Self) -> Self {
        let mut ranges = Vec::new();
        let mut a = self.ranges.iter().peekable();
        let mut b = other.ranges.iter().peekable();
        while let (Some((a_lower, a_upper)), Some((b_lower, b_upper))) = (a.peek(), b.peek()) {
            let lower = a_lower.max(b_lower);
            let upper = a_upper.min(b_upper);
            if lower < upper {
                ranges.push((lower.clone(), upper.clone()));
            }
            if a_upper < b_upper {
                a.next();
            } else {
                b.next();
            }
        }
        Self { ranges: Arc::new(ranges) }
    }

    /// The complement.
    pub(crate) fn complement(&self) -> Self {
        let mut lower = Edge::start_of(TypeClass::MinKey);
        let mut ranges = Vec::with_capacity(self.ranges.len() + 1);
        for (start, end) in self.iter() {
            if lower < *start {
                ranges.push((lower, start.clone()));
            }
            lower = end.clone();
        }
        let end = Edge::end_of(TypeClass::MaxKey);
        if lower < end {
            ranges.push((lower, end));
        }
        Self { ranges: Arc::new(ranges) }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    pub(crate) fn is_full(&self) -> bool {
        *self == Self::full()
    }

    /// Whether it is a subset of `other`.
    pub(crate) fn is_subset_of(&self, other: &Self) -> bool {
        self.ranges.iter().all(|(lower, upper)| {
            let place = other.ranges.partition_point(|(_, end)| end < upper);
            other.ranges.get(place).is_some_and(|(start, _)| start <= lower)
        })
    }

    /// Whether it contains keys of `class`.
    pub(crate) fn meets(&self, class: TypeClass) -> bool {
        !self.intersection(&Self::of_class(class)).is_empty()
    }

    /// Whether the same keys can stand for other values in another collation. Whole classes never do.
    pub(crate) fn depends_on_collation(&self) -> bool {
        let is_collated = |tag: u8| TypeClass::COLLATED.iter().any(|class| class.tag() == tag);
        let mut edges = self.ranges.iter().flat_map(|(lower, upper)| [lower, upper]);
        edges.any(|edge| matches!(edge.parts().0, [tag, _, ..] if is_collated(*tag)))
    }

    /// The number of intervals.
    pub(crate) fn len(&self) -> usize {
        self.ranges.len()
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &(Edge, Edge)> {
        self.ranges.iter()
    }

    /// The bytes of its keys.
    pub(crate) fn bytes(&self) -> usize {
        self.ranges.iter().map(|(lower, upper)| lower.parts().0.len() + upper.parts().0.len()).sum()
    }

    /// The estimated fraction of an index's keys in it: nothing is known about the distribution of values.
    pub(crate) fn share(&self) -> f64 {
        if self.is_full() {
            return 1.0;
        }
        let share_of = |range: &(Edge, Edge)| match (range.0.is_of_class(), range.1.is_of_class()) {
            _ if point(range).is_some() => 0.01,
            (true, true) => 0.5,
            (false, false) => 0.1,
            _ => 0.3,
        };
        self.ranges.iter().map(share_of).sum::<f64>().min(0.9)
    }

    /// Its keys, if they are enumerable.
    pub(crate) fn points(&self) -> Option<Vec<&[u8]>> {
        self.ranges.iter().map(point).collect()
    }
}

/// The only key between two edges, if there is only one.
pub(crate) fn point((lower, upper): &(Edge, Edge)) -> Option<&[u8]> {
    let (key, after) = lower.parts();
    let (end, end_after) = upper.parts();
    let is_point = match key {
        [tag] => {
            let alone = [TypeClass::MinKey, TypeClass::Undefined, TypeClass::Null, TypeClass::MaxKey];
            end == [tag + 1] && alone.iter().any(|class| class.tag() == *tag)
        }
        _ => !after && end_after && key == end,
    };
    is_point.then_some(key)
}
