//! The current and the durable content of a simulated file.

use std::collections::BTreeSet;

use parking_lot::{Mutex, MutexGuard};
use rand_chacha::ChaCha8Rng;

use crate::power_loss::{self, found_len, found_sectors, kept_percent};

const PAGE: usize = power_loss::PAGE as usize;

/// A file without a name.
#[derive(Debug)]
pub(super) struct Inode {
    pub(super) id: u64,
    content: Mutex<Content>,
}

#[derive(Debug, Default)]
pub(super) struct Content {
    /// As it is seen.
    pub(super) data: Vec<u8>,
    durable: Vec<u8>,
    /// Pages of `data` that may differ from `durable` and can still be written back.
    dirty: BTreeSet<usize>,
    pub(super) modified: u64,
}

impl PartialEq for Inode {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id
    }
}

impl Inode {
    /// An empty file without durable content.
    pub(super) fn new(id: u64) -> Self {
        Self { id, content: Mutex::default() }
    }

    /// A file whose current content is durable.
    pub(super) fn durable(id: u64, data: Vec<u8>) -> Self {
        let content = Content { durable: data.clone(), data, ..Content::default() };
        Self { id, content: Mutex::new(content) }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Content> {
        self.content.lock()
    }

    /// Writes at an offset, and extends the file if necessary.
    pub(super) fn write(&self, bytes: &[u8], offset: usize) {
        let content = &mut *self.lock();
        let end = offset + bytes.len();
        let old = content.data.len();
        if end > old {
            content.resize(end);
        }
        content.data[offset..end].copy_from_slice(bytes);
        content.touch(offset, end);
    }

    /// Cuts or extends.
    pub(super) fn truncate(&self, len: usize) {
        let content = &mut *self.lock();
        content.resize(len);
    }
}

impl Content {
    fn touch(&mut self, from: usize, to: usize) {
        if to > from {
            self.dirty.extend(from / PAGE..=(to - 1) / PAGE);
        }
    }

    fn resize(&mut self, len: usize) {
        let old = self.data.len();
        self.data.resize(len, 0);
        if len >= old {
            self.touch(old, len);
        } else {
            self.touch(len.saturating_sub(1), len);
        }
    }

    /// Makes everything durable that can still be written back.
    pub(super) fn sync(&mut self) {
        self.durable.resize(self.data.len(), 0);
        for page in std::mem::take(&mut self.dirty) {
            let from = (page * PAGE).min(self.data.len());
            let to = (from + PAGE).min(self.data.len());
            self.durable[from..to].copy_from_slice(&self.data[from..to]);
        }
    }

    /// A failed sync: the pages are marked as clean, but were not written.
    pub(super) fn lose_dirty_pages(&mut self) {
        self.dirty.clear();
    }

    /// The content of the file after a power loss.
    pub(super) fn after_power_loss(&self, rng: &mut ChaCha8Rng) -> Vec<u8> {
        let new = self.data.len();
        let len = found_len(self.durable.len() as u64, new as u64, rng) as usize;
        let mut found = self.durable.clone();
        found.resize(len, 0);
        // Some losses keep nearly all, some nearly nothing.
        let kept = kept_percent(rng);
        for page in &self.dirty {
            let page = ((page * PAGE) as u64, ((page + 1) * PAGE).min(len).min(new) as u64);
            for (from, to, is_new) in found_sectors(page, kept, rng) {
                if is_new {
                    let from = from as usize;
                    let to = to as usize;
                    found[from..to].copy_from_slice(&self.data[from..to]);
                }
            }
        }
        found
    }
}
