//! `readConcern` and `$readPreference`: which member may serve a read, and what it must have applied.

use std::sync::Arc;

use bson::raw::RawBsonRef;
use coffer_document::DocumentError;
use coffer_proto::v1::ReadConcern;
use coffer_replica::{Deadline, Member, Refusal, ServiceError, linearize, wait_applied};
use coffer_storage::transaction::Isolation;
use coffer_storage::{ClusterTime, ReadSnapshot};

use crate::arguments::Arguments;
use crate::context::Context;
use crate::topology::{Standing, standing};

/// The requirements of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Consistency {
    pub concern: ReadConcern,
    /// Whether only the primary may serve it, although it is local.
    primary_only: bool,
    /// What this member must have applied.
    pub after: ClusterTime,
    /// Whether the client has asked for a snapshot that it can name later.
    pub is_snapshot: bool,
    /// Whether it has asked for another level than `majority`.
    pub has_other_level: bool,
    /// Whether it has named the level `linearizable`.
    pub names_linearizable: bool,
    /// The time that it names.
    pub at: Option<ClusterTime>,
    /// For the first command of a transaction.
    pub isolation: Isolation,
}

/// The fields of `readConcern`.
#[derive(Default)]
struct Requested {
    level: Option<Level>,
    after: Option<bson::Timestamp>,
    at: Option<bson::Timestamp>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Level {
    Available,
    Local,
    Majority,
    Linearizable,
    Snapshot,
    Serializable,
}

impl Consistency {
    /// Takes the arguments of a MongoDB driver, which has selected this member by its read preference.
    ///
    /// # Errors
    /// An argument is invalid.
    pub fn of_driver(arguments: &mut Arguments<'_>) -> Result<Self, Refusal> {
        let requested = read_concern(arguments)?;
        let primary = prefers_primary(arguments)?;
        let concern = match requested.level {
            Some(Level::Serializable) => return Err(only_in_transactions()),
            Some(Level::Linearizable) => ReadConcern::Linearizable,
            None | Some(Level::Majority | Level::Snapshot) if primary && requested.at.is_none() => {
                ReadConcern::Linearizable
            }
            // Members apply only committed entries, so local reads meet `majority`.
            _ => ReadConcern::Local,
        };
        let own = Self::new(concern, &requested);
        let is_local = concern == ReadConcern::Local;
        // A linearizable read sees all acknowledged writes anyway.
        Ok(Self {
            primary_only: primary && is_local,
            after: if is_local { own.after } else { ClusterTime(0) },
            ..own
        })
    }

    /// Takes the arguments of a call that has its own read concern, and no read preferences.
    ///
    /// # Errors
    /// An argument is invalid.
    pub fn of_call(arguments: &mut Arguments<'_>, default: ReadConcern) -> Result<Self, Refusal> {
        arguments.ignore(&["$readPreference"]);
        let requested = read_concern(arguments)?;
        let concern = match requested {
            Requested { level: Some(Level::Serializable), .. } => return Err(only_in_transactions()),
            Requested { level: None, after: None, .. } => default,
            Requested { level: Some(Level::Local | Level::Available), after: None, .. } => ReadConcern::Local,
            Requested { .. } => ReadConcern::Linearizable,
        };
        Ok(Self::new(concern, &Requested { after: None, ..requested }))
    }

    /// Takes the arguments of a command in a transaction, which always runs on the leader and reads a snapshot.
    ///
    /// # Errors
    /// An argument is invalid.
    pub fn of_transaction(arguments: &mut Arguments<'_>) -> Result<Self, Refusal> {
        arguments.ignore(&["$readPreference"]);
        let requested = read_concern(arguments)?;
        let isolation = match requested.level {
            Some(Level::Available | Level::Linearizable) => {
                let message = "the readConcern level of a transaction must be local, majority, snapshot or serializable";
                return Err(DocumentError::invalid_options(message).into());
            }
            Some(Level::Serializable) => Isolation::Serializable,
            None | Some(Level::Local | Level::Majority | Level::Snapshot) => Isolation::Snapshot,
        };
        Ok(Self { isolation, is_snapshot: false, ..Self::new(ReadConcern::Local, &requested) })
    }

    fn new(concern: ReadConcern, requested: &Requested) -> Self {
        Self {
            concern,
            primary_only: false,
            after: requested.after.map(Into::into).unwrap_or_default(),
            is_snapshot: requested.level == Some(Level::Snapshot),
            names_linearizable: requested.level == Some(Level::Linearizable),
            has_other_level: requested.level.is_some_and(|level| level != Level::Majority),
            at: requested.at.map(Into::into),
            isolation: Isolation::Snapshot,
        }
    }

    /// The snapshot that was asked for.
    ///
    /// # Errors
    /// As [`Consistency::admit`] and [`linearize`]; its time is in the future.
    pub async fn snapshot(
        &self,
        context: &Context,
        deadline: &Deadline,
    ) -> Result<Arc<ReadSnapshot>, ServiceError> {
        let serving = context.serving()?;
        let databases = serving.engine.databases();
        let at = self.at.map(|at| at.index(databases.published_index()));
        let is_ahead = || at.is_some_and(|at| at > databases.published_index());
        // A follower may not have heard of the time yet. A leader knows all that exist.
        let leads = standing(&serving) == Standing::Primary;
        let after = self.at.filter(|_| !leads).unwrap_or(self.after);
        Self { after, ..*self }.admit(&context.member, deadline).await?;
        if self.concern == ReadConcern::Linearizable || is_ahead() {
            linearize(&serving.raft, deadline).await?;
        }
        if is_ahead() {
            let message = "'atClusterTime' must not be greater than the current cluster time";
            return Err(DocumentError::invalid_options(message).into());
        }
        if self
            .at
            .zip(at)
            .is_some_and(|(time, index)| time.is_dated() && time != databases.clock().time_of(index))
        {
            let message = "'atClusterTime' must be a time that this replica set has returned";
            return Err(DocumentError::invalid_options(message).into());
        }
        Ok(context.snapshots.get(&serving.engine, at))
    }

