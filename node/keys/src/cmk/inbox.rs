//! Messages from peers and operators about the key, for the task that manages it: unsealing, then the monitor.

use std::collections::VecDeque;

use coffer_keyring::kms::Region;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// How many reports are kept. Peers send a report again while it holds, so the oldest may be dropped.
const ROOM: usize = 64;

/// A report by the member `by` that access to the key is denied in `region`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reported {
    pub by: u64,
    pub region: Region,
    pub confirmed: bool,
}

/// The queue; read by the task that manages the key.
#[derive(Default)]
pub struct Inbox {
    state: Mutex<Words>,
    came: Notify,
}

#[derive(Default)]
struct Words {
    waiting: VecDeque<Reported>,
    /// The latest report of each member and Region. The oldest may be dropped here too.
    said: VecDeque<Reported>,
}

impl Inbox {
    /// Queues a report. Returns whether it differs from that member's previous report for the Region, so that a report
    /// that is sent again need not be logged again.
    pub fn put(&self, report: Reported) -> bool {
        let mut state = self.state.lock();
        let of_same = |known: &Reported| (known.by, &known.region) == (report.by, &report.region);
        let before = state.said.iter().position(of_same).and_then(|at| state.said.remove(at));
        let news = before.as_ref() != Some(&report);
        push(&mut state.said, report.clone());
        if !state.waiting.contains(&report) {
            push(&mut state.waiting, report);
            drop(state);
            self.came.notify_one();
        }
        news
    }

    /// Waits for the next message. Cancelling the wait loses nothing.
    pub async fn next(&self) -> Reported {
        loop {
            let came = self.came.notified();
            let waiting = self.state.lock().waiting.pop_front();
            if let Some(report) = waiting {
                return report;
            }
            came.await;
        }
    }
}

fn push(words: &mut VecDeque<Reported>, report: Reported) {
    if words.len() == ROOM {
        words.pop_front();
    }
    words.push_back(report);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn words_come_out_in_order_and_once_and_never_grow_beyond_the_room() {
        let inbox = Inbox::default();
        let report = |by| Reported { by, region: Region::parse("eu-central-1").unwrap(), confirmed: true };
        assert!(inbox.put(report(1)));
        assert!(!inbox.put(report(1)));
        assert!(inbox.put(report(2)));
        assert_eq!((inbox.next().await.by, inbox.next().await.by), (1, 2));
        for by in 0..100 {
            inbox.put(report(by));
        }
        for by in 36..100 {
            assert_eq!(inbox.next().await.by, by);
        }
    }

    #[tokio::test]
    async fn a_word_that_is_repeated_is_no_news_and_comes_out_all_the_same() {
        let inbox = Inbox::default();
        let report =
            |confirmed| Reported { by: 1, region: Region::parse("eu-central-1").unwrap(), confirmed };
        for confirmed in [false, true, false] {
            assert!(inbox.put(report(confirmed)));
            assert_eq!(inbox.next().await, report(confirmed));
            assert!(!inbox.put(report(confirmed)));
            assert_eq!(inbox.next().await, report(confirmed));
        }
    }
}
