//! `validateDBMetadata`: the indexes and views that are not in the Stable API.

use bson::{Document, doc};
use coffer_access::{Resource, Right};
use coffer_document::{ErrorCode, IndexSpec, decode_argument};
use coffer_keyring::DatabaseId;
use coffer_replica::{Refusal, ServiceError};
use coffer_storage::{Engine, StorageError};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::needs::first_name;
use crate::read::read_error;
use crate::reply::Reply;
use crate::stable_api::OTHER_STAGES;

/// So many fit into a reply, whatever their names.
const MAX_FINDINGS: usize = 200;

/// Checks one collection, one database, or all.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let database = arguments.text("db")?.unwrap_or_default();
    let collection = arguments.text("collection")?.unwrap_or_default();
    call.require(Right::Validate, Resource { database, collection }).await?;
    let api = arguments.document("apiParameters")?;
    let api = arguments.required("apiParameters", api)?;
    let mut api = Arguments::read("apiParameters", &api)?;
    let version = api.text("version")?;
    let is_strict = api.flag("strict")?;
    if api.required("version", version)? != "1" {
        return Err(Refusal::new(ErrorCode::APIVersionError, "API version must be \"1\"").into());
    }
    let database = database.to_owned();
    let collection = collection.to_owned();
    let found = call.read("the definitions were checked", move |serving| {
        let databases = serving.engine.databases();
        let mut found = Vec::new();
        // Nothing is deprecated in version 1.
        for id in databases.ids().into_iter().filter(|_| is_strict) {
            if let Some(name) = databases
                .name(id)
                .filter(|name| found.len() <= MAX_FINDINGS && (database.is_empty() || *name == database))
            {
                found.extend(
                    check(&serving.engine, id, &name, &collection)
                        .map_err(|error| read_error("check definitions", error))?,
                );
            }
        }
        Ok(found)
    });
    let found = found.await?;
    let mut reply = doc! { "apiVersionErrors": &found[..found.len().min(MAX_FINDINGS)] };
    if found.len() > MAX_FINDINGS {
        reply.insert("hasMoreErrors", true);
    }
    Reply::new(reply, 0)
}

fn check(engine: &Engine, id: DatabaseId, database: &str, only: &str) -> Result<Vec<Document>, StorageError> {
    let mut found = Vec::new();
    let code = ErrorCode::APIStrictError;
    for collection in
        engine.catalogs().list_collections(id)?.into_iter().filter(|one| only.is_empty() || one.name == only)
    {
        let finding = |what: String| {
            doc! {
                "ns": format!("{database}.{}", collection.name),
                "code": code.number(),
                "codeName": code.name(),
                "errmsg": format!("{what} is not allowed in API version 1."),
            }
        };
        if let Some(view) = &collection.options.view {
            let stages = decode_argument(&view.pipeline)?;
            let names = stages.values().filter_map(|stage| first_name(stage.as_document()));
            found.extend(
                names.filter(|name| OTHER_STAGES.contains(name)).map(|name| finding(name.to_owned())),
            );
            continue;
        }
        for index in engine.catalogs().list_indexes(id, &collection.name)?.unwrap_or_default() {
            let spec = IndexSpec::parse_stored(&index.specification)?;
            found.extend(
                (spec.is_text() || spec.is_sparse())
                    .then(|| finding(format!("The index with name {}", spec.name()))),
            );
        }
    }
    Ok(found)
}
