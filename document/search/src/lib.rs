//! Search indexes for vectors and text, which accept the definitions and stages of Atlas's search.
//!
//! An index is nothing but keys and values in its database, which change in the same batch as the documents. So a search sees
//! every acknowledged write, and locks, snapshots, backups and erasure need no code for it.
//!
//! Invariants:
//! - Nothing is kept between calls. All that an index knows is in its [`Store`].
//! - Scores don't depend on an index's history: they equal those of an index that is built from the same documents.
//! - An index never refuses a document. What it can't hold, it leaves out and [counts](Totals::unfit).
//! - The keys, the analyzers and the rotation of vectors are a format on disk: see [`Format`].
//!
//! | module | content |
//! | --- | --- |
//! | `definition` | which fields an index has, and how |
//! | `analysis`, `grams`, `value`, `entries` | what a document adds to an index |
//! | `difference`, `update`, `verify` | changes an index, and compares it with its documents |
//! | `keys`, `postings`, `column` | the layout, the lists of documents that have a term, and the values of each document |
//! | `listing` | finds the blocks of columns and codes in the store's cache |
//! | `vector` | `$vectorSearch` |
//! | `text` | `$search` and `$searchMeta` |

#![forbid(unsafe_code)]

mod analysis;
mod codec;
mod column;
mod counters;
mod definition;
mod difference;
mod entries;
mod error;
mod grams;
mod keys;
mod listing;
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
pub use difference::Difference;
pub use error::SearchError;
pub use listing::Listing;
pub use ranking::{Hit, record_key};
pub use store::{KeyChanges, Step, Store, Visit};
pub use text::{TextQuery, TextSearch, WantedMetadata};
pub use update::{DocumentChange, update};
pub use vector::{Fetch, VectorQuery};
pub use verify::Verifier;

/// The version of what an index stores. A new one is needed when a document would get other keys or values, also through a new version
/// of Unicode, because a document's old entries are found by analyzing it again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Format {
    /// That of release 0.3.0.
    First = 1,
    /// Text indexes have columns, Lucene's stemmers, fewer terms for `autocomplete`, and more types of fields. Large vector indexes have
    /// partitions.
    Second = 2,
    /// The filter `shingle` keeps the single tokens, `htmlStrip` keeps the content of CDATA sections, and `wordDelimiterGraph` keeps a
    /// joined form that equals its token. An index without these filters has the entries of the second format.
    Third = 3,
}

impl Format {
    /// The format of new indexes, unless a member runs an earlier release.
    pub const LATEST: Self = Self::Third;

    /// The format with this number, if this program knows it.
    pub fn numbered(number: u32) -> Option<Self> {
        [Self::First, Self::Second, Self::Third].into_iter().find(|format| *format as u32 == number)
    }
}

/// The name of an index that was created without one, and of the index of a `$search` that names none.
pub const DEFAULT_NAME: &str = "default";

/// The number of a document within one index. Numbers begin at 1, and follow the order in which documents have entered it.
type Number = u64;

/// An embedded document has the number of its document, shifted by so many bits, plus its own ordinal from 1 on.
const ORDINAL_BITS: u32 = 20;
