//! Aggregation pipelines: documents pass through stages that transform them.
//!
//! Invariants:
//! - Rows are computed on request, one at a time; the caller can stop at any row.
//! - The memory of stages is counted, and data beyond a limit is written to temporary records. This doesn't change the
//!   rows or their order.
//! - The result depends only on the pipeline, the documents, their order and the [`Variables`]. Where MongoDB leaves
//!   the order undefined, it is still deterministic: groups are sorted by their `_id`.
//!
//! ```text
//! documents ─ parse ─ reorder ─┬─ Leading ── Host::scan ─┐
//!                              └─ stages ─ operators ─── Chain ─ Execution ─ rows
//!                                              │
//!                                         Sorter, Merge ── Host::temporary
//! ```
//!
//! | file | content |
//! | --- | --- |
//! | `parse`, `reorder` | allowed positions of stages, and their optimization |
//! | `host`, `leading`, `shortcuts` | the interface to a store |
//! | `execution`, `chain`, `operator`, `sink` | running a pipeline |
//! | `stages/` | one file or more for each stage |
//! | `memory`, `sorter`, `buffer`, `merge`, `record` | data that exceeds the memory limit |
//! | `foreign_table` | an in-memory table of another collection |
//! | `views` | the pipelines behind the names of views |
//! | `events` | the stages after `$changeStream` |
//! | `output/` | `$out` and `$merge`, which the caller executes |

mod buffer;
mod chain;
mod context;
mod events;
mod execution;
mod foreign_table;
mod host;
mod leading;
mod memory;
mod merge;
mod operator;
mod output;
mod parse;
mod plain_path;
mod random;
mod record;
mod reorder;
mod shortcuts;
mod sink;
mod sorter;
mod source;
mod specification;
mod stages;
mod time_unit;
mod views;

use std::{borrow::Cow, fmt, sync::Arc};

use bson::{Bson, Document, doc};

pub use events::EventPipeline;
pub use execution::{Execution, ExecutionOptions};
pub use host::{Host, Lent, ScanRows, Temporary};
pub use leading::Leading;
pub use output::{MergeStage, Output, Target, WhenMatched, WhenNotMatched};
pub use views::{View, Views};

use crate::{DocumentError, FieldReader, Filter, Metadata, Sort, Variables};
use chain::Chain;
use context::Context;
use execution::Feed;
use memory::Memory;
use operator::Operator;
use parse::{Nested, Written};
use source::Source;
use stages::{Match, PipelineKind, Sorting, Stage};

/// A parsed pipeline.
#[derive(Clone)]
pub struct Pipeline {
    source: Source,
    leading: Leading,
    /// The filters of `leading`, as written.
    filters: Vec<Bson>,
    /// The stages after `leading`, as written.
    written: Vec<(String, Bson)>,
    stages: Vec<Stage>,
    nested: Nested,
    output: Option<Output>,
}

impl Pipeline {
    /// Parses a pipeline. Its expressions may use the variables in `variables`; their values are read when it runs.
    ///
    /// # Errors
    ///
    /// 40323 and 40324 for an invalid stage; 40600, 40601 and 40602 for one in a wrong position; 7749501 for more than
    /// [`crate::MAX_PIPELINE_STAGES`]; `MaxSubPipelineDepthExceeded` past [`crate::MAX_PIPELINE_DEPTH`]; those of each
    /// stage.
    pub fn parse(stages: &[Document], variables: &Arc<Variables>) -> Result<Self, DocumentError> {
        let pipeline = Self::parse_within(stages, variables, PipelineKind::Top, 0)?;
        pipeline.check_metadata().map(|()| pipeline)
    }

    /// The stages after a search that the host has planned itself, with the metadata that they need.
    ///
    /// # Errors
    /// Those of each stage.
    pub fn parse_after_search(
        stages: &[Document],
        variables: &Arc<Variables>,
    ) -> Result<Self, DocumentError> {
        Self::parse_within(stages, variables, PipelineKind::Top, 0)
    }

    fn check_metadata(&self) -> Result<(), DocumentError> {
        match self.stages.first() {
            Some(Stage::GeoNear(_)) => {
                self.leading.metadata.check_within(Metadata::DISTANCE | Metadata::POINT)
            }
            _ => self.leading.filter.check_metadata(self.leading.metadata),
        }
    }

    fn parse_within(
        stages: &[Document],
        variables: &Arc<Variables>,
        place: PipelineKind,
        depth: usize,
    ) -> Result<Self, DocumentError> {
        Self::parse_ending_as(stages, &Nested::default(), variables, place, depth)
    }

