//! Which process writes to the target. Two would overwrite newer documents with older ones.
//!
//! Invariant: safety rests on the fence alone. Heartbeats and times only decide who goes on.

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use bson::oid::ObjectId;
use bson::{Document, doc, serialize_to_bson};
use tokio::time::sleep;

use super::Target;
use super::fence::Fence;
use super::process::Process;
use super::state::{Ownership, none_in_progress};
use crate::server::Time;
use crate::{Error, Phase};

/// How often the owner saves its position, and so learns whether it still is the owner.
const HEARTBEAT: Duration = Duration::from_millis(250);
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// How long an earlier owner has for writes that the target can't refuse.
const HANDOVER: Duration = Duration::from_secs(2);

/// A `finish` that misses this many heartbeats while the target answers is taken for dead.
const MAX_MISSED_BEATS: u32 = 80;

/// Why a process wants to be the owner.
#[derive(Clone, Copy)]
pub enum Claim {
    /// To follow the source, unless another process has come after this owner.
    Follow { after: Option<ObjectId> },
    /// To end the migration.
    Finish,
}

impl Ownership {
    /// The process of the owner, if that came to end the migration.
    fn finishing(&self) -> Option<&Process> {
        self.finisher.as_ref().filter(|(id, _)| Some(*id) == self.owner).map(|(_, process)| process)
    }
}

impl Target {
    /// Waits while a `finish` is at work. `None` if it has succeeded, or another `run` has replaced this one, which `has_run`.
    pub(crate) async fn await_turn(&self, has_run: bool) -> Result<Option<Claim>, Error> {
        let mut last_beat = None;
        let mut missed = 0;
        while let Some(state) = self.own_state().await? {
            let Ownership { owner, released, beats, .. } = state.ownership;
            let claim = Claim::Follow { after: owner };
            let Some(finisher) = state.ownership.finishing() else { return Ok((!has_run).then_some(claim)) };
            missed = if last_beat.replace((owner, beats)) == Some((owner, beats)) { missed + 1 } else { 0 };
            if released == owner || missed > MAX_MISSED_BEATS || finisher.has_ended() {
                return Ok(Some(claim));
            }
            self.progress.report(|status| status.phase = Phase::StandingBy);
            sleep(HEARTBEAT).await;
        }
        Ok(None)
    }

    /// Does `work` as the only process that writes, and saves the position that it sets.
    pub(crate) async fn as_owner<T>(
        &self,
        claim: Claim,
        work: impl AsyncFnOnce(&Cell<Time>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let owner = ObjectId::new();
        self.progress.retry(async || self.take_over(owner, claim).await).await?;
        let result = match self.work_as(owner, work).await {
            // The target has many ways of refusing one that was replaced.
            Err(Error::Command { .. } | Error::Refused(_)) if self.is_replaced(owner).await => {
                Err(Error::TakenOver)
            }
            result => result,
        };
        // Without these, the next owner only has more to do.
        if let Some(fence) = self.fence.take() {
            drop(self.lower_fence(&fence).await);
        }
        drop(self.update_owned(owner, doc! { "$set": { "released": owner } }).await);
        result
    }

    async fn is_replaced(&self, owner: ObjectId) -> bool {
        self.own_state()
            .await
            .is_ok_and(|state| state.is_none_or(|state| state.ownership.owner != Some(owner)))
    }

    async fn take_over(&self, owner: ObjectId, claim: Claim) -> Result<(), Error> {
        let previous = self.state().await?.ownership;
        let mut filter = self.own_filter(true);
        let mut set = doc! { "owner": owner, "fenced": owner };
        match claim {
            Claim::Follow { after } => filter.insert("owner", doc! { "$in": [after, owner] }),
            Claim::Finish => set.insert("finisher", serialize_to_bson(&(owner, Process::own()))?),
        };
        if !self.update_state(filter, doc! { "$set": set }).await? {
            return Err(if matches!(claim, Claim::Finish) { none_in_progress() } else { Error::TakenOver });
        }
        // One of the first release stops by itself, when it notices.
        let begun = Instant::now();
        let mut released = previous.released;
        while ![previous.fenced, released].contains(&previous.owner) {
            if begun.elapsed() > HANDOVER {
                self.progress.notice(
                    "an older version of `coffer migrate` has worked on this migration, and the target can't refuse its \
                     writes: if it is only paused, kill it before applications switch"
                        .into(),
                );
                break;
            }
            sleep(POLL_INTERVAL).await;
            released = self.state().await?.ownership.released;
        }
        Ok(())
    }

    async fn work_as<T>(
        &self,
        owner: ObjectId,
        work: impl AsyncFnOnce(&Cell<Time>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let fence = Rc::new(self.progress.retry(async || self.raise_fence(owner).await).await?);
        self.fence.replace(Some(fence.clone()));
        let position = Cell::new(self.progress.retry(async || self.state().await).await?.position);
        let keep = async {
            let lost = self.progress.retry(async || self.beat(&fence, &position).await).await;
            fence.is_lost.set(true);
            while fence.is_busy() {
                sleep(POLL_INTERVAL).await;
            }
            lost
        };
        tokio::select! {
            biased;
            lost = keep => lost,
            done = Box::pin(work(&position)) => done,
        }
    }

    async fn beat<T>(&self, fence: &Fence, position: &Cell<Time>) -> Result<T, Error> {
        loop {
            sleep(HEARTBEAT).await;
            let beat = doc! { "$set": { "position": serialize_to_bson(&position.get())? }, "$inc": { "beats": 1_i64 } };
            self.update_owned(fence.owner, beat).await?;
            self.withdraw_announcements(fence).await?;
        }
    }

    /// Waits a little for the writes of earlier owners that the target can't refuse. Returns a process that may still send one.
    pub(crate) async fn await_earlier_owners(&self) -> Result<Option<Process>, Error> {
        let begun = Instant::now();
        loop {
            self.withdraw_announcements(&*self.fence()?).await?;
            let unfenced = self.state().await?.ownership.unfenced;
            // The last write of one that was just killed gets the same time.
            if unfenced.is_empty() || begun.elapsed() > HANDOVER {
                let (ended, living): (Vec<_>, Vec<_>) =
                    unfenced.into_iter().partition(|(_, process)| process.has_ended());
                if !ended.is_empty() {
                    let fields: Document =
                        ended.iter().map(|(id, _)| (format!("unfenced.{id}"), 1.into())).collect();
                    self.update_owned(self.fence()?.owner, doc! { "$unset": fields }).await?;
                }
                return Ok(living.into_iter().next().map(|(_, process)| process));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Makes sure that there is no such process.
    pub(crate) async fn require_sole_writer(&self) -> Result<(), Error> {
        self.await_earlier_owners().await?.map_or(Ok(()), |process| {
            Err(Error::Refused(format!(
                "an earlier `coffer migrate` ({process}) is in the middle of a write that this target can't refuse: kill it, \
                 and repeat the command; if it has ended on another machine, add --earlier-run-ended"
            )))
        })
    }
}
