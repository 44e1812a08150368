//! `$search` and `$searchMeta`: operators become a tree of scorers, which visits the matches in the order of their numbers.
//!
//! Scores are Lucene's: BM25 with its constants and its rounding of lengths.
//!
//! | file | content |
//! | --- | --- |
//! | `query`, `operator` | parsing |
//! | `plan` | from operators to scorers |
//! | `dictionary` | the terms for fuzzy searches and wildcards |
//! | `scorer`, `boolean`, `phrase`, `bm25` | matching and scoring |
//! | `search` | the best matches, in growing rounds |

mod bm25;
mod boolean;
mod dictionary;
mod operator;
mod phrase;
mod plan;
mod query;
mod scorer;
mod search;

pub use self::{bm25::encode_length, query::TextQuery, search::TextSearch};
