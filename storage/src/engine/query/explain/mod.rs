//! Explains how operations find their documents, in the format of MongoDB's `explain`.

mod executed;
mod planned;
mod search_stage;

use std::time::Instant;

use bson::{Document, doc};
use coffer_document::Sort;
use coffer_proto::internal::v1::Command;

use super::{
    AggregateQuery, FindQuery, Queries,
    aggregate::{execute, parse},
    cursor::{Cursor, Rows},
    distinct::DistinctSearch,
    find::{ParsedFind, count, counted},
    pipeline_rows::PipelineRows,
    search::{Reader, Search},
};
use crate::{
    engine::{
        evaluate::{WriteCost, WritePlan},
        state::{Cancel, State},
    },
    error::StorageError,
};
use executed::Executed;
use planned::Planned;

/// Batch size for a cursor whose documents are only counted.
const BATCH: (usize, usize) = (1000, 1 << 20);

impl Queries {
    /// Explains the plan of an operation, and with [`Verbosity::ExecutionStats`] executes it without writing. Returns
    /// `explainVersion`, `queryPlanner` and `executionStats`, or `stages` for a pipeline with stages that can't use an
    /// index. Blocks.
    ///
    /// # Errors
    /// Those of the operation.
    pub fn explain(&self, operation: &Operation, verbosity: Verbosity) -> Result<Document, StorageError> {
        type Explain<'e> = &'e dyn Fn(&State, &FindQuery) -> Result<Document, StorageError>;
        let read = |query: &mut FindQuery, of_collection: Explain<'_>| {
            let state = query.start(&self.databases)?;
            match query.on_view(&self.databases, &state)? {
                Some(pipeline) => self.explain_aggregate(state, &pipeline, verbosity),
                None => of_collection(&state, query),
            }
        };
        match &mut operation.clone() {
            Operation::Find(query) => read(query, &|state, query| self.explain_find(state, query, verbosity)),
            Operation::Count(query) => {
                read(query, &|state, query| self.explain_count(state, query, verbosity))
            }
            Operation::Distinct(query, key) => {
                read(query, &|state, query| self.explain_distinct(state, query, key, verbosity))
            }
            Operation::Aggregate(query) => {
                self.explain_aggregate(query.start(&self.databases)?, query, verbosity)
            }
            Operation::Write(command, cancel) => {
                let runs = verbosity == Verbosity::ExecutionStats;
                let (database, plan) = WritePlan::new(&self.databases, command, runs, cancel)?;
                let name = self.databases.name(database).unwrap_or_default();
                let planned = Planned {
                    namespace: format!("{name}.{}", plan.collection),
                    filter: plan.filter,
                    collation: plan.collation,
                    tree: plan.tree,
                };
                let executed = plan.cost.map(|WriteCost { keys, documents, millis }| Executed {
                    keys,
                    documents,
                    millis,
                    ..Executed::default()
                });
                Ok(planned.to_document(executed))
            }
        }
    }

    fn planned(&self, query: &FindQuery, tree: Document) -> Planned {
        let name = self.databases.name(query.database).unwrap_or_default();
        Planned {
            namespace: format!("{name}.{}", query.collection),
            filter: query.filter.clone(),
            collation: query.variables.collation().clone(),
            tree,
        }
    }

    fn explain_find(
        &self,
        database: &State,
        query: &FindQuery,
        verbosity: Verbosity,
    ) -> Result<Document, StorageError> {
        let parsed = ParsedFind::new(query)?;
        let wanted = parsed.wanted();
        let sort = wanted.sort;
        let limit = wanted.limit;
        let search = Search::new(database, &query.collection, wanted, &Reader::default())?;
        let shown = query.projection.clone().filter(|_| !query.return_key).unwrap_or_default();
        let tree = match &search {
            None => doc! {"stage": "EOF"},
            Some(search) => {
                let tree = search.explain(sort, limit, &query.filter, &shown);
                let tree = planned::with_limits(tree, query.skip, query.limit, search.plan().needs_sort());
                if query.return_key {
                    doc! {"stage": "RETURN_KEY", "inputStage": tree}
                } else {
                    tree
                }
            }
        };
        let executed = verbosity.runs().then(|| {
            Executed::run(&query.cancel, |reader| {
                let rows = self.find_rows(database, query, reader)?;
                rows.map_or(Ok(0), |rows| drain(Cursor::new(0, rows)))
            })
        });
        Ok(self.planned(query, tree).to_document(executed.transpose()?))
    }

    fn explain_count(
        &self,
        database: &State,
        query: &FindQuery,
        verbosity: Verbosity,
    ) -> Result<Document, StorageError> {
        let filter = ParsedFind::new(&FindQuery { projection: None, sort: None, ..query.clone() })?.filter;
        let tree = if filter.is_empty() && query.hint.is_none() {
            doc! {"stage": "RECORD_STORE_FAST_COUNT"}
        } else {
            let search =
                Search::new(database, &query.collection, counted(query, filter), &Reader::default())?;
            let input = search.map_or_else(
                || doc! {"stage": "EOF"},
                |search| {
                    let mut tree = search.explain(None, None, &query.filter, &Document::new());
                    if search.plan().counts_by_keys()
                        && tree.get_str("stage").is_ok_and(|stage| stage == "IXSCAN")
                    {
                        tree.insert("stage", "COUNT_SCAN");
                    }
                    tree
                },
            );
            doc! {"stage": "COUNT", "inputStage": input}
        };
        let executed = verbosity
            .runs()
            .then(|| Executed::run(&query.cancel, |reader| count(database, query, reader)))
            .transpose()?
            // A count returns a number, and no documents.
            .map(|executed| Executed { counted: Some(executed.returned), returned: 0, ..executed });
        Ok(self.planned(query, tree).to_document(executed))
    }

    fn explain_distinct(
        &self,
        database: &State,
        query: &FindQuery,
        key: &str,
        verbosity: Verbosity,
    ) -> Result<Document, StorageError> {
        let found = DistinctSearch::new(database, query, key, &Reader::default())?;
        let tree = found.map_or_else(|| doc! {"stage": "EOF"}, |found| found.explain(&query.filter));
        let executed = verbosity.runs().then(|| {
            Executed::run(&query.cancel, |reader| {
                let found = DistinctSearch::new(database, query, key, reader)?;
                Ok(found.map_or_else(|| Ok(Vec::new()), DistinctSearch::run)?.len() as u64)
            })
        });
        Ok(self.planned(query, tree).to_document(executed.transpose()?))
    }

    fn explain_aggregate(
        &self,
        database: State,
        query: &AggregateQuery,
        verbosity: Verbosity,
    ) -> Result<Document, StorageError> {
        let pipeline = parse(query)?;
        if let Some(stage) = pipeline.search_stage() {
            return search_stage::explain_search(self, database, query, &pipeline, stage, verbosity);
        }
        let first = Reader { cancel: query.cancel.clone(), ..Reader::default() };
        let collection = query.collection.clone().unwrap_or_default();
        let host = self.host(database, query, &first);
        let leading = &*pipeline.leading_for(&query.variables)?;
        let filter = leading.filter.with_variables(&query.variables);
        let sort: Option<&Sort> = Some(&leading.sort).filter(|sort| !sort.is_empty());
        let search = match pipeline.reads_collection() {
            true => host.search(&collection, leading, filter, query.hint.as_ref(), &Reader::default())?,
            false => None,
        };
        let found = FindQuery {
            filter: pipeline.leading_filter(),
            variables: query.variables.clone(),
            ..FindQuery::new(query.database, collection)
        };
        let tree = search.as_ref().map_or_else(
            || doc! {"stage": "EOF"},
            |search| search.explain(sort, leading.rows, &found.filter, &Document::new()),
        );
        let planned = self.planned(&found, tree);
        let mut stages = pipeline.later_stages();
        let mut executed = None;
        let mut returned = 0;
        if verbosity.runs() {
            let begun = Instant::now();
            let options = self.execution_options(query.allow_disk_use);
            let rows = PipelineRows::new(execute(&pipeline, query, host, options)?, None);
            returned = drain(Cursor::new(0, Rows::Pipeline(Box::new(rows))))?;
            executed = Some(Executed::of(
                &first,
                begun,
                if stages.is_empty() { returned } else { first.examined.matches() },
            ));
        }
        let mut cursor = planned.to_document(executed);
        if stages.is_empty() {
            if let Ok(planner) = cursor.get_document_mut("queryPlanner") {
                planner.insert("optimizedPipeline", true);
            }
            return Ok(cursor);
        }
        if let (Some(executed), Some(last)) = (executed, stages.last_mut()) {
            last.extend(executed.of_stage(returned));
        }
        if pipeline.reads_collection() {
            let inner: Document = cursor.into_iter().filter(|(name, _)| name != "explainVersion").collect();
            let mut first = doc! {"$cursor": inner};
            first.extend(executed.iter().flat_map(|executed| executed.of_stage(executed.returned)));
            stages.insert(0, first);
        }
        Ok(doc! {"explainVersion": "1", "stages": stages})
    }
}

/// The number of documents in a cursor.
fn drain(mut cursor: Cursor) -> Result<u64, StorageError> {
    let mut count = 0;
    while !cursor.is_done() {
        count += cursor.next_batch(BATCH.0, BATCH.1)?.len() as u64;
    }
    Ok(count)
}

/// An operation to explain.
#[derive(Clone)]
pub enum Operation {
    /// A find.
    Find(FindQuery),
    /// A count.
    Count(FindQuery),
    /// The distinct values of a field, by its path.
    Distinct(FindQuery, String),
    /// An aggregation.
    Aggregate(AggregateQuery),
    /// An update or a delete as it would be proposed, and what cancels the search for its documents. Nothing is
    /// written.
    Write(Box<Command>, Cancel),
}

/// MongoDB's verbosity levels. `allPlansExecution` is the same as `executionStats`: trials are not reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verbosity {
    /// The plan.
    #[default]
    QueryPlanner,
    /// The plan, and its execution statistics.
    ExecutionStats,
}

impl Verbosity {
    /// Whether the operation must be executed.
    pub(super) fn runs(self) -> bool {
        self == Self::ExecutionStats
    }
}
