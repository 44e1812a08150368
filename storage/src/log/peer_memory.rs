//! What this member remembers about each of its peers.
//!
//! The main part is each peer's *stamp*: the highest incarnation (count of starts), vote and flushed log id that the
//! peer has reported. Stamps are stored in the log. A starting member asks its peers for its own stamp, to detect that
//! its data directory was rolled back (see `rolled_back.rs`).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use coffer_proto::internal::v1::{PeerRecord, PeerStamp};
use parking_lot::Mutex;

use super::rolled_back::{log_order, vote_order};
use crate::raft_types::{Features, wire};

/// Limit on the members in each map, which bounds memory use. A replica set has few members, so it never reaches this.
const MAX_PEERS: usize = 4096;

/// The highest position that each peer has reported, with its feature version and whether it is stopping or short of
/// disk space. Cheap to clone; all clones share the same data.
#[derive(Clone, Default)]
pub struct PeerMemory(Arc<Mutex<Remembered>>);

/// The data of a `PeerMemory`, keyed by member id.
#[derive(Default)]
struct Remembered {
    /// The highest position that each peer has reported.
    stamps: BTreeMap<u64, PeerStamp>,
    /// The peers whose stamps have changed since they were last written to the log.
    changed: BTreeSet<u64>,
    /// Feature versions that were reported without a stamp. Used only for peers that have no stamp, and kept in memory
    /// only.
    features: BTreeMap<u64, u32>,
    /// Peers that have announced a shutdown, each with the incarnation that is ending. Kept in memory only.
    stopping: BTreeMap<u64, u64>,
    /// Peers whose disks have only their reserve left. Kept in memory only.
    short_of_space: BTreeSet<u64>,
    /// The features beyond which this member keeps the replica set from going. Kept in memory only.
    held: Option<Features>,
}

impl PeerMemory {
    /// Creates the memory from the peer records in the log. Skips the record with the peers' public keys, which
    /// describes no member.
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

    /// Merges a stamp that `member` has reported about itself into the remembered one. The sync thread writes changes
    /// to the log about once a second.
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

    /// The highest position that `member` has reported; `None` if it has never reported one.
    pub fn stamp_of(&self, member: u64) -> Option<PeerStamp> {
        self.0.lock().stamps.get(&member).cloned()
    }

    /// The ids of the present and former members that have reported a start, in ascending order.
    pub fn started_members(&self) -> Vec<u64> {
        self.0.lock().stamps.iter().filter(|(_, stamp)| stamp.incarnation > 0).map(|(id, _)| *id).collect()
    }

    /// The highest id among the members that have reported a position; 0 if none has.
    pub fn highest_member(&self) -> u64 {
        self.0.lock().stamps.keys().next_back().copied().unwrap_or(0)
    }

    /// Makes this member report no more than `features`, so that no later ones come into force by themselves.
    pub fn hold(&self, features: Features) {
        self.0.lock().held = Some(features);
    }

    /// The features that this member reports to its peers: those of its program, unless it holds earlier ones.
    pub fn own_features(&self) -> Features {
        self.0.lock().held.unwrap_or(Features::OWN)
    }

    /// The feature version that `member` has reported; 0 if it has reported none.
    pub fn feature(&self, member: u64) -> u32 {
        let state = self.0.lock();
        let stamp = state.stamps.get(&member).map(|stamp| stamp.feature);
        stamp.or_else(|| state.features.get(&member).copied()).unwrap_or(0)
    }

    /// Records the feature version of a member without creating a stamp for it. With a stamp, the rollback check would
    /// answer that this member has seen the peer run before.
    pub fn note_feature(&self, member: u64, feature: u32) {
        let mut state = self.0.lock();
        if state.features.len() < MAX_PEERS || state.features.contains_key(&member) {
            state.features.insert(member, feature);
        }
    }

    /// Records that `member` is shutting down. `incarnation` identifies the run of its process that is ending.
    pub fn note_stopping(&self, member: u64, incarnation: u64) {
        let mut state = self.0.lock();
        if state.stopping.contains_key(&member) || state.stopping.len() < MAX_PEERS {
            let known = state.stopping.entry(member).or_default();
            *known = incarnation.max(*known);
        }
    }

    /// Whether `member` has announced a shutdown, and has not reported a later incarnation since.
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

    /// Whether `member` had only the reserve of its disk left when it last answered an append from this member.
    pub fn is_short_of_space(&self, member: u64) -> bool {
        self.0.lock().short_of_space.contains(&member)
    }

    /// Returns a log record for each peer whose stamp has changed since the last call.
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

/// Merges the newly `heard` stamp into the `known` one, and returns whether `known` has changed.
///
/// The incarnation and the vote only increase. A flushed log id is valid only under the vote with which it was
/// reported, since a new leader may truncate entries, so a higher vote replaces the log id even by a lower one. The
/// feature version is that of the latest incarnation rather than the highest, because a member can be downgraded.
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
        // The shutdown notice of the previous incarnation arrives late.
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
        // A stamp of an earlier incarnation, which ran an older release, arrives late.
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
