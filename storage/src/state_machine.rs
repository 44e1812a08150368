//! The state machine for openraft.
//!
//! An entry is applied only after this member's own log has synced it. Raft would let a leader apply an entry that a
//! majority has synced before its own sync is complete. A database flush could then overtake the log, and after a crash
//! the database would be ahead of it.
//!
//! openraft passes in entries with omitted commands, and the state machine reads those from the log, a few MiB at a time. So the
//! memory that applying needs doesn't depend on how far a member is behind.

use std::{
    io,
    iter::Peekable,
    sync::Arc,
    time::{Duration, Instant},
};

use coffer_keyring::planted;
use coffer_memory::Mode;
use futures::{Stream, TryStreamExt};
use openraft::{
    OptionalSend, RaftSnapshotBuilder,
    storage::{ApplyResponder, EntryResponder, RaftStateMachine},
};

use crate::{
    blocking::blocking,
    engine::{Committed, Engine, SHORT_BYTES, cost_of_byte},
    error::StorageError,
    raft_types::{LogId, SnapshotMeta, StoredMembership, TypeConfig},
    snapshot::{PinnedDatabases, Snapshot, SnapshotSource},
    write_stages::Stage,
};

/// The handle of a running Raft instance.
pub type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// The limit on the entries that are applied and published together.
const MOST_AT_ONCE: usize = 100;

/// The limit on the bytes of entries that are read from the log at a time. A larger entry is read alone.
const MOST_BYTES_AT_ONCE: u64 = 4 << 20;

/// From this size on, a group of entries leaves notable free memory with the allocator: messages, the log, memtables and compactions
/// have each had a copy.
const LARGE_BYTES: usize = 1 << 20;

/// An entry, and on its leader the way to its caller.
type Ready = (Committed, Option<ApplyResponder<TypeConfig>>);

/// openraft's handle for the engine.
pub struct StateMachine {
    engine: Arc<Engine>,
}

impl StateMachine {
    /// Drives `engine`.
    pub fn new(engine: Arc<Engine>) -> Self {
        Self { engine }
    }

