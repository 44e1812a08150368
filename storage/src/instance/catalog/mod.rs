//! The parsed validators and indexes of a database's collections.
//!
//! Invariant: a catalog matches the records of one snapshot. The instance replaces it atomically with the batch that
//! changes them, and provides it together with a view of that state.

#[allow(clippy::module_inception)] // the type that the module is named after
mod catalog;
mod collection;
mod index;
mod index_usage;
mod search_index;
mod validator;

pub use catalog::Catalog;
pub use collection::{CollectionCatalog, TIME_INDEX, parse_view};
pub use index::Index;
pub use index_usage::IndexUsage;
pub use search_index::{SearchIndex, parse_search_definition};
pub use validator::Validator;
