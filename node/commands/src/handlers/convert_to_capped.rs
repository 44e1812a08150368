//! `convertToCapped` and `cloneCollectionAsCapped`.

use bson::Document;
use coffer_access::Right;
use coffer_document::DocumentError;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{Cap, EvictDocuments, ModifyCollection};
use coffer_replica::ServiceError;

use crate::arguments::Arguments;
use crate::call::Call;
use crate::capped::read_bytes;
use crate::output::{CappedCopy, Namespace};
use crate::reply::Reply;
use crate::subjects::collection;
use crate::write::validate_target;

/// Caps a collection, and answers when only the newest documents that fit are left. If it is interrupted, the leader
/// evicts the rest.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let name = collection(call, &mut arguments)?;
    let cap_bytes = Some(read_size(&mut arguments)?);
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

/// Copies the newest documents that fit into a new collection.
pub async fn clone(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let name = collection(call, &mut arguments)?;
    let target = arguments.text("toCollection")?;
    let target = arguments.required("toCollection", target)?.to_owned();
    validate_target(&call.database, &target)?;
    call.require(Right::Find, call.resource(&name)).await?;
    call.require_write(
        &[Right::Insert, Right::CreateIndex, Right::ConvertToCapped],
        call.resource(&target),
        false,
    )
    .await?;
    if call.token.is_some() {
        return Err(DocumentError::new(
            coffer_document::ErrorCode::NotARetryableWriteCommand,
            "a copy can't be retried",
        )
        .into());
    }
    let copy = CappedCopy {
        source: Namespace { database: call.database.clone(), collection: name },
        target,
        cap: Cap { bytes: read_size(&mut arguments)?, documents: 0 },
        context: call.context.clone(),
        deadline: call.deadline,
    };
    Reply::new(
        Document::new(),
        call.write(0, move |mut write| async move { copy.run(&mut write).await }).await?,
    )
}

fn read_size(arguments: &mut Arguments<'_>) -> Result<u64, DocumentError> {
    read_bytes(arguments, "size")
        .ok()
        .flatten()
        .ok_or_else(|| DocumentError::invalid_options("a capped collection needs a positive 'size' in bytes"))
}