    /// Applies the entries of `group`, each as soon as this member's log has synced it.
    async fn apply_when_flushed(&self, group: Vec<Ready>) -> io::Result<()> {
        let is_short = self.is_short(&group);
        if group.iter().map(|(entry, _)| entry.bytes).sum::<usize>() >= LARGE_BYTES {
            blocking(|| self.engine.databases().options().memory.trim());
        }
        let mut group = group.into_iter().peekable();
        while let Some((first, _)) = group.peek() {
            let index = first.log_id.index;
            let flushed_end = match planted!(ApplyAheadOfLog) {
                // Planted: committed entries are applied at once.
                true => u64::MAX,
                false => self.engine.databases().log().wait_flushed(index).await?,
            };
            let mut apply = || self.apply_before(flushed_end, &mut group);
            // Blocking moves the thread's other tasks to another thread, which takes longer than a few inserts. If
            // RocksDB stalls them, only one of several threads waits.
            let applied = match is_short {
                true => apply(),
                false => {
                    blocking(|| self.engine.databases().options().memory.hold(0).measure(Mode::Count, apply))
                }
            };
            match applied {
                Ok(()) => {}
                // During a shutdown, the databases are closed while openraft runs: this is not a failure.
                Err(_) if self.engine.databases().is_closed() => std::future::pending().await,
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Applies entries up to the index `end`, and responds to their callers.
    fn apply_before(
        &self,
        end: u64,
        entries: &mut Peekable<impl Iterator<Item = Ready>>,
    ) -> Result<(), StorageError> {
        let began = Instant::now();
        let mut count = 0;
        let flushed = std::iter::from_fn(|| entries.next_if(|(entry, _)| entry.log_id.index < end));
        let applied = self.engine.applier().apply_all(flushed, |responder, outcome| {
            count += 1;
            if let Some(responder) = responder {
                responder.send(outcome);
            }
        });
        if let Err(error) = &applied
            && !self.engine.databases().is_closed()
        {
            // openraft stops; the process is informed too, with the reason.
            let first = self.engine.databases().applied().map_or(0, |id| id.index + 1);
            self.engine.databases().log().fail(&format!("apply entry {first}: {error}"));
        }
        if let Some(each) = began.elapsed().checked_div(count) {
            self.engine.databases().log().stages().record_many(Stage::Engine, each, count as usize);
        }
        applied
    }

    /// Whether the entries can be applied without a blocking thread.
    fn is_short(&self, entries: &[Ready]) -> bool {
        let cost =
            |(entry, _): &Ready| Some(entry.bytes * cost_of_byte(self.engine.databases(), entry.command()?)?);
        entries.iter().map(cost).sum::<Option<usize>>().is_some_and(|cost| cost <= SHORT_BYTES)
    }

    /// A view of the current state, labelled with its log id.
    fn view(&self) -> io::Result<Snapshot> {
        let view = blocking(|| PinnedDatabases::new(&self.engine))?;
        Ok(Snapshot { meta: view.meta().clone(), snapshot: SnapshotSource::Pinned(Arc::new(view)) })
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotSource;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let state = self.engine.databases().applied_state();
        Ok((state.log_id, state.membership))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let callers: Vec<_> =
            entries.map_ok(|(entry, responder)| (entry.log_id, responder)).try_collect().await?;
        let end = callers.last().map_or(0, |(id, _)| id.index + 1);
        let mut callers = callers.into_iter().peekable();
        while let Some((next, responder)) = callers.peek() {
            // The leader slows a busy database in its sequencer instead, so that the writes of other databases don't wait.
            if responder.is_none() {
                self.engine.applier().wait_for_flushes();
            }
            // The entries are committed and not yet applied, so neither a truncation nor a purge can remove them.
            let entries = self.engine.databases().log().read_entries(next.index, end, MOST_BYTES_AT_ONCE)?;
            for group in entries.chunks(MOST_AT_ONCE) {
                let ready = group.iter().zip(callers.by_ref()).map(|(entry, (id, responder))| {
                    assert_eq!(entry.log_id, id, "the log has the entries that Raft has committed");
                    (Committed::new(entry), responder)
                });
                let ready = ready.collect();
                self.apply_when_flushed(ready).await?;
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<Self::SnapshotBuilder> {
        // Pinned here, between two applies, because the builder runs later.
        Some(SnapshotBuilder(Some(self.view())))
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        SnapshotBuilder(Some(self.view()))
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotSource,
    ) -> Result<(), io::Error> {
        let result = match snapshot {
            // openraft returns our own view at a start; it is the current state.
            SnapshotSource::Pinned(_) => Ok(()),
            SnapshotSource::Staged(staged) => {
                blocking(|| crate::snapshot::install(&self.engine, meta, &staged))
            }
        };
        result.map_err(|error| {
            self.engine.databases().log().fail(&format!("install a snapshot: {error}"));
            io::Error::from(error)
        })
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        // Before anything is applied there is no state, and so no snapshot.
        Ok(Some(self.view()?).filter(|snapshot| snapshot.meta.last_log_id.is_some()))
    }
}

/// Returns the view that was pinned at its creation.
pub struct SnapshotBuilder(Option<io::Result<Snapshot>>);

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotSource;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        self.0.take().unwrap_or_else(|| Err(io::Error::other("a snapshot is built once")))
    }
}

/// Makes openraft purge the log up to `target`. Returns false if the state machine is too busy: retry later.
///
/// # Errors
/// Raft has ended.
pub async fn purge(raft: &Raft, target: u64) -> Result<bool, StorageError> {
    // openraft purges only entries covered by a snapshot. Ours is a pinned view, which costs nothing to create.
    let ended = |_| StorageError::Closed;
    raft.trigger().snapshot().await.map_err(ended)?;
    let covered = raft
        .wait(Some(Duration::from_secs(10)))
        .metrics(|m| m.snapshot.is_some_and(|id| id.index >= target), "a snapshot that covers the purge")
        .await;
    if covered.is_err() {
        return Ok(false);
    }
    raft.trigger().purge_log(target).await.map_err(ended)?;
    Ok(true)
}
