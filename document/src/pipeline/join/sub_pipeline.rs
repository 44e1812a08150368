//! The pipeline of a `$lookup` or `$unionWith` over another collection.

use std::sync::Arc;

use bson::{Bson, Document, doc};

use super::table::Table;
use crate::{
    DocumentError, Expression, FieldSet, Filter, Metadata, RowBytes, Variables,
    compare::type_name,
    path::{FieldPath, UsedFields, first_name},
    pipeline::{
        Execution, Host, JoinIndex, Leading, Pipeline, Preparation, Take,
        chain::Chain,
        context::Context,
        execution::Feed,
        operator::Operator,
        parse::Written,
        specification::stages,
        stages::{PipelineKind, Scope, Sorting, Stage},
    },
};

/// The equalities of a filter for which an index is looked for.
const MAX_CORRELATIONS: usize = 8;

/// A pipeline is optimized again for each stage that it gets. This bounds that work.
const MAX_EXTENDED_STAGES: usize = 32;

/// A pipeline over a collection of the same database.
#[derive(Clone)]
pub(in crate::pipeline) struct SubPipeline {
    collection: String,
    pipeline: Pipeline,
    view: Option<Box<JoinedView>>,
    /// The fields that its first filter requires to equal a variable.
    pub(in crate::pipeline) correlations: Vec<(FieldPath, Expression)>,
}

/// The condition of a join applies between the stages of the view and its own. So they are parsed with each condition,
/// which can then move towards an index.
#[derive(Clone)]
struct JoinedView {
    stages: Vec<Document>,
    own_stages: Vec<Document>,
    /// Both, for a join without a condition.
    whole: Pipeline,
    depth: usize,
}

impl SubPipeline {
    /// Parses a pipeline within the stage `name`. Only one that starts with `$documents` needs no collection.
    pub(in crate::pipeline) fn parse(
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
        let needs_collection =
            pipeline.reads_collection() || pipeline.search_stage().is_some() || pipeline.fusion().is_some();
        if collection.is_none() && needs_collection {
            return Err(DocumentError::failed_to_parse(format!(
                "{name} must specify a collection unless its pipeline starts with $documents"
            )));
        }
        pipeline.check_metadata()?;
        let collection = collection.unwrap_or_default();
        let depth = scope.depth + 1;
        let Some(view) = variables.view(&collection).filter(|_| pipeline.reads_collection()) else {
            return Ok(Self { collection, correlations: correlations(&pipeline), pipeline, view: None });
        };
        let both = [&view.stages[..], &stages].concat();
        let whole = Pipeline::parse_ending_as(&both, &pipeline.nested, variables, place, depth)?;
        let joined = JoinedView { stages: view.stages.clone(), own_stages: stages, whole, depth };
        Ok(Self {
            collection: view.source.clone(),
            pipeline,
            view: Some(Box::new(joined)),
            correlations: Vec::new(),
        })
    }

    /// The number of its stages that can use much memory at the same time.
    pub(in crate::pipeline) fn holders(&self) -> usize {
        self.whole().holders()
    }

    /// The pipeline for a join without a condition, or a union.
    fn whole(&self) -> &Pipeline {
        self.view.as_ref().map_or(&self.pipeline, |view| &view.whole)
    }

    fn whole_mut(&mut self) -> &mut Pipeline {
        self.view.as_mut().map_or(&mut self.pipeline, |view| &mut view.whole)
    }

    /// Whether each run can give other rows.
    pub(in crate::pipeline) fn is_random(&self) -> bool {
        self.whole().is_random
    }

    /// Gives the rows of a union what they can have of the `wanted` metadata.
    pub(in crate::pipeline) fn want_metadata(&mut self, wanted: Metadata) {
        self.whole_mut().want_metadata(wanted);
    }

    /// Whether it gives the documents of a collection as they are.
    pub(in crate::pipeline) fn is_plain(&self) -> bool {
        self.whole().reads_collection() && self.whole().written.is_empty()
    }

    /// Whether [`SubPipeline::extend`] is cheap.
    pub(in crate::pipeline) fn takes_stages(&self) -> bool {
        let stages = &self.whole().written;
        stages.len() < MAX_EXTENDED_STAGES
            && !stages.iter().any(|written| matches!(written.stage, Stage::UnionWith(_)))
    }

    /// Appends stages to that of a union.
    pub(in crate::pipeline) fn extend(
        &mut self,
        more: &[Written],
        variables: &Arc<Variables>,
    ) -> Result<(), DocumentError> {
        let pipeline = self.whole_mut();
        pipeline.written.extend_from_slice(more);
        pipeline.filters.clear();
        pipeline.leading = Leading { metadata: pipeline.leading.metadata, ..Leading::everything(variables)? };
        pipeline.optimize(PipelineKind::Union, variables)
    }

    /// Lets it omit the fields that are not `wanted`.
    pub(in crate::pipeline) fn narrow(&mut self, wanted: UsedFields) {
        if !wanted.is_all() {
            self.whole_mut().narrow(wanted);
        }
    }

