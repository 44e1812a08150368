//! The stages `$search` and `$searchMeta`.

use bson::{Bson, Document, doc};
use coffer_document::DocumentError;

use super::{
    facets::{Facet, Tally},
    highlight::Highlight,
    operator::{Kind, NAMES, Operator},
    order::Order,
    plan::Planner,
    search::each_match,
};
use crate::{
    DEFAULT_NAME, Definition, Number, Store,
    error::{Result, invalid_query},
    options::{Options, Parsed, document},
};

/// The options of a stage besides its operator.
const OPTIONS: [&str; 11] = [
    "facet",
    "index",
    "count",
    "sort",
    "searchAfter",
    "searchBefore",
    "highlight",
    "scoreDetails",
    "returnStoredSource",
    "concurrent",
    "tracking",
];

/// Each facet counts so many matches at a time. In a loop over one column, the processor overlaps the waits for memory.
const TALLIED_TOGETHER: usize = 256;

/// A parsed `$search` or `$searchMeta`.
pub struct TextQuery {
    /// The name of its index.
    pub index: String,
    /// Whether rows have only the fields of the index's `storedSource`.
    pub returns_stored_source: bool,
    pub(super) operator: Operator,
    pub(super) order: Order,
    pub(super) highlight: Option<Highlight>,
    pub(super) has_score_details: bool,
    facets: Vec<Facet>,
    /// What the metadata calls the number of matches. That number is always exact, which is also a lower bound.
    count_name: &'static str,
}

impl TextQuery {
    /// Parses the `stage` with this `name`.
    ///
    /// # Errors
    /// `UnknownError`, as in Atlas, which names what is wrong or not supported.
    pub fn parse(name: &str, stage: &Document) -> std::result::Result<Self, DocumentError> {
        let options = Options::of(name, stage, &[&NAMES[..], &OPTIONS].concat())?;
        let (operator, facets) = match options.nested("facet", &["operator", "facets"])? {
            None => (Operator::parse_among(name, stage, &OPTIONS)?, Vec::new()),
            Some(_) if NAMES.iter().any(|operator| stage.contains_key(operator)) => {
                return Err(invalid_query(format!(
                    "{name} has an operator beside \"facet\": move it into \"operator\" there"
                )));
            }
            Some(collector) => parse_collector(&collector)?,
        };
        options.flag("concurrent")?;
        // Atlas collects these terms for its statistics. Coffer keeps no queries.
        options.nested("tracking", &["searchTerms"])?;
        let mut count_name = "lowerBound";
        if let Some(count) = options.nested("count", &["type", "threshold"])? {
            count.integer("threshold", 0..=u32::MAX)?;
            count_name = count
                .choice("type", &["lowerBound", "total"].map(|name| (name, name)))?
                .unwrap_or(count_name);
        }
        Ok(Self {
            index: options.string("index")?.unwrap_or(DEFAULT_NAME).to_owned(),
            returns_stored_source: options.flag("returnStoredSource")? == Some(true),
            operator,
            order: Order::parse(&options)?,
            highlight: Highlight::parse(&options)?,
            has_score_details: options.flag("scoreDetails")? == Some(true),
            facets,
            count_name,
        })
    }

    /// The row of `$searchMeta`, which is also the value of `$$SEARCH_META`: the number of matches, and the facets.
    ///
    /// # Errors
    /// The query doesn't fit the definition, the store fails, or the index is damaged.
    pub fn meta(&self, store: &dyn Store, definition: &Definition) -> Result<Document> {
        let tallies = self.facets.iter().map(|facet| Tally::new(store, definition, facet));
        let mut tallies = tallies.collect::<Result<Vec<_>>>()?;
        let mut count: i64 = 0;
        let mut batch = Vec::with_capacity(TALLIED_TOGETHER);
        let mut add_batch = |batch: &mut Vec<Number>| {
            count += batch.len() as i64;
            tallies.iter_mut().try_for_each(|tally| tally.add(batch)).map(|()| batch.clear())
        };
        each_match(store, definition, self, |number, _| {
            batch.push(number);
            if batch.len() == TALLIED_TOGETHER {
                add_batch(&mut batch)?;
            }
            Ok(true)
        })?;
        add_batch(&mut batch)?;
        let mut meta = doc! { "count": { self.count_name: count } };
        if !tallies.is_empty() {
            meta.insert("facet", Document::from_iter(tallies.into_iter().map(Tally::finish)));
        }
        Ok(meta)
    }

    /// The same if the index doesn't exist, as in Atlas.
    pub fn meta_without_index(&self) -> Document {
        let mut meta = doc! { "count": { "total": 0_i64 } };
        if !self.facets.is_empty() {
            let empty = |facet: &Facet| (facet.name.clone(), doc! { "buckets": [] }.into());
            meta.insert("facet", Document::from_iter(self.facets.iter().map(empty)));
        }
        meta
    }

    /// What the analyzers make of each text of the query, for `explain`.
    ///
    /// # Errors
    /// As [`TextQuery::meta`].
    pub fn analysis(&self, store: &dyn Store, definition: &Definition) -> Result<Bson> {
        Planner::plan_with_notes(store, definition, &self.operator).map(|(_, notes)| notes.analysis.into())
    }
}

/// The operator and the facets of the option `facet`. Without an operator, all documents match.
fn parse_collector(collector: &Options<'_>) -> Parsed<(Operator, Vec<Facet>)> {
    const PLACE: &str = "the operator of \"facet\"";
    let operator = match collector.get("operator") {
        Some(operator) => Operator::parse_among(PLACE, document(PLACE, operator)?, &[])?,
        None => Kind::Everything.into(),
    };
    Ok((operator, Facet::parse_all(collector.required("facets", collector.document("facets")?)?)?))
}
