//! `dbHash`, `dataSize` and `filemd5`, which read whole collections or files so that copies can be compared.

use std::time::Instant;

use bson::{Bson, Document, doc};
use coffer_access::Right;
use coffer_document::{DocumentError, Hint, compare, decode_fields};
use coffer_replica::{GivenUp, ServiceError};
use coffer_storage::{Cancel, Engine, FindQuery, StorageError};
use md5::{Digest, Md5};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::read::{in_database, validate_names};
use crate::reply::{Reply, count, long};

/// How much of a collection is in memory at a time: documents and bytes.
const BATCH: (usize, usize) = (10_000, 1 << 20);

/// `dbHash`: the MD5 of each collection's documents in the order of their `_id`s. Each has its own snapshot.
pub async fn db_hash(call: &Call, arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let wanted = arguments.rest()?.get_array("collections").cloned().unwrap_or_default();
    if !wanted.iter().all(|name| matches!(name, Bson::String(_))) {
        return Err(DocumentError::bad_value("'dbHash.collections' must contain strings").into());
    }
    validate_names(&call.database, None)?;
    let database = call.database.clone();
    let started = Instant::now();
    let given_up = GivenUp::default();
    let cancel = given_up.flag();
    let hashed = call.read("the collections were hashed", move |serving| {
        in_database(serving, &database, "hash collections", |database| {
            let mut hashes = Document::new();
            let mut capped = Vec::new();
            let mut of_all = Md5::new();
            for collection in serving
                .engine
                .catalogs()
                .list_collections(database)?
                .into_iter()
                .filter(|listed| listed.options.view.is_none())
            {
                if wanted.is_empty() || wanted.iter().any(|name| name.as_str() == Some(&collection.name)) {
                    let mut hash = Md5::new();
                    let hint =
                        collection.options.time_series.is_none().then(|| Hint::Keys(doc! { "_id": 1 }));
                    scan(
                        &serving.engine,
                        FindQuery { hint, ..FindQuery::new(database, &collection.name) },
                        &cancel,
                        |document| {
                            hash.update(document);
                            Ok(())
                        },
                    )?;
                    let hash = hex::encode(hash.finalize());
                    of_all.update(&hash);
                    capped.extend(collection.options.cap.map(|_| collection.name.clone()));
                    hashes.insert(collection.name, hash);
                }
            }
            Ok((hashes, capped, hex::encode(of_all.finalize())))
        })
    });
    let (collections, capped, of_all) = hashed.await?;
    let reply = doc! {
        "host": &call.context.member.identity().address,
        "collections": collections,
        "capped": capped,
        "md5": of_all,
        "timeMillis": long(started.elapsed().as_millis()),
    };
    Reply::new(reply, 0)
}

/// `dataSize`: the exact size and number of a collection's documents.
pub async fn data_size(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let namespace = arguments.text(arguments.first().unwrap_or_default())?.unwrap_or_default();
    let (database, collection) = namespace
        .split_once('.')
        .ok_or_else(|| DocumentError::invalid_namespace("expected a namespace such as shop.orders"))?;
    validate_names(database, Some(collection))?;
    for bound in ["min", "max"] {
        arguments.refuse(bound, "measure a range with $match, $bsonSize and $group")?;
    }
    let database = database.to_owned();
    let collection = collection.to_owned();
    let started = Instant::now();
    let given_up = GivenUp::default();
    let cancel = given_up.flag();
    let measured = call.read("the collection was measured", move |serving| {
        let mut bytes = 0;
        let mut documents = 0_i64;
        in_database(serving, &database, "measure a collection", |database| {
            scan(&serving.engine, FindQuery::new(database, collection), &cancel, |document| {
                bytes += long(document.len());
                documents += 1;
                Ok(())
            })
        })?;
        Ok((bytes, documents))
    });
    let (bytes, documents) = measured.await?;
    let millis = long(started.elapsed().as_millis());
    Reply::new(doc! { "size": bytes, "numObjects": documents, "estimate": false, "millis": millis }, 0)
}

/// `filemd5`: the MD5 of a GridFS file, which older drivers ask for after each upload.
pub async fn file_md5(call: &Call, arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let mut arguments = arguments.rest()?;
    let collection = match arguments.get("root") {
        None => "fs.chunks".to_owned(),
        Some(Bson::String(root)) => format!("{}.chunks", if root.is_empty() { "fs" } else { root }),
        Some(_) => {
            return Err(
                DocumentError::invalid_namespace("'root' must be the name of a bucket, such as fs").into()
            );
        }
    };
    validate_names(&call.database, Some(&collection))?;
    call.require(Right::Find, call.resource(&collection)).await?;
    let filter = doc! { "files_id": { "$eq": arguments.remove("filemd5") }, "n": { "$gte": 0 } };
    let database = call.database.clone();
    let given_up = GivenUp::default();
    let cancel = given_up.flag();
    let hashed = call.read("the file was hashed", move |serving| {
        let mut hash = Md5::new();
        let mut chunks = 0;
        in_database(serving, &database, "hash a file", |database| {
            let query =
                FindQuery { filter, sort: Some(doc! { "n": 1 }), ..FindQuery::new(database, collection) };
            scan(&serving.engine, query, &cancel, |chunk| {
                let chunk = decode_fields(chunk, |name| matches!(name, "n" | "data"))?;
                match (chunk.get("n"), chunk.get("data")) {
                    (Some(n), Some(Bson::Binary(data))) if compare(n, &count(chunks)).is_eq() => {
                        hash.update(&data.bytes)
                    }
                    _ => {
                        return Err(DocumentError::location(
                            10040,
                            format!("chunk {chunks} of the file is missing or has no data"),
                        ));
                    }
                }
                chunks += 1;
                Ok(())
            })
        })?;
        Ok(doc! { "numChunks": count(chunks), "md5": hex::encode(hash.finalize()) })
    });
    Reply::new(hashed.await?, 0)
}

fn scan(
    engine: &Engine,
    query: FindQuery,
    cancel: &Cancel,
    mut visit: impl FnMut(&[u8]) -> Result<(), DocumentError>,
) -> Result<(), StorageError> {
    let mut cursor = engine.queries().find(FindQuery { cancel: cancel.clone(), ..query })?;
    while !cursor.is_done() {
        cursor.next_batch(BATCH.0, BATCH.1)?.iter().try_for_each(|document| visit(document))?;
    }
    Ok(())
}
