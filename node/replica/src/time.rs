//! The deadlines of calls.

use std::time::Duration;

use tokio::time::Instant;

/// Longer than any call is let run.
const FAR: Duration = Duration::from_secs(24 * 3600);

/// The deadline of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deadline {
    at: Instant,
    /// Whether the client set it.
    pub from_client: bool,
}

impl Deadline {
    /// A deadline from now; a distant one if it can't be represented.
    pub fn after(time: Duration) -> Self {
        let now = Instant::now();
        Self { at: now.checked_add(time).unwrap_or_else(|| now + FAR), from_client: false }
    }

    /// A deadline from now that the client has set.
    pub fn of_client(time: Duration) -> Self {
        Self { from_client: true, ..Self::after(time) }
    }

    /// This one, or an earlier one after `time` from now.
    #[must_use]
    pub fn within(self, time: Duration) -> Self {
        let other = Self::of_client(time);
        if other.at < self.at { other } else { self }
    }

    /// The moment.
    pub fn at(&self) -> Instant {
        self.at
    }

    /// What is left.
    pub fn left(&self) -> Duration {
        self.at.saturating_duration_since(Instant::now())
    }

    /// Whether it is over.
    pub fn is_over(&self) -> bool {
        self.left().is_zero()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_length_is_too_much() {
        let left = Deadline::after(Duration::MAX).left();
        assert!(left <= FAR && left + Duration::from_secs(1) > FAR);
    }
}
