//! The copies that this member is sending as a leader, and what it keeps for the members that lag.

use std::{
    collections::BTreeMap,
    fmt,
    time::{Duration, Instant},
};

use coffer_proto::internal::v1::PeerNeeds;
use parking_lot::Mutex;

/// A rate that was measured over a shorter time says little.
const MIN_MEASURED: Duration = Duration::from_secs(2);

/// The copies that this member is sending.
#[derive(Default)]
pub struct Copies {
    /// By the receiver's id. An entry outlives a failed attempt.
    progress: Mutex<BTreeMap<u64, CopyProgress>>,
    needs: Mutex<Option<PeerNeeds>>,
    /// Each copy that a damaged peer has requested holds a clone while it runs.
    requested: std::sync::Arc<()>,
}

/// How far the copy for one member is.
#[derive(Clone, Debug)]
pub struct CopyProgress {
    /// The size of the leader's files that were sent.
    pub copied_bytes: u64,
    /// The size of all its files; 0 before the first chunk.
    pub total_bytes: u64,
    /// When less was left than ever before. Attempts that keep starting over are no progress, and neither is sending new writes.
    pub progressed: Instant,
    /// Why the last attempt has failed, unless the copy has progressed since.
    pub problem: Option<String>,
    least_left_bytes: u64,
    /// The receiver needs no entry up to this one.
    saved_through: Option<u64>,
    /// The time and the bytes that were left at the first chunk of the present attempt.
    first_chunk: Option<(Instant, u64)>,
}

impl CopyProgress {
    /// The time until nothing is left, if the rest shrinks as it has in the present attempt; `None` if it doesn't, or it is too soon to
    /// tell.
    pub fn time_left(&self) -> Option<Duration> {
        let (began, left_then) = self.first_chunk.filter(|(began, _)| began.elapsed() >= MIN_MEASURED)?;
        let left = self.total_bytes - self.copied_bytes;
        let rate = left_then.saturating_sub(left) as f64 / began.elapsed().as_secs_f64();
        Duration::try_from_secs_f64((left as f64 / rate).ceil()).ok()
    }

    fn note_progress(&mut self) {
        self.progressed = Instant::now();
        self.problem = None;
    }
}

impl fmt::Display for CopyProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.copied_bytes * 100).checked_div(self.total_bytes) {
            Some(percent) => write!(f, "{percent} % of {} MiB sent", self.total_bytes.div_ceil(1 << 20))?,
            None => f.write_str("this leader has sent nothing yet")?,
        }
        match (self.time_left().map(|left| left.as_secs()), &self.problem) {
            (Some(seconds @ ..120), _) => write!(f, ", about {seconds} s left"),
            (Some(seconds), _) => write!(f, ", about {} minutes left", seconds.div_ceil(60)),
            (None, Some(problem)) => write!(f, "; the last attempt failed: {problem}"),
            (None, None) => Ok(()),
        }
    }
}

impl Copies {
    /// The copies by their receivers.
    pub fn all(&self) -> BTreeMap<u64, CopyProgress> {
        self.progress.lock().clone()
    }

    /// What the slowest members need; `None` if the leader is of a release that doesn't say.
    pub fn needs(&self) -> Option<PeerNeeds> {
        *self.needs.lock()
    }

    /// Notes that a copy is being sent at the request of a damaged peer, until the result is dropped. No leader's needs include such a copy.
    pub fn begin_requested(&self) -> impl Send + Sync + use<> {
        self.requested.clone()
    }

    /// Whether some member may still need the source snapshots of a copy.
    pub(crate) fn is_any_needed(&self) -> bool {
        self.needs().is_some_and(|needs| needs.copy) || std::sync::Arc::strong_count(&self.requested) > 1
    }

    /// On a follower, notes what the leader has said of them.
    pub fn set_needs(&self, needs: Option<PeerNeeds>) {
        *self.needs.lock() = needs;
    }

    /// Notes that an attempt has failed.
    pub fn note_failure(&self, receiver: u64, problem: String) {
        self.edit(receiver, |copy| {
            copy.problem = Some(problem);
            copy.first_chunk = None;
        });
    }

