//! `listCollections`.

use bson::{Document, doc};
use coffer_document::{Collation, Filter, IndexSpec};
use coffer_replica::ServiceError;
use coffer_storage::{CollectionSummary, options_document};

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
    let collation = Collation::parse(&optional(&collection.options.collation)?.unwrap_or_default())?;
    let (options, kind) = (&collection.options, collection.type_name());
    let info = match options.view {
        Some(_) => doc! { "readOnly": true },
        None => doc! { "readOnly": false, "uuid": &collection.uuid },
    };
    let mut shown =
        doc! { "name": &collection.name, "type": kind, "options": options_document(options)?, "info": info };
    if kind == "collection" && options.clustered_index.is_none() {
        shown.insert("idIndex", IndexSpec::id_index_with(collation).to_document());
    }
    Ok(shown)
}
