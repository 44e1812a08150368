//! The stages `$search` and `$searchMeta`.

use bson::{Document, doc};
use coffer_document::DocumentError;

use super::operator::Operator;
use crate::{DEFAULT_NAME, options::Options};

/// A parsed `$search` or `$searchMeta`.
pub struct TextQuery {
    /// The name of its index.
    pub index: String,
    pub(super) operator: Operator,
    /// What `$searchMeta` calls the number of matches. It is always exact, which is also a lower bound.
    count_name: &'static str,
}

impl TextQuery {
    /// Parses the `stage` with this `name`.
    ///
    /// # Errors
    /// `UnknownError`, as in Atlas, which names what is wrong or not supported.
    pub fn parse(name: &str, stage: &Document) -> Result<Self, DocumentError> {
        let besides = ["index", "count", "concurrent", "scoreDetails", "returnStoredSource"];
        let operator = Operator::parse_among(name, stage, &besides)?;
        let options = Options::of(name, stage, &Vec::from_iter(stage.keys().map(String::as_str)))?;
        options.refuse_unless_off(&["scoreDetails", "returnStoredSource"])?;
        options.flag("concurrent")?;
        let mut count_name = "lowerBound";
        if let Some(count) = options.get("count") {
            let count = Options::new("count", count, &["type", "threshold"])?;
            count.integer("threshold", 0..=u32::MAX)?;
            count_name = count
                .choice("type", &["lowerBound", "total"].map(|name| (name, name)))?
                .unwrap_or(count_name);
        }
        Ok(Self { index: options.string("index")?.unwrap_or(DEFAULT_NAME).to_owned(), operator, count_name })
    }

    /// The row of `$searchMeta` for so many matches.
    pub fn meta(&self, matches: u64) -> Document {
        doc! { "count": { self.count_name: matches.cast_signed() } }
    }
}
