//! Finds documents in the order of their distance: a best-first search of the index's tree of cells (Hjaltason and Samet,
//! "Distance browsing in spatial databases", 1999).
//!
//! Invariant: nothing in a queued item is nearer than its place in the queue. So a measured document that comes first is
//! the nearest one left. A crowded cell is split instead of read, so the work follows the results, however dense the data is.

use std::{
    cmp::Reverse,
    collections::{BTreeSet, BinaryHeap},
    sync::Arc,
};

use s2rst::s2::CellId;

use super::{
    Direction, IndexCandidate, KeyRange, Match, Plan, ReadCollection, Scan, Source, Stored, access::Access,
    matches::damaged, ranges::ranges, ranked::Ranking,
};
use crate::{
    DocumentError, FieldReader, Filter, IndexSpec, encode_key,
    geo::{Near, cell_key, cell_of_key},
    key_encoding::KeyReader,
};

/// A cell with more entries is split: reading these takes about as long as the seeks for its children.
const CROWD: usize = 16;

/// At these levels, the cell around the point is split unread: it spans over 50 km, and is mostly crowded.
const UNREAD_LEVELS: [u8; 6] = [1, 2, 3, 5, 6, 7];

pub(super) struct NearPlan {
    near: Arc<Near>,
    /// Of the field among those of the index.
    position: usize,
    /// The keys of the fields before it; `None` if they are a range, so that all its entries must be read.
    prefixes: Option<Vec<Vec<u8>>>,
    /// Whether there are entries for other cells than leaves.
    has_shapes: bool,
}

impl NearPlan {
    pub(super) fn new(near: Arc<Near>, access: &Access<'_>, position: usize) -> Self {
        let prefix =
            |(length, ranges): (usize, Vec<KeyRange>)| Some(ranges.first()?.lower[..length].to_vec());
        let prefixes = (access.bounds.len() > position)
            .then(|| ranges(access, position).into_iter().filter_map(prefix).collect());
        Self { near, position, prefixes, has_shapes: access.index.has_array(position) }
    }
}

/// Among equal distances they are taken in this order, so that documents come by their record keys.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Item {
    WholeScan,
    /// With the number of its prefix.
    Cell(CellId, usize),
    Entry(Vec<u8>),
    Measured(Vec<u8>),
}

/// A running search. It holds no iterator, and must always be given the same snapshot.
pub struct Nearest {
    plan: Arc<NearPlan>,
    scan: Scan,
    /// The other conditions.
    filter: Filter,
    fields: FieldReader,
    /// By the bits of the distances, which are never negative.
    queue: BinaryHeap<Reverse<(u64, Item)>>,
    /// The examined documents, if one can have several entries.
    seen: Option<BTreeSet<Vec<u8>>>,
    /// The index entries and the documents that were read.
    pub examined: (u64, u64),
}

impl Plan {
    /// The search that returns its matches nearest first, if it has a `$near` and no sort.
    pub fn nearest(&self) -> Option<Nearest> {
        let Some((Ranking::Distances(plan), filter)) = &self.ranking else { return None };
        let paths =
            filter.paths().map(|paths| paths.into_iter().chain(&plan.near.path).map(|path| path.text()));
        let mut nearest = Nearest {
            plan: plan.clone(),
            scan: self.scans.first()?.clone(),
            filter: filter.clone(),
            fields: paths.map_or_else(FieldReader::of_all, FieldReader::of_paths),
            queue: BinaryHeap::new(),
            seen: self.repeats.then(BTreeSet::new),
            examined: (0, 0),
        };
        match &plan.prefixes {
            Some(prefixes) => (0..prefixes.len()).for_each(|prefix| {
                plan.near.surface.faces().for_each(|face| nearest.push(face, Item::Cell(face, prefix)))
            }),
            None => nearest.queue.push(Reverse((0, Item::WholeScan))),
        }
        Some(nearest)
    }
}

impl Nearest {
    /// Whether all matches were returned.
    pub fn is_done(&self) -> bool {
        self.queue.is_empty()
    }

