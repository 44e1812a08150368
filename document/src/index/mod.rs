//! Index specifications, and the keys of a document.
//!
//! Invariants:
//! - The keys of a document depend only on the specification and the document, so that removing a document computes the
//!   same keys as inserting it.
//! - The keys of a document are distinct, and each is complete: one part per field of the index, as
//!   [`crate::encode_key`] creates them, complemented for descending fields. No key is a prefix of another.
//!
//! The storage format is described in `docs/index-entries.md` of this crate:
#![doc = include_str!("../../docs/index-entries.md")]

mod conflict;
mod derived;
mod entries;
mod expiry;
mod field;
mod id_index;
mod in_place;
mod kind;
pub(crate) mod multikey;
mod parse;
mod partial;
mod rows;
mod shown;
mod spec;
mod wildcard;

pub use entries::IndexEntries;
pub(crate) use field::{FieldKind, IndexField, hash_of_key};
pub use in_place::write_id_key;
pub(crate) use kind::IndexKind;
pub use spec::IndexSpec;
pub(crate) use wildcard::Wildcard;

/// The version of the keys of text, geospatial and wildcard indexes, which their records store. The second differs only for `2dsphere`.
pub const INDEX_KEY_VERSION: u32 = 2;

/// In a key pattern, it stands for all fields.
pub(crate) const WILDCARD: &str = "$**";

#[cfg(test)]
mod tests;
