//! Bounds on a field of an index that follows a range, or a field without a condition. They repeat for each value of the
//! earlier fields, so a scan finds them as it goes.

use super::{
    Direction, KeyRange, Scan, access::Access, bound::Bound, conjunction::Conjunction, matches::contain,
    ranges::ranges_after,
};
use crate::{
    clause::AFTER,
    index::{FieldKind, IndexField},
    key_encoding::KeyReader,
};

/// They are built for every index that a query might use.
const MAX_RANGES: usize = 1000;

/// Bounds on a field of an index that follows a range, or a field without a condition.
#[derive(Debug)]
pub(super) struct Jumps {
    /// Whether each of the earlier fields descends.
    earlier: Vec<bool>,
    /// Of what follows them in an entry.
    ranges: Vec<KeyRange>,
}

impl Jumps {
    /// Those of the first field behind the bounds of `access` that has any.
    pub(super) fn new<'c>(access: &Access<'c>, conjunction: &Conjunction<'c>) -> Option<Self> {
        let index = access.index;
        let fields = access.index.fields();
        let is_plain =
            |position: &usize| !index.has_array(*position) && fields[*position].kind != FieldKind::Hashed;
        (access.bounds.len().max(1)..fields.len()).filter(is_plain).find_map(|position| {
            let bound = Bound::new(conjunction.on(&fields[position].path)?, index, position, &[])?;
            let keys = &bound.keys.intervals;
            (!keys.is_full() && keys.len() <= MAX_RANGES && index.shares(keys)).then(|| Self {
                earlier: fields[..position].iter().map(IndexField::is_descending).collect(),
                ranges: ranges_after(Vec::new(), &[bound], &fields[position..]),
            })
        })
    }
}

impl Scan {
    /// Whether a later field has bounds.
    pub fn has_jumps(&self) -> bool {
        self.jumps.is_some()
    }

    /// Whether an entry within its ranges is outside the bounds of a later field.
    pub fn excludes(&self, entry: &[u8]) -> bool {
        self.excluded(entry).is_some()
    }

    /// For an entry that it [excludes](Scan::excludes): a key up to which it excludes the next ones too.
    pub fn jump_from(&self, entry: &[u8]) -> Option<Vec<u8>> {
        let (ranges, start) = self.excluded(entry)?;
        let (below, above) =
            ranges.split_at(ranges.partition_point(|range| range.upper[..] <= entry[start.len()..]));
        let target = match self.direction {
            Direction::Forward => above.first().map_or(&[AFTER][..], |range| &range.lower),
            Direction::Backward => below.last().map_or(&[][..], |range| &range.upper),
        };
        Some([start, target].concat())
    }

    fn excluded<'k>(&self, entry: &'k [u8]) -> Option<(&[KeyRange], &'k [u8])> {
        let Jumps { earlier, ranges } = self.jumps.as_deref()?;
        let start = first_fields(entry, earlier)?;
        (!contain(ranges, &entry[start.len()..])).then_some((ranges, start))
    }
}

/// The start of an entry with one field for each of `descending`.
pub(super) fn first_fields<'k>(entry: &'k [u8], descending: &[bool]) -> Option<&'k [u8]> {
    let mut reader = KeyReader::new(entry);
    descending.iter().try_for_each(|descends| reader.skip(*descends))?;
    Some(&entry[..entry.len() - reader.rest().len()])
}
