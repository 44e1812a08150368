//! Reads of views, which are pipelines over their collections.

use std::sync::Arc;

use bson::{Bson, Document, doc};
use coffer_document::ErrorCode;
use coffer_document::{DistinctValues, DocumentError, Execution, Hint, Pipeline, Variables, Views};

use super::{
    AggregateQuery, FindQuery, Queries,
    aggregate::execute,
    cursor::Rows,
    find::{ParsedFind, sorting_stages},
    find_shape::FindShape,
    pipeline_rows::PipelineRows,
    read_host::ReadHost,
    search::Reader,
};
use crate::{
    engine::{
        databases::Databases,
        records::{collections_of, options_document},
        state::State,
    },
    error::StorageError,
};

/// Where MongoDB shows the definitions.
pub(super) const DEFINITIONS: &str = "system.views";

impl AggregateQuery {
    /// Makes it read the collection behind a view, and lets its stages join views.
    pub(super) fn resolve_views(&mut self, databases: &Databases, state: &State) -> Result<(), StorageError> {
        if !state.catalog().has_views() {
            return Ok(());
        }
        let name = self.collection.clone().unwrap_or_default();
        let views =
            Views::resolve(&name, &self.pipeline, self.variables.collation(), &|name| state.view(name))?;
        views.check_not_bypassed()?;
        let is_statistic =
            |stage: &Document| stage.contains_key("$collStats") || stage.contains_key("$indexStats");
        if name == DEFINITIONS && !self.pipeline.first().is_some_and(is_statistic) {
            self.collection = None;
            self.pipeline.insert(0, doc! { "$documents": { "$literal": definitions(databases, state)? } });
        } else if let Some(view) = views.get(&name)
            && self.pipeline.first().is_none_or(|stage| !stage.contains_key("$collStats"))
        {
            self.collection = Some(view.source.clone());
            self.pipeline.splice(..0, view.stages.iter().cloned());
        }
        self.variables = Arc::new(Variables::clone(&self.variables).with_views(views));
        Ok(())
    }
}

fn definitions(databases: &Databases, state: &State) -> Result<Vec<Document>, StorageError> {
    let database = databases.name(state.instance.id()).unwrap_or_default();
    let views = collections_of(state)?.into_iter().filter(|collection| collection.options.view.is_some());
    views
        .map(|view| {
            Ok(doc! { "_id": format!("{database}.{}", view.name) }
                .into_iter()
                .chain(options_document(&view.options)?)
                .collect())
        })
        .collect()
}

impl FindQuery {
    /// The same read as a pipeline without the projection, if it is one of a view.
    pub(super) fn on_view(
        &self,
        databases: &Databases,
        state: &State,
    ) -> Result<Option<AggregateQuery>, StorageError> {
        if !state.catalog().has_views()
            || (self.collection != DEFINITIONS && state.view(&self.collection)?.is_none())
        {
            return Ok(None);
        }
        let parsed = ParsedFind::new(self)?;
        parsed.filter.check_without_collection()?;
        if self.return_key || self.show_record_id || matches!(self.hint, Some(Hint::Range(_))) {
            return Err(unsupported_option().into());
        }
        let mut stages = vec![doc! { "$match": &self.filter }];
        stages.extend(sorting_stages(self, &parsed));
        let mut query = AggregateQuery {
            hint: parsed.hint,
            variables: self.variables.clone(),
            allow_disk_use: self.allow_disk_use,
            cancel: self.cancel.clone(),
            ..AggregateQuery::new(self.database, &self.collection, stages)
        };
        query.resolve_views(databases, state)?;
        Ok(Some(query))
    }
}

pub(super) fn unsupported_option() -> DocumentError {
    DocumentError::new(
        ErrorCode::InvalidPipelineOperator,
        "a find on a view can't be tailable, or have returnKey, showRecordId, min or max",
    )
}

/// The result of [`FindQuery::on_view`], with its state.
pub(super) struct ViewRead<'q>(pub &'q Queries, pub State, pub AggregateQuery);

impl ViewRead<'_> {
    pub(super) fn find(self, query: &FindQuery) -> Result<Rows, StorageError> {
        let parsed = ParsedFind::new(query)?;
        let execution = self.run(None, parsed.needed.as_deref())?;
        let shape = FindShape::projecting(parsed);
        Ok(Rows::Pipeline(Box::new(PipelineRows::new(execution, shape).with_limit(query.limit))))
    }

    pub(super) fn count(self) -> Result<u64, StorageError> {
        let row = self.run(Some(doc! { "$count": "n" }), None)?.next().transpose()?.unwrap_or_default();
        Ok(row.get_i64("n").or_else(|_| row.get_i32("n").map(i64::from)).unwrap_or(0).cast_unsigned())
    }

    pub(super) fn distinct(self, key: &str) -> Result<Vec<Bson>, StorageError> {
        let mut values = DistinctValues::new(key)?.with_collation(self.2.variables.collation().clone());
        self.run(None, Some(&[key.to_owned()]))?
            .run(&mut |row| Ok(values.add_encoded(row).map(|()| true)?))?;
        Ok(values.into_values())
    }

    fn run(
        self,
        last_stage: Option<Document>,
        needed: Option<&[String]>,
    ) -> Result<Execution<ReadHost>, StorageError> {
        let Self(queries, state, mut query) = self;
        query.pipeline.extend(last_stage);
        let host = queries.host(state, &query, &Reader { cancel: query.cancel.clone(), ..Reader::default() });
        let mut pipeline = Pipeline::parse(&query.pipeline, &query.variables)?;
        if let Some(needed) = needed {
            pipeline.keep_only(needed.iter().map(String::as_str));
        }
        execute(&pipeline, &query, host, queries.execution_options(query.allow_disk_use))
    }
}
