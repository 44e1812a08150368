//! The stage `$vectorSearch`.

use bson::Document;
use coffer_document::DocumentError;
use coffer_keyring::planted;

use super::{Space, Vector, filter::Filter, scan::Scan};
use crate::{
    Definition, Hit, Store,
    entries::Entries,
    error::{Result, invalid_query},
    numbers::NumberSet,
    options::Options,
    record_key,
};

/// As in Atlas.
const MAX_CANDIDATES: u32 = 10_000;

/// The hits of a search are kept in memory.
const MAX_EXACT_LIMIT: u32 = 1_000_000;

/// A filter whose ranges have more distinct values is first tried on the closest documents, before all of them are read.
const FILTER_LISTS: usize = 10_000;

/// How many times more candidates are scored for those tries.
const OVERSAMPLING: [usize; 2] = [4, 32];

/// Reads the document with a record key.
pub type Fetch<'f> = &'f dyn Fn(&[u8]) -> Result<Vec<u8>>;

/// A parsed `$vectorSearch`.
pub struct VectorQuery {
    /// The name of its index.
    pub index: String,
    path: String,
    vector: Vector,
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
        options.refuse_unless_off(&["returnStoredSource"])?;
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
            path: options.path("path")?.to_owned(),
            vector: Vector::from_bson(options.need("queryVector")?)
                .ok_or_else(|| options.wrong("queryVector", "an array of numbers, or a binary vector"))?,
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
        let Some(place) = definition.mapping(&self.path).and_then(|mapping| mapping.vector) else {
            let paths = Vec::from_iter(definition.vectors.iter().map(|field| field.path.as_str())).join(", ");
            return Err(invalid_query(format!(
                "{} is not indexed as vector; the index has: {paths}",
                self.path
            ))
            .into());
        };
        let space = Space::of(place, &self.vector);
        let field = space.field(definition)?;
        self.vector.check(field).map_err(invalid_query)?;
        self.filter.check(definition)?;
        let scan = Scan::new(store, field, space, &self.vector.bytes)?;
        let passes =
            |hit: Hit| Ok(self.filter.matches(&Entries::of(definition, &fetch(&record_key(store, hit)?)?)?));
        let mut hits = self.closest(store, &scan, &passes)?;
        hits.iter_mut().for_each(|hit| hit.score = field.score(space.element, hit.score));
        Ok(hits)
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
            return self.first_passing(&scan.approximate(&NumberSet::ALL, candidates, self.limit)?, passes);
        }
        let passing = self.filter.passing(store, &mut { FILTER_LISTS })?;
        if passing.is_exact {
            return scan.approximate(&passing.set, candidates, self.limit);
        }
        for factor in OVERSAMPLING {
            let closest = scan.approximate(&passing.set, factor * candidates, factor * self.limit)?;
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
