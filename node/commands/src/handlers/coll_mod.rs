//! `collMod`.

use bson::{Bson, Document};
use bytes::Bytes;
use coffer_document::{DocumentError, decode_document};
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{IndexReference, ModifyCollection};
use coffer_replica::{Refusal, ServiceError};

use crate::arguments::Arguments;
use crate::call::{Call, collection};
use crate::capped::{read_bytes, read_documents, read_images};
use crate::reply::{Reply, only};
use crate::validation::Validation;

/// What can be changed of an index.
const OPTIONS: [&str; 2] = ["expireAfterSeconds", "hidden"];

/// Changes the validator, the cap, whether images are kept, the TTL of an index, or whether an index is hidden.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let name = collection(call, &mut arguments)?;
    let Validation { validator, level, action } = Validation::read(&mut arguments)?;
    let (index, index_options) = match arguments.document("index")? {
        None => (None, Bytes::new()),
        Some(index) => read_index(&index).map(|(reference, options)| (Some(reference), options))?,
    };
    let change = ModifyCollection {
        database_id: 0,
        name,
        validator,
        validation_level: level.map(Into::into),
        validation_action: action.map(Into::into),
        index,
        index_options,
        cap_bytes: read_bytes(&mut arguments, "cappedSize")?,
        cap_documents: read_documents(&mut arguments, "cappedMax")?,
        converts: false,
        keeps_images: read_images(&mut arguments)?,
    };
    arguments.finish()?;
    let database = call.database.clone();
    let result = call.write(0, move |mut write| async move {
        let modify =
            |database_id| Action::ModifyCollection(ModifyCollection { database_id, ..change.clone() });
        write.in_database(&database, modify).await
    });
    let result = result.await?;
    let changed = match result.document.is_empty() {
        true => Document::new(),
        false => decode_document(&result.document)?,
    };
    Reply::new(changed, result.applied_index)
}

/// Which index is meant, and its options that change.
fn read_index(index: &Bytes) -> Result<(IndexReference, Bytes), Refusal> {
    let mut fields = Arguments::read("collMod.index", index)?;
    let (name, keys) = (fields.text("name")?, fields.document("keyPattern")?);
    for option in ["unique", "prepareUnique", "forceNonUnique"] {
        fields.refuse(option, "an existing index can't become unique: drop it and create a unique one")?;
    }
    fields.number("expireAfterSeconds")?;
    let hidden = fields.optional_flag("hidden")?;
    fields.finish()?;
    if name.is_some() == keys.is_some() {
        return Err(DocumentError::invalid_options("Must specify either index name or key pattern").into());
    }
    let given = only(decode_document(index)?, &OPTIONS).into_iter();
    let mut options: Document = given.filter(|(_, value)| *value != Bson::Null).collect();
    // Members keep a truth value, and refuse a number.
    if let Some(hidden) = hidden {
        options.insert("hidden", hidden);
    }
    if options.is_empty() {
        return Err(DocumentError::invalid_options("no expireAfterSeconds or hidden field").into());
    }
    let options =
        options.to_vec().map_err(|_| DocumentError::invalid_bson("the options are not valid BSON"))?;
    let reference =
        IndexReference { name: name.unwrap_or_default().to_owned(), key_pattern: keys.unwrap_or_default() };
    Ok((reference, options.into()))
}
