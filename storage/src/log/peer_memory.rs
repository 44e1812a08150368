//! Records about peers, which reveal when one was rolled back.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use coffer_proto::internal::v1::{PeerRecord, PeerStamp};
use parking_lot::Mutex;

use super::rolled_back::{log_order, vote_order};
use crate::raft_types::wire;

/// Limit on remembered members; a replica set has few, so this is never reached.
const MAX_PEERS: usize = 4096;

/// The highest reported positions of each peer. Cheap to clone; all clones share it.
#[derive(Clone, Default)]
pub struct PeerMemory(Arc<Mutex<Remembered>>);

#[derive(Default)]
struct Remembered {
    stamps: BTreeMap<u64, PeerStamp>,
    changed: BTreeSet<u64>,
    /// Feature versions of members without a position yet.
    features: BTreeMap<u64, u32>,
    /// Peers that are shutting down, with the incarnation that ends. In memory only.
    stopping: BTreeMap<u64, u64>,
    /// Peers whose disks have only their reserve left. In memory only.
    short_of_space: BTreeSet<u64>,
}

impl PeerMemory {
    /// Starts from the records on disk.
    pub fn new(records: impl IntoIterator<Item = PeerRecord>) -> Self {
        let stamps = records
            .into_iter()
            .filter(|record| record.keys.is_none())
            .map(|record| {
                let PeerRecord { incarnation, vote, flushed, feature, .. } = record;
                let stamp = PeerStamp { incarnation, vote, flushed, feature };
                (record.member_id, stamp)
            })
            .collect();
        Self(Arc::new(Mutex::new(Remembered { stamps, ..Remembered::default() })))
    }

    /// Records what `member` reported about itself. Written to disk in the background.
    pub fn note(&self, member: u64, stamp: &PeerStamp) {
        let mut state = self.0.lock();
        if !state.stamps.contains_key(&member) && state.stamps.len() >= MAX_PEERS {
            return;
        }
        let known = state.stamps.entry(member).or_default();
        if merge(known, stamp) {
            state.changed.insert(member);
        }
    }

    /// The highest reported position of `member`.
    pub fn stamp_of(&self, member: u64) -> Option<PeerStamp> {
        self.0.lock().stamps.get(&member).cloned()
    }

    /// The feature version that `member` reported; 0 for none.
    pub fn feature(&self, member: u64) -> u32 {
        let state = self.0.lock();
        let stamp = state.stamps.get(&member).map(|stamp| stamp.feature);
        stamp.or_else(|| state.features.get(&member).copied()).unwrap_or(0)
    }

    /// Records the feature version of a member that has reported nothing else, which must not count as a remembered
    /// position.
    pub fn note_feature(&self, member: u64, feature: u32) {
        let mut state = self.0.lock();
        if state.features.len() < MAX_PEERS || state.features.contains_key(&member) {
            state.features.insert(member, feature);
        }
    }

    /// `member` is shutting down; `incarnation` is the start that ends.
    pub fn note_stopping(&self, member: u64, incarnation: u64) {
        let mut state = self.0.lock();
        if state.stopping.contains_key(&member) || state.stopping.len() < MAX_PEERS {
            let known = state.stopping.entry(member).or_default();
            *known = incarnation.max(*known);
        }
    }

    /// Whether `member` is shutting down, and was not heard of since a later start.
    pub fn is_stopping(&self, member: u64) -> bool {
        let state = self.0.lock();
        let heard = state.stamps.get(&member).map_or(0, |stamp| stamp.incarnation);
        state.stopping.get(&member).is_some_and(|stopping| *stopping >= heard)
    }

    /// Records whether `member` has only the reserve of its disk left.
    pub fn note_space(&self, member: u64, is_short: bool) {
        let short = &mut self.0.lock().short_of_space;
        if !is_short {
            short.remove(&member);
        } else if short.len() < MAX_PEERS {
            short.insert(member);
        }
    }

    /// Whether `member` had only the reserve of its disk left when it last answered this one as its leader.
    pub fn is_short_of_space(&self, member: u64) -> bool {
        self.0.lock().short_of_space.contains(&member)
    }