    /// Waits until `member` may serve a local read.
    ///
    /// # Errors
    /// It is not the primary, or lags behind the session for too long.
    pub async fn admit(&self, member: &Member, deadline: &Deadline) -> Result<(), ServiceError> {
        if !self.primary_only && self.after == ClusterTime(0) {
            return Ok(());
        }
        let serving = member.serving()?;
        if self.primary_only && standing(&serving) != Standing::Primary {
            return Err(ServiceError::NotLeader(serving.view().leader()));
        }
        // A member that is cut off never catches up, and the driver can try another one.
        let deadline = deadline.within(member.limits().default_deadline);
        let after = self.after.index(serving.engine.databases().published_index());
        let applied = wait_applied(&serving.engine, after, &deadline);
        let applied = member.draining().run_until_cancelled(applied).await;
        applied.unwrap_or(Err(ServiceError::ReadNotConfirmed("this member is stopping")))
    }
}

fn read_concern(arguments: &mut Arguments<'_>) -> Result<Requested, Refusal> {
    let Some(concern) = arguments.document("readConcern")? else { return Ok(Requested::default()) };
    let mut fields = Arguments::read("readConcern", &concern)?;
    fields.ignore(&["provenance"]);
    let at = fields.take("atClusterTime").and_then(RawBsonRef::as_timestamp);
    let after = fields.take("afterClusterTime").and_then(RawBsonRef::as_timestamp);
    let level = match fields.text("level")? {
        None => None,
        Some("available") => Some(Level::Available),
        Some("local") => Some(Level::Local),
        Some("serializable") => Some(Level::Serializable),
        Some("majority") => Some(Level::Majority),
        Some("linearizable") => Some(Level::Linearizable),
        Some("snapshot") => Some(Level::Snapshot),
        Some(_) => {
            let message = "'readConcern.level' must be local, available, majority, linearizable, snapshot or serializable";
            return Err(DocumentError::bad_value(message).into());
        }
    };
    fields.finish()?;
    if at.is_some_and(|at| {
        level != Some(Level::Snapshot) || after.is_some() || (at.time, at.increment) == (0, 0)
    }) {
        let message =
            "'atClusterTime' must not be zero, and needs the level snapshot without 'afterClusterTime'";
        return Err(DocumentError::invalid_options(message).into());
    }
    Ok(Requested { level, after, at })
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

fn only_in_transactions() -> Refusal {
    DocumentError::invalid_options("the readConcern level 'serializable' is only for transactions").into()
}

#[cfg(test)]
mod tests {
    use ReadConcern::{Linearizable, Local};
    use bson::{Document, Timestamp, doc};
    use bytes::Bytes;

    use super::*;

    #[test]
    fn drivers_and_calls_get_the_consistency_that_they_ask_for() {
        let after = ClusterTime(7).timestamp();
        let dated = Timestamp { time: 1_800_000_000, increment: 9 };
        let cases: [(&str, Document, Result<_, i32>, Result<_, i32>); 11] = [
            ("primary", doc! {}, Ok((Linearizable, false, 0)), Ok(Linearizable)),
            ("primary", doc! { "level": "local" }, Ok((Local, true, 0)), Ok(Local)),
            ("primary", doc! { "afterClusterTime": after }, Ok((Linearizable, false, 0)), Ok(Linearizable)),
            ("nearest", doc! {}, Ok((Local, false, 0)), Ok(Linearizable)),
            ("secondary", doc! { "level": "majority" }, Ok((Local, false, 0)), Ok(Linearizable)),
            ("secondary", doc! { "afterClusterTime": after }, Ok((Local, false, 7)), Ok(Linearizable)),
            ("secondary", doc! { "afterClusterTime": dated }, Ok((Local, false, 9)), Ok(Linearizable)),
            ("secondary", doc! { "level": "linearizable" }, Ok((Linearizable, false, 0)), Ok(Linearizable)),
            ("primary", doc! { "level": "snapshot" }, Ok((Linearizable, false, 0)), Ok(Linearizable)),
            ("primary", doc! { "atClusterTime": after }, Err(72), Err(72)),
            ("any", doc! {}, Err(9), Ok(Linearizable)),
        ];
        for (mode, concern, of_driver, of_call) in cases {
            let command = doc! { "ping": 1, "$readPreference": { "mode": mode }, "readConcern": concern };
            let bytes = Bytes::from(command.to_vec().unwrap());
            let arguments = || crate::table::read(&bytes, Vec::new()).unwrap().1;
            let found = Consistency::of_driver(&mut arguments()).map_err(|refusal| refusal.code);
            assert_eq!(
                found.map(|found| (found.concern, found.primary_only, found.after.index(0))),
                of_driver,
                "{command}"
            );
            let found = Consistency::of_call(&mut arguments(), Linearizable).map_err(|refusal| refusal.code);
            assert_eq!(found.map(|found| found.concern), of_call, "{command}");
        }
    }
}
