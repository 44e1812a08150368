//! Checks that a majority of the voters still has this leader's vote on disk. To save messages, a round first asks only
//! as many voters as make a majority with the leader, and asks the others if those fail or are late.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use coffer_storage::raft::LeaderId;
use futures::StreamExt;
use tokio::time::{Instant, Sleep, sleep};

use crate::transport::StoredVotes;

/// If a round is undecided after this time, it asks all voters.
const HEDGE_DELAY: Duration = Duration::from_millis(2);

/// One round in this many asks all voters from the start, to find out which are the quickest.
const RACE_INTERVAL: u64 = 64;

/// Asks the voters other than the leader for their stored votes, in rounds.
pub(super) struct Majority {
    /// The voters in the order in which they are asked. Those that confirmed the leader in the last round come first.
    voters: Vec<Voter>,
    /// The number of the current round.
    round: u64,
    /// Reused for all rounds, because postponing a timer costs far less than starting one.
    timer: Pin<Box<Sleep>>,
}

/// The state of the questions to one voter.
struct Voter {
    votes: StoredVotes,
    /// The round in which the unanswered question was sent, if there is one.
    asked_in: Option<u64>,
    /// Whether the voter has confirmed the leader in the current round; `None` until it answers.
    follows: Option<bool>,
}

impl Voter {
    /// Polls for the voter's answer to a question of `round`, and asks if necessary. Yields the leader that its stored
    /// vote is for, or `None` if the question failed.
    ///
    /// An answer to a question of an earlier round is discarded, because the voter may have given it before the current
    /// reads arrived.
    fn poll_vote(&mut self, round: u64, cx: &mut Context<'_>) -> Poll<Option<LeaderId>> {
        loop {
            let asked_in = *self.asked_in.get_or_insert(round);
            let vote = ready!(self.votes.poll_next_unpin(cx)).flatten();
            self.asked_in = None;
            if asked_in == round {
                return Poll::Ready(vote);
            }
        }
    }
}

impl Majority {
    pub(super) fn new(voters: impl Iterator<Item = StoredVotes>) -> Self {
        let voters = voters.map(|votes| Voter { votes, asked_in: None, follows: None }).collect();
        Self { voters, round: 0, timer: Box::pin(sleep(HEDGE_DELAY)) }
    }

    /// Runs one round. Returns whether enough voters to make a majority with the leader answer within `limit` that
    /// their stored vote is for `leader`.
    pub(super) async fn follows(&mut self, leader: LeaderId, limit: Duration) -> bool {
        self.round += 1;
        self.voters.sort_by_key(|voter| voter.follows != Some(true));
        self.voters.iter_mut().for_each(|voter| voter.follows = None);
        let began = Instant::now();
        let mut is_late = false;
        self.timer.as_mut().reset(began + HEDGE_DELAY);
        poll_fn(|cx| {
            loop {
                let asks_all = is_late || self.round.is_multiple_of(RACE_INTERVAL);
                if let Poll::Ready(follows) = self.poll_voters(leader, asks_all, cx) {
                    return Poll::Ready(follows);
                }
                // The timer fires first after `HEDGE_DELAY`, to ask all voters, and then at `limit`, to give up.
                ready!(self.timer.as_mut().poll(cx));
                if std::mem::replace(&mut is_late, true) {
                    return Poll::Ready(false);
                }
                self.timer.as_mut().reset(began + limit);
            }
        })
        .await
    }

