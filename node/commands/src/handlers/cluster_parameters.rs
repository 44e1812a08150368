//! `setClusterParameter` and `getClusterParameter`.

use bson::{Document, doc};
use bytes::Bytes;
use coffer_document::DocumentError;
use coffer_document::ErrorCode;
use coffer_replica::system_records::{Expect, put};
use coffer_replica::{Refusal, ServiceError, Serving, refuse_unless_leader};
use coffer_storage::SystemKind;
use coffer_storage::streams::{RETENTION_PARAMETER, Retention};
use coffer_storage::transaction::Isolation;

use crate::arguments::Arguments;
use crate::call::Call;
use crate::reply::{Reply, long};
use crate::tail::failed;
use crate::transactions::{ISOLATION_PARAMETER, level_name, stored_isolation};

const NAMES: [&str; 2] = [RETENTION_PARAMETER, ISOLATION_PARAMETER];

/// MongoDB's parameter, which can only be read: images expire with their events.
const STREAM_OPTIONS: &str = "changeStreamOptions";

/// Less would lose the events of ordinary writes before anybody can read them.
const MIN_RETAINED_BYTES: u64 = 64 << 10;

/// `{setClusterParameter: {NAME: {…}}}`.
pub async fn set(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let given = arguments.decoded("setClusterParameter")?.unwrap_or_default();
    arguments.finish()?;
    let only = |name: &str| given.get_document(name).ok().filter(|_| given.len() == 1);
    let (name, value) = match NAMES.map(only) {
        [Some(retention), _] => (RETENTION_PARAMETER, read_retention(retention)?.to_record()),
        [_, Some(isolation)] => (ISOLATION_PARAMETER, read_level(isolation)?.into()),
        _ => {
            return Err(Refusal::argument(format!(
                "expected one parameter with an object: {}",
                NAMES.join(" or ")
            ))
            .into());
        }
    };
    let serving = call.context.serving()?;
    refuse_unless_leader(&serving.raft)?;
    let kind = SystemKind::Parameter.number();
    let index = put(&serving.raft, kind, name, Expect::Anything, value, call.deadline.left()).await?;
    Reply::new(doc! {}, index)
}

fn read_level(given: &Document) -> Result<&'static str, Refusal> {
    let levels = [Isolation::Snapshot, Isolation::Serializable].map(level_name);
    let level = levels.into_iter().find(|level| *given == doc! { "level": *level });
    level.ok_or_else(|| Refusal::argument(r#"expected {level: "snapshot"} or {level: "serializable"}"#))
}

/// A field that is left out gets its default.
fn read_retention(given: &Document) -> Result<Retention, Refusal> {
    let given = Bytes::from(
        given.to_vec().map_err(|_| DocumentError::invalid_bson("the parameter is not valid BSON"))?,
    );
    let mut fields = Arguments::read(RETENTION_PARAMETER, &given)?;
    let default = Retention::default();
    let seconds = fields.count("seconds")?;
    let bytes = fields.count("bytes")?;
    fields.finish()?;
    if bytes.is_some_and(|bytes| bytes < MIN_RETAINED_BYTES) {
        let message =
            format!("'bytes' must be at least {MIN_RETAINED_BYTES}; 'seconds: 0' switches recording off");
        return Err(Refusal::argument(message));
    }
    Ok(Retention { seconds: seconds.unwrap_or(default.seconds), bytes: bytes.unwrap_or(default.bytes) })
}

/// `{getClusterParameter: NAME}`, or `"*"`, or an array of names.
pub async fn get(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let asked: Vec<Option<&str>> = match arguments.take("getClusterParameter") {
        Some(asked) => match asked.as_array() {
            Some(names) => names.into_iter().map(|name| name.ok()?.as_str()).collect(),
            None => vec![asked.as_str()],
        },
        None => vec![None],
    };
    arguments.finish()?;
    if asked.contains(&None) {
        return Err(
            DocumentError::type_mismatch("'getClusterParameter' takes a name, or an array of names").into()
        );
    }
    if !asked
        .iter()
        .all(|name| name.is_some_and(|name| name == "*" || name == STREAM_OPTIONS || NAMES.contains(&name)))
    {
        let message = format!("the cluster parameters are {}", NAMES.join(" and "));
        return Err(DocumentError::new(ErrorCode::NoSuchKey, message).into());
    }
    let all = call.read("the parameters were read", |serving| values(serving)).await?;
    let is_asked = |name: &str| asked.contains(&Some("*")) || asked.contains(&Some(name));
    let shown: Vec<_> = all.into_iter().filter(|value| value.get_str("_id").is_ok_and(is_asked)).collect();
    Reply::new(doc! { "clusterParameters": shown }, 0)
}

fn values(serving: &Serving) -> Result<[Document; 3], ServiceError> {
    let Retention { seconds, bytes } = serving.engine.system().retention().map_err(failed)?;
    Ok([
        doc! { "_id": RETENTION_PARAMETER, "seconds": long(seconds), "bytes": long(bytes) },
        doc! { "_id": ISOLATION_PARAMETER, "level": level_name(stored_isolation(serving)?) },
        doc! { "_id": STREAM_OPTIONS, "preAndPostImages": { "expireAfterSeconds": "off" } },
    ])
}
