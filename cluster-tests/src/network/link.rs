//! One directed link.

use std::time::Duration;

use parking_lot::Mutex;
use rand::{RngExt as _, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::{LinkCounts, LinkState, Passage};

/// The pause before TCP's first retransmission (`TCP_RTO_MIN` of Linux); it doubles each time.
const FIRST_RETRANSMISSION: Duration = Duration::from_millis(200);

/// The longest pause for repeatedly lost segments: the fifth in a row.
const MOST_LOST_IN_A_ROW: u32 = 5;

/// A connection that wakes up late by less than this makes up for the delay. Otherwise a busy machine would narrow the link further.
const MAX_LATENESS: Duration = Duration::from_millis(100);

/// The link ended the connection.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Broken;

/// The link for everything that one member sends to another.
#[derive(Debug)]
pub(super) struct Link {
    state: watch::Sender<LinkState>,
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    rng: ChaCha8Rng,
    /// When all accepted bytes have been transmitted, if the bandwidth is limited.
    busy_until: Instant,
    counts: LinkCounts,
}

impl Link {
    pub(super) fn new(seed: u64) -> Self {
        let inner = Inner {
            rng: ChaCha8Rng::seed_from_u64(seed),
            busy_until: Instant::now(),
            counts: LinkCounts::default(),
        };
        Self { state: watch::Sender::new(LinkState::OPEN), inner: Mutex::new(inner) }
    }

    pub(super) fn set(&self, state: LinkState) {
        // Data queued while the link was slow doesn't delay it after it becomes fast.
        self.inner.lock().busy_until = Instant::now();
        self.state.send_replace(state);
    }

    pub(super) fn state(&self) -> LinkState {
        *self.state.borrow()
    }

    pub(super) fn counts(&self) -> LinkCounts {
        self.inner.lock().counts
    }

    pub(super) fn count(&self, change: impl FnOnce(&mut LinkCounts)) {
        change(&mut self.inner.lock().counts);
    }

    /// The current delay of a segment.
    pub(super) fn latency(&self) -> Duration {
        let state = self.state();
        let jitter = u64::try_from(state.jitter.as_micros()).unwrap_or(u64::MAX);
        state.delay + Duration::from_micros(self.inner.lock().rng.random_range(0..=jitter))
    }

    pub(super) fn is_open(&self) -> bool {
        self.state().passage == Passage::Open
    }

    /// Waits until bytes can pass. False if connections are reset instead.
    pub(super) async fn opened(&self) -> bool {
        let mut state = self.state.subscribe();
        let opened = state.wait_for(|state| state.passage != Passage::Cut).await;
        opened.is_ok_and(|state| state.passage == Passage::Open)
    }

    /// Returns when connections must be reset.
    pub(super) async fn refused(&self) {
        let mut state = self.state.subscribe();
        let _ = state.wait_for(|state| state.passage == Passage::Refused).await;
    }

    /// Waits until `bytes` of a connection have been transmitted.
    pub(super) async fn pass(&self, bytes: usize) -> Result<(), Broken> {
        while !self.is_open() {
            let since = Instant::now();
            if !self.opened().await {
                return Err(self.broken());
            }
            let pause = after_cut(since.elapsed()).ok_or_else(|| self.broken())?;
            sleep(pause).await;
        }
        let state = self.state();
        let lost = planned_action(state, &mut self.inner.lock().rng);
        let lost = lost.ok_or_else(|| self.broken())?;
        if lost > 0 {
            self.count(|counts| counts.losses += 1);
            sleep(FIRST_RETRANSMISSION * ((1 << lost) - 1)).await;
        }
        if let Some(bandwidth) = state.bandwidth {
            let takes = Duration::from_secs_f64(bytes as f64 / bandwidth.max(1) as f64);
            let through = {
                let inner = &mut self.inner.lock();
                if inner.busy_until.elapsed() > MAX_LATENESS {
                    inner.busy_until = Instant::now();
                }
                inner.busy_until += takes;
                inner.busy_until
            };
            sleep_until(through).await;
        }
        Ok(())
    }

    fn broken(&self) -> Broken {
        self.count(|counts| counts.resets += 1);
        Broken
    }
}

/// How often a segment is lost before it arrives; `None`: it ends the connection.
fn planned_action(state: LinkState, rng: &mut ChaCha8Rng) -> Option<u32> {
    if state.reset > 0.0 && rng.random_bool(state.reset.min(1.0)) {
        return None;
    }
    let mut lost = 0;
    while lost < MOST_LOST_IN_A_ROW && state.loss > 0.0 && rng.random_bool(state.loss.min(1.0)) {
        lost += 1;
    }
    Some(lost)
}

/// The remaining delay of bytes held by a cut; `None`: their connection is reset.
fn after_cut(held: Duration) -> Option<Duration> {
    (held <= LinkState::GIVE_UP).then(|| until_retransmission(held))
}

/// The time from reopening a link after `held` to TCP's next retransmission of data first sent at the start of the cut.
fn until_retransmission(held: Duration) -> Duration {
    let mut pause = FIRST_RETRANSMISSION;
    let mut at = pause;
    while at < held {
        pause *= 2;
        at += pause;
    }
    at - held
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_bytes_go_on_when_tcp_sends_them_again() {
        let millis = |held| until_retransmission(Duration::from_millis(held)).as_millis();
        assert_eq!([0, 150, 200, 300, 700, 3000].map(millis), [200, 50, 0, 300, 700, 0]);
        assert_eq!(millis(3100), 3100);
    }

    #[test]
    fn the_same_seed_loses_the_same_segments() {
        let planned_actions = |seed| {
            let mut rng = ChaCha8Rng::seed_from_u64(seed);
            let planned_actions: Vec<_> =
                (0..200).map(|_| planned_action(LinkState::lossy(0.3, 0.02), &mut rng)).collect();
            planned_actions
        };
        let first = planned_actions(7);
        assert_eq!(first, planned_actions(7));
        assert_ne!(first, planned_actions(8));
        let lost = first.iter().filter(|lost| lost.is_some_and(|lost| lost > 0)).count();
        let reset = first.iter().filter(|lost| lost.is_none()).count();
        assert!((40..=80).contains(&lost) && (1..=12).contains(&reset), "{lost} lost, {reset} reset");
        assert!(planned_actions(7).iter().all(|lost| lost.is_none_or(|lost| lost <= MOST_LOST_IN_A_ROW)));
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        assert_eq!(planned_action(LinkState::lossy(1.0, 0.0), &mut rng), Some(MOST_LOST_IN_A_ROW));
        assert_eq!(planned_action(LinkState::OPEN, &mut rng), Some(0));
    }

    #[test]
    fn a_long_cut_ends_a_connection_and_a_short_one_does_not() {
        assert_eq!(after_cut(Duration::from_secs(4)), Some(Duration::from_millis(2200)));
        assert_eq!(after_cut(Duration::from_secs(6)), None);
    }

    #[tokio::test]
    async fn a_narrow_link_is_shared_by_its_connections() {
        let link = Link::new(1);
        let start = Instant::now();
        link.set(LinkState::narrow(10_000));
        let (one, two) = tokio::join!(link.pass(1000), link.pass(2000));
        assert_eq!((one, two), (Ok(()), Ok(())));
        assert!(start.elapsed() >= Duration::from_millis(299), "{:?}", start.elapsed());
    }
}