    /// Polls the voters in order: all of them if `asks_all`, and otherwise only as many as could complete a majority.
    /// Yields `true` once a majority has confirmed `leader`, and `false` once that has become impossible.
    fn poll_voters(&mut self, leader: LeaderId, asks_all: bool, cx: &mut Context<'_>) -> Poll<bool> {
        // The leader's own vote completes the majority.
        let needed = self.voters.len().div_ceil(2);
        let mut following = 0;
        let mut awaited = 0;
        for voter in &mut self.voters {
            if following + awaited >= needed && !asks_all {
                break;
            }
            if voter.follows.is_none()
                && let Poll::Ready(vote) = voter.poll_vote(self.round, cx)
            {
                voter.follows = Some(vote == Some(leader));
            }
            following += usize::from(voter.follows == Some(true));
            awaited += usize::from(voter.follows.is_none());
        }
        match following >= needed || following + awaited < needed {
            true => Poll::Ready(following >= needed),
            false => Poll::Pending,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures::stream;
    use parking_lot::Mutex;

    use super::*;

    const LIMIT: Duration = Duration::from_millis(200);
    const LEADER: LeaderId = LeaderId { term: 3, voted_for: 1 };
    const SUCCESSOR: LeaderId = LeaderId { term: 4, voted_for: 2 };

    /// A simulated voter. It reads its vote when it is asked, and its answer arrives `delay_ms` later.
    struct Remote {
        vote: Option<LeaderId>,
        delay_ms: u64,
        questions: u64,
    }

    fn voters<const N: usize>(delays_ms: [u64; N]) -> (Majority, [Arc<Mutex<Remote>>; N]) {
        let remotes = delays_ms
            .map(|delay_ms| Arc::new(Mutex::new(Remote { vote: Some(LEADER), delay_ms, questions: 0 })));
        let votes = remotes.clone().map(|remote| {
            let answer = stream::unfold(remote, async |remote| {
                let (vote, delay_ms) = {
                    let mut remote = remote.lock();
                    remote.questions += 1;
                    (remote.vote, remote.delay_ms)
                };
                sleep(Duration::from_millis(delay_ms)).await;
                Some((vote, remote))
            });
            answer.boxed()
        });
        (Majority::new(votes.into_iter()), remotes)
    }

    /// Runs one round, and returns its result and the milliseconds that it took.
    async fn round(majority: &mut Majority) -> (bool, u128) {
        let began = Instant::now();
        (majority.follows(LEADER, LIMIT).await, began.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_majority_is_asked() {
        assert_eq!(round(&mut voters([]).0).await, (true, 0));
        let (mut of_three, remotes) = voters([1, 1]);
        assert_eq!(round(&mut of_three).await, (true, 1));
        assert_eq!(remotes.map(|remote| remote.lock().questions), [1, 0]);
        let (mut of_four, remotes) = voters([1, 1, 1]);
        assert_eq!(round(&mut of_four).await, (true, 1));
        assert_eq!(remotes.map(|remote| remote.lock().questions), [1, 1, 0]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_result_is_that_of_all_votes() {
        let votes = [Some(LEADER), Some(SUCCESSOR), None];
        for number in 0..81_usize {
            let (mut majority, remotes) = voters([1; 4]);
            let cast = [1, 3, 9, 27].map(|digit| votes[number / digit % 3]);
            remotes.iter().zip(cast).for_each(|(remote, vote)| remote.lock().vote = vote);
            let following = cast.iter().filter(|vote| **vote == Some(LEADER)).count();
            assert_eq!(round(&mut majority).await.0, following >= 2, "{cast:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_voter_delays_one_round() {
        let (mut majority, _) = voters([60_000, 1]);
        assert_eq!(round(&mut majority).await, (true, 3));
        assert_eq!(round(&mut majority).await, (true, 1));
        assert_eq!(round(&mut voters([60_000, 60_000]).0).await, (false, LIMIT.as_millis()));
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_to_an_earlier_round_confirms_nothing() {
        let (mut majority, remotes) = voters([10, 1]);
        assert_eq!(round(&mut majority).await, (true, 3));
        remotes.iter().for_each(|remote| remote.lock().vote = Some(SUCCESSOR));
        assert!(!round(&mut majority).await.0);
        assert_eq!(remotes[0].lock().questions, 2);
    }

    #[tokio::test(start_paused = true)]
    async fn the_quickest_voter_is_found() {
        let (mut majority, _) = voters([2, 1]);
        for _ in 1..RACE_INTERVAL {
            assert_eq!(round(&mut majority).await, (true, 2));
        }
        for _ in 0..2 {
            assert_eq!(round(&mut majority).await, (true, 1));
        }
    }
}
