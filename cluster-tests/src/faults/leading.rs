//! Conditions that faults wait for. They have their own loops: a future with a borrowing async closure can't be proven
//! to be Send, which faults must be.

use std::time::Duration;

use coffer_proto::v1::{MemberState, RaftRole};
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use tokio::time::{Instant, sleep};

use super::ClusterUnderTest;
use crate::wait::POLL;

/// How long a fault waits for a leader as its victim.
const WAIT: Duration = Duration::from_secs(5);

/// The member that reports itself as the leader in the highest term; `None` if there is none for a while.
pub(super) async fn leader(field: &ClusterUnderTest) -> Option<u64> {
    let until = Instant::now() + WAIT;
    while Instant::now() < until {
        let mut best = None;
        for member in field.cluster.members() {
            let Ok(status) = member.status().await else { continue };
            if status.role() == RaftRole::Leader {
                best = best.max(Some((status.term, member.id())));
            }
        }
        if let Some((_, id)) = best {
            return Some(id);
        }
        sleep(POLL).await;
    }
    None
}

/// Selects a member that no fault has reserved: the leader in at least two of three cases, and otherwise any member.
/// `None` if no member is free.
pub(super) async fn usually_leader(field: &mut ClusterUnderTest, rng: &mut ChaCha8Rng) -> Option<u64> {
    let free = field.free();
    let any = free.choose(rng).copied();
    if rng.random_ratio(1, 3) {
        return any;
    }
    leader(field).await.filter(|id| free.contains(id)).or(any)
}

/// Waits until member `id` serves. Returns whether it does.
pub(super) async fn serves(field: &ClusterUnderTest, id: u64, until: Instant) -> bool {
    while Instant::now() < until {
        let status = field.cluster.member(id).status().await;
        if status.is_ok_and(|status| status.state() == MemberState::Serving) {
            return true;
        }
        sleep(POLL).await;
    }
    false
}