    /// Takes the changes since the last call, as records to write.
    pub(super) fn take_changed(&self) -> Vec<PeerRecord> {
        let mut state = self.0.lock();
        let changed = std::mem::take(&mut state.changed);
        changed
            .into_iter()
            .filter_map(|member| {
                let stamp = state.stamps.get(&member)?;
                Some(PeerRecord {
                    format: wire::FORMAT,
                    member_id: member,
                    incarnation: stamp.incarnation,
                    vote: stamp.vote,
                    flushed: stamp.flushed,
                    feature: stamp.feature,
                    keys: None,
                })
            })
            .collect()
    }
}

/// Raises `known` to `heard` if that is higher. A log id belongs to the vote under which it was declared; a higher vote
/// replaces it. The last feature version counts, because a member can return to an older program.
fn merge(known: &mut PeerStamp, heard: &PeerStamp) -> bool {
    let mut changed = false;
    if heard.incarnation >= known.incarnation && heard.feature != known.feature {
        known.feature = heard.feature;
        changed = true;
    }
    if heard.incarnation > known.incarnation {
        known.incarnation = heard.incarnation;
        changed = true;
    }
    let known_vote = vote_order(known.vote.as_ref());
    let heard_vote = vote_order(heard.vote.as_ref());
    if heard_vote > known_vote {
        known.vote = heard.vote;
        known.flushed = heard.flushed;
        changed = true;
    } else if heard_vote == known_vote
        && log_order(heard.flushed.as_ref()) > log_order(known.flushed.as_ref())
    {
        known.flushed = heard.flushed;
        changed = true;
    }
    changed
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_proto::internal::v1::{RecordLogId, RecordVote};

    fn stamp(incarnation: u64, term: u64, index: u64) -> PeerStamp {
        PeerStamp {
            incarnation,
            vote: Some(RecordVote { term, member_id: 1, committed: true }),
            flushed: Some(RecordLogId { term, index }),
            feature: 5,
        }
    }

    #[test]
    fn a_peer_stops_until_it_is_heard_of_after_its_next_start() {
        let memory = PeerMemory::default();
        memory.note(2, &stamp(3, 5, 10));
        assert!(!memory.is_stopping(2));
        memory.note_stopping(2, 3);
        memory.note(2, &stamp(3, 5, 11));
        assert!(memory.is_stopping(2) && !memory.is_stopping(3));
        memory.note(2, &stamp(4, 5, 11));
        assert!(!memory.is_stopping(2));
        // A late report, from a process that has ended.
        memory.note_stopping(2, 3);
        assert!(!memory.is_stopping(2));
    }

    #[test]
    fn only_the_highest_is_kept_and_changes_are_written_once() {
        let memory = PeerMemory::default();
        assert_eq!(memory.stamp_of(2), None);
        memory.note(2, &stamp(1, 5, 10));
        memory.note(2, &stamp(1, 5, 9));
        memory.note(2, &stamp(1, 4, 99));
        assert_eq!(memory.stamp_of(2), Some(stamp(1, 5, 10)));
        assert_eq!(memory.take_changed().len(), 1);
        assert!(memory.take_changed().is_empty());
    }

    #[test]
    fn a_higher_vote_without_a_log_id_forgets_the_old_one() {
        let memory = PeerMemory::default();
        memory.note(2, &stamp(1, 5, 10));
        let newer = PeerStamp { flushed: None, ..stamp(1, 6, 0) };
        memory.note(2, &newer);
        assert_eq!(memory.stamp_of(2), Some(newer));
    }

    #[test]
    fn the_feature_version_is_that_of_the_last_start() {
        let memory = PeerMemory::default();
        assert_eq!(memory.feature(2), 0);
        memory.note_feature(2, 4);
        assert_eq!((memory.feature(2), memory.stamp_of(2)), (4, None));
        memory.note(2, &stamp(4, 5, 10));
        assert_eq!(memory.feature(2), 5);
        // Late, and from an older program.
        memory.note(2, &PeerStamp { feature: 0, ..stamp(3, 5, 10) });
        assert_eq!(memory.feature(2), 5);
        memory.note(2, &PeerStamp { feature: 0, ..stamp(5, 5, 10) });
        assert_eq!(memory.feature(2), 0);
    }

    #[test]
    fn records_come_back() {
        let memory = PeerMemory::default();
        memory.note(2, &stamp(3, 5, 10));
        let back = PeerMemory::new(memory.take_changed());
        assert_eq!(back.stamp_of(2), Some(stamp(3, 5, 10)));
    }
}
