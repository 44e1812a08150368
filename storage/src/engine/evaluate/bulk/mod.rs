//! Computes the keys of many new documents on all processors, as sorted runs, for large inserts and index builds.
//!
//! Invariant: this changes no result. It covers the first documents, or none. What is left, such as a duplicate, the
//! caller writes one by one, which also finds the error.

mod buckets;
mod entries;
mod insert;
mod run;

use std::{
    num::NonZero,
    ops::Range,
    sync::{Arc, LazyLock},
    thread,
};

use bytes::Bytes;

pub use self::insert::for_insert;
use self::{entries::EntryRuns, run::NewKey};
use super::Evaluation;
use crate::wipe::on_wiped_stack;
use crate::{
    contain_panic,
    engine::state::Changes,
    error::StorageError,
    instance::{Index, Key},
};

/// The fewest documents that are worth a thread, or one search for all their `_id`s.
pub const MIN_DOCUMENTS: usize = 128;

/// The first documents, which show how many others will fit.
const SAMPLE: usize = 16;

/// More would only wait for the part that runs in order.
const MAX_THREADS: usize = 8;

static THREADS: LazyLock<usize> =
    LazyLock::new(|| thread::available_parallelism().map_or(1, NonZero::get).min(MAX_THREADS));

/// What the first documents change.
#[derive(Default)]
pub struct Bulk {
    /// Their number.
    pub documents: usize,
    pub changes: Changes,
    /// For each index.
    pub multikey: Vec<u64>,
}

/// The keys of consecutive documents.
#[derive(Default)]
struct Part {
    documents: usize,
    /// What they have left of their share of bytes.
    room: usize,
    /// One for each index, and then the collection's own.
    runs: Vec<Vec<NewKey>>,
    multikey: Vec<u64>,
    /// Those of the buckets among the runs.
    spans: Vec<Range<Vec<u8>>>,
}

/// The entries of stored documents, each with its record key, in `indexes`. They have at most `max_bytes`.
///
/// # Errors
/// The disk fails.
pub fn for_build(
    evaluation: &Evaluation<'_>,
    indexes: &[Arc<Index>],
    stored: &[(Vec<u8>, Vec<u8>)],
    max_bytes: usize,
) -> Result<Bulk, StorageError> {
    let all = in_parts(stored.len(), max_bytes, |places, room| {
        let mut entries = EntryRuns::new(indexes, places.len(), room);
        stored[places].iter().try_for_each(|(record_key, document)| entries.add(record_key, document));
        entries.finish()
    });
    all.checked(evaluation, indexes)
}

/// `work` gets consecutive places and their share of `max_bytes`, and may stop before their end.
fn in_parts(count: usize, max_bytes: usize, work: impl Fn(Range<usize>, usize) -> Part + Sync) -> Part {
    let threads_for = |count: usize| (count / MIN_DOCUMENTS).clamp(1, *THREADS);
    // All work behind a part that runs out of room is lost, so a fifth of the room is left free.
    let fitting = || (max_bytes / 5 * 4 * SAMPLE).checked_div(max_bytes - work(0..SAMPLE, max_bytes).room);
    let count = (threads_for(count) > 1)
        .then(fitting)
        .flatten()
        .map_or(count, |fitting| count.min(fitting.max(SAMPLE)));
    let threads = threads_for(count);
    let start_of = |number: usize| count * number / threads;
    let (mut all, others) =
        on_threads(threads, |number| work(start_of(number)..start_of(number + 1), max_bytes / threads));
    for (number, part) in (1..).zip(others) {
        // After a panic, the caller meets the same document itself.
        if let Some(part) = part.filter(|_| all.documents == start_of(number)) {
            all.append(part);
        }
    }
    all
}

/// The results of `work` for 0, on this thread, and for the other numbers. One is `None` if its thread has failed.
fn on_threads<R: Send>(threads: usize, work: impl Fn(usize) -> R + Sync) -> (R, Vec<Option<R>>) {
    let work = &work;
    thread::scope(|scope| {
        let start = |number| {
            let builder = thread::Builder::new().name("prepare".to_owned());
            builder.spawn_scoped(scope, move || on_wiped_stack(|| contain_panic(|| work(number))))
        };
        let others: Vec<_> = (1..threads).map(start).collect();
        (work(0), others.into_iter().map(|thread| thread.ok()?.join().ok()?.ok()).collect())
    })
}

impl Part {
    fn append(&mut self, later: Self) {
        self.documents += later.documents;
        self.spans.extend(later.spans);
        self.runs.iter_mut().zip(later.runs).for_each(|(run, more)| run.extend(more));
        self.multikey.iter_mut().zip(later.multikey).for_each(|(fields, more)| *fields |= more);
    }

    /// Covers no document if any has a key that may be a duplicate, or if buckets overlap.
    fn checked(mut self, evaluation: &Evaluation<'_>, indexes: &[Arc<Index>]) -> Result<Bulk, StorageError> {
        if !buckets::are_disjoint(&mut self.spans) {
            return Ok(Bulk::default());
        }
        for (place, run) in self.runs.iter_mut().enumerate() {
            // The stable sort merges what the threads have sorted.
            run.sort_by(|a, b| a.key.cmp(&b.key));
            let repeats = || run.windows(2).any(|pair| pair[0].fields() == pair[1].fields());
            let collides = match indexes.get(place) {
                Some(index) => index.refuses_duplicates() && (repeats() || meets_other(evaluation, run)?),
                None => repeats(),
            };
            if collides {
                return Ok(Bulk::default());
            }
        }
        let mut keys: Vec<(Bytes, Option<Bytes>)> = Vec::with_capacity(self.runs.iter().map(Vec::len).sum());
        self.runs.sort_by_key(|run| run.first().map(|first| first.key.clone()));
        keys.extend(self.runs.into_iter().flatten().map(|new| (new.key, Some(new.value))));
        let changes = Changes::new(Vec::new(), keys.into_iter().collect());
        Ok(Bulk { documents: self.documents, changes, multikey: self.multikey })
    }
}

/// Whether another document has the fields of one of these sorted index entries, or may have.
fn meets_other(evaluation: &Evaluation<'_>, run: &[NewKey]) -> Result<bool, StorageError> {
    let (Some(first), Some(last)) = (run.first(), run.last()) else { return Ok(false) };
    let Evaluation { state, changes, .. } = evaluation;
    if !changes.is_empty() && run.iter().any(|new| changes.with_prefix(new.fields()).next().is_some()) {
        return Ok(true);
    }
    let span = first.fields().to_vec()..Key::after_prefix(last.fields());
    // A serializable transaction would conflict over all keys between them.
    if !state.notes_reads() && state.has_surely_none(span.start.clone(), span.end.clone()) {
        return Ok(false);
    }
    let threads = (run.len() / state.instance.thresholds().unique_keys_per_thread).clamp(1, *THREADS);
    let (first, others) = on_threads(threads, |number| {
        let part = &run[run.len() * number / threads..run.len() * (number + 1) / threads];
        state.has_other_key(span.clone(), part.iter().map(|new| (new.fields(), &new.key[..])))
    });
    others.into_iter().try_fold(first?, |meets, other| Ok(meets | other.unwrap_or(Ok(true))?))
}

#[cfg(test)]
mod tests;
