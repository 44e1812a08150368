//! `validate`.

use bson::doc;
use coffer_replica::{GivenUp, Refusal, ServiceError};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::read::{applied_index, in_database};
use crate::reply::Reply;
use crate::subjects::collection;

/// Reads a whole collection and checks its documents and indexes. It repairs nothing: a member with corrupted data must
/// be replaced.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let collection = collection(call, &mut arguments)?;
    arguments.refuse(
        "repair",
        "replace a member with corrupted data: the new one copies the data from the others",
    )?;
    arguments.ignore(&[
        "full",
        "metadata",
        "background",
        "checkBSONConformance",
        "enforceFastCount",
        "scandata",
    ]);
    arguments.finish()?;
    let namespace = call.namespace(&collection);
    let database = call.database.clone();
    let missing = namespace.clone();
    let given_up = GivenUp::default();
    let cancel = given_up.flag();
    let report = call.read("the collection was read", move |serving| {
        let applied_index = applied_index(serving);
        let report = in_database(serving, &database, "validate a collection", |database| {
            serving.engine.integrity().validate(database, &collection, &cancel)
        })?;
        let missing =
            || Refusal::namespace_not_found(format!("Collection '{missing}' does not exist to validate."));
        Ok((report.ok_or_else(missing)?, applied_index))
    });
    let (report, applied_index) = report.await?;
    let mut reply = doc! { "ns": namespace };
    reply.extend(report);
    Reply::new(reply, applied_index)
}
