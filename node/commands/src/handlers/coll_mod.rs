//! `collMod`.

use bson::{Document, doc};
use bytes::Bytes;
use coffer_access::Right;
use coffer_document::ErrorCode;
use coffer_document::{DocumentError, decode_document};
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{IndexReference, ModifyCollection};
use coffer_replica::{GivenUp, Refusal, ServiceError};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::capped::{read_bytes, read_documents, read_images};
use crate::collection_kinds::{authorize_view, read_bucketing, read_expiry, read_view};
use crate::read::in_database;
use crate::reply::Reply;
use crate::subjects::collection;
use crate::validation::Validation;

/// Changes the options of a collection, of one of its indexes, or of a view.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let name = collection(call, &mut arguments)?;
    let Validation { validator, level, action } = Validation::read(&mut arguments)?;
    let (index, index_options) = match arguments.document("index")? {
        None => (None, Document::new()),
        Some(index) => read_index(&index).map(|(reference, options)| (Some(reference), options))?,
    };
    let (view_source, view_pipeline) = read_view(&mut arguments)?;
    let bucketing = arguments
        .document("timeseries")?
        .map(|options| read_bucketing(Arguments::read("timeseries", &options)?));
    let becomes_unique = index_options.contains_key("unique");
    let is_dry_run = arguments.flag("dryRun")?;
    let index_options = match index {
        Some(_) => {
            index_options.to_vec().map_err(|error| ServiceError::internal("write options", &error))?.into()
        }
        None => Bytes::new(),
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
        view_source,
        view_pipeline,
        expire_after_seconds: read_expiry(&mut arguments)?,
        bucketing: bucketing.transpose()?.flatten(),
        move_lease: None,
        keeps_images: read_images(&mut arguments)?,
    };
    arguments.finish()?;
    if (change.view_source.is_some() || change.view_pipeline.is_some())
        && let Some(mut view) = call.options_of(&call.database, &change.name).await?.view
    {
        view.source = change.view_source.clone().unwrap_or(view.source);
        view.pipeline = change.view_pipeline.clone().unwrap_or(view.pipeline);
        authorize_view(call, &change.name, &view).await?;
    }
    match change.index.clone().filter(|_| becomes_unique) {
        Some(index) => refuse_duplicates(call, change.name.clone(), index).await?,
        None if is_dry_run => {
            return Err(DocumentError::invalid_options("dryRun is for an index that becomes unique").into());
        }
        None => {}
    }
    if is_dry_run {
        return Reply::new(Document::new(), 0);
    }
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

async fn refuse_duplicates(
    call: &Call,
    collection: String,
    index: IndexReference,
) -> Result<(), ServiceError> {
    let database = call.database.clone();
    let given_up = GivenUp::default();
    let cancel = given_up.flag();
    let may_read = call.may(Right::Find, call.resource(&collection));
    let groups = call.read("the index was checked", move |serving| {
        in_database(serving, &database, "look for duplicates", |database| {
            serving.engine.integrity().duplicates(database, &collection, &index, &cancel)
        })
    });
    let groups = groups.await?;
    if groups.is_empty() {
        return Ok(());
    }
    let shown = groups.into_iter().filter(|_| may_read).map(|ids| doc! { "ids": ids });
    let details = doc! { "violations": shown.collect::<Vec<_>>() }.to_vec().unwrap_or_default();
    let message = "documents share keys of the index: change those in `violations`, and run collMod again";
    Err(DocumentError::new(ErrorCode::CannotConvertIndexToUnique, message).with_details(details).into())
}

/// Which index is meant, and its options that change.
fn read_index(index: &Bytes) -> Result<(IndexReference, Document), Refusal> {
    let mut fields = Arguments::read("collMod.index", index)?;
    let name = fields.text("name")?;
    let keys = fields.document("keyPattern")?;
    let mut options = Document::new();
    match fields.number("expireAfterSeconds")? {
        Some(..0) => {
            return Err(DocumentError::invalid_options("'expireAfterSeconds' cannot be less than 0").into());
        }
        // As in MongoDB, more than 68 years become 68.
        Some(seconds) => _ = options.insert("expireAfterSeconds", i32::try_from(seconds).unwrap_or(i32::MAX)),
        None => {}
    }
    for option in ["hidden", "prepareUnique", "unique", "forceNonUnique"] {
        // Members keep a truth value, and refuse a number.
        options.extend(fields.optional_flag(option)?.map(|flag| (option.to_owned(), flag.into())));
    }
    fields.finish()?;
    if name.is_some() == keys.is_some() {
        return Err(DocumentError::invalid_options("Must specify either index name or key pattern").into());
    }
    if options.get_bool("unique").is_ok_and(|unique| !unique) {
        return Err(Refusal::argument("use forceNonUnique to let an index have duplicates"));
    }
    if options.is_empty() {
        return Err(DocumentError::invalid_options(
            "no expireAfterSeconds, hidden, unique or prepareUnique field",
        )
        .into());
    }
    let reference =
        IndexReference { name: name.unwrap_or_default().to_owned(), key_pattern: keys.unwrap_or_default() };
    Ok((reference, options))
}
