//! Partitions of similar vectors, which let a search of a large index read only a part of its codes.
//!
//! The code of each *placed* vector is in two partitions. The vector's *home* is the partition with the closest centre. The second
//! partition is one that a search probably reads if the search misses the home. Commands that write vectors also place vectors, and
//! split and merge partitions. Vectors are placed in the order of their numbers, and a search scans the unplaced vectors as in a small index.
//!
//! Invariants:
//! - Every vector up to [`Placement::placed_end`] has its current code in exactly the two different partitions that its keys of the
//!   kind [`HOMES`](keys::HOMES) name.
//! - Every partition has a block, and its centre in exactly one group. Every group has its centre in the root.

mod bisection;
mod centres;
mod directory;
mod patch;
mod search;
mod verify;
mod write;

pub use self::{search::PartitionSearch, verify::PartitionVerifier, write::change_partitions};
use super::{Similarity, Space, kernels};
use crate::{
    Number, Store,
    codec::{read_varints, varints},
    definition::VectorField,
    error::Result,
    keys,
};

/// The id of a partition, or of a group of centres.
type Id = u64;

/// The id of the table with the centres of the groups.
const ROOT: Id = 0;

/// With `dotProduct`, searches use the partitions only while no squared length exceeds the mean by more than this factor. The
/// partitions group directions, and a much longer vector can be the closest one from any direction.
const MAX_LENGTH_EXCESS: f64 = 1.25;

/// When an index gets partitions, and how large the partitions are. Tests use smaller numbers.
#[derive(Clone, Copy)]
pub struct Sizes {
    /// With fewer documents, scanning all codes is about as quick.
    pub min_documents: u64,
    /// New vectors are placed when so many are waiting.
    pub batch: usize,
    /// A partition with fewer codes is dissolved. At most a fifth of `max_codes`, which a split leaves to each half.
    pub min_codes: usize,
    /// A partition with more codes is split.
    pub max_codes: usize,
    /// A patch with more changes is folded into its block.
    pub max_patch: usize,
    /// A group with more centres is split.
    pub max_centres: usize,
    /// A placement or a search compares at least so many centres of partitions, if there are that many.
    pub compared_centres: usize,
}

impl Sizes {
    pub const USUAL: Self = Self {
        min_documents: 32_768,
        batch: 64,
        min_codes: 64,
        max_codes: 512,
        max_patch: 28,
        max_centres: 64,
        compared_centres: 768,
    };
}

/// How far the vectors of one space are placed.
#[derive(Clone, Copy, Default)]
pub struct Placement {
    /// The vectors up to this number are in partitions.
    pub placed_end: Number,
    partitions: u64,
    /// The highest id that a partition or a group has had.
    last_id: Id,
    /// The number of placements so far, the sum of the placed vectors' squared lengths, and the largest squared length.
    placed: u64,
    squared_lengths: f64,
    max_squared_length: f64,
}

impl Placement {
    /// `None` if the space has no partitions.
    pub fn read(store: &dyn Store, space: Space) -> Result<Option<Self>> {
        let Some(record) = store.lend(&space.prefix(keys::PLACEMENTS))? else { return Ok(None) };
        let [placed_end, partitions, last_id, placed, sum, max] = read_varints(Some(&record))?;
        let [squared_lengths, max_squared_length] = [sum, max].map(f64::from_bits);
        Ok(Some(Self { placed_end, partitions, last_id, placed, squared_lengths, max_squared_length }))
    }

    fn encode(&self) -> Vec<u8> {
        let [sum, max] = [self.squared_lengths, self.max_squared_length].map(f64::to_bits);
        varints(&[self.placed_end, self.partitions, self.last_id, self.placed, sum, max])
    }

    fn new_id(&mut self) -> Id {
        self.last_id += 1;
        self.last_id
    }

    fn note_length(&mut self, vector: &[f32]) {
        let squared = f64::from(kernels::product(vector, vector));
        self.placed += 1;
        self.squared_lengths += squared;
        self.max_squared_length = self.max_squared_length.max(squared);
    }

    /// Whether the closest vectors of a query are in the partitions with the closest centres.
    pub fn suits(&self, similarity: Similarity) -> bool {
        similarity != Similarity::DotProduct
            || self.max_squared_length * self.placed as f64 <= MAX_LENGTH_EXCESS * self.squared_lengths
    }
}

/// The numbers that the two codes of a vector have in partitions: first in the vector's home, then in the second partition.
fn copies_of(number: Number) -> [Number; 2] {
    [2 * number, 2 * number + 1]
}

/// The number of the vector that has this copy.
fn vector_of(copy: Number) -> Number {
    copy / 2
}

fn is_at_home(copy: Number) -> bool {
    copy.is_multiple_of(2)
}

/// The point that is compared with centres for a vector or a mean of vectors. The point has the length 1, unless the similarity
/// is euclidean.
fn position_of(field: &VectorField, mut vector: Vec<f32>) -> Vec<f32> {
    let length = kernels::product(&vector, &vector).sqrt();
    if field.similarity != Similarity::Euclidean && length.is_normal() {
        vector.iter_mut().for_each(|element| *element /= length);
    }
    vector
}
