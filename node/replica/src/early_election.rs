//! Starts an election early when all of the leader's streams of appends have ended, as they do at once when the leader's
//! process dies.
//!
//! A leader that is merely silent may only be slow, so followers wait for the whole election timeout. If no stream of the
//! leader is open, a follower waits only for the leader lease, which is about the first half of that timeout and during which no
//! member would grant a vote anyway. The election starts with a pre-vote, so it changes nothing while a majority still
//! hears from the leader.

use std::sync::Arc;
use std::time::Duration;

use coffer_storage::raft::Raft;
use openraft::Instant as _;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::jobs::{Job, Next};
use crate::leadership::read_raft_state;
use crate::member::Member;

/// How long to wait after a stream has ended, so that Raft has processed the stream's last messages.
const SETTLE: Duration = Duration::from_millis(20);

/// The pause between pre-votes. A peer rejects a pre-vote while its own lease lasts, and leases differ in length. The
/// pause gives that peer time to start an election itself when its lease expires.
const PRE_VOTE_PAUSE: Duration = Duration::from_millis(100);

/// Counts the open streams on which the latest leader sends appends to this member. A leader has one stream for heartbeats and one
/// for entries, and replaces either while it lives. The streams of former leaders can stay open for long, and don't count.
#[derive(Default)]
pub(crate) struct LeaderStreams(watch::Sender<OpenStreams>);

#[derive(Default)]
struct OpenStreams {
    term: u64,
    count: usize,
}

impl LeaderStreams {
    /// Notes that the leader of `term` has sent the first request of a stream.
    pub(crate) fn opened(&self, term: u64) {
        self.0.send_if_modified(|open| {
            if term > open.term {
                *open = OpenStreams { term, count: 0 };
            }
            open.count += usize::from(term == open.term);
            false
        });
    }

    /// Notes the end of a stream of the leader of `term`. The end of the latest leader's last stream wakes the job for early elections.
    pub(crate) fn ended(&self, term: u64) {
        self.0.send_if_modified(|open| {
            open.count -= usize::from(term == open.term);
            term == open.term && open.count == 0
        });
    }

    fn have_ended(&self) -> bool {
        self.0.borrow().count == 0
    }
}

/// Starts the job for early elections: whenever the leader's last stream to this member ends, the job starts an election unless a leader
/// is heard from again.
pub fn elect_early(member: &Arc<Member>, raft: &Raft) {
    let job =
        Job::new("early_election").first_after(Duration::MAX).wake_on(member.leader_streams().0.subscribe());
    member.runner().serving().start(job, (member.clone(), raft.clone()), |(member, raft)| {
        Box::pin(async move {
            sleep(SETTLE).await;
            Ok(elect_if_leader_is_silent(member, raft).await.map_or(Next::Finished, |()| Next::OnWake))
        })
    });
}

/// Waits until the leader lease has expired, and then triggers pre-votes for as long as this member's vote is neither
/// renewed by a leader nor changed by an election. Gives up after twice the lease, when openraft's own election timer
/// takes over. Does nothing unless this member follows a leader.
///
/// Returns `None` if Raft has stopped or the member is stopping.
async fn elect_if_leader_is_silent(member: &Member, raft: &Raft) -> Option<()> {
    // Gives the time of the last message from the leader. The inner `None` means that this member follows no leader.
    let last_heard = async || {
        // Exclude a leader, because no heartbeat renews its own vote, so it would always seem to have a silent leader.
        // It would then start an election against its successor, just after voting for that successor.
        let heard = read_raft_state(member, raft, |state| {
            state
                .vote_last_modified()
                .filter(|_| state.vote_ref().committed && !state.server_state.is_leader())
        });
        heard.await
    };
    let Some(heard) = last_heard().await? else { return Some(()) };
    let heartbeat_interval = Duration::from_millis(raft.config().heartbeat_interval);
    // A new stream shows that the leader has outlived its former streams.
    if !member.leader_streams().have_ended() {
        return Some(());
    }
    let lease = Duration::from_millis(raft.config().election_timeout_max);
    // The length of the lease depends on the member's id, which staggers the elections. Up to 1% of jitter separates
    // members whose leases are equal.
    let lease_left = lease.mul_f64(1.0 + rand::random::<f64>() / 100.0).saturating_sub(heard.elapsed());
    // A leader that wakes from a pause may replace its streams after the lease has expired, and needs time for its next heartbeat.
    sleep(lease_left.max(2 * heartbeat_interval)).await;
    while heard.elapsed() < 2 * lease && last_heard().await? == Some(heard) {
        raft.trigger().elect(true).await.ok()?;
        sleep(PRE_VOTE_PAUSE).await;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_end_of_the_latest_leaders_last_stream_counts() {
        let streams = LeaderStreams::default();
        let mut job = streams.0.subscribe();
        let mut wakes_job = |term| {
            streams.ended(term);
            let is_woken = job.has_changed().unwrap();
            job.mark_unchanged();
            assert_eq!(is_woken, streams.have_ended());
            is_woken
        };
        // The leader of term 1 is frozen, and its streams stay open.
        [1, 1, 2, 2].into_iter().for_each(|term| streams.opened(term));
        assert!(!wakes_job(2), "the leader replaces one of two streams");
        streams.opened(2);
        assert!(!wakes_job(1) && !wakes_job(2));
        assert!(wakes_job(2));
    }
}