    /// For stages that end with those of the pipeline that has the `known` ones.
    fn parse_ending_as(
        stages: &[Document],
        known: &Nested,
        variables: &Arc<Variables>,
        place: PipelineKind,
        depth: usize,
    ) -> Result<Self, DocumentError> {
        let mut parsed = parse::parse(stages, known, variables, place, depth)?;
        reorder::reorder(&mut parsed.stages, variables)?;
        let mut pipeline = Self {
            source: parsed.source,
            leading: Leading {
                filter: Filter::parse_with(&Document::new(), variables.clone())?,
                sort: Sort::parse(&Document::new())?,
                rows: None,
                fields: None,
                ends: None,
                metadata: stages
                    .iter()
                    .map(Metadata::used_by)
                    .fold(Metadata::default(), |all, used| all | used),
            },
            filters: Vec::new(),
            written: Vec::new(),
            stages: Vec::new(),
            nested: parsed.nested,
            output: parsed.output,
        };
        let mut stages = parsed.stages;
        // The rows of a facet and of `$documents` don't come from a collection.
        if place == PipelineKind::Facet {
            pipeline.leading.fields = reorder::needed_fields(&stages);
        } else if pipeline.reads_collection() {
            pipeline.take_leading(&mut stages);
        }
        // It passes stages that remove all other fields.
        if let Some(fields) =
            pipeline.leading.fields.as_mut().filter(|_| !pipeline.leading.metadata.is_empty())
        {
            fields.insert(Metadata::FIELD.to_owned());
        }
        if let Some(Written { stage: Stage::Match(stage), .. }) = stages.first()
            && stage.filter().has_text()
        {
            return Err(DocumentError::location(
                40218,
                "$text needs the documents of a collection: move it to the first stage",
            ));
        }
        for Written { name, argument, stage } in stages {
            pipeline.written.push((name, argument));
            pipeline.stages.push(stage);
        }
        Ok(pipeline)
    }

    /// Removes the first stages that a store can execute.
    fn take_leading(&mut self, stages: &mut Vec<Written>) {
        if let Some(Written { stage: Stage::GeoNear(stage), .. }) = stages.first() {
            self.leading.filter = stage.query.clone();
            self.leading.metadata = self.leading.metadata | stage.metadata();
            self.leading.rows = reorder::first_rows(&stages[1..]);
            return;
        }
        // Combined, they can exceed the limit on conditions: then the rest remain stages.
        while let Some(Written { stage: Stage::Match(stage), argument, .. }) = stages.first()
            && (self.filters.is_empty()
                || argument.as_document().is_none_or(|filter| Metadata::used_by(filter).is_empty()))
            && let Ok(filter) = self.leading.filter.and(stage.filter())
        {
            self.leading.filter = filter;
            self.filters.push(stages.remove(0).argument);
        }
        self.leading.fields = reorder::needed_fields(stages);
        if let Some(Written { stage: Stage::Sort(sort, _), .. }) = stages.first() {
            self.leading.sort = sort.clone();
            stages.remove(0);
        }
        self.leading.rows = reorder::first_rows(stages);
        self.leading.ends =
            stages.first().and_then(|first| shortcuts::group_ends(&first.name, &first.argument));
    }

    /// The requirements that a store can use. The same are passed to [`Host::scan`].
    pub fn leading(&self) -> &Leading {
        &self.leading
    }

