//! The deadlines of calls.

use std::time::Duration;

use tokio::time::Instant;

/// Replaces a timeout that is too long to represent. No call is allowed to run this long.
const FAR: Duration = Duration::from_secs(24 * 3600);

/// The deadline of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deadline {
    at: Instant,
    /// Whether the deadline was requested, by [`Deadline::of_client`] or [`Deadline::within`], instead of being a
    /// default of the server.
    pub from_client: bool,
}

impl Deadline {
    /// A deadline `time` from now, or in 24 hours if that instant can't be represented.
    pub fn after(time: Duration) -> Self {
        let now = Instant::now();
        Self { at: now.checked_add(time).unwrap_or_else(|| now + FAR), from_client: false }
    }

    /// A deadline `time` from now, marked as set by the client.
    pub fn of_client(time: Duration) -> Self {
        Self { from_client: true, ..Self::after(time) }
    }

    /// Returns the earlier of this deadline and `time` from now. A deadline that was shortened is marked as set by the
    /// client.
    #[must_use]
    pub fn within(self, time: Duration) -> Self {
        let other = Self::of_client(time);
        if other.at < self.at { other } else { self }
    }

    /// The instant at which the deadline expires.
    pub fn at(&self) -> Instant {
        self.at
    }

    /// The time until the deadline; zero once it has passed.
    pub fn left(&self) -> Duration {
        self.at.saturating_duration_since(Instant::now())
    }

    /// Whether the deadline has passed.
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
