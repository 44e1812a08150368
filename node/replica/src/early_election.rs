//! Starts an election early when the leader's connections have ended, as they do at once when its process dies.
//!
//! A silent leader gets the whole election timeout, because it may only be slow. One that has closed its streams gets the
//! first half of it, the lease, in which no member would vote anyway. The election starts with a pre-vote, so it changes
//! nothing while a majority still hears from the leader.

use std::sync::Arc;
use std::time::Duration;

use coffer_storage::raft::Raft;
use openraft::Instant as _;
use tokio::time::sleep;

use crate::leadership::read_raft_state;
use crate::member::Member;

/// Time for Raft to process the last messages of a stream.
const SETTLE: Duration = Duration::from_millis(20);

/// The pause after a pre-vote, which fails while the lease of another member lasts. That member stands in between.
const AGAIN: Duration = Duration::from_millis(100);

/// Runs until the member drains or Raft stops.
pub async fn elect_early(member: Arc<Member>, raft: Raft) {
    let watch = async {
        loop {
            member.stream_ended().notified().await;
            sleep(SETTLE).await;
            stand_if_silent(&member, &raft).await?;
        }
    };
    let _: Option<Option<()>> = member.draining().run_until_cancelled(watch).await;
}

/// `None` if Raft has stopped, or the member is stopping.
async fn stand_if_silent(member: &Member, raft: &Raft) -> Option<()> {
    let last_heard = async || {
        // A leader never hears from itself. It would stand against its successor, just after voting for it.
        let heard = read_raft_state(member, raft, |state| {
            state
                .vote_last_modified()
                .filter(|_| state.vote_ref().committed && !state.server_state.is_leader())
        });
        heard.await
    };
    let Some(heard) = last_heard().await? else { return Some(()) };
    let lease = Duration::from_millis(raft.config().election_timeout_max);
    // Leases differ by the members' ids; chance separates those that are equal.
    sleep(lease.mul_f64(1.0 + rand::random::<f64>() / 100.0).saturating_sub(heard.elapsed())).await;
    while heard.elapsed() < 2 * lease && last_heard().await? == Some(heard) {
        raft.trigger().elect(true).await.ok()?;
        sleep(AGAIN).await;
    }
    Some(())
}
