//! `create`.

use bson::Document;
use bytes::Bytes;
use coffer_document::Collation;
use coffer_document::ErrorCode;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{CollectionOptions, CreateCollection};
use coffer_replica::{Refusal, ServiceError};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::capped::{read_cap, read_images};
use crate::collection_kinds::{authorize_view, read_kind};
use crate::query::{forget_icu_version, read_collation};
use crate::read::in_database;
use crate::reply::Reply;
use crate::reply::collation_bytes;
use crate::subjects::collection;
use crate::validation::Validation;

/// Creates a collection or a view, and its database if missing. As in MongoDB since 7.0, this succeeds if the collection exists
/// with the same options.
pub async fn run(call: &Call, arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    with_uuid(call, arguments, Bytes::new()).await
}

/// The same, with the UUID that the collection has in a dump.
pub async fn with_uuid(
    call: &Call,
    mut arguments: Arguments<'_>,
    uuid: Bytes,
) -> Result<Reply, ServiceError> {
    let name = collection(call, &mut arguments)?;
    let validation = Validation::read(&mut arguments)?;
    let collation = read_collation(&mut arguments)?.unwrap_or_default();
    if let Ok(own) = arguments.decoded("idIndex")?.unwrap_or_default().get_document_mut("collation") {
        forget_icu_version(own);
        if !Collation::parse(own)?.has_options_of(&collation) {
            return Err(Refusal::argument("'idIndex' must have the collation of the collection").into());
        }
    }
    let options = CollectionOptions {
        collation: if collation.is_simple() { Bytes::new() } else { collation_bytes(&collation)? },
        cap: read_cap(&mut arguments)?,
        keeps_images: read_images(&mut arguments)?.unwrap_or(false),
        ..validation.into_options()
    };
    let options =
        Some(read_kind(&mut arguments, options)?).filter(|options| *options != CollectionOptions::default());
    arguments.refuse(
        "encryptedFields",
        "Coffer encrypts all data at rest, but doesn't support queries on client-encrypted fields",
    )?;
    // What tunes MongoDB's own storage means nothing here.
    arguments.ignore(&["storageEngine", "indexOptionDefaults", "autoIndexId", "flags"]);
    arguments.finish()?;
    if let Some(view) = options.as_ref().and_then(|options| options.view.as_ref()) {
        authorize_view(call, &name, view).await?;
    }
    let database = call.database.clone();
    let wanted = (name.clone(), options.clone().unwrap_or_default());
    let result = call.write(0, move |mut write| async move {
        let create = |database_id| {
            let name = name.clone();
            let options = options.clone();
            Action::CreateCollection(CreateCollection { database_id, name, options, uuid: uuid.clone() })
        };
        write.in_database_or_new(&database, create).await
    });
    match result.await {
        Ok(result) => Reply::new(Document::new(), result.applied_index),
        Err(ServiceError::Refused(refusal))
            if refusal.code == ErrorCode::NamespaceExists && call.transaction.is_none() =>
        {
            let (name, options) = wanted;
            if is_there(call, name, options).await? {
                return Reply::new(Document::new(), 0);
            }
            Err(refusal.into())
        }
        Err(error) => Err(error),
    }
}

/// Whether there is a collection with these options.
async fn is_there(call: &Call, name: String, options: CollectionOptions) -> Result<bool, ServiceError> {
    let database = call.database.clone();
    let looked = call.read("the collection was looked up", move |serving| {
        in_database(serving, &database, "look up a collection", |database| {
            Ok(serving.engine.catalogs().collection_definition(database, &name)?.options.as_ref()
                == Some(&options))
        })
    });
    looked.await
}
