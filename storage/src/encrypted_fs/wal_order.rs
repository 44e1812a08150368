//! Ensures that the WALs of an instance become durable in the order of their creation.
//!
//! RocksDB starts a new WAL without syncing the previous one. After a power loss, records of the new WAL could exist
//! while older ones are lost. RocksDB refuses to open such an instance, because it records in each WAL how its
//! predecessor ended. Therefore all older WALs are synced before anything is written to a WAL. This costs one sync per
//! WAL, that is per memtable.
//!
//! Invariant: when a byte of a WAL is written, all older open WALs are on stable storage. (Closed ones are durable or
//! no longer needed.)

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};

use super::error::Result;
use super::file_traits::Writable;

/// The WALs of one instance that are open for writing, oldest first.
#[derive(Default)]
pub(super) struct WalOrder {
    open: Mutex<Vec<Weak<OrderedWal>>>,
}

impl WalOrder {
    /// Appends a WAL to the order.
    pub(super) fn admit(self: &Arc<Self>, inner: Box<dyn Writable>) -> Arc<OrderedWal> {
        let wal = Arc::new(OrderedWal {
            inner,
            order: self.clone(),
            dirty: AtomicBool::new(false),
            syncing: Mutex::new(()),
        });
        self.lock().push(Arc::downgrade(&wal));
        wal
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Weak<OrderedWal>>> {
        self.open.lock()
    }

    /// Open WALs older than `wal`.
    fn older(&self, wal: &OrderedWal) -> Vec<Arc<OrderedWal>> {
        let mut open = self.lock();
        if open.len() == 1 {
            return Vec::new();
        }
        open.retain(|weak| weak.strong_count() > 0);
        open.iter()
            .map_while(|weak| {
                let other = weak.upgrade();
                (!std::ptr::eq(weak.as_ptr(), wal)).then_some(other)
            })
            .flatten()
            .collect()
    }
}

/// A WAL that waits for the older ones.
pub(super) struct OrderedWal {
    inner: Box<dyn Writable>,
    order: Arc<WalOrder>,
    /// There were appends since the last sync started.
    dirty: AtomicBool,
    /// Held during a sync: without dirty data, a holder knows that everything is durable.
    syncing: Mutex<()>,
}

impl OrderedWal {
    fn sync_older(&self) -> Result<()> {
        self.order.older(self).iter().try_for_each(|older| older.sync_if_dirty())
    }

    fn sync_if_dirty(&self) -> Result<()> {
        let _turn = self.syncing.lock();
        if self.dirty.load(Ordering::Acquire) { self.sync_in_turn() } else { Ok(()) }
    }

    fn sync_in_turn(&self) -> Result<()> {
        self.dirty.store(false, Ordering::Release);
        self.inner.sync().inspect_err(|_| self.dirty.store(true, Ordering::Release))
    }
}

impl Writable for Arc<OrderedWal> {
    fn append(&self, data: &[u8]) -> Result<()> {
        self.sync_older()?;
        self.dirty.store(true, Ordering::Release);
        self.inner.append(data)
    }

    fn flush(&self) -> Result<()> {
        self.sync_older()?;
        self.inner.flush()
    }

    fn sync(&self) -> Result<()> {
        self.sync_older()?;
        let _turn = self.syncing.lock();
        self.sync_in_turn()
    }

    fn close(&self) -> Result<()> {
        self.sync_older()?;
        self.inner.close()
    }

    fn len(&self) -> u64 {
        self.inner.len()
    }
}