    /// Runs it over the documents that also match `filter`.
    pub(in crate::pipeline) fn start<H: Host>(
        &self,
        filter: Option<&Document>,
        context: Context<H>,
    ) -> Result<Execution<H>, H::Error> {
        match (&self.view, filter) {
            (None, _) => {}
            (Some(view), None) => return view.whole.start(&self.collection, None, context),
            (Some(view), Some(filter)) => {
                let stages = [&view.stages[..], &[doc! {"$match": filter}], &view.own_stages].concat();
                let known = &self.pipeline.nested;
                let variables = &context.variables;
                let pipeline =
                    Pipeline::parse_ending_as(&stages, known, variables, PipelineKind::Lookup, view.depth)?;
                return pipeline.start(&self.collection, None, context);
            }
        }
        let filter =
            filter.map(|filter| Filter::parse_with(filter, context.variables.clone())).transpose()?;
        self.pipeline.start(&self.collection, filter, context)
    }

    /// An index that has its documents by their values at `field`, if it can [run over](SubPipeline::run_over) those.
    pub(super) fn index_of<H: Host>(
        &self,
        field: &FieldPath,
        context: &Context<H>,
    ) -> Result<Option<JoinIndex<H::Index>>, H::Error> {
        let leading = &self.pipeline.leading;
        let searches = leading.filter.searches()
            || !leading.metadata.is_empty()
            || matches!(self.pipeline.first_stage(), Some(Stage::GeoNear(_)));
        if searches || self.view.is_some() || !self.pipeline.reads_collection() || has_positions(field) {
            return Ok(None);
        }
        context.host.join_index(&self.collection, field.text(), context.variables.collation())
    }

    /// Whether a plan could spare some of the documents with a value.
    pub(super) fn selects(&self) -> bool {
        let leading = &self.pipeline.leading;
        !leading.filter.is_empty() || leading.rows.is_some() || leading.ends.is_some()
    }

    /// The fields that it reads, with those of its first filter.
    pub(super) fn tested_fields(&self) -> UsedFields {
        let mut used = UsedFields::default();
        used.add_paths(self.pipeline.leading.fields.as_ref());
        self.pipeline
            .filters
            .iter()
            .filter_map(|filter| filter.as_document())
            .for_each(|filter| used.add_filter(filter));
        used
    }

    /// Reads its documents into a table by the values at `field`, while that `fits`. They keep `more` fields too. The first filter of
    /// the pipeline is applied if it `is_fixed`, otherwise later.
    ///
    /// There is no table after an error either: the document that caused it may not be needed by any row, and if it is, that row's
    /// search fails with the same error.
    pub(super) fn table<H: Host>(
        &self,
        field: &FieldPath,
        more: &[&str],
        is_fixed: bool,
        context: &Context<H>,
        fits: impl Fn(&Table) -> bool,
    ) -> Option<Table> {
        let variables = &context.variables;
        let mut needed = self.tested_fields();
        more.iter().chain([&field.text()]).for_each(|path| needed.add_path(first_name(path)));
        let mut rows = if let Some(view) = &self.view {
            let mut pipeline =
                Pipeline::parse_within(&view.stages, variables, PipelineKind::Lookup, view.depth).ok()?;
            pipeline.narrow(needed);
            pipeline.start(&self.collection, None, context.clone()).ok()?
        } else {
            // Without a list of fields, no index covers the scan and changes its order.
            let mut leading = Leading::everything(variables).ok()?;
            if is_fixed {
                leading.filter = self.pipeline.leading.filter.clone();
            }
            let rows = context.host.scan(&self.collection, &leading, variables).ok()?.rows;
            let feed = Feed::Rows(
                rows,
                Preparation::new(needed.into_paths().map(FieldSet::of_paths), &[], variables),
            );
            Execution::new(context.clone(), feed, Chain::new([]))
        };
        let mut table = Table::new(context.memory.reserve());
        let filled = rows.run(&mut |document| {
            table.add(document, field, variables.collation())?;
            Ok(fits(&table) && u32::try_from(table.size()).is_ok())
        });
        (filled.is_ok() && rows.is_done()).then_some(table)
    }

    /// Runs it over some of its documents, which have passed its first filter if they `are_filtered`.
    pub(super) fn run_over<H: Host>(
        &self,
        documents: &[&[u8]],
        are_filtered: bool,
        context: &Context<H>,
        take: Take<'_, H>,
    ) -> Result<(), H::Error> {
        let Pipeline { leading, stages, .. } = &self.pipeline;
        let all_match = leading.filter.is_empty() || are_filtered && self.view.is_none();
        let sorting = (!leading.sort.is_empty() && documents.len() > 1).then(|| {
            Box::new(Sorting::new(leading.sort.clone(), leading.rows, context)) as Box<dyn Operator<H>>
        });
        let mut chain = Chain::new(sorting.into_iter().chain(Stage::operators(stages, context)));
        let take = &mut |row: RowBytes<'_>| take(row.document());
        for document in documents.iter().copied().map(RowBytes::plain) {
            context.host.check()?;
            if (all_match || leading.filter.matches_row(&context.row(document))?)
                && !chain.push(0, document, context, take)?
            {
                return Ok(());
            }
            if !chain.is_open() {
                break;
            }
        }
        chain.close(context)?;
        chain.drain(context, take).map(drop)
    }
}

fn correlations(pipeline: &Pipeline) -> Vec<(FieldPath, Expression)> {
    let equalities = pipeline.leading.filter.joined_paths().into_iter().filter(|(path, _)| !path.is_empty());
    let parsed = equalities.filter_map(|(path, variable)| Some((FieldPath::parse(&path).ok()?, variable)));
    parsed.filter(|(path, _)| !has_positions(path)).take(MAX_CORRELATIONS).collect()
}

/// Filters, indexes and expressions each read a number in a path in their own way.
fn has_positions(path: &FieldPath) -> bool {
    path.components().iter().any(|name| name.index.is_some())
}
