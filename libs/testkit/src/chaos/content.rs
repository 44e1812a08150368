//! The unsynced content of one file.
//!
//! Invariant: undoing all dirty ranges, newest overwrite first, and restoring the durable length yields the last synced
//! content.

use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

use crate::power_loss::{PAGE, found_len, found_sectors, kept_percent, pieces};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Content {
    durable_len: u64,
    /// The start of the newest successful sync; older ones add nothing.
    durable_generation: u64,
    len: u64,
    dirty: Vec<Dirty>,
    /// Ranges whose sync failed: later syncs don't write them.
    lost: Vec<(u64, u64)>,
    overwritten: Vec<Overwritten>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Dirty {
    from: u64,
    to: u64,
    generation: u64,
}

/// The previous content of overwritten or truncated bytes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Overwritten {
    generation: u64,
    pub(super) at: u64,
    #[serde(with = "hex")]
    pub(super) bytes: Vec<u8>,
}

/// A running sync: it makes everything durable that was written in its generation or earlier, up to this size.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Ticket {
    pub(super) generation: u64,
    pub(super) len: u64,
}

/// The content of a file after a power loss.
#[derive(Debug)]
pub(super) struct Remains {
    pub(super) len: u64,
    /// Ranges that revert to their previous content.
    pub(super) undone: Vec<(u64, u64)>,
}

impl Content {
    /// A file without unsynced changes.
    pub(super) fn durable(len: u64, generation: u64) -> Self {
        Self { durable_len: len, durable_generation: generation, len, ..Self::default() }
    }

    pub(super) fn is_durable(&self) -> bool {
        self.durable_len == self.len && self.dirty.is_empty() && self.lost.is_empty()
    }

    pub(super) fn wrote(&mut self, generation: u64, from: u64, to: u64, old: Vec<u8>) {
        if to <= from {
            return;
        }
        self.keep(generation, from, old);
        self.lost = self.lost.iter().flat_map(|range| without(*range, (from, to))).collect();
        self.touch(generation, from.min(self.len), to);
        self.len = self.len.max(to);
    }

    pub(super) fn resized(&mut self, generation: u64, to: u64, old: Vec<u8>) {
        if to > self.len {
            self.touch(generation, self.len, to);
        } else {
            self.keep(generation, to, old);
            self.dirty.retain_mut(|range| {
                range.to = range.to.min(to);
                range.from < range.to
            });
            self.lost = self.lost.iter().flat_map(|range| without(*range, (to, u64::MAX))).collect();
        }
        self.len = to;
    }

    pub(super) fn len(&self) -> u64 {
        self.len
    }

    pub(super) fn synced(&mut self, Ticket { generation, len }: Ticket) {
        if generation < self.durable_generation {
            return;
        }
        self.durable_generation = generation;
        self.durable_len = len;
        self.dirty.retain(|range| range.generation > generation);
        let lost = std::mem::take(&mut self.lost);
        self.overwritten.retain(|old| {
            let from = old.at;
            let to = old.at + old.bytes.len() as u64;
            old.generation > generation || lost.iter().any(|range| range.0 < to && from < range.1)
        });
        self.lost = lost;
    }

    pub(super) fn sync_failed(&mut self, generation: u64) {
        let lost = self.dirty.iter().filter(|range| range.generation <= generation);
        self.lost.extend(lost.map(|range| (range.from, range.to)));
        self.dirty.retain(|range| range.generation > generation);
    }

    /// The newest last.
    pub(super) fn overwritten(&self) -> &[Overwritten] {
        &self.overwritten
    }

    pub(super) fn after_power_loss(&self, rng: &mut ChaCha8Rng) -> Remains {
        let new = self.len;
        let len = found_len(self.durable_len, new, rng);
        let kept = kept_percent(rng);
        let mut undone = self.lost.clone();
        for Dirty { from, to, .. } in &self.dirty {
            for page in pieces(*from, *to, PAGE) {
                let lost = found_sectors(page, kept, rng).filter(|(.., is_new)| !is_new);
                undone.extend(lost.map(|(from, to, _)| (from, to)));
            }
        }
        if len > new {
            // It was truncated, and the truncation was lost.
            undone.push((new, len));
        }
        undone.retain_mut(|range| {
            range.1 = range.1.min(len);
            range.0 < range.1
        });
        Remains { len, undone }
    }

    fn keep(&mut self, generation: u64, at: u64, bytes: Vec<u8>) {
        if !bytes.is_empty() {
            self.overwritten.push(Overwritten { generation, at, bytes });
        }
    }

    fn touch(&mut self, generation: u64, from: u64, to: u64) {
        match self.dirty.last_mut() {
            // Mostly a file grows.
            Some(last) if last.generation == generation && last.to == from => last.to = to,
            _ => self.dirty.push(Dirty { from, to, generation }),
        }
    }
}

/// A range without another one.
fn without(range: (u64, u64), gone: (u64, u64)) -> impl Iterator<Item = (u64, u64)> {
    let left = (range.0, range.1.min(gone.0));
    let right = (range.0.max(gone.1), range.1);
    [left, right].into_iter().filter(|(from, to)| from < to)
}
