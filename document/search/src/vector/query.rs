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
const LISTS_PER_TEST: usize = 200;

/// Until a sample shows how many documents pass, a range is read only if reading is so many times quicker than tests could be.
const FIRST_READ_SHARE: usize = 6;

/// At least so many of the closest documents are tested to estimate how many pass.
const MIN_SAMPLE: usize = 30;

/// A search that tests a filter on the closest documents takes so many times the number of documents that will probably be needed.
const OVERSAMPLING: usize = 3;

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
        // Reading a range takes longer the more values the range has, and testing the closest documents takes longer the fewer of them
        // pass. For a range of `break_even` values, both take about as long.
        let documents = scan.documents() as usize;
        let break_even = (LISTS_PER_TEST * self.limit).saturating_mul(documents).isqrt().max(1);
        let mut passing = self.filter.passing(store, &mut (break_even / FIRST_READ_SHARE))?;
        if passing.is_exact {
            return scan.approximate(&passing.set, candidates, self.limit);
        }
        let test_closest = |among: &NumberSet, count: usize| {
            self.first_passing(&scan.approximate(among, candidates.max(count), count)?, passes)
        };
        let sampled = MIN_SAMPLE.max(OVERSAMPLING * self.limit);
        let found = test_closest(&passing.set, sampled)?;
        if found.len() == self.limit {
            return Ok(found);
        }
        // The share of the sample that has passed shows which way is quicker.
        let most_tested = OVERSAMPLING * self.limit * documents.div_ceil(break_even);
        let needed = (OVERSAMPLING * self.limit * sampled).checked_div(found.len()).unwrap_or(usize::MAX);
        if needed > most_tested {
            passing = self.filter.passing(store, &mut (2 * break_even))?;
        }
        if !passing.is_exact {
            let found = test_closest(&passing.set, needed.min(most_tested))?;
            if found.len() == self.limit {
                return Ok(found);
            }
            passing.set = all_passing()?;
        }
        scan.approximate(&passing.set, candidates, self.limit)
    }

    fn first_passing(&self, hits: &[Hit], passes: &dyn Fn(Hit) -> Result<bool>) -> Result<Vec<Hit>> {
        hits.iter()
            .filter_map(|hit| passes(*hit).map(|passes| passes.then_some(*hit)).transpose())
            .take(self.limit)
            .collect()
    }
}
