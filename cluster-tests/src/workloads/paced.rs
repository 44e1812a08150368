//! Limits the share of time that a workload spends on its expensive operations, on fast and slow machines.

use std::time::{Duration, Instant};

use tokio::sync::{Mutex, MutexGuard};

/// The pause after a turn, in multiples of its duration.
const PAUSE_FACTOR: u32 = 9;

/// The longest pause: a turn that waited for a fault has cost nothing.
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// State that one client at a time works on, with pauses in between.
#[derive(Debug, Default)]
pub(super) struct Paced<T>(Mutex<Inner<T>>);

#[derive(Debug, Default)]
struct Inner<T> {
    state: T,
    not_before: Option<Instant>,
}

/// Access to the state. Dropping it starts the pause.
pub(super) struct Turn<'a, T> {
    inner: MutexGuard<'a, Inner<T>>,
    began: Instant,
}

impl<T> Paced<T> {
    /// A turn, unless another client has one or the pause lasts.
    pub(super) fn try_turn(&self) -> Option<Turn<'_, T>> {
        let inner = self.0.try_lock().ok()?;
        let began = Instant::now();
        inner.not_before.is_none_or(|time| time <= began).then(|| Turn { inner, began })
    }

    /// A turn regardless of the pause.
    pub(super) async fn turn(&self) -> Turn<'_, T> {
        Turn { inner: self.0.lock().await, began: Instant::now() }
    }
}

impl<T> Turn<'_, T> {
    pub(super) fn state(&mut self) -> &mut T {
        &mut self.inner.state
    }
}

impl<T> Drop for Turn<'_, T> {
    fn drop(&mut self) {
        self.inner.not_before = Some(Instant::now() + MAX_PAUSE.min(self.began.elapsed() * PAUSE_FACTOR));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_turn_excludes_others_and_is_followed_by_a_pause() {
        let paced = Paced::<i64>::default();
        let mut turn = paced.try_turn().unwrap();
        *turn.state() = 7;
        assert!(paced.try_turn().is_none());
        turn.began -= MAX_PAUSE / PAUSE_FACTOR;
        drop(turn);
        assert!(paced.try_turn().is_none());
        assert_eq!(*paced.turn().await.state(), 7);
    }
}
