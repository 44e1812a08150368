//! Derives the feature version that the whole replica set supports from the versions that its members have reported.

use super::PeerMemory;
use crate::raft_types::{FEATURE, Features, Membership};

impl PeerMemory {
    /// The highest feature version that all members support, including learners, as far as this member (`own_id`)
    /// knows. A member that has reported no version, or one from before an upgrade of all members at once, counts as a member
    /// of the previous release.
    pub fn shared_features(&self, own_id: u64, membership: &Membership) -> Features {
        let others = membership.nodes().map(|(id, _)| *id).filter(|id| *id != own_id);
        let least = others.map(|id| self.feature(id)).min().unwrap_or(FEATURE);
        Features::of(least).clamp(Features::PREVIOUS, self.own_features())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use coffer_proto::internal::v1::PeerStamp;
    use openraft::BasicNode;

    use super::*;

    #[test]
    fn the_member_that_knows_least_decides() {
        let nodes = BTreeMap::from([1, 2, 3].map(|id| (id, BasicNode::new("a:1"))));
        // Member 3 is a learner.
        let membership = Membership::new(vec![BTreeSet::from([1, 2])], nodes).unwrap();
        let memory = PeerMemory::default();
        let shared = || memory.shared_features(1, &membership);
        let starts = |member, incarnation, feature| {
            memory.note(member, &PeerStamp { incarnation, feature, ..PeerStamp::default() });
        };
        assert_eq!(shared(), Features::PREVIOUS, "no peer has reported a version");
        starts(2, 1, FEATURE);
        assert_eq!(shared(), Features::PREVIOUS, "the learner has not reported a version");
        memory.note_feature(3, FEATURE);
        assert_eq!(shared(), Features::OWN);
        starts(3, 1, 12);
        assert_eq!(shared(), Features::PREVIOUS, "the learner was last heard before the upgrade");
        starts(3, 2, FEATURE + 1);
        assert_eq!(shared(), Features::OWN, "this program supports no higher version");
        memory.hold(Features::PREVIOUS);
        assert_eq!(shared(), Features::PREVIOUS, "this member holds the last release");
        memory.hold(Features::OWN);
        memory.note_feature(4, 0);
        assert_eq!(shared(), Features::OWN, "4 is not a member");
        let alone = Membership::new(vec![BTreeSet::from([1])], BTreeMap::from([(1, BasicNode::new("a:1"))]));
        assert_eq!(PeerMemory::default().shared_features(1, &alone.unwrap()), Features::OWN);
    }
}
