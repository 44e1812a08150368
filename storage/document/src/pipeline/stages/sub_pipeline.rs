//! The pipeline of a `$lookup` or `$unionWith` over another collection.

use std::sync::Arc;

use bson::{Bson, Document, doc};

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
    view: Option<Box<JoinedView>>,
}

/// The condition of a join applies between the stages of the view and its own. So they are parsed with each condition,
/// which can then move towards an index.
struct JoinedView {
    stages: Vec<Document>,
    own_stages: Vec<Document>,
    /// Both, for a join without a condition.
    whole: Pipeline,
    depth: usize,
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
        pipeline.check_metadata()?;
        let (collection, depth) = (collection.unwrap_or_default(), scope.depth + 1);
        let Some(view) = variables.view(&collection).filter(|_| pipeline.reads_collection()) else {
            return Ok(Self { collection, pipeline, view: None });
        };
        let both = [&view.stages[..], &stages].concat();
        let whole = Pipeline::parse_ending_as(&both, &pipeline.nested, variables, place, depth)?;
        let joined = JoinedView { stages: view.stages.clone(), own_stages: stages, whole, depth };
        Ok(Self { collection: view.source.clone(), pipeline, view: Some(Box::new(joined)) })
    }

    /// The number of its stages that can use much memory at the same time.
    pub(super) fn holders(&self) -> usize {
        self.view.as_ref().map_or(&self.pipeline, |view| &view.whole).holders()
    }

    /// Runs it over the documents that also match `filter`.
    pub(super) fn start<H: Host>(
        &self,
        filter: Option<&Document>,
        context: Context<H>,
    ) -> Result<Execution<H>, H::Error> {
        match (&self.view, filter) {
            (None, _) => {}
            (Some(view), None) => return view.whole.start(&self.collection, None, context),
            (Some(view), Some(filter)) => {
                let stages = [&view.stages[..], &[doc! {"$match": filter}], &view.own_stages].concat();
                let (known, variables) = (&self.pipeline.nested, &context.variables);
                let pipeline =
                    Pipeline::parse_ending_as(&stages, known, variables, PipelineKind::Lookup, view.depth)?;
                return pipeline.start(&self.collection, None, context);
            }
        }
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
        if let Some(view) = &self.view {
            let rows =
                Pipeline::parse_within(&view.stages, &context.variables, PipelineKind::Lookup, view.depth)?
                    .start(&self.collection, None, context.clone())?;
            return ForeignTable::gather(rows, field, context);
        }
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
        if !is_fixed || self.view.is_some() {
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
