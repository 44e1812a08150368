//! The feature version that all members of the replica set have told this one.

use super::PeerMemory;
use crate::raft_types::{FEATURE, Features, Membership};

impl PeerMemory {
    /// The highest feature version that all members support, including learners, as far as member `own_id` knows.
    /// Members that have not reported one count as the oldest, because those versions never report.
    pub fn shared_features(&self, own_id: u64, membership: &Membership) -> Features {
        let others = membership.nodes().map(|(id, _)| *id).filter(|id| *id != own_id);
        let least = others.map(|id| self.feature(id)).min().unwrap_or(FEATURE);
        Features::of(least).clamp(Features::OLDEST, Features::OWN)
    }

    /// The same among those that have reported one.
    pub fn reported_features(&self, membership: &Membership) -> Features {
        membership
            .nodes()
            .map(|(id, _)| self.feature(*id))
            .filter(|feature| *feature != 0)
            .map(Features::of)
            .fold(Features::OWN, Features::min)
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
        // The third is a learner.
        let membership = Membership::new(vec![BTreeSet::from([1, 2])], nodes).unwrap();
        let memory = PeerMemory::default();
        let shared = || memory.shared_features(1, &membership);
        let starts = |member, incarnation, feature| {
            memory.note(member, &PeerStamp { incarnation, feature, ..PeerStamp::default() });
        };
        assert_eq!(shared(), Features::OLDEST, "nobody has told");
        starts(2, 1, FEATURE);
        assert_eq!(shared(), Features::OLDEST, "the learner has not");
        memory.note_feature(3, FEATURE);
        assert_eq!(shared(), Features::OWN);
        starts(3, 1, 0);
        assert_eq!(shared(), Features::OLDEST, "it has an old program after all");
        starts(3, 2, FEATURE + 1);
        assert_eq!(shared(), Features::OWN, "this program knows no more");
        memory.note_feature(4, 0);
        assert_eq!(shared(), Features::OWN, "that is no member");
        let alone = Membership::new(vec![BTreeSet::from([1])], BTreeMap::from([(1, BasicNode::new("a:1"))]));
        assert_eq!(PeerMemory::default().shared_features(1, &alone.unwrap()), Features::OWN);
    }
}
