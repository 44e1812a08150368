//! Deletes documents.

use std::sync::Arc;

use coffer_document::{DocumentError, Excerpt, Filter, Projection, Variables, decode_argument};
use coffer_proto::internal::v1::{CommandResult, DeleteDocuments};

use super::{
    Evaluation,
    refusal::{command_error, separate},
    selection::{Selection, WindowEnd, WriteTarget},
    update::{parse_projection, show},
    writer::Writer,
};
use crate::error::StorageError;

pub fn delete(
    evaluation: &mut Evaluation<'_>,
    action: &DeleteDocuments,
) -> Result<CommandResult, StorageError> {
    let (mut wanted, projection) =
        parse(action, evaluation.variables_with(&action.r#let, &action.collation, &action.collection)?)?;
    let mut result = CommandResult::default();
    let Some(collection) = evaluation.writable(&action.collection)? else { return Ok(result) };
    let searched = WriteTarget::new(evaluation, &collection);
    wanted.filter = searched.bound(&wanted.filter)?;
    let mut writer = Writer::new(evaluation, collection.clone(), true);
    wanted.excerpt = writer.only_readers().filter(|_| !action.return_document).and_then(Excerpt::of_delete);
    let taken = searched.take(&wanted, None, |found| {
        if action.return_document && !action.multi {
            result.document = show(projection.as_ref(), &found.fields, &found.fields, &wanted.filter)?.into();
        }
        let written = writer.delete(&found.id, &found.fields)?;
        result.deleted += 1;
        Ok(written)
    });
    match separate(taken)? {
        Ok(WindowEnd::Next(after)) => result.resume_after = after.into(),
        Ok(WindowEnd::Restart(after)) => return Ok(evaluation.restart_at(after)),
        // Earlier ones stay deleted.
        Err(error) => result.error = Some(command_error(error)),
    }
    writer.finish()?;
    Ok(result)
}

/// The documents to delete, and the returned fields of one.
pub(super) fn parse(
    action: &DeleteDocuments,
    variables: Arc<Variables>,
) -> Result<(Selection, Option<Projection>), DocumentError> {
    let filter = Filter::parse_query(&decode_argument(&action.filter)?, variables.clone())?;
    let projection = parse_projection(&action.projection, &filter, &variables)?;
    let window = action.window.as_ref();
    let wanted = Selection::new(filter, &action.sort, action.hint.as_ref(), action.multi, window)?;
    Ok((wanted, projection))
}
