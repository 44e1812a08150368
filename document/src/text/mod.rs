//! Text search: the terms of documents with their scores, and `$text`.
//!
//! Invariant: terms are keys of indexes. The stemmers, the stop words and Unicode's data are pinned, and a change of any
//! needs a new [`crate::INDEX_KEY_VERSION`].
//!
//! | file | content |
//! | --- | --- |
//! | `characters` | delimiters, case and diacritics |
//! | `language` | stop words and stems |
//! | `fields` | the options of an index: its strings, and their weights |
//! | `query` | `$text` |

mod characters;
mod fields;
mod language;
mod query;

pub(crate) use fields::TextFields;
pub(crate) use query::{TextQuery, TextSearch};
