//! The result of looking at something: good, bad or unknown, with its time. Whatever shows an all-clear takes it from here.
//!
//! Invariants:
//! - Nothing is good without the time of its check.
//! - Unknown never counts as good: not alone, not among good ones, and not when there was nothing to look at.

use serde::ser::{Serialize, SerializeStruct, Serializer};

use crate::v1::VerifyAuditResponse;

/// What a check has found, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// It was looked at, and is in order.
    Good,
    /// It was not looked at, the look has failed, or it is too long ago.
    Unknown,
    /// It was looked at, and is not in order.
    Bad,
}

impl Outcome {
    /// Every outcome.
    pub const ALL: [Self; 3] = [Self::Good, Self::Unknown, Self::Bad];

    /// As JSON and metrics have it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Unknown => "unknown",
            Self::Bad => "bad",
        }
    }
}

/// An outcome with its time, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Check {
    outcome: Outcome,
    /// 0: never.
    checked_ms: i64,
}

impl Check {
    /// Nobody has looked.
    pub const UNKNOWN: Self = Self { outcome: Outcome::Unknown, checked_ms: 0 };

    /// Unknown if the time is 0.
    pub const fn good(checked_ms: i64) -> Self {
        if checked_ms > 0 { Self { outcome: Outcome::Good, checked_ms } } else { Self::UNKNOWN }
    }

    /// Bad news counts also without a time.
    pub const fn bad(checked_ms: i64) -> Self {
        Self { outcome: Outcome::Bad, checked_ms }
    }

    /// Good or bad.
    pub const fn of(is_good: bool, checked_ms: i64) -> Self {
        if is_good { Self::good(checked_ms) } else { Self::bad(checked_ms) }
    }

    /// The worst of them; unknown if there are none.
    pub fn all(checks: impl IntoIterator<Item = Self>) -> Self {
        checks.into_iter().reduce(Self::and).unwrap_or(Self::UNKNOWN)
    }

    /// The worse of two. If they are alike, the older one.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        std::cmp::max_by_key(self, other, |check| (check.outcome, std::cmp::Reverse(check.checked_ms)))
    }

    /// Good news from before `start_ms` is unknown, and keeps its time. Bad news stays bad.
    #[must_use]
    pub fn since(self, start_ms: i64) -> Self {
        let is_outdated = self.is_good() && self.checked_ms < start_ms;
        if is_outdated { Self { outcome: Outcome::Unknown, ..self } } else { self }
    }

    /// What it has found.
    pub const fn outcome(self) -> Outcome {
        self.outcome
    }

    /// The only way to an all-clear: "not bad" is none.
    pub const fn is_good(self) -> bool {
        matches!(self.outcome, Outcome::Good)
    }

    /// When it was checked. For an unknown one: when it was last good.
    pub fn checked_ms(self) -> Option<i64> {
        (self.checked_ms > 0).then_some(self.checked_ms)
    }
}

/// `{"state": "good", "checked": "2030-01-31T08:00:00Z"}`.
impl Serialize for Check {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("Check", 2)?;
        fields.serialize_field("state", self.outcome.name())?;
        fields.serialize_field("checked", &self.checked_ms().map(time_text))?;
        fields.end()
    }
}

impl VerifyAuditResponse {
    /// Unknown without a head from the replica set: a log that was cut short or rewritten whole then looks intact.
    pub fn check(&self, asked_ms: i64) -> Check {
        if self.valid && self.replicated_line == 0 { Check::UNKNOWN } else { Check::of(self.valid, asked_ms) }
    }
}

/// RFC 3339, in whole seconds.
pub(crate) fn time_text(time_ms: i64) -> String {
    prost_types::Timestamp { seconds: time_ms.clamp(0, i64::from(u32::MAX) * 1000) / 1000, nanos: 0 }
        .to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_never_counts_as_good() {
        assert_eq!([Check::good(0), Check::all([])], [Check::UNKNOWN; 2]);
        assert_eq!(Check::all([Check::good(5), Check::UNKNOWN, Check::good(7)]), Check::UNKNOWN);
        assert_eq!(Check::all([Check::good(5), Check::bad(9), Check::UNKNOWN]), Check::bad(9));
    }

    #[test]
    fn good_news_is_as_old_as_its_oldest_part_and_expires() {
        let both = Check::good(7).and(Check::good(5));
        assert_eq!((both, both.since(5)), (Check::good(5), Check::good(5)));
        assert_eq!((both.since(6).outcome(), both.since(6).checked_ms()), (Outcome::Unknown, Some(5)));
        assert_eq!(Check::bad(5).since(6), Check::bad(5));
    }

    #[test]
    fn an_audit_log_is_good_only_if_it_was_compared_with_a_head() {
        let check = |valid, replicated_line| {
            VerifyAuditResponse { valid, replicated_line, ..VerifyAuditResponse::default() }.check(1)
        };
        assert_eq!(
            [check(true, 4), check(true, 0), check(false, 0)],
            [Check::good(1), Check::UNKNOWN, Check::bad(1)]
        );
    }
}