    /// Reads one cell or one document, which may be the next match.
    ///
    /// # Errors
    /// Those of the store and of the filter.
    pub fn step<V: ReadCollection>(
        &mut self,
        view: &V,
        candidates: &[IndexCandidate<'_>],
    ) -> Result<Option<Match<V::Document>>, V::Error> {
        let (Some(Reverse((distance, item))), Source::Index(index)) = (self.queue.pop(), self.scan.source)
        else {
            return Ok(None);
        };
        let spec = candidates[index].spec;
        match item {
            Item::WholeScan => drop(self.read(view, spec, self.scan.ranges.clone(), usize::MAX)?),
            Item::Cell(cell, prefix) => {
                let within = self.range(prefix, cell.range_min(), cell.range_max())?;
                let is_vast =
                    distance == 0 && !self.plan.has_shapes && UNREAD_LEVELS.contains(&cell.level().into());
                if is_vast
                    || !self.read(
                        view,
                        spec,
                        vec![within],
                        if cell.is_leaf() { usize::MAX } else { CROWD },
                    )?
                {
                    cell.children().into_iter().for_each(|child| self.push(child, Item::Cell(child, prefix)));
                    if self.plan.has_shapes {
                        self.read(view, spec, vec![self.range(prefix, cell, cell)?], usize::MAX)?;
                    }
                }
            }
            Item::Entry(id) if self.seen.as_mut().is_some_and(|seen| !seen.insert(id.clone())) => {}
            Item::Entry(id) => return Ok(self.measure(view.document(&id)?, id)?),
            Item::Measured(id) => {
                return Ok(Some(Match {
                    document: view.document(&id)?,
                    id,
                    rank: Some(f64::from_bits(distance)),
                }));
            }
        }
        Ok(None)
    }

    fn measure<D: Stored>(
        &mut self,
        mut document: D,
        id: Vec<u8>,
    ) -> Result<Option<Match<D>>, DocumentError> {
        self.examined.1 += 1;
        let fields = match document.encoded() {
            Some(bytes) => self.fields.read(bytes)?,
            None => document.document()?,
        };
        let Some((distance, _)) =
            self.filter.matches(fields)?.then(|| self.plan.near.nearest(fields)).flatten()
        else {
            return Ok(None);
        };
        if self.queue.peek().is_none_or(|Reverse((next, _))| distance.to_bits() < *next) {
            return Ok(Some(Match { id, document, rank: Some(distance) }));
        }
        self.queue.push(Reverse((distance.to_bits(), Item::Measured(id))));
        Ok(None)
    }

    /// Queues the entries in `ranges`, unless they are more than `most`.
    fn read<V: ReadCollection>(
        &mut self,
        view: &V,
        spec: &IndexSpec,
        ranges: Vec<KeyRange>,
        most: usize,
    ) -> Result<bool, V::Error> {
        let scan = Scan {
            source: self.scan.source,
            ranges,
            direction: Direction::Forward,
            fixed: 0,
            entry_filter: None,
            jumps: None,
        };
        let entries = view.entries(&scan).take(most.saturating_add(1)).collect::<Result<Vec<_>, _>>()?;
        self.examined.0 += entries.len() as u64;
        if entries.len() > most {
            return Ok(false);
        }
        for (key, _) in entries {
            let mut reader = KeyReader::new(&key);
            let before = spec.fields()[..self.plan.position]
                .iter()
                .try_for_each(|field| reader.skip(field.is_descending()));
            // It is null if only another field has a geometry.
            if let Some(cell) = cell_of_key(&before.and_then(|()| reader.read(false)).ok_or_else(damaged)?) {
                self.push(cell, Item::Entry(spec.id_of_entry(&key).ok_or_else(damaged)?.to_vec()));
            }
        }
        Ok(true)
    }

    fn range(&self, prefix: usize, first: CellId, last: CellId) -> Result<KeyRange, DocumentError> {
        let prefix = self.plan.prefixes.as_ref().map_or(&[][..], |prefixes| &prefixes[prefix]);
        let key = |cell| encode_key(&cell_key(cell)).map(|key| [prefix, &key].concat());
        Ok(KeyRange { lower: key(first)?, ..KeyRange::starting_with(key(last)?) })
    }

    fn push(&mut self, cell: CellId, item: Item) {
        self.queue
            .extend(self.plan.near.least_distance(cell).map(|distance| Reverse((distance.to_bits(), item))));
    }
}
