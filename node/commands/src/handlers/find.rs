//! `find`.

use std::sync::Arc;

use bson::Document;
use coffer_document::{DocumentError, Hint, Projection};
use coffer_replica::{ServiceError, Serving};
use coffer_storage::streams::{Namespaces, Tail};
use coffer_storage::{FindQuery, TailableCursor};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::cursors::Batches;
use crate::first_batch::First;
use crate::query::read_query;
use crate::read::{Query, in_database};
use crate::reply::Reply;

/// The parsed arguments of a find, and the size of its first batch.
pub fn read(call: &Call, mut arguments: Arguments<'_>) -> Result<(FindQuery, First), ServiceError> {
    let query = read_query(call, &mut arguments, "filter")?;
    let min = arguments.decoded("min")?;
    let max = arguments.decoded("max")?;
    let query = FindQuery {
        hint: Hint::with_range(query.hint, min.unwrap_or_default(), max.unwrap_or_default())?,
        return_key: arguments.flag("returnKey")?,
        show_record_id: arguments.flag("showRecordId")?,
        projection: arguments.decoded("projection")?,
        sort: arguments.decoded("sort")?,
        skip: arguments.count("skip")?.unwrap_or(0),
        limit: arguments.count("limit")?.unwrap_or(0),
        allow_disk_use: arguments.optional_flag("allowDiskUse")?.unwrap_or(true),
        ..query
    };
    if matches!(query.hint, Some(Hint::Range(_)))
        && query.sort.as_ref().is_some_and(|sort| sort.contains_key("$natural"))
    {
        return Err(DocumentError::bad_value("min and max can't be combined with a sort by $natural").into());
    }
    if let Some(projection) = &query.projection {
        Projection::check_positional(projection, &query.filter)?;
    }
    let first = First {
        is_single: arguments.flag("singleBatch")?,
        no_timeout: arguments.flag("noCursorTimeout")?,
        ..First::of_size(arguments.count("batchSize")?)
    };
    let is_tailable = arguments.flag("tailable")?;
    let awaits = arguments.flag("awaitData")?;
    if awaits && !is_tailable {
        return Err(DocumentError::failed_to_parse("'awaitData' requires 'tailable'").into());
    }
    if is_tailable && first.is_single {
        return Err(DocumentError::bad_value("a tailable cursor can't have 'singleBatch'").into());
    }
    if is_tailable && call.needs_scope() {
        let message = "a transaction or a snapshot session can't have a tailable cursor";
        return Err(DocumentError::invalid_options(message).into());
    }
    // Nothing is answered in parts.
    arguments.ignore(&["allowPartialResults", "oplogReplay"]);
    arguments.finish()?;
    Ok((query, first))
}

/// Finds documents; those beyond the first batch wait for `getMore`.
pub async fn run(call: &Call, arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let is_tailable = arguments.only("tailable").flag("tailable")?;
    let awaits = arguments.only("awaitData").flag("awaitData")?;
    let (query, first) = read(call, arguments)?;
    let database = call.database.clone();
    let namespace = call.namespace(&query.collection);
    let scope = call.scope();
    if is_tailable {
        let open = move |serving: &Arc<Serving>, _: &Namespaces| {
            let cursor = in_database(serving, &database, "open a cursor", |id| {
                TailableCursor::open(serving.engine.streams(), &database, FindQuery { database: id, ..query })
            });
            Ok(cursor?.map(|cursor| Box::new(cursor) as Box<dyn Tail>))
        };
        return first.of_tail(call, namespace, awaits, open).await;
    }
    let (serving, place) = call.begin_read().await?;
    let query = Query::Find(query.into());
    if let Some(cursor) = scope.open_in_memory(&serving, &database, &query)? {
        let applied_index = cursor.applied_index();
        return first.of_ready(call, namespace, Batches::new(cursor), applied_index, Document::new());
    }
    first
        .of_begun_read(call, (serving, place), namespace, move |serving, cancel| {
            let cursor = scope.open(serving, &database, query, cancel)?;
            let applied_index = cursor.applied_index();
            Ok((Batches::new(cursor), applied_index))
        })
        .await
}
