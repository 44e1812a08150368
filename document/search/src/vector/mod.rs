//! `$vectorSearch`: scans codes of one bit for each dimension, and scores the best candidates exactly.
//!
//! There is no graph and no training, and nothing runs in the background. A search of a small index, or with a narrow filter, scans
//! the codes of all vectors that pass. A large index also has [`partitions`], of which a search reads the closest.
//!
//! The codes are those of RaBitQ (Gao and Long, 2024), taken around the mean of each block of about 256 vectors. The newest
//! vectors, which don't fill a block yet, are the *tail*, and are always scored exactly.

mod block;
mod filter;
mod filtered;
mod kernels;
mod partitions;
mod query;
mod rescoring;
mod rotation;
mod scan;
mod similarity;
mod target;
mod value;
mod write;

pub use self::{
    block::Block,
    partitions::{PartitionVerifier, Sizes},
    query::{Fetch, VectorQuery},
    similarity::Similarity,
    target::Target,
    value::{Space, Vector},
    write::{Tail, VectorChanges, change_vectors},
};

/// As in Atlas.
pub const MAX_DIMENSIONS: u32 = 8192;
