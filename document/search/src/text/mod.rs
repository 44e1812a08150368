//! `$search` and `$searchMeta`: operators become a tree of scorers, which visits the matches in the order of their numbers.
//!
//! Scores are Lucene's: BM25 with its constants and its rounding of lengths.
//!
//! | file | content |
//! | --- | --- |
//! | `query`, `operator`, `query_string`, `score`, `region` | parsing |
//! | `plan` | from operators to scorers |
//! | `dictionary`, `pattern`, `synonyms`, `wordings` | the terms for fuzzy searches, wildcards, regular expressions and synonyms |
//! | `scorer`, `boolean`, `phrase`, `bm25`, `function` | matching and scoring |
//! | `search`, `order` | the first matches of an order, in growing rounds |
//! | `facets` | counts of the matches by their values |
//! | `highlight` | the passages of a document that have matched |
//! | `strings` | the strings of a document, for highlights and for patterns on long terms |

mod bm25;
mod boolean;
mod dictionary;
mod facets;
mod function;
mod highlight;
mod operator;
mod order;
mod pattern;
mod phrase;
mod plan;
mod query;
mod query_string;
mod region;
mod score;
mod scorer;
mod search;
mod strings;
mod synonyms;
mod wordings;

pub use self::{
    bm25::encode_length,
    query::TextQuery,
    scorer::read_frequency,
    search::{TextSearch, WantedMetadata},
};