    /// The same with the point of a `$geoNear`, which can depend on the `variables`.
    ///
    /// # Errors
    /// Those of that stage.
    pub fn leading_for(&self, variables: &Arc<Variables>) -> Result<Cow<'_, Leading>, DocumentError> {
        let Some(Stage::GeoNear(stage)) = self.stages.first() else {
            return Ok(Cow::Borrowed(&self.leading));
        };
        Ok(Cow::Owned(Leading {
            filter: stage.search(variables)?.and(&self.leading.filter)?,
            ..self.leading.clone()
        }))
    }

    /// The filter of [`Pipeline::leading`] as a document.
    pub fn leading_filter(&self) -> Document {
        match self.filters.as_slice() {
            [] => Document::new(),
            [Bson::Document(only)] => only.clone(),
            several => doc! {"$and": several.to_vec()},
        }
    }

    /// The remaining stages after a store has executed [`Pipeline::leading`], for explanations.
    pub fn later_stages(&self) -> Vec<Document> {
        self.written.iter().map(|(name, argument)| doc! {name.clone(): argument.clone()}).collect()
    }

    /// The target of the rows, if the pipeline ends with `$out` or `$merge`.
    pub fn output(&self) -> Option<&Output> {
        self.output.as_ref()
    }

    /// Whether the rows come from the documents of a collection, instead of `$documents` or statistics.
    pub fn reads_collection(&self) -> bool {
        matches!(self.source, Source::Collection)
    }

    /// Whether the rows come from `$documents`, and so not from a collection.
    pub fn is_self_contained(&self) -> bool {
        matches!(self.source, Source::Documents(_))
    }

    /// Starts the pipeline over `collection`. Rows are computed on request: a sort reads all documents before it
    /// returns the first.
    ///
    /// # Errors
    ///
    /// Those of the host.
    pub fn execute<H: Host>(
        &self,
        host: H,
        collection: &str,
        variables: &Arc<Variables>,
        options: ExecutionOptions,
    ) -> Result<Execution<H>, H::Error> {
        let memory = Memory::new(options, self.holders());
        let execution =
            self.start(collection, None, Context { host, variables: variables.clone(), memory })?;
        // Rows that no stage has created are stored documents within the size limit.
        let builds = !self.reads_collection() || self.stages.iter().any(Stage::builds);
        Ok(if builds { execution.with_limited_rows() } else { execution })
    }

    /// The number of stages that can use much memory at the same time.
    fn holders(&self) -> usize {
        usize::from(!self.leading.sort.is_empty()) + self.stages.iter().map(Stage::holders).sum::<usize>()
    }

    /// Starts the pipeline over the documents that also match `filter`.
    fn start<H: Host>(
        &self,
        collection: &str,
        filter: Option<Filter>,
        context: Context<H>,
    ) -> Result<Execution<H>, H::Error> {
        let variables = &context.variables;
        let mut operators: Vec<Box<dyn Operator<H>>> = Vec::with_capacity(self.stages.len() + 1);
        let (mut reads_all, mut done) = (false, 0);
        let feed = match &self.source {
            Source::Collection => {
                let mut leading = self.leading_for(variables)?;
                if let Some(filter) = filter {
                    let leading = leading.to_mut();
                    if let Ok(both) = filter.and(&leading.filter) {
                        leading.filter = both;
                    } else {
                        // Too many conditions for one filter. The store must then return whole documents, and not stop
                        // early.
                        let rest = std::mem::replace(&mut leading.filter, filter);
                        operators.push(Box::new(Arc::new(Match::from(rest))));
                        (leading.fields, leading.rows, leading.ends) = (None, None, None);
                    }
                }
                let scan = context.host.scan(collection, &leading, variables)?;
                // A table of the collection could answer no search.
                reads_all = scan.reads_all && !leading.filter.searches() && leading.metadata.is_empty();
                if !scan.sorted && !leading.sort.is_empty() {
                    operators.push(Box::new(Sorting::new(leading.sort.clone(), leading.rows, &context)));
                }
                let feed;
                (feed, done) = if operators.is_empty() {
                    self.pass_unread::<H>(scan.rows)?
                } else {
                    (Feed::Rows(scan.rows), 0)
                };
                feed
            }
            other => {
                if let Some(filter) = filter {
                    operators.push(Box::new(Arc::new(Match::from(filter))));
                }
                match other {
                    Source::Statistics(stage, specification) => {
                        Feed::Rows(context.host.statistics(collection, stage, specification)?)
                    }
                    Source::Documents(documents) => {
                        Feed::Documents(source::documents(documents, variables)?.into_iter())
                    }
                    Source::Collection => Feed::Documents(Vec::new().into_iter()),
                }
            }
        };
        operators.extend(Stage::operators(&self.stages[done..], &context));
        let mut chain = Chain::new(operators);
        let feed = match feed {
            Feed::Rows(rows) if chain.sink().is_some() => {
                Feed::Lent(rows, Box::new(FieldReader::of_needed(self.leading.fields.as_ref())))
            }
            other => other,
        };
        Ok(Execution::new(context, feed, chain)
            .reading_all(reads_all)
            .hiding_metadata(!self.leading.metadata.is_empty()))
    }
}

impl fmt::Debug for Pipeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pipeline")
            .field("leading", &self.leading)
            .field("stages", &self.stages.len())
            .field("output", &self.output)
            .finish()
    }
}

#[cfg(test)]
mod tests;
