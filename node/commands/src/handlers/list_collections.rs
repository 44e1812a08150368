//! `listCollections`.

use bson::{Document, doc};
use coffer_access::{PROFILE, Right};
use coffer_document::{Collation, Filter, IndexSpec};
use coffer_replica::ServiceError;
use coffer_storage::{CollectionSummary, options_document};

use super::admin_collections;
use crate::arguments::Arguments;
use crate::call::Call;
use crate::first_batch::First;
use crate::internal_collections::VIEWS;
use crate::read::{applied_index, in_database, optional, validate_names};
use crate::reply::{Reply, encode, only};

/// Lists the collections of the database whose descriptions match a filter.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    arguments.ignore(&["listCollections", "authorizedCollections"]);
    let filter = Filter::parse(&arguments.decoded("filter")?.unwrap_or_default())?;
    let name_only = arguments.flag("nameOnly")?;
    let first = First::read(&mut arguments)?;
    arguments.finish()?;
    validate_names(&call.database, None)?;
    // Otherwise the caller has asked only for the names of what it has privileges on.
    let sees_all = call.may(Right::ListCollections, call.resource(""));
    let has_privilege =
        |name| call.context.access.has_privilege_in(&call.caller.identity, call.resource(name));
    if sees_all || !has_privilege("") {
        call.require(Right::ListCollections, call.resource("")).await?;
    }
    let database = call.database.clone();
    let listed = call.read("the collections were listed", move |serving| {
        let applied_index = applied_index(serving);
        Ok((
            in_database(serving, &database, "list collections", |database| {
                serving.engine.catalogs().list_collections(database)
            })?,
            applied_index,
        ))
    });
    let (collections, applied_index) = listed.await?;
    let own = collections.iter().filter(|collection| sees_all || has_privilege(&collection.name)).map(show);
    let has_views = sees_all && collections.iter().any(|collection| collection.options.view.is_some());
    let views = has_views
        .then(|| doc! { "name": VIEWS, "type": "collection", "options": {}, "info": { "readOnly": true } });
    let mut documents = Vec::new();
    let name_of = |shown| only(shown, &["name", "type"]);
    for shown in own.chain(
        admin_collections::listing(call)?
            .into_iter()
            .chain(super::profile::listing(call).filter(|_| sees_all || has_privilege(PROFILE)))
            .chain(views)
            .map(Ok),
    ) {
        let shown = if sees_all { shown? } else { name_of(shown?) };
        if filter.matches(&shown)? {
            documents.push(encode(&if name_only { name_of(shown) } else { shown })?);
        }
    }
    first.of_list(call, call.namespace("$cmd.listCollections"), documents, applied_index, Document::new())
}

fn show(collection: &CollectionSummary) -> Result<Document, ServiceError> {
    let collation = Collation::parse(&optional(&collection.options.collation)?.unwrap_or_default())?;
    let options = &collection.options;
    let kind = collection.type_name();
    let info = match options.view {
        Some(_) => doc! { "readOnly": true },
        None if options.time_series.is_some() => doc! { "readOnly": false },
        None => doc! { "readOnly": false, "uuid": &collection.uuid },
    };
    let mut shown =
        doc! { "name": &collection.name, "type": kind, "options": options_document(options)?, "info": info };
    if kind == "collection" && options.clustered_index.is_none() {
        shown.insert("idIndex", IndexSpec::id_index_with(collation).to_document());
    }
    Ok(shown)
}