    /// Derives the needs from the last index that each member is known to have, and from the last `purged` index. A follower
    /// passes no members, and forgets the copies from its time as a leader.
    pub(crate) fn follow_members(&self, matched: &BTreeMap<u64, Option<u64>>, purged: Option<u64>) {
        let mut progress = self.progress.lock();
        progress.retain(|id, _| matched.get(id).is_some_and(|matched| *matched < purged));
        let has = matched
            .iter()
            .map(|(id, matched)| progress.get(id).and_then(|copy| copy.saved_through).max(*matched));
        if let Some(least) = has.min() {
            let copy = matched.values().any(|matched| matched.is_none() || *matched < purged);
            self.set_needs(Some(PeerNeeds { log_from: least.map_or(0, |index| index + 1), copy }));
        }
    }

    /// Notes that the receiver has saved the entries up to `through`.
    pub(crate) fn note_saved(&self, receiver: u64, through: u64) {
        self.edit(receiver, |copy| copy.saved_through = Some(through));
    }

    /// Notes that a chunk was sent.
    pub(crate) fn note_bytes(&self, receiver: u64, copied_bytes: u64, total_bytes: u64) {
        self.edit(receiver, |copy| {
            let left = total_bytes - copied_bytes;
            if left < copy.least_left_bytes {
                copy.least_left_bytes = left;
                copy.note_progress();
            }
            copy.copied_bytes = copied_bytes;
            copy.total_bytes = total_bytes;
            copy.first_chunk.get_or_insert_with(|| (Instant::now(), left));
        });
    }

    /// Notes progress that the sizes don't show, as when the receiver has applied a part of a backlog.
    pub(crate) fn note_progress(&self, receiver: u64) {
        self.edit(receiver, CopyProgress::note_progress);
    }

    /// Forgets a copy that was installed.
    pub(crate) fn end(&self, receiver: u64) {
        self.progress.lock().remove(&receiver);
    }

    fn edit(&self, receiver: u64, edit: impl FnOnce(&mut CopyProgress)) {
        edit(self.progress.lock().entry(receiver).or_insert_with(|| CopyProgress {
            copied_bytes: 0,
            total_bytes: 0,
            progressed: Instant::now(),
            problem: None,
            least_left_bytes: u64::MAX,
            saved_through: None,
            first_chunk: None,
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn the_log_is_needed_from_the_slowest_member_or_the_last_save_of_its_copy() {
        let copies = Copies::default();
        let needs = |third| {
            copies.follow_members(&[(1, Some(90)), (2, Some(80)), (3, third)].into(), Some(20));
            copies.needs().map(|needs| (needs.log_from, needs.copy))
        };
        assert_eq!(needs(None), Some((0, true)));
        copies.note_saved(3, 60);
        assert_eq!(needs(Some(5)), Some((61, true)));
        assert_eq!(needs(Some(85)), Some((81, false)));
        assert!(copies.all().is_empty());
        copies.follow_members(&BTreeMap::new(), Some(20));
        assert_eq!(copies.needs().unwrap().log_from, 81, "a follower keeps what the leader has reported");
    }

    #[test]
    fn progress_has_the_time_left_and_starting_over_is_none() {
        let copies = Copies::default();
        copies.note_bytes(4, 25 * MIB, 100 * MIB);
        copies.edit(4, |copy| copy.first_chunk = Some((Instant::now() - Duration::from_secs(10), 76 * MIB)));
        assert_eq!(copies.all()[&4].to_string(), "25 % of 100 MiB sent, about 13 minutes left");
        let progressed = copies.all()[&4].progressed;
        copies.note_failure(4, "its disk is full".to_owned());
        copies.note_bytes(4, 10 * MIB, 100 * MIB);
        assert_eq!(copies.all()[&4].progressed, progressed);
        assert_eq!(
            copies.all()[&4].to_string(),
            "10 % of 100 MiB sent; the last attempt failed: its disk is full"
        );
    }

    #[test]
    fn sending_only_the_new_writes_is_no_progress() {
        let copies = Copies::default();
        copies.note_bytes(4, 25 * MIB, 100 * MIB);
        copies.edit(4, |copy| copy.first_chunk = Some((Instant::now() - Duration::from_secs(10), 75 * MIB)));
        let progressed = copies.all()[&4].progressed;
        copies.note_bytes(4, 125 * MIB, 200 * MIB);
        assert_eq!(copies.all()[&4].progressed, progressed);
        assert_eq!(copies.all()[&4].to_string(), "62 % of 200 MiB sent");
    }
}
