//! Lets linearizable reads share a confirmation of the leadership.
//!
//! Reads that arrive during a round of heartbeats wait for the next, which costs Raft one request however many they are.
//!
//! Invariant: the round that confirms a read starts after the read has arrived.

use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

/// How long a round holds back the next one at most: with distant members, several are under way.
const LONGEST_WAIT: Duration = Duration::from_millis(2);

/// More than the calls that a member admits by default; further ones wait.
const MOST_QUEUED: usize = 4096;

/// Reads that wait for the next round, whose result is a `T`.
pub(crate) struct ReadQueue<T>(mpsc::Sender<oneshot::Sender<T>>);

impl<T: Clone + Send + 'static> ReadQueue<T> {
    /// Starts its task, which ends with the queue.
    pub(crate) fn start<F>(round: impl Fn() -> F + Send + 'static) -> Self
    where
        F: Future<Output = T> + Send + 'static,
    {
        let (sender, mut queue) = mpsc::channel::<oneshot::Sender<T>>(MOST_QUEUED);
        tokio::spawn(async move {
            let mut group = Vec::new();
            while queue.recv_many(&mut group, MOST_QUEUED).await > 0 {
                let (reads, round) = (std::mem::take(&mut group), round());
                let mut answered = Box::pin(async move {
                    let result = round.await;
                    // A read may have given up.
                    reads.into_iter().for_each(|read| drop(read.send(result.clone())));
                });
                if timeout(LONGEST_WAIT, &mut answered).await.is_err() {
                    tokio::spawn(answered);
                }
            }
        });
        Self(sender)
    }

    /// The result of a round that starts after this call; `None` if the runtime is ending.
    pub(crate) async fn next_round(&self) -> Option<T> {
        let (sender, receiver) = oneshot::channel();
        self.0.send(sender).await.ok()?;
        receiver.await.ok()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use tokio::time::{Instant, sleep};

    use super::*;

    /// Rounds of this length, which return their numbers.
    fn numbered(length: Duration) -> ReadQueue<u32> {
        let started = AtomicU32::new(0);
        ReadQueue::start(move || {
            let number = started.fetch_add(1, Ordering::Relaxed);
            async move {
                sleep(length).await;
                number
            }
        })
    }

    #[tokio::test(start_paused = true)]
    async fn reads_that_arrive_during_a_round_share_the_next_one() {
        let (length, begun) = (Duration::from_secs(1), Instant::now());
        let queue = numbered(length);
        let late = async || {
            sleep(LONGEST_WAIT / 2).await;
            queue.next_round().await
        };
        assert_eq!(tokio::join!(queue.next_round(), late(), late()), (Some(0), Some(1), Some(1)));
        assert!(begun.elapsed() < 2 * length, "a slow round does not hold back the next");
    }

    #[tokio::test(start_paused = true)]
    async fn a_lone_read_waits_only_for_its_round() {
        let (length, begun) = (LONGEST_WAIT / 2, Instant::now());
        let queue = numbered(length);
        assert_eq!((queue.next_round().await, queue.next_round().await), (Some(0), Some(1)));
        assert_eq!(begun.elapsed(), 2 * length);
    }
}
