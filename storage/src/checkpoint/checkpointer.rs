//! Decides when to take checkpoints, to flush databases and to purge the log.
//!
//! A checkpoint is due when a restart would have to replay more than `max_replay_bytes` of log or entries older than
//! some minutes, or to open more databases than may be open. Each can flush every written database, so with many of them
//! it is otherwise taken only while writes pause. Between checkpoints, the largest databases are flushed if memory is short.
//!
//! When the log exceeds its limit, it is purged to three quarters of that: slightly lagging members
//! find their entries, others get a snapshot. Entries that backups hold stay, and those that a snapshot's receiver needs.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use openraft::{Instant as _, async_runtime::WatchReceiver};

use crate::{
    LogStore, Room,
    engine::Engine,
    error::StorageError,
    state_machine::{Raft, purge},
};

/// Maximum age of entries that a restart replays.
const MAX_AGE: Duration = Duration::from_secs(300);

/// Checkpoints that are requested, or due to the number of databases, pause this many times as long as the last one took.
const PAUSE_FACTOR: u32 = 9;

/// Files are quicker to scan than memory, above all backwards. So a database with so many unflushed bytes is flushed
/// when writes have paused so long.
const PAUSED_BYTES: u64 = 4 << 20;
const WRITE_PAUSE: Duration = Duration::from_secs(2);

/// A peer that lacks more entries has not caught up yet.
const MAX_LAG: u64 = 64;

/// A peer that has not answered for this long is down, rather than slow.
const MAX_SILENCE: Duration = Duration::from_secs(30);

/// While the disk is short of space, a checkpoint is due after this much log, which can then be purged.
const SHORT_DISK_REPLAY_BYTES: u64 = 1 << 20;

/// Monitors sizes; see the module.
pub struct Checkpointer {
    engine: Arc<Engine>,
    log: LogStore,
    raft: Raft,
    /// The last time without anything to replay, as far as known.
    clean: Instant,
    /// When the last checkpoint ended, and how long it took.
    checkpointed: Instant,
    took: Duration,
    /// The last applied index at the last tick, and since when it is the same.
    applied: (u64, Instant),
    /// Whether the present pause of the writes was used for a flush.
    has_used_pause: bool,
    /// The applied index and the limit with which the written databases were last counted. Counting looks at all databases.
    counted: Option<(u64, usize)>,
}

impl Checkpointer {
    /// How often [`Checkpointer::tick`] must be called. At a gigabit of writes per second, 32 MB of log are written in this time:
    /// accurate enough for the limits.
    pub const INTERVAL: Duration = Duration::from_millis(250);

    /// Creates the checkpointer of a member whose Raft runs.
    pub fn new(engine: Arc<Engine>, log: LogStore, raft: Raft) -> Self {
        let now = Instant::now();
        Self {
            engine,
            log,
            raft,
            clean: now,
            checkpointed: now,
            took: Duration::ZERO,
            applied: (0, now),
            has_used_pause: false,
            counted: None,
        }
    }

    /// Takes a checkpoint, flushes databases or purges the log, as far as that is due.
    ///
    /// # Errors
    /// `Closed` if Raft has ended. After any other error the member must stop.
    pub async fn tick(&mut self) -> Result<(), StorageError> {
        let engine = self.engine.clone();
        let databases = engine.databases();
        if self.applied.0 != databases.published_index() {
            self.applied = (databases.published_index(), Instant::now());
            self.has_used_pause = false;
        }
        let buffered = databases.opener().write_buffer_usage() as u64;
        let buffer_limit = databases.options().write_buffer_bytes as u64;
        if !databases.has_room_for_flush() {
            // Only a purge can help.
        } else if self.is_checkpoint_due().await? {
            let begun = Instant::now();
            self.blocking(|engine| engine.databases().checkpoint().map(drop)).await?;
            metrics::counter!("coffer_checkpoints_total").increment(1);
            self.clean = Instant::now();
            self.checkpointed = self.clean;
            self.took = begun.elapsed();
        } else if buffered > buffer_limit {
            let excess = buffered - buffer_limit / 4 * 3;
            self.blocking(move |engine| engine.databases().free_write_buffers(excess)).await?;
        } else if buffered >= PAUSED_BYTES && self.writes_pause() && !self.has_used_pause {
            self.has_used_pause = true;
            self.blocking(|engine| engine.databases().flush_during_pause(PAUSED_BYTES)).await?;
        }
        self.follow_slowest_peer();
        if self.log.bytes() > databases.space().log_limit() {
            self.purge().await?;
        }
        Ok(())
    }

    fn writes_pause(&self) -> bool {
        self.applied.1.elapsed() >= WRITE_PAUSE
    }

    async fn is_checkpoint_due(&mut self) -> Result<bool, StorageError> {
        let is_rested = self.checkpointed.elapsed() >= self.took * PAUSE_FACTOR;
        if is_rested && self.engine.databases().take_checkpoint_request() {
            return Ok(true);
        }
        let unflushed = self.log.bytes_from(self.checkpoint_end());
        if unflushed == 0 {
            self.clean = Instant::now();
            return Ok(false);
        }
        let databases = self.engine.databases();
        let options = databases.options();
        let log_limit = databases.space().log_limit();
        if unflushed > options.max_replay_bytes
            || (self.log.bytes() > log_limit && unflushed > log_limit / 4)
            || (databases.space().room() != Room::Enough && unflushed > SHORT_DISK_REPLAY_BYTES)
            || self.clean.elapsed() > MAX_AGE
        {
            return Ok(true);
        }
        // A restart defers small writes as well, so it opens few databases.
        if !self.writes_pause() && databases.backlogs().are_in_use() {
            return Ok(false);
        }
        let most_written =
            if self.writes_pause() { options.thresholds.dirty_databases } else { options.max_open_databases };
        let count = Some((self.applied.0, most_written));
        if databases.count() < most_written
            || !is_rested
            || std::mem::replace(&mut self.counted, count) == count
        {
            return Ok(false);
        }
        Ok(self.blocking(|engine| Ok(engine.databases().written_since_checkpoint())).await? > most_written)
    }

