//! openraft's test suite for stores.
//!
//! The suite applies entries that it never appended, for which our state machine would wait, and installs one store's
//! snapshot in another without a network. The wrapper applies immediately, and sends a copy in place of a view. The
//! suite also purges without a checkpoint, so the log is told that everything is in files.

use std::{
    io,
    sync::{Arc, Weak},
};

use coffer_proto::internal::v1::{CheckpointRecord, RecordLogId};
use futures::{Stream, StreamExt};
use openraft::{
    OptionalSend, StorageError as RaftStorageError,
    storage::{EntryResponder, RaftStateMachine},
    testing::log::{StoreBuilder, Suite},
};
use parking_lot::Mutex;

use super::{TestNode, copies::stage_copy};
use crate::{
    LogStore, SnapshotSource, StateMachine,
    engine::Engine,
    raft_types::{LogId, SnapshotMeta, StoredMembership, TypeConfig},
    snapshot::Snapshot,
    state_machine::SnapshotBuilder,
};

struct Bridged {
    engine: Arc<Engine>,
    inner: StateMachine,
    /// The engine of the store that has last returned a snapshot. All stores share this field.
    sender: Arc<Mutex<Weak<Engine>>>,
}

impl RaftStateMachine<TypeConfig> for Bridged {
    type SnapshotData = SnapshotSource;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        self.inner.applied_state().await
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            let outcome = self.engine.applier().apply(&entry)?;
            if let Some(responder) = responder {
                responder.send(outcome);
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Self::SnapshotBuilder> {
        self.inner.try_create_snapshot_builder(force).await
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        self.inner.get_snapshot_builder().await
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        _view: SnapshotSource,
    ) -> Result<(), io::Error> {
        let sender = self.sender.lock().upgrade().unwrap();
        let received = stage_copy(&sender, &self.engine)?;
        assert_eq!(&received.meta, meta);
        self.inner.install_snapshot(meta, received.snapshot).await
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        *self.sender.lock() = Arc::downgrade(&self.engine);
        self.inner.get_current_snapshot().await
    }
}

#[derive(Default)]
struct Builder {
    last_id: Mutex<u64>,
    sender: Arc<Mutex<Weak<Engine>>>,
}

impl StoreBuilder<TypeConfig, LogStore, Bridged, tempfile::TempDir> for Builder {
    async fn build(&self) -> Result<(tempfile::TempDir, LogStore, Bridged), RaftStorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let mut id = self.last_id.lock();
        *id += 1;
        let node = TestNode::open(dir.path(), *id);
        node.log.use_checkpoint(&CheckpointRecord {
            through: Some(RecordLogId { term: 1, index: u64::MAX - 1 }),
            ..CheckpointRecord::default()
        });
        let bridged = Bridged {
            engine: node.engine.clone(),
            inner: StateMachine::new(node.engine.clone()),
            sender: self.sender.clone(),
        };
        Ok((dir, node.log.clone(), bridged))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn openrafts_suite_passes() {
    Suite::test_all(Builder::default()).await.unwrap();
}
