//! `insert`.

use bson::doc;
use bytes::Bytes;
use coffer_replica::ServiceError;

use crate::arguments::Arguments;
use crate::call::Call;
use crate::reply::{Reply, count, write_errors};
use crate::subjects::collection;
use crate::write::{InsertBatch, run_insert};

/// Inserts documents.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let collection = collection(call, &mut arguments)?;
    let documents = arguments.batch("documents")?;
    let documents: Vec<Bytes> =
        documents.into_iter().map(|document| call.timestamps.fill(document)).collect();
    let ordered = call.ordered(&mut arguments)?;
    let bypass_validation = arguments.flag("bypassDocumentValidation")?;
    arguments.finish()?;
    let database = call.database.clone();
    let bytes = documents.iter().map(Bytes::len).sum();
    let inserted = call.write(bytes, move |mut write| async move {
        let batch = InsertBatch::prepare(documents, 0, &write.insert_ids(), ordered);
        run_insert(&mut write, &database, &collection, &batch, ordered, bypass_validation).await
    });
    let inserted = inserted.await?;
    let mut reply = doc! { "n": count(inserted.inserted) };
    if !inserted.errors.is_empty() {
        reply.insert("writeErrors", write_errors(&inserted.errors));
    }
    Reply::new(reply, inserted.applied_index)
}
