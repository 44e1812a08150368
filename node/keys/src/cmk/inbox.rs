//! Messages from peers and operators about the key, for the task that manages it: unsealing, then the monitor.

use std::collections::VecDeque;

use coffer_keyring::kms::Region;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// How many are kept: peers repeat what matters, so the oldest may go.
const ROOM: usize = 64;

/// Something that was said.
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
    /// The last words, each said once; the oldest may go here too.
    said: VecDeque<Reported>,
}

impl Inbox {
    /// Puts a word in. Whether that is news: a peer repeats what matters, and the log need not.
    pub fn put(&self, reported: Reported) -> bool {
        let mut state = self.state.lock();
        let of_same = |known: &Reported| (known.by, &known.region) == (reported.by, &reported.region);
        let before = state.said.iter().position(of_same).and_then(|at| state.said.remove(at));
        let news = before.as_ref() != Some(&reported);
        push(&mut state.said, reported.clone());
        if !state.waiting.contains(&reported) {
            push(&mut state.waiting, reported);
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
            if let Some(reported) = waiting {
                return reported;
            }
            came.await;
        }
    }
}

fn push(words: &mut VecDeque<Reported>, reported: Reported) {
    if words.len() == ROOM {
        words.pop_front();
    }
    words.push_back(reported);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn words_come_out_in_order_and_once_and_never_grow_beyond_the_room() {
        let inbox = Inbox::default();
        let reported = |by| Reported { by, region: Region::parse("eu-central-1").unwrap(), confirmed: true };
        assert!(inbox.put(reported(1)));
        assert!(!inbox.put(reported(1)));
        assert!(inbox.put(reported(2)));
        assert_eq!((inbox.next().await.by, inbox.next().await.by), (1, 2));
        for by in 0..100 {
            inbox.put(reported(by));
        }
        for by in 36..100 {
            assert_eq!(inbox.next().await.by, by);
        }
    }

    #[tokio::test]
    async fn a_word_that_is_repeated_is_no_news_and_comes_out_all_the_same() {
        let inbox = Inbox::default();
        let reported =
            |confirmed| Reported { by: 1, region: Region::parse("eu-central-1").unwrap(), confirmed };
        for confirmed in [false, true, false] {
            assert!(inbox.put(reported(confirmed)));
            assert_eq!(inbox.next().await, reported(confirmed));
            assert!(!inbox.put(reported(confirmed)));
            assert_eq!(inbox.next().await, reported(confirmed));
        }
    }
}
