//! `fsync`, `getDefaultRWConcern` and `setDefaultRWConcern`.

use bson::{DateTime, doc};
use coffer_document::DocumentError;
use coffer_proto::v1::ReadConcern;
use coffer_replica::{Refusal, ServiceError};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::read;
use crate::reply::Reply;

/// Syncs this member's log, from which all else is recovered.
pub async fn fsync(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    arguments.refuse("lock", "a copy of a member's files is no backup: use `coffer backup`")?;
    let synced =
        read::run(&call.context, &call.deadline, ReadConcern::Local, "the log was synced", |serving| {
            serving.log.sync().map_err(|error| ServiceError::internal("sync the log", &error))
        });
    synced.await?;
    Reply::new(doc! { "numFiles": 1 }, 0)
}

/// The least that commands get, whatever they ask for.
pub fn default_concerns() -> Result<Reply, ServiceError> {
    let reply = doc! {
        "defaultReadConcern": { "level": "majority" },
        "defaultWriteConcern": { "w": "majority", "wtimeout": 0 },
        "defaultWriteConcernSource": "implicit",
        "defaultReadConcernSource": "implicit",
        "localUpdateWallClockTime": DateTime::now(),
    };
    Reply::new(reply, 0)
}

/// Accepts only what is in force.
pub fn set_default_concerns(mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let given = [arguments.decoded("defaultReadConcern")?, arguments.decoded("defaultWriteConcern")?];
    if given.iter().all(Option::is_none) {
        return Err(Refusal::argument("give 'defaultReadConcern' or 'defaultWriteConcern'").into());
    }
    let in_force = [doc! { "level": "majority" }, doc! { "w": "majority", "j": true, "wtimeout": 0 }];
    let is_in_force = given.iter().zip(&in_force).all(|(given, own)| {
        given.iter().flatten().all(|(name, value)| {
            own.get(name).is_some_and(|own| coffer_document::compare(own, value).is_eq())
        })
    });
    if !is_in_force {
        let message = "the default concerns are always 'majority': put others into the connection string";
        return Err(DocumentError::invalid_options(message).into());
    }
    default_concerns()
}
