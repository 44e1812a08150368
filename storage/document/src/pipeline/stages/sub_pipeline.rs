//! The pipeline of a `$lookup` or `$unionWith` over another collection.

use std::sync::Arc;

use bson::{Bson, Document};

use super::{Match, PipelineKind, Scope, Sorting, Stage};
use crate::{
    DocumentError, Filter, Sort, Variables,
    compare::type_name,
    path::FieldPath,
    pipeline::{
        Execution, Host, Pipeline, chain::Chain, context::Context, execution::Feed,
        foreign_table::ForeignTable, operator::Operator, specification::stages,
    },
};

/// A pipeline over a collection of the same database.
pub(super) struct SubPipeline {
    collection: String,
    pipeline: Pipeline,
}

impl SubPipeline {
    /// Parses a pipeline within the stage `name`. Only one that starts with `$documents` needs no collection.
    pub(super) fn parse(
        name: &str,
        collection: Option<&Bson>,
        pipeline: Option<&Bson>,
        place: PipelineKind,
        variables: &Arc<Variables>,
        scope: &Scope<'_>,
    ) -> Result<Self, DocumentError> {
        let collection = match collection {
            None => None,
            Some(Bson::String(collection)) => {
                crate::names::validate_collection_name(collection)?;
                Some(collection.clone())
            }
            Some(other) => {
                return Err(DocumentError::failed_to_parse(format!(
                    "the collection of {name} must be a string, but found {}; other databases can't be read",
                    type_name(other)
                )));
            }
        };
        let stages = pipeline.map(|pipeline| stages(name, pipeline)).transpose()?.unwrap_or_default();
        let pipeline = Pipeline::parse_within(&stages, variables, place, scope.depth + 1)?;
        if collection.is_none() && pipeline.reads_collection() {
            return Err(DocumentError::failed_to_parse(format!(
                "{name} must specify a collection unless its pipeline starts with $documents"
            )));
        }
        Ok(Self { collection: collection.unwrap_or_default(), pipeline })
    }

    /// The number of its stages that can use much memory at the same time.
    pub(super) fn holders(&self) -> usize {
        self.pipeline.holders()
    }

    /// Runs it over the documents that also match `filter`.
    pub(super) fn start<H: Host>(
        &self,
        filter: Option<&Document>,
        context: Context<H>,
    ) -> Result<Execution<H>, H::Error> {
        let filter =
            filter.map(|filter| Filter::parse_with(filter, context.variables.clone())).transpose()?;
        self.pipeline.start(&self.collection, filter, context)
    }

    /// Reads its documents into a table indexed by the values at `field`; `None` if they exceed the memory. The first
    /// filter of the pipeline is applied if it `is_fixed`, otherwise later.
    pub(super) fn table<H: Host>(
        &self,
        field: &FieldPath,
        is_fixed: bool,
        context: &Context<H>,
    ) -> Result<Option<ForeignTable>, H::Error> {
        let mut leading = self.pipeline.leading.clone();
        leading.sort = Sort::parse(&Document::new())?;
        (leading.rows, leading.ends) = (None, None);
        if !is_fixed {
            leading.filter = Filter::parse(&Document::new())?;
            leading.fields = None;
        }
        if let (Some(fields), Some(first)) = (&mut leading.fields, field.components().first()) {
            // The whole field, since paths can't overlap.
            fields.retain(|path| path.split('.').next() != Some(&first.name));
            fields.insert(first.name.clone());
        }
        let rows = context.host.scan(&self.collection, &leading, &context.variables)?.rows;
        ForeignTable::gather(rows, field, context)
    }

    /// Runs it over documents of a table created by [`SubPipeline::table`].
    pub(super) fn start_over<H: Host>(
        &self,
        table: &Arc<ForeignTable>,
        places: Vec<u32>,
        is_fixed: bool,
        context: Context<H>,
    ) -> Execution<H> {
        let Pipeline { leading, stages, .. } = &self.pipeline;
        let mut operators: Vec<Box<dyn Operator<H>>> = Vec::with_capacity(stages.len() + 2);
        if !is_fixed {
            operators.push(Box::new(Arc::new(Match::from(leading.filter.clone()))));
        }
        if !leading.sort.is_empty() {
            operators.push(Box::new(Sorting::new(leading.sort.clone(), leading.rows, &context)));
        }
        operators.extend(Stage::operators(stages, &context));
        let places = Feed::Table(table.clone(), places.into_iter());
        Execution::new(context, places, Chain::new(operators))
    }
}