    /// On a leader, keeps the log for a peer that has installed a snapshot, while it catches up.
    fn follow_slowest_peer(&self) {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let (Some(matched), Some(heard)) = (&metrics.replication, &metrics.heartbeat) else { return };
        let answers = |id| heard.get(id).copied().flatten().is_some_and(|at| at.elapsed() < MAX_SILENCE);
        let answering = matched.iter().filter(|(id, _)| answers(id));
        let slowest = answering.map(|(_, matched)| matched.map_or(0, |id| id.index)).min();
        if let Some(index) = slowest.filter(|index| index + MAX_LAG < metrics.last_log_index.unwrap_or(0)) {
            self.engine.sending().follow_lagging_peer(index);
        }
    }

    async fn purge(&self) -> Result<(), StorageError> {
        let keep = self.engine.databases().space().log_limit() / 4 * 3;
        let limit = self.purge_limit().min(self.engine.log_archive().held_from());
        let Some(target) = self.log.purge_target(keep, limit) else { return Ok(()) };
        if !purge(&self.raft, target).await? {
            return Ok(());
        }
        // openraft keeps entries that it is sending. A peer slower than the writes would block purges forever.
        self.log.want_purge(if self.is_far_too_long() { target + 1 } else { 0 });
        Ok(())
    }

    /// Entries in transit to a peer are kept, so that it does not need another snapshot, unless the log is far too long.
    fn purge_limit(&self) -> u64 {
        let limit = self.checkpoint_end();
        if self.is_far_too_long() {
            return limit;
        }
        self.engine.sending().lowest().map_or(limit, |lowest| limit.min(lowest + 1))
    }

    /// For a peer that lags, the log may reach twice its limit. For a snapshot's receiver, it may also grow by as much as that
    /// snapshot, if the disk has room: that suffices whenever the peer's link is faster than the writes.
    fn is_far_too_long(&self) -> bool {
        let space = self.engine.databases().space();
        let usual = space.log_limit().saturating_mul(2);
        let with_snapshot = usual.saturating_add(self.engine.sending().largest_bytes());
        self.log.bytes() > with_snapshot.min(space.room_for_log().unwrap_or(u64::MAX)).max(usual)
    }

    fn checkpoint_end(&self) -> u64 {
        self.log.checkpoint_end()
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Engine) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, StorageError> {
        let engine = self.engine.clone();
        tokio::task::spawn_blocking(move || work(&engine))
            .await
            .map_err(|error| StorageError::io("checkpoint", std::io::Error::other(error)))?
    }
}

#[cfg(test)]
mod tests {
    use bson::doc;
    use coffer_keyring::DatabaseId;
    use coffer_proto::internal::v1::{Command, command::Action};

    use super::*;
    use crate::{
        FEATURE,
        raft_types::wire,
        testing::{
            commands::{create_database, insert},
            replica_set::ReplicaSet,
        },
    };

    fn command(action: Action) -> Command {
        Command { format: wire::FORMAT, feature: FEATURE, action: Some(action), ..Command::default() }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_pause_of_writes_flushes_a_database_with_many() {
        let set = ReplicaSet::start().await;
        let member = &set.members[&1];
        let engine = &member.node.engine;
        let mut checkpointer =
            Checkpointer::new(engine.clone(), member.node.log.clone(), member.raft.clone());
        let database = set.write(&command(create_database("shop"))).await.database_id;
        let instance = || engine.databases().state(DatabaseId(database)).unwrap().instance;
        let text = "x".repeat(PAUSED_BYTES as usize * 3 / 5);
        for (id, is_flushed) in [(1, false), (2, true)] {
            set.write(&command(insert(database, "c", &[doc! {"_id": id, "text": text.as_str()}]))).await;
            set.converge().await;
            checkpointer.tick().await.unwrap();
            assert!(instance().is_dirty());
            checkpointer.applied.1 -= WRITE_PAUSE;
            checkpointer.tick().await.unwrap();
            assert_eq!(!instance().is_dirty(), is_flushed);
        }
        drop(checkpointer);
        set.stop().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn many_written_databases_cause_a_checkpoint_in_a_pause_unless_the_last_one_took_long() {
        let set = ReplicaSet::start().await;
        let member = &set.members[&1];
        let engine = &member.node.engine;
        let mut checkpointer =
            Checkpointer::new(engine.clone(), member.node.log.clone(), member.raft.clone());
        for number in 0..engine.databases().options().thresholds.dirty_databases {
            checkpointer.tick().await.unwrap();
            let database = set.write(&command(create_database(&format!("d{number}")))).await.database_id;
            set.write(&command(insert(database, "c", &[doc! {"_id": 1}]))).await;
        }
        set.converge().await;
        for (took, paused, is_due) in [
            (Duration::ZERO, Duration::ZERO, false),
            (MAX_AGE, WRITE_PAUSE, false),
            (Duration::ZERO, WRITE_PAUSE, true),
        ] {
            checkpointer.took = took;
            checkpointer.applied = (engine.databases().published_index(), Instant::now() - paused);
            checkpointer.tick().await.unwrap();
            assert_eq!(engine.databases().checkpoint_index() > 0, is_due);
        }
        drop(checkpointer);
        set.stop().await;
    }
}
