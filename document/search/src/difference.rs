//! What the change of one document changes in one index, and how much work that is.

use std::collections::BTreeMap;

use crate::{
    Definition,
    entries::{Check, Entries, Posting},
    error::Result,
    vector::Vector,
};

/// What a posting takes in the memory besides its bytes.
const POSTING_WEIGHT: usize = 64;

/// What a posting of a known document adds to that, because its block is written again.
const BLOCK_WEIGHT: usize = 336;

/// The weight of each dimension of a vector that is replaced or removed.
const DIMENSION_WEIGHT: usize = 40;

/// The weight of placing a vector in its partitions: for each dimension, and besides those.
const PLACED_DIMENSION_WEIGHT: usize = 8;
const PLACED_WEIGHT: usize = 1500;

/// What the change of one document changes in one index.
#[derive(Default)]
pub struct Difference {
    /// Each changed posting, with its list and the ordinal of its embedded document. It has no payload if it leaves the list.
    pub(crate) postings: Vec<(Vec<u8>, u32, Option<Vec<u8>>)>,
    /// Fields, with the changes of their documents and their words.
    pub(crate) lengths: Vec<(Vec<u8>, i64, i64)>,
    pub(crate) old_vectors: BTreeMap<u8, Vector>,
    pub(crate) new_vectors: BTreeMap<u8, Vector>,
    /// The change of the number of unfit documents.
    pub(crate) unfit: i64,
    terms: usize,
    weight: usize,
}

impl Difference {
    /// Between two encoded versions of a document. `None` stands for a document that doesn't exist. `check` is called regularly.
    ///
    /// # Errors
    /// `check` fails, or a document is damaged.
    pub fn of(
        definition: &Definition,
        before: Option<&[u8]>,
        after: Option<&[u8]>,
        check: Check<'_>,
    ) -> Result<Self> {
        if let Some((before, after)) = before.zip(after)
            && Entries::are_same(definition, before, after)?
        {
            return Ok(Self::default());
        }
        let entries = |document: Option<&[u8]>| {
            document.map_or(Ok(Entries::default()), |bytes| Entries::of(definition, bytes, check))
        };
        let old = entries(before)?;
        let new = entries(after)?;
        let terms = new.postings.len();
        let postings = changed(old.postings, new.postings);
        let each = POSTING_WEIGHT + if before.is_some() { BLOCK_WEIGHT } else { 0 };
        let bytes = postings
            .iter()
            .map(|(list, _, payload)| each + list.len() + payload.as_ref().map_or(0, Vec::len));
        let dimensions = old.vectors.keys().map(|place| definition.vectors[usize::from(*place)].dimensions);
        let placed = new.vectors.keys().map(|place| &definition.vectors[usize::from(*place)]);
        let placed = placed
            .filter(|field| field.partition_sizes.is_some())
            .map(|field| PLACED_WEIGHT + PLACED_DIMENSION_WEIGHT * field.dimensions);
        let signed = |lengths: Vec<(Vec<u8>, u32)>, sign: i64| {
            lengths.into_iter().map(move |(field, words)| (field, sign, sign * i64::from(words)))
        };
        Ok(Self {
            weight: bytes.chain(placed).sum::<usize>() + DIMENSION_WEIGHT * dimensions.sum::<usize>(),
            terms,
            postings,
            lengths: signed(old.lengths, -1).chain(signed(new.lengths, 1)).collect(),
            old_vectors: old.vectors,
            new_vectors: new.vectors,
            unfit: i64::from(new.is_unfit) - i64::from(old.is_unfit),
        })
    }

    /// The number of postings that change.
    pub fn changed_terms(&self) -> usize {
        self.postings.len()
    }

    /// The number of postings that the new version has; 0 if no indexed field has changed.
    pub fn new_terms(&self) -> usize {
        self.terms
    }

    /// About how many bytes the change writes. The memory that it takes on its way through the log is a few times that.
    pub fn weight(&self) -> usize {
        self.weight
    }

    /// Whether the index stays as it is, provided that it has the document before and after.
    pub(crate) fn is_empty(&self) -> bool {
        self.postings.is_empty()
            && self.lengths.is_empty()
            && self.unfit == 0
            && self.old_vectors == self.new_vectors
    }
}

/// The postings that differ between two sorted sets.
fn changed(old: Vec<Posting>, new: Vec<Posting>) -> Vec<(Vec<u8>, u32, Option<Vec<u8>>)> {
    let mut changes = Vec::with_capacity(if old.is_empty() { new.len() } else { 0 });
    let mut gone = old.into_iter().peekable();
    for Posting { list, ordinal, payload } in new {
        while let Some(earlier) = gone.next_if(|earlier| (&earlier.list, earlier.ordinal) < (&list, ordinal))
        {
            changes.push((earlier.list, earlier.ordinal, None));
        }
        let same = gone.next_if(|same| (&same.list, same.ordinal) == (&list, ordinal));
        if same.is_none_or(|same| same.payload != payload) {
            changes.push((list, ordinal, Some(payload)));
        }
    }
    changes.extend(gone.map(|posting| (posting.list, posting.ordinal, None)));
    changes
}
