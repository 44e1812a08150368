//! `setClusterParameter` and `getClusterParameter`. The only parameter is the lowest isolation of all transactions.

use std::sync::{Mutex, PoisonError};

use bson::doc;
use coffer_document::DocumentError;
use coffer_replica::system_records::{Expect, put};
use coffer_replica::{Refusal, ServiceError, Serving, agreed, refuse_unless_leader, shared_feature};
use coffer_storage::transaction::Isolation;
use coffer_storage::{StorageError, SystemKind, TRANSACTIONS_FEATURE, blocking};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::reply::Reply;

/// The name of the parameter, and the id of its record, whose value is the name of the level.
const NAME: &str = "transactionIsolation";

/// The name of a level, in the parameter and in `readConcern`.
pub fn level_name(isolation: Isolation) -> &'static str {
    match isolation {
        Isolation::Snapshot => "snapshot",
        Isolation::Serializable => "serializable",
    }
}

/// The parameter, with the number of changes to system records at which it was read.
#[derive(Default)]
pub(super) struct Cached(Mutex<Option<(u64, Isolation)>>);

impl Cached {
    pub(super) fn get(&self, serving: &Serving) -> Result<Isolation, ServiceError> {
        let cached = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let changes = *serving.engine.system_changes().borrow();
        if let Some((_, isolation)) = cached().filter(|(then, _)| *then == changes) {
            return Ok(isolation);
        }
        let isolation = blocking(|| stored(serving))?;
        *cached() = Some((changes, isolation));
        Ok(isolation)
    }
}

fn stored(serving: &Serving) -> Result<Isolation, ServiceError> {
    match serving.engine.system_record(SystemKind::Parameter, NAME) {
        Ok(Some(record)) if record.value == level_name(Isolation::Serializable) => {
            Ok(Isolation::Serializable)
        }
        Ok(_) => Ok(Isolation::Snapshot),
        Err(StorageError::DatabaseNotFound(_)) => {
            Err(ServiceError::ReadNotConfirmed("this member is stopping"))
        }
        Err(error) => Err(ServiceError::from_storage("read a parameter", &error)),
    }
}

/// `{setClusterParameter: {transactionIsolation: {level: "serializable"}}}`, for the transactions that start later.
pub async fn set_parameter(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let given = arguments.decoded("setClusterParameter")?.unwrap_or_default();
    arguments.finish()?;
    let levels = [Isolation::Snapshot, Isolation::Serializable].map(level_name);
    let level =
        levels.into_iter().find(|level| given == doc! { NAME: { "level": *level } }).ok_or_else(|| {
            Refusal::argument(format!(
                "expected {{{NAME}: {{level: \"snapshot\"}}}}, or the level \"serializable\""
            ))
        })?;
    let serving = call.context.serving()?;
    refuse_unless_leader(&serving.raft)?;
    agreed(TRANSACTIONS_FEATURE, shared_feature(&serving))?;
    let kind = SystemKind::Parameter.number();
    let index = put(&serving.raft, kind, NAME, Expect::Anything, level.into(), call.deadline.left()).await?;
    Reply::new(doc! {}, index)
}

/// `{getClusterParameter: "transactionIsolation"}`, or `"*"`, or an array of names.
pub async fn get_parameter(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let is_known = |name: Option<&str>| matches!(name, Some(NAME | "*"));
    let is_known = arguments.take("getClusterParameter").is_some_and(|asked| match asked.as_array() {
        Some(names) => names.into_iter().all(|name| name.is_ok_and(|name| is_known(name.as_str()))),
        None => is_known(asked.as_str()),
    });
    arguments.finish()?;
    if !is_known {
        return Err(
            DocumentError::named(4, "NoSuchKey", format!("the only cluster parameter is '{NAME}'")).into()
        );
    }
    let isolation = call.read("the parameter was read", |serving| stored(serving)).await?;
    Reply::new(doc! { "clusterParameters": [{ "_id": NAME, "level": level_name(isolation) }] }, 0)
}
