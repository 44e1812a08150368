//! `listDatabases`.

use bson::{Document, doc};
use coffer_document::Filter;
use coffer_replica::ServiceError;
use coffer_storage::{ADMIN, DatabaseSummary};

use super::admin_collections;
use crate::arguments::Arguments;
use crate::call::Call;
use crate::read::{all_databases, applied_index};
use crate::reply::{Reply, only};

/// Lists the databases whose descriptions match a filter.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    arguments.ignore(&["listDatabases", "authorizedDatabases"]);
    let filter = Filter::parse(&arguments.decoded("filter")?.unwrap_or_default())?;
    let name_only = arguments.flag("nameOnly")?;
    arguments.finish()?;
    let listed = call.read("the databases were listed", move |serving| {
        let applied_index = applied_index(serving);
        Ok((all_databases(serving)?, applied_index))
    });
    let (mut databases, applied_index) = listed.await?;
    if admin_collections::is_listed(call)? {
        databases.push(DatabaseSummary {
            id: ADMIN,
            name: "admin".to_owned(),
            collections: 0,
            documents: 1,
            size_on_disk: 0,
            is_locked: false,
        });
        databases.sort_by(|one, other| one.name.cmp(&other.name));
    }
    let mut shown = Vec::new();
    let mut total = 0;
    let access = &call.context.access;
    for database in
        databases.into_iter().filter(|database| access.shows_database(&call.caller.identity, &database.name))
    {
        let size = i64::try_from(database.size_on_disk).unwrap_or(i64::MAX);
        let mut entry = doc! { "name": database.name, "sizeOnDisk": size, "empty": database.documents == 0 };
        if database.is_locked {
            entry.extend(doc! { "empty": false, "locked": true });
        }
        if !filter.matches(&entry)? {
            continue;
        }
        total += size;
        if name_only {
            entry = only(entry, &["name"]);
        }
        shown.push(entry);
    }
    let sizes = doc! { "totalSize": total, "totalSizeMb": total / (1 << 20) };
    let mut reply = doc! { "databases": shown };
    reply.extend(if name_only { Document::new() } else { sizes });
    Reply::new(reply, applied_index)
}
