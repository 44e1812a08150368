//! `readConcern` and `$readPreference`: which member may serve a read, and what it must have applied.

use bson::raw::RawBsonRef;
use coffer_document::DocumentError;
use coffer_proto::v1::ReadConcern;
use coffer_replica::{Deadline, LeaderHint, Member, Refusal, ServiceError, wait_applied};
use openraft::async_runtime::watch::WatchReceiver;

use crate::arguments::Arguments;
use crate::cluster_time;
use crate::topology::{Standing, standing};

/// The requirements of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Consistency {
    pub concern: ReadConcern,
    /// Whether only the primary may serve it, although it is local.
    primary_only: bool,
    /// The log index that this member must have applied.
    after: u64,
}

/// The fields of `readConcern`.
#[derive(Default)]
struct Requested {
    level: Option<Level>,
    after: Option<bson::Timestamp>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Level {
    Local,
    Majority,
    Linearizable,
    Snapshot,
}

impl Consistency {
    /// Takes the arguments of a MongoDB driver, which has selected this member by its read preference.
    ///
    /// # Errors
    /// An argument is invalid, or asks for a snapshot that spans commands.
    pub fn of_driver(arguments: &mut Arguments<'_>) -> Result<Self, Refusal> {
        let Requested { level, after } = read_concern(arguments)?;
        let primary = prefers_primary(arguments)?;
        let concern = match level {
            Some(Level::Snapshot) => return Err(no_snapshots()),
            Some(Level::Linearizable) => ReadConcern::Linearizable,
            None | Some(Level::Majority) if primary => ReadConcern::Linearizable,
            // Members apply only committed entries, so local reads meet `majority`.
            None | Some(Level::Majority | Level::Local) => ReadConcern::Local,
        };
        let after = after.map_or(Some(0), cluster_time::to_index).ok_or_else(|| {
            DocumentError::invalid_options("'afterClusterTime' is not a cluster time of this replica set")
        })?;
        let is_local = concern == ReadConcern::Local;
        // A linearizable read sees all acknowledged writes anyway.
        Ok(Self { concern, primary_only: primary && is_local, after: if is_local { after } else { 0 } })
    }

    /// Takes the arguments of a call that has its own read concern, and neither read preferences nor cluster times.
    ///
    /// # Errors
    /// An argument is invalid.
    pub fn of_call(arguments: &mut Arguments<'_>, default: ReadConcern) -> Result<Self, Refusal> {
        arguments.ignore(&["$readPreference"]);
        let concern = match read_concern(arguments)? {
            Requested { level: None, after: None } => default,
            Requested { level: Some(Level::Local), after: None } => ReadConcern::Local,
            Requested { .. } => ReadConcern::Linearizable,
        };
        Ok(Self { concern, primary_only: false, after: 0 })
    }

