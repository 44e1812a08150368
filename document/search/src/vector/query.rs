//! The stage `$vectorSearch`.

use bson::Document;
use coffer_document::DocumentError;

use super::{Target, filter::Filter, filtered::FilteredSearch};
use crate::{Definition, Hit, Store, error::Result, options::Options};

/// As in Atlas.
const MAX_CANDIDATES: u32 = 10_000;

/// The hits of a search are kept in memory.
const MAX_EXACT_LIMIT: u32 = 1_000_000;

/// Reads the document with a record key.
pub type Fetch<'f> = &'f dyn Fn(&[u8]) -> Result<Vec<u8>>;

/// A parsed `$vectorSearch`.
pub struct VectorQuery {
    /// The name of the index.
    pub index: String,
    /// Whether rows have only the fields of the index's `storedSource`.
    pub returns_stored_source: bool,
    target: Target,
    limit: usize,
    /// `None` for an exact search.
    candidates: Option<usize>,
    filter: Filter,
}

impl VectorQuery {
    /// Parses the stage.
    ///
    /// # Errors
    /// `UnknownError`, as in Atlas, which names what is wrong or not supported.
    pub fn parse(stage: &Document) -> std::result::Result<Self, DocumentError> {
        let known = [
            "index",
            "path",
            "queryVector",
            "limit",
            "numCandidates",
            "exact",
            "filter",
            "returnStoredSource",
        ];
        let options = Options::of("$vectorSearch", stage, &known)?;
        let is_exact = options.flag("exact")? == Some(true);
        let most = if is_exact { MAX_EXACT_LIMIT } else { MAX_CANDIDATES };
        let limit = options.required("limit", options.integer("limit", 1..=most)?)?;
        let candidates = match is_exact {
            true if options.get("numCandidates").is_some() => {
                return Err(options.wrong("numCandidates", "left out when \"exact\" is true"));
            }
            true => None,
            false => Some(
                options
                    .required("numCandidates", options.integer("numCandidates", limit..=MAX_CANDIDATES)?)?,
            ),
        };
        Ok(Self {
            index: options.required("index", options.string("index")?)?.to_owned(),
            returns_stored_source: options.flag("returnStoredSource")? == Some(true),
            target: Target::parse(&options, "queryVector")?,
            limit: limit as usize,
            candidates: candidates.map(|count| count as usize),
            filter: Filter::parse(options.document("filter")?.unwrap_or(&Document::new()))?,
        })
    }

    /// The matches, best first.
    ///
    /// # Errors
    /// The query doesn't fit the definition, the store fails, or the index is damaged.
    pub fn run(&self, store: &dyn Store, definition: &Definition, fetch: Fetch<'_>) -> Result<Vec<Hit>> {
        self.target.search(store, definition, |scan| {
            self.filter.check(store, definition)?;
            let Self { filter, limit, .. } = self;
            match self.candidates {
                Some(candidates) => {
                    FilteredSearch { store, definition, fetch, scan, filter, candidates, limit: *limit }.run()
                }
                None => scan.exact(&filter.all_passing(store)?, *limit),
            }
        })
    }
}
