//! The stage `$vectorSearch`.

use bson::Document;
use coffer_document::DocumentError;
use coffer_keyring::planted;

use super::{Target, filter::Filter, scan::Scan};
use crate::{
    Definition, Hit, Store, entries::Entries, error::Result, numbers::NumberSet, options::Options, record_key,
};

/// As in Atlas.
const MAX_CANDIDATES: u32 = 10_000;

/// The hits of a search are kept in memory.
const MAX_EXACT_LIMIT: u32 = 1_000_000;

/// Finding and testing one more of the closest documents takes as long as reading so many lists of a filter's range.
const LISTS_PER_TEST: u64 = 200;

/// A try of a filter on the closest documents takes so many times the documents that it expects to need.
const OVERSAMPLING: u64 = 3;

/// Reads the document with a record key.
pub type Fetch<'f> = &'f dyn Fn(&[u8]) -> Result<Vec<u8>>;

/// A parsed `$vectorSearch`.
pub struct VectorQuery {
    /// The name of its index.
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
            let passes = |hit: Hit| {
                let entries = Entries::of(definition, &fetch(&record_key(store, hit)?)?, &|| store.check())?;
                Ok(self.filter.matches(&entries))
            };
            self.closest(store, scan, &passes)
        })
    }

    fn closest(
        &self,
        store: &dyn Store,
        scan: &Scan<'_>,
        passes: &dyn Fn(Hit) -> Result<bool>,
    ) -> Result<Vec<Hit>> {
        let all_passing = || self.filter.passing(store, &mut { usize::MAX }).map(|passing| passing.set);
        let Some(candidates) = self.candidates else { return scan.exact(&all_passing()?, self.limit) };
        if planted!(SearchFiltersAfterLimit) {
            return self.first_passing(&scan.approximate(&NumberSet::all(), candidates, self.limit)?, passes);
        }
        // Reading a range takes longer the more values it has, and testing the closest documents the fewer. Here both take as long.
        let (limit, documents) = (self.limit as u64, scan.documents());
        let lists = (LISTS_PER_TEST * limit).saturating_mul(documents).isqrt().max(1);
        let passing = self.filter.passing(store, &mut (lists as usize))?;
        if passing.is_exact {
            return scan.approximate(&passing.set, candidates, self.limit);
        }
        // The first try is for a filter that most documents pass, and the second for one that is just too large to be read.
        for tested in [1, documents.div_ceil(lists)].map(|factor| (OVERSAMPLING * limit * factor) as usize) {
            let closest = scan.approximate(&passing.set, candidates.max(tested), tested)?;
            let found = self.first_passing(&closest, passes)?;
            if found.len() == self.limit {
                return Ok(found);
            }
        }
        scan.approximate(&all_passing()?, candidates, self.limit)
    }

    fn first_passing(&self, hits: &[Hit], passes: &dyn Fn(Hit) -> Result<bool>) -> Result<Vec<Hit>> {
        hits.iter()
            .filter_map(|hit| passes(*hit).map(|passes| passes.then_some(*hit)).transpose())
            .take(self.limit)
            .collect()
    }
}
