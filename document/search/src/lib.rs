//! Search indexes for vectors and text, which accept the definitions and stages of Atlas's search.
//!
//! An index is nothing but keys and values in its database, which change in the same batch as the documents. So a search sees
//! every acknowledged write, and locks, snapshots, backups and erasure need no code for it.
//!
//! Invariants:
//! - Nothing is kept between calls. All that an index knows is in its [`Store`].
//! - Scores don't depend on an index's history: they equal those of an index that is built from the same documents.
//! - An index never refuses a document. What it can't hold, it leaves out and [counts](Totals::unfit).
//! - The keys, the analyzers and the rotation of vectors are a format on disk: see [`FORMAT`].
//!
//! | module | content |
//! | --- | --- |
//! | `definition` | which fields an index has, and how |
//! | `analyzer`, `value`, `entries` | what a document adds to an index |
//! | `update`, `verify` | changes an index, and compares it with its documents |
//! | `keys`, `postings` | the layout, and the lists of documents that have a term |
//! | `vector` | `$vectorSearch` |
//! | `text` | `$search` and `$searchMeta` |

#![forbid(unsafe_code)]

mod analyzer;
mod codec;
mod counters;
mod definition;
mod entries;
mod error;
mod keys;
mod numbers;
mod options;
mod postings;
mod ranking;
mod store;
#[cfg(test)]
mod tests;
mod text;
mod update;
mod value;
mod vector;
mod verify;

pub use counters::Totals;
pub use definition::{Definition, IndexKind};
pub use error::SearchError;
pub use ranking::{Hit, record_key};
pub use store::{KeyChanges, Step, Store, Visit};
pub use text::{TextQuery, TextSearch};
pub use update::{DocumentChange, update};
pub use vector::{Fetch, VectorQuery};
pub use verify::Verifier;

/// The version of what is stored. It must rise when a document would get other keys or values, also through a new version of
/// Unicode, because a document's old entries are found by analyzing it again.
pub const FORMAT: u32 = 1;

/// The name of an index that was created without one, and of the index of a `$search` that names none.
pub const DEFAULT_NAME: &str = "default";

/// The number of a document within one index. Numbers begin at 1, and follow the order in which documents have entered it.
type Number = u64;