    /// Waits until `member` may serve a local read.
    ///
    /// # Errors
    /// It is not the primary, or lags behind the session for too long.
    pub async fn admit(&self, member: &Member, deadline: &Deadline) -> Result<(), ServiceError> {
        if !self.primary_only && self.after == 0 {
            return Ok(());
        }
        let serving = member.serving()?;
        if self.primary_only && standing(&serving) != Standing::Primary {
            return Err(ServiceError::NotLeader(LeaderHint::from(&*serving.raft.metrics().borrow_watched())));
        }
        // A member that is cut off never catches up, and the driver can try another one.
        let deadline = deadline.within(member.limits().default_deadline);
        let applied = wait_applied(&serving.engine, self.after, &deadline);
        let applied = member.draining().run_until_cancelled(applied).await;
        applied.unwrap_or(Err(ServiceError::ReadNotConfirmed("this member is stopping")))
    }
}

fn read_concern(arguments: &mut Arguments<'_>) -> Result<Requested, Refusal> {
    let Some(concern) = arguments.document("readConcern")? else { return Ok(Requested::default()) };
    let mut fields = Arguments::read("readConcern", &concern)?;
    fields.ignore(&["provenance"]);
    if fields.take("atClusterTime").is_some() {
        return Err(no_snapshots());
    }
    let after = fields.take("afterClusterTime").and_then(RawBsonRef::as_timestamp);
    let level = match fields.text("level")? {
        None => None,
        Some("local" | "available") => Some(Level::Local),
        Some("majority") => Some(Level::Majority),
        Some("linearizable") => Some(Level::Linearizable),
        Some("snapshot") => Some(Level::Snapshot),
        Some(_) => {
            let message = "'readConcern.level' must be local, available, majority, linearizable or snapshot";
            return Err(DocumentError::failed_to_parse(message).into());
        }
    };
    fields.finish()?;
    Ok(Requested { level, after })
}

/// Only the mode counts: tags and staleness are for the driver's selection of a member.
fn prefers_primary(arguments: &mut Arguments<'_>) -> Result<bool, Refusal> {
    let Some(preference) = arguments.document("$readPreference")? else { return Ok(true) };
    match Arguments::read("$readPreference", &preference)?.text("mode")? {
        None | Some("primary") => Ok(true),
        Some("primaryPreferred" | "secondary" | "secondaryPreferred" | "nearest") => Ok(false),
        Some(_) => Err(DocumentError::failed_to_parse(
            "'$readPreference.mode' must be primary, primaryPreferred, secondary, secondaryPreferred or nearest",
        )
        .into()),
    }
}

fn no_snapshots() -> Refusal {
    let message = "snapshot sessions and 'atClusterTime' are not supported: each find or aggregate reads one \
                   snapshot without them";
    DocumentError::invalid_options(message).into()
}

#[cfg(test)]
mod tests {
    use ReadConcern::{Linearizable, Local};
    use bson::{Document, Timestamp, doc};
    use bytes::Bytes;

    use super::*;

    #[test]
    fn drivers_and_calls_get_the_consistency_that_they_ask_for() {
        let after = cluster_time::of_index(7);
        let foreign = Timestamp { time: 1_800_000_000, increment: 1 };
        let cases: [(&str, Document, Result<_, i32>, Result<_, i32>); 11] = [
            ("primary", doc! {}, Ok((Linearizable, false, 0)), Ok(Linearizable)),
            ("primary", doc! { "level": "local" }, Ok((Local, true, 0)), Ok(Local)),
            ("primary", doc! { "afterClusterTime": after }, Ok((Linearizable, false, 0)), Ok(Linearizable)),
            ("nearest", doc! {}, Ok((Local, false, 0)), Ok(Linearizable)),
            ("secondary", doc! { "level": "majority" }, Ok((Local, false, 0)), Ok(Linearizable)),
            ("secondary", doc! { "afterClusterTime": after }, Ok((Local, false, 7)), Ok(Linearizable)),
            ("secondary", doc! { "afterClusterTime": foreign }, Err(72), Ok(Linearizable)),
            ("secondary", doc! { "level": "linearizable" }, Ok((Linearizable, false, 0)), Ok(Linearizable)),
            ("primary", doc! { "level": "snapshot" }, Err(72), Ok(Linearizable)),
            ("primary", doc! { "atClusterTime": after }, Err(72), Err(72)),
            ("any", doc! {}, Err(9), Ok(Linearizable)),
        ];
        for (mode, concern, of_driver, of_call) in cases {
            let command = doc! { "ping": 1, "$readPreference": { "mode": mode }, "readConcern": concern };
            let bytes = Bytes::from(command.to_vec().unwrap());
            let arguments = || Arguments::read_command(&bytes).unwrap().1;
            let found = Consistency::of_driver(&mut arguments()).map_err(|refusal| refusal.code);
            assert_eq!(
                found.map(|found| (found.concern, found.primary_only, found.after)),
                of_driver,
                "{command}"
            );
            let found = Consistency::of_call(&mut arguments(), Linearizable).map_err(|refusal| refusal.code);
            assert_eq!(found.map(|found| found.concern), of_call, "{command}");
        }
    }
}
