//! `convertToCapped`.

use bson::Document;
use coffer_document::DocumentError;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{EvictDocuments, ModifyCollection};
use coffer_replica::ServiceError;

use crate::arguments::Arguments;
use crate::call::{Call, collection};
use crate::capped::read_bytes;
use crate::reply::Reply;

/// Caps a collection, and answers when only the newest documents that fit are left. If it is interrupted, the leader
/// evicts the rest.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let name = collection(call, &mut arguments)?;
    let cap_bytes = read_bytes(&mut arguments, "size").ok().flatten();
    if cap_bytes.is_none() {
        return Err(DocumentError::invalid_options("convertToCapped needs a positive 'size' in bytes").into());
    }
    arguments.ignore(&["max"]);
    arguments.finish()?;
    let database = call.database.clone();
    let converted = call.write(0, move |mut write| async move {
        let change = ModifyCollection { name: name.clone(), cap_bytes, converts: true, ..Default::default() };
        let convert =
            |database_id| Action::ModifyCollection(ModifyCollection { database_id, ..change.clone() });
        let database_id = write.in_database(&database, convert).await?.database_id;
        loop {
            let result =
                write.put(Action::Evict(EvictDocuments { database_id, collection: name.clone() })).await?;
            if result.deleted == 0 {
                return Ok(result.applied_index);
            }
        }
    });
    Reply::new(Document::new(), converted.await?)
}
