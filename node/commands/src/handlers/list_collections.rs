//! `listCollections`.

use bson::spec::BinarySubtype;
use bson::{Binary, Document, doc};
use coffer_document::{Collation, Filter, IndexSpec, decode_document};
use coffer_proto::internal::v1::{CollectionOptions, ValidationAction, ValidationLevel};
use coffer_replica::ServiceError;
use coffer_storage::CollectionSummary;

use crate::arguments::Arguments;
use crate::call::Call;
use crate::first_batch::First;
use crate::read::{applied_index, in_database, optional, validate_names};
use crate::reply::{Reply, only};

/// Lists the collections of the database whose descriptions match a filter.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    arguments.ignore(&["listCollections", "authorizedCollections"]);
    let filter = Filter::parse(&arguments.decoded("filter")?.unwrap_or_default())?;
    let name_only = arguments.flag("nameOnly")?;
    let first = First::read(&mut arguments)?;
    arguments.finish()?;
    validate_names(&call.database, None)?;
    let database = call.database.clone();
    let listed = call.read("the collections were listed", move |serving| {
        let applied_index = applied_index(serving);
        let collections = in_database(serving, &database, "list collections", |database| {
            serving.engine.list_collections(database)
        })?;
        let mut documents = Vec::new();
        for collection in collections {
            let mut shown = show(&collection)?;
            if !filter.matches(&shown)? {
                continue;
            }
            if name_only {
                shown = only(shown, &["name", "type"]);
            }
            let bytes = shown.to_vec();
            documents.push(bytes.map_err(|error| ServiceError::internal("list collections", &error))?.into());
        }
        Ok((documents, applied_index))
    });
    let (documents, applied_index) = listed.await?;
    first.of_list(call, call.namespace("$cmd.listCollections"), documents, applied_index, Document::new())
}

fn show(collection: &CollectionSummary) -> Result<Document, ServiceError> {
    let uuid = Binary { subtype: BinarySubtype::Uuid, bytes: collection.uuid.as_bytes().to_vec() };
    let collation = Collation::parse(&optional(&collection.options.collation)?.unwrap_or_default())?;
    let mut options = show_validation(&collection.options)?;
    if !collation.is_simple() {
        options.insert("collation", collation.to_document());
    }
    Ok(doc! {
        "name": collection.name.as_str(),
        "type": "collection",
        "options": options,
        "info": { "readOnly": false, "uuid": uuid },
        "idIndex": IndexSpec::id_index_with(collation).to_document(),
    })
}

fn show_validation(options: &CollectionOptions) -> Result<Document, ServiceError> {
    if *options
        == (CollectionOptions { collation: options.collation.clone(), ..CollectionOptions::default() })
    {
        return Ok(Document::new());
    }
    let mut shown = Document::new();
    if !options.validator.is_empty() {
        shown.insert("validator", decode_document(&options.validator)?);
    }
    let level = match options.validation_level() {
        ValidationLevel::Strict => "strict",
        ValidationLevel::Moderate => "moderate",
        ValidationLevel::Off => "off",
    };
    let action = match options.validation_action() {
        ValidationAction::Error => "error",
        ValidationAction::Warn => "warn",
    };
    shown.extend(doc! { "validationLevel": level, "validationAction": action });
    Ok(shown)
}
