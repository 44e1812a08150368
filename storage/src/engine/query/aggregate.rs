//! Aggregations.

use std::sync::Arc;

use coffer_document::{DocumentError, Execution, ExecutionOptions, Pipeline};
use parking_lot::Mutex;

use super::{
    AggregateQuery, Queries,
    cursor::{Cursor, Rows},
    pipeline_rows::PipelineRows,
    read_host::{FirstScan, ReadHost},
    search::Reader,
};
use crate::engine::state::State;
use crate::{engine::query::spill::Spill, error::StorageError};

impl Queries {
    /// Runs a pipeline on the current state. The caller handles a final `$out` or `$merge`: see [`Cursor::output`].
    /// Blocks.
    ///
    /// # Errors
    /// The request is invalid, the database does not exist, or the disk fails. Most errors of stages occur with the
    /// batch that causes them.
    pub fn aggregate(&self, mut query: AggregateQuery) -> Result<Cursor, StorageError> {
        let reader = Reader { cancel: query.cancel.clone(), ..Reader::default() };
        let database = query.start(&self.databases)?;
        let pipeline = parse(&query)?;
        let applied_index = database.index;
        let host = self.host(database, &query, &reader);
        let output = pipeline.output().map(|output| (output.clone(), query.variables.clone()));
        let rows = PipelineRows::new(
            execute(&pipeline, &query, host, self.execution_options(query.allow_disk_use))?,
            None,
        );
        drop((pipeline, query));
        Ok(Cursor::new(applied_index, Rows::Pipeline(Box::new(rows))).with_output(output).opened())
    }

    /// The memory limit of a read, and whether it may use disk.
    pub(super) fn execution_options(&self, allow_disk_use: bool) -> ExecutionOptions {
        ExecutionOptions { memory_bytes: self.databases.options().read_memory_bytes, allow_disk_use }
    }

    /// The input of a query's pipeline. `reader` counts its own documents, but not those of other collections.
    pub(super) fn host(&self, database: State, query: &AggregateQuery, reader: &Reader) -> ReadHost {
        ReadHost {
            database,
            reader: Reader { cancel: reader.cancel.clone(), ..Reader::default() },
            first: Arc::new(Mutex::new(Some(FirstScan::Unplanned {
                hint: query.hint.clone(),
                reader: reader.clone(),
            }))),
            spill: Arc::new(Spill::new(&self.spill)),
            name: self.databases.name(query.database).unwrap_or_default().into(),
            observer: query.observer.clone(),
        }
    }
}

/// Parses the pipeline of a query.
///
/// # Errors
/// Those of the stages; `InvalidNamespace` if it lacks a collection, or has one that it must not have.
pub(super) fn parse(query: &AggregateQuery) -> Result<Pipeline, DocumentError> {
    let pipeline = Pipeline::parse(&query.pipeline, &query.variables)?;
    if let Some(stage) = pipeline.first_search().filter(|_| query.hint.is_some()) {
        let message = format!("{} can't have a hint: name its index in the stage", stage.name);
        return Err(DocumentError::bad_value(message));
    }
    let message = match (query.collection.is_some(), pipeline.is_self_contained()) {
        (true, false) | (false, true) => return Ok(pipeline),
        (true, true) => "'$documents' can only be run with {aggregate: 1}",
        (false, false) => {
            "{aggregate: 1} is not valid for this pipeline: specify a collection, or start with $documents"
        }
    };
    Err(DocumentError::invalid_namespace(message))
}

/// Starts a pipeline.
pub(super) fn execute(
    pipeline: &Pipeline,
    query: &AggregateQuery,
    host: ReadHost,
    options: ExecutionOptions,
) -> Result<Execution<ReadHost>, StorageError> {
    let variables = Arc::new(query.variables.drawing_anew());
    pipeline.execute(host, query.collection.as_deref().unwrap_or_default(), &variables, options)
}
