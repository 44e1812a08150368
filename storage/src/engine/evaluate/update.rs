//! Changes documents: by operators, by replacement or by a pipeline.

use std::sync::Arc;

use bson::{Bson, Document, oid::ObjectId};
use coffer_document::{
    DocumentError, Excerpt, Filter, Metadata, Projection, Update, Updated, Variables, decode_argument,
    decode_document, encode_key,
};
use coffer_keyring::planted;
use coffer_proto::internal::v1::{CommandResult, ReturnDocument, UpdateDocuments};

use super::{
    Evaluation,
    refusal::{command_error, separate},
    selection::{Selected, Selection, WindowEnd, WriteTarget},
    time_series,
    writer::Writer,
};
use crate::{engine::state::to_bytes, error::StorageError, instance::CollectionId};

/// A parsed command.
pub(super) struct Request {
    pub(super) wanted: Selection,
    pub(super) update: Update,
    shown: ReturnDocument,
    projection: Option<Projection>,
}

pub fn update(
    evaluation: &mut Evaluation<'_>,
    action: &UpdateDocuments,
) -> Result<CommandResult, StorageError> {
    let mut request = Request::parse(
        action,
        evaluation.variables_with(&action.r#let, &action.collation, &action.collection)?,
    )?;
    let mut result = CommandResult::default();
    let mut failure = None;
    if let Some(collection) = evaluation.writable(&action.collection)? {
        if let Some(series) =
            &evaluation.state.catalog().collection(CollectionId(collection.id)).options.time_series
        {
            time_series::check_update(series, action, &request)?;
        }
        let searched = WriteTarget::new(evaluation, &collection);
        request.wanted.filter = searched.bound(&request.wanted.filter)?;
        let mut writer = Writer::new(evaluation, collection.clone(), action.bypass_validation);
        if let Some(indexes) = writer.only_readers().filter(|_| request.projection.is_none()) {
            request.wanted.excerpt = Excerpt::of_update(&request.update, &request.wanted.filter, indexes);
        }
        let may_change = |path: &str| request.update.may_change(path);
        let taken = searched.take(&request.wanted, Some(&may_change), |found| {
            request.change(&mut writer, &found, &mut result)
        });
        match separate(taken)? {
            Ok(WindowEnd::Next(after)) => result.resume_after = after.into(),
            Ok(WindowEnd::Restart(after)) => return Ok(evaluation.restart_at(after)),
            Err(error) if !action.multi => return Err(error.into()),
            // Earlier ones stay changed, as in MongoDB.
            Err(error) => failure = Some(error),
        }
        result.warned = writer.finish()?;
    }
    if failure.is_none() && action.upsert && result.matched == 0 && result.resume_after.is_empty() {
        // This is the only write of the command: an error reverts all of it.
        upsert(evaluation, action, &request, &mut result)?;
    }
    result.error = failure.map(command_error);
    Ok(result)
}

fn upsert(
    evaluation: &mut Evaluation<'_>,
    action: &UpdateDocuments,
    request: &Request,
    result: &mut CommandResult,
) -> Result<(), StorageError> {
    let document = new_document(action, request)?;
    let id = document.get("_id").cloned().unwrap_or(Bson::Null);
    let record = evaluation.existing_or_new(&action.collection)?;
    let mut writer = Writer::new(evaluation, record, action.bypass_validation);
    let inserted = writer.insert(&encode_key(&id)?, &document, to_bytes(&document)?.into());
    inserted.map_err(|error| writer.explained(error, &document))?;
    result.warned += writer.finish()?;
    result.inserted = 1;
    result.upserted_id = to_bytes(&bson::doc! {"_id": id})?.into();
    if request.shown == ReturnDocument::After {
        result.document = request.show(&document, &document)?.into();
    }
    Ok(())
}

impl Request {
    pub(super) fn parse(action: &UpdateDocuments, variables: Arc<Variables>) -> Result<Self, DocumentError> {
        let filter = Filter::parse_query(&decode_argument(&action.filter)?, variables.clone())?;
        if action.upsert {
            filter.check_upsert()?;
        }
        let window = action.window.as_ref();
        let wanted = Selection::new(filter, &action.sort, action.hint.as_ref(), action.multi, window)?;
        let array_filters = action.array_filters.iter().map(|bytes| decode_document(bytes));
        let array_filters = array_filters.collect::<Result<Vec<_>, _>>()?;
        let update = decode_argument(&action.update)?;
        let update = match action.is_pipeline {
            true => Update::parse_with(&stages(update)?, &array_filters, &variables)?,
            false => Update::parse_with(&update, &array_filters, &variables)?,
        };
        if action.multi {
            update.check_multi()?;
        }
        Ok(Self {
            update,
            shown: action.return_document(),
            projection: parse_projection(&action.projection, &wanted.filter, &variables)?,
            wanted,
        })
    }

    /// The document that an upsert inserts, with this `_id` unless it specifies one.
    pub(super) fn new_document(&self, generated_id: ObjectId) -> Result<Document, DocumentError> {
        self.update.upsert(&self.wanted.filter, generated_id)
    }

    /// The returned fields of the document `found`.
    fn show(&self, document: &Document, found: &Document) -> Result<Vec<u8>, DocumentError> {
        show(self.projection.as_ref(), document, found, &self.wanted.filter)
    }

    /// Updates a matching document. Returns the number of bytes written.
    fn change(
        &self,
        writer: &mut Writer<'_, '_>,
        found: &Selected<'_>,
        result: &mut CommandResult,
    ) -> Result<usize, StorageError> {
        let before = &found.fields;
        // Counted even if it fails, as in MongoDB.
        result.matched += 1;
        let (updated, description) = match writer.records_events() {
            true => self.update.apply_described(before, &self.wanted.filter)?,
            false => (self.update.apply(before, &self.wanted.filter)?, None),
        };
        let (after, written) = match updated {
            Updated::Unchanged => (None, 0),
            Updated::Changed(after) => {
                let written =
                    writer.replace(&found.id, before, &after, found.encode_with(&after)?.into(), description);
                let written = written.map_err(|error| writer.explained(error, &after))?;
                result.modified += 1;
                (Some(after), written)
            }
        };
        let shown = match self.shown {
            ReturnDocument::None => return Ok(written),
            ReturnDocument::Before => before,
            ReturnDocument::After => after.as_ref().unwrap_or(before),
        };
        result.document = match self.projection {
            Some(_) => self.show(shown, before)?.into(),
            None => found.encode_with(shown)?.into(),
        };
        Ok(written)
    }
}

/// The stages of a pipeline, from the document that encodes the array.
fn stages(array: Document) -> Result<Vec<Document>, DocumentError> {
    array
        .into_iter()
        .map(|(_, stage)| match stage {
            Bson::Document(stage) => Ok(stage),
            _ => Err(DocumentError::type_mismatch("Each element of the 'pipeline' array must be an object")),
        })
        .collect()
}

fn new_document(action: &UpdateDocuments, request: &Request) -> Result<Document, DocumentError> {
    let generated: [u8; 12] = action
        .generated_id
        .as_ref()
        .try_into()
        .map_err(|_| DocumentError::bad_value("an upsert requires a generated _id of 12 bytes"))?;
    // Planted: members create different ids for the same document.
    let generated = if planted!(OwnUpsertId) { ObjectId::new().bytes() } else { generated };
    request.new_document(ObjectId::from_bytes(generated))
}

/// Parses the projection of a command; empty for none.
pub fn parse_projection(
    bytes: &[u8],
    filter: &Filter,
    variables: &Arc<Variables>,
) -> Result<Option<Projection>, DocumentError> {
    if bytes.is_empty() {
        return Ok(None);
    }
    let projection = decode_document(bytes)?;
    filter.check_metadata(Metadata::used_by(&projection))?;
    Projection::parse_with(&projection, variables).map(Some)
}

/// The returned fields of a document that `filter` matched, as `found`.
pub fn show(
    projection: Option<&Projection>,
    document: &Document,
    found: &Document,
    filter: &Filter,
) -> Result<Vec<u8>, DocumentError> {
    match projection {
        Some(projection) => {
            let shown = projection.apply_updated(document, found, filter, filter.metadata_of(found))?;
            let shown = to_bytes(&shown)?;
            // The caller would reject it, and it is still possible to fail.
            decode_document(&shown)?;
            Ok(shown)
        }
        None => to_bytes(document),
    }
}
