//! The background work for keys: shreds drops, and rewrites the log and databases under new keys.

use std::{sync::Arc, time::Duration};

use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;

use crate::{
    LogStore,
    engine::{Engine, LogRewrite},
    error::StorageError,
    snapshot::{remove_overtaken_copy, reseal_copy},
    state_machine::{Raft, purge},
};

/// How long a lagging member can delay the purge of a dropped database's entries. After that, it gets a snapshot. A member that
/// already receives one delays the purge until it has made no progress for this long, or it might never catch up.
///
/// This covers the reboot of a machine. A member that is down still has the database, so waiting for it loses little.
const TIMEOUT: Duration = Duration::from_mins(10);

/// How long openraft has for a purge before it is requested again.
const ASK_AGAIN: Duration = Duration::from_secs(2);

/// The background work for keys: shreds drops, and rewrites the log and databases under new keys.
pub struct KeyMaintenance {
    engine: Arc<Engine>,
    log: LogStore,
    raft: Raft,
    timeout: Duration,
    drop: Option<Shredding>,
    rewrite: Option<Arc<LogRewrite>>,
    /// The applied index at the last tick.
    applied: u64,
}

/// A drop whose entries must be removed from the log.
struct Shredding {
    /// Log index of the drop.
    index: u64,
    /// The end of the log when the drop was noticed: pending writes to the database must be removed too.
    through: u64,
    since: Instant,
    asked: Option<Instant>,
}

impl KeyMaintenance {
    /// How often [`KeyMaintenance::tick`] must be called, so that whoever drops a database sees the result in the next status.
    pub const INTERVAL: Duration = Duration::from_millis(250);

    /// Creates the key maintenance of a member whose Raft runs.
    pub fn new(engine: Arc<Engine>, log: LogStore, raft: Raft) -> Self {
        Self { engine, log, raft, timeout: TIMEOUT, drop: None, rewrite: None, applied: 0 }
    }

    /// Replaces the time for which a lagging member can delay a purge.
    #[cfg(test)]
    pub(crate) fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Aborts the running rewrites and compactions of `engine`, and prevents new ones, so that they don't delay a shutdown. Blocks.
    pub fn abort_rewrites(engine: &Engine) {
        engine.databases().end_rewrites();
    }

    /// Does the work that is due.
    ///
    /// # Errors
    /// `Closed` if the member is stopping. After any other error the member must stop.
    pub async fn tick(&mut self) -> Result<(), StorageError> {
        let engine = self.engine.clone();
        let is_stopping = || engine.databases().is_closed() || engine.databases().is_stopping();
        if is_stopping() {
            return Err(StorageError::Closed);
        }
        // Failures during a shutdown are expected.
        self.work().await.map_err(|error| if is_stopping() { StorageError::Closed } else { error })
    }

    async fn work(&mut self) -> Result<(), StorageError> {
        self.follow_members().await?;
        self.purge_drops().await?;
        self.rewrite_log().await?;
        self.blocking(|engine| {
            engine
                .keys()
                .shred_replaced_records(|changed_at| engine.tenants().drop_former_keys(changed_at))?;
            engine.keys().rewrite_databases()
        })
        .await
    }

    /// Notes what lagging members need, and deletes what interrupted copies have left once nobody needs it.
    async fn follow_members(&mut self) -> Result<(), StorageError> {
        let members = self.raft.metrics().borrow_watched().replication.clone().unwrap_or_default();
        let matched = members.into_iter().map(|(id, matched)| (id, matched.map(|id| id.index))).collect();
        self.engine.copies().follow_members(&matched, self.log.purged().map(|id| id.index));
        let applied = self.engine.databases().published_index();
        let has_applied = std::mem::replace(&mut self.applied, applied) != applied;
        self.blocking(move |engine| {
            engine.databases().source_snapshots().remove_idle(engine.copies().is_any_needed())?;
            if has_applied { remove_overtaken_copy(engine) } else { Ok(()) }
        })
        .await
    }

    /// Purges the log past drops that are not shredded.
    async fn purge_drops(&mut self) -> Result<(), StorageError> {
        let Some(index) = self.engine.keys().last_unshredded() else {
            self.drop = None;
            self.log.want_shredding(0);
            return Ok(());
        };
        if self.rewrite.as_ref().is_some_and(|rewrite| rewrite.shreds(index)) {
            return Ok(());
        }
        let end = self.log.last_log_id().map_or(0, |id| id.index);
        let timeout = self.timeout;
        let drop = self.drop.get_or_insert_with(|| Shredding {
            index,
            through: end.max(index),
            since: Instant::now(),
            asked: None,
        });
        // The end that was recorded may have been truncated since.
        drop.through = drop.through.min(end.max(drop.index));
        let through = drop.through;
        let asked = drop.asked;
        let is_within_timeout =
            drop.since.elapsed() < timeout || self.engine.sending().is_progressing_towards(through, timeout);
        let purged = self.log.purged().is_some_and(|id| id.index >= through);
        if purged {
            self.log.want_shredding(0);
            return Ok(());
        }
        if self.engine.databases().applied().is_none_or(|id| id.index < through)
            || asked.is_some_and(|asked| asked.elapsed() < ASK_AGAIN)
            || self.engine.log_archive().held_from() <= through
        {
            return Ok(());
        }
        if is_within_timeout && (self.is_sent_before(through) || self.members_lag(through)) {
            return Ok(());
        }
        if let Some(drop) = &mut self.drop {
            drop.asked = Some(Instant::now());
        }
        if self.log.checkpoint_end() <= through {
            self.blocking(|engine| engine.databases().checkpoint().map(std::mem::drop)).await?;
        }
        if !is_within_timeout {
            self.log.want_shredding(through + 1);
        }
        purge(&self.raft, through).await?;
        Ok(())
    }

    /// Whether a peer is receiving a snapshot, and will then need entries that would be purged.
    fn is_sent_before(&self, through: u64) -> bool {
        self.engine.sending().lowest().is_some_and(|lowest| lowest < through)
    }

    /// Whether another member needs entries that would be purged. Followers wait for it too, because the leader may change.
    fn members_lag(&self, through: u64) -> bool {
        self.engine.copies().needs().is_some_and(|needs| needs.log_from <= through)
    }

    async fn rewrite_log(&mut self) -> Result<(), StorageError> {
        if self.rewrite.is_none() {
            let purged = self.log.purged().map(|id| id.index);
            let shred = self.drop.as_ref().is_some_and(|drop| purged >= Some(drop.through));
            if !shred && !self.engine.keys().raft_rotation_pending() {
                return Ok(());
            }
            self.rewrite =
                self.blocking(move |engine| engine.keys().begin_log_rewrite(shred)).await?.map(Arc::new);
            if shred && self.rewrite.is_some() {
                self.drop = None;
            }
        }
        let Some(rewrite) = self.rewrite.clone() else { return Ok(()) };
        let done = self
            .blocking(move |engine| Ok(reseal_copy(engine)? && engine.keys().step_log_rewrite(&rewrite)?))
            .await?;
        if done {
            self.rewrite = None;
            self.blocking(|engine| engine.keys().forget_old_drops()).await?;
        }
        Ok(())
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Arc<Engine>) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, StorageError> {
        let engine = self.engine.clone();
        tokio::task::spawn_blocking(move || work(&engine))
            .await
            .map_err(|error| StorageError::io("key maintenance", std::io::Error::other(error)))?
    }
}
