//! The collections of MongoDB's `admin` database, with the users and roles that the caller may dump.

use bson::{Document, doc};
use coffer_access::{Resource, Right, manage};
use coffer_document::{Filter, IndexSpec};
use coffer_replica::ServiceError;
use coffer_storage::AggregateQuery;

use super::SCHEMA_VERSION;
use crate::arguments::Arguments;
use crate::call::Call;
use crate::first_batch::First;
use crate::handlers::{aggregate, count, find};
use crate::read::NOT_YET_KNOWN;
use crate::reply::{self, Reply, encode, long};
use crate::user_documents::{dump_role, dump_user};

pub const USERS: &str = "system.users";
pub const ROLES: &str = "system.roles";
pub const COLLECTIONS: [&str; 3] = [ROLES, USERS, "system.version"];

/// Whether listings show the database. Only MongoDB's tools look there.
pub fn is_listed(call: &Call) -> Result<bool, ServiceError> {
    let (access, on) = (&call.context.access, Resource::database("admin"));
    Ok(call.caller.driver.is_some()
        && call.may(Right::Find, on)
        && call.may(Right::ViewUser, on)
        && (!manage::list(access)?.is_empty() || manage::custom_roles(access)?.iter().next().is_some()))
}

/// Its entries of `listCollections`.
pub fn listing(call: &Call) -> Result<Vec<Document>, ServiceError> {
    let entry =
        |name| doc! { "name": name, "type": "collection", "options": {}, "info": { "readOnly": true } };
    Ok(if call.database == "admin" && is_listed(call)? { COLLECTIONS.map(entry).into() } else { Vec::new() })
}

/// The documents of one of [`COLLECTIONS`].
pub fn documents(call: &Call, collection: &str) -> Result<Vec<Document>, ServiceError> {
    let access = &call.context.access;
    Ok(match collection {
        USERS => manage::dumped_users(access, &call.caller.identity)?
            .iter()
            .map(dump_user)
            .collect::<Result<_, _>>()?,
        ROLES => manage::custom_roles(access)?
            .iter()
            .filter(|role| call.may(Right::ViewRole, Resource::database(&role.database)))
            .map(dump_role)
            .collect(),
        _ => vec![doc! { "_id": "authSchema", "currentVersion": SCHEMA_VERSION }],
    })
}

/// Lets a pipeline begin with those documents, if it reads one of the collections.
pub async fn expand(call: &Call, query: &mut AggregateQuery) -> Result<(), ServiceError> {
    let is_ours = |name: &mut String| {
        call.database == "admin" && call.right == Right::Find && COLLECTIONS.contains(&name.as_str())
    };
    let Some(collection) = query.collection.take_if(is_ours) else { return Ok(()) };
    drop(call.begin_read().await?);
    let documents = documents(call, &collection)?;
    if collection == USERS && !documents.is_empty() {
        manage::note_dump(&call.context.access, &call.caller.identity);
    }
    query.hint = None;
    query.pipeline.insert(0, doc! { "$documents": { "$literal": documents } });
    Ok(())
}

/// `find`, `count` and `listIndexes`.
pub(super) async fn run(
    call: &Call,
    collection: &str,
    arguments: Arguments<'_>,
) -> Result<Reply, ServiceError> {
    match call.name {
        "find" => {
            let (find, first) = find::read(call, arguments)?;
            let stages = [
                Some(doc! { "$match": find.filter }),
                find.sort
                    .filter(|sort| !sort.is_empty() && !sort.contains_key("$natural"))
                    .map(|sort| doc! { "$sort": sort }),
                Some(doc! { "$skip": long(find.skip) }),
                (find.limit > 0).then(|| doc! { "$limit": long(find.limit) }),
                find.projection.filter(|fields| !fields.is_empty()).map(|fields| doc! { "$project": fields }),
            ];
            let mut query =
                AggregateQuery::new(NOT_YET_KNOWN, collection, stages.into_iter().flatten().collect());
            expand(call, &mut query).await?;
            aggregate::reply(call, query, first, call.namespace(collection)).await
        }
        "count" => {
            let (filter, mut matches) = (Filter::parse(&count::read(call, arguments)?.filter)?, 0);
            for mut document in documents(call, collection)? {
                // Reads of keys are logged, and counts are not.
                document.remove("credentials");
                matches += u64::from(filter.matches(&document)?);
            }
            Reply::new(doc! { "n": reply::count(matches) }, 0)
        }
        _ => First::default().of_list(
            call,
            call.namespace(collection),
            vec![encode(&IndexSpec::id_index().to_document())?],
            0,
            doc! {},
        ),
    }
}
