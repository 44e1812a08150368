//! Creates and changes views. A view is a collection record without documents, whose options have its definition.

use bson::doc;
use coffer_document::ErrorCode;
use coffer_document::{DocumentError, Pipeline, Variables, Views};
use coffer_proto::internal::v1::{
    CollectionKind, CollectionOptions, CollectionRecord, CommandResult, EventKind, ModifyCollection,
};

use super::Evaluation;
use crate::{
    engine::{records::options_document, state::is_a_view},
    error::StorageError,
    instance::{CollectionId, parse_view},
};

pub fn create_view(
    evaluation: &mut Evaluation<'_>,
    name: &str,
    options: &CollectionOptions,
) -> Result<CommandResult, StorageError> {
    let record = evaluation.new_record_of(name, CollectionKind::View)?;
    evaluation.save(&record);
    define(evaluation, &record, options, EventKind::Create)
}

pub fn modify_view(
    evaluation: &mut Evaluation<'_>,
    record: &CollectionRecord,
    action: &ModifyCollection,
) -> Result<CommandResult, StorageError> {
    let others = ModifyCollection {
        database_id: 0,
        name: String::new(),
        view_source: None,
        view_pipeline: None,
        ..action.clone()
    };
    if others != ModifyCollection::default() {
        let message = "only viewOn and pipeline of a view can be changed";
        return Err(
            if action.converts { is_a_view() } else { DocumentError::invalid_options(message) }.into()
        );
    }
    let mut options = evaluation.state.catalog().collection(CollectionId(record.id)).options.clone();
    let view = options.view.get_or_insert_default();
    view.source = action.view_source.as_ref().unwrap_or(&view.source).clone();
    view.pipeline = action.view_pipeline.as_ref().unwrap_or(&view.pipeline).clone();
    define(evaluation, record, &options, EventKind::Modify)
}

fn define(
    evaluation: &mut Evaluation<'_>,
    record: &CollectionRecord,
    options: &CollectionOptions,
    event: EventKind,
) -> Result<CommandResult, StorageError> {
    if let Some(view) = parse_view(options)? {
        if view
            .stages
            .iter()
            .flat_map(|stage| stage.keys())
            .any(|name| matches!(name.as_str(), "$out" | "$merge" | "$changeStream"))
        {
            return Err(DocumentError::new(
                ErrorCode::OptionNotSupportedOnView,
                "a view can't have $out, $merge or $changeStream",
            )
            .into());
        }
        let find = |name: &str| {
            if name == record.name { Ok(Some(view.clone())) } else { evaluation.state.view(name) }
        };
        Views::resolve(&record.name, &[], &view.collation, &find)?;
        Pipeline::parse(
            &view.stages,
            &Variables::clone(&evaluation.variables).with_collation(view.collation).into(),
        )?;
    }
    evaluation.save_options(CollectionId(record.id), options.clone());
    evaluation.record_catalog(record, event, || {
        let mut fields = doc! { "operationDescription": options_document(options)? };
        fields.extend((event == EventKind::Create).then(|| ("nsType".to_owned(), "view".into())));
        Ok(fields)
    })?;
    Ok(CommandResult::default())
}
