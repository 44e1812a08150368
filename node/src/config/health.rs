//! `[health]`: how the customer's key is watched.

use std::time::Duration;

use coffer_replica::Span;
use coffer_verdict::{KeyStoreRule, Policy};
use serde::{Deserialize, Serialize};

use super::problems::Problems;

/// How the customer's key is watched. From the moment that KMS denies it to a stopped member it takes interval, confirm and one probe at
/// most, then the stop itself: 60 s with these values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct HealthSection {
    /// How often the key is tried, from the start of one probe to the start of the next.
    pub interval: Span,
    /// Over how long a first denial is confirmed by two more.
    pub confirm: Span,
    /// The first pause between attempts of a sealed member.
    pub retry_min: Span,
    /// The longest: pauses double up to it.
    pub retry_max: Span,
    /// How long the home Region must grant access before a member that failed over returns to it.
    pub failback_after: Span,
    /// How long the home Region may be unreachable before this counts as a revocation; 0s: unlimited.
    pub max_unreachable: Span,
    /// How long unexplained refusals may last before they count as denials; 0s: unlimited.
    pub max_refused: Span,
    /// What an unavailable custom or external key store means: `unreachable` or `denied`; empty: such keys are refused.
    pub key_store_unavailable: String,
}

impl Default for HealthSection {
    fn default() -> Self {
        Self {
            interval: Span::secs(30),
            confirm: Span::secs(15),
            retry_min: Span::secs(1),
            retry_max: Span::secs(30),
            failback_after: Span::secs(600),
            max_unreachable: Span::secs(0),
            max_refused: Span::secs(0),
            key_store_unavailable: String::new(),
        }
    }
}

impl HealthSection {
    /// The same, for those who decide.
    pub fn policy(&self) -> Policy {
        Policy {
            interval: self.interval.0,
            confirm: self.confirm.0,
            failback_after: self.failback_after.0,
            max_unreachable: Some(self.max_unreachable.0).filter(|limit| *limit > Duration::ZERO),
            max_refused: Some(self.max_refused.0).filter(|limit| *limit > Duration::ZERO),
            key_store: self.key_store(),
            retry_min: self.retry_min.0,
            retry_max: self.retry_max.0,
            ..Policy::default()
        }
    }

    /// What an unavailable key store means.
    pub fn key_store(&self) -> KeyStoreRule {
        match self.key_store_unavailable.as_str() {
            "unreachable" => KeyStoreRule::Unreachable,
            "denied" => KeyStoreRule::Denied,
            _ => KeyStoreRule::Refuse,
        }
    }

    /// Notes what is wrong.
    pub(super) fn check(&self, problems: &mut Problems) {
        for (key, span) in [
            ("health.interval", self.interval),
            ("health.confirm", self.confirm),
            ("health.retry_min", self.retry_min),
            ("health.retry_max", self.retry_max),
        ] {
            problems.unless((Span::millis(20)..=Span::secs(3600)).contains(&span), key, "must be 20ms to 1h");
        }
        problems.unless(
            self.retry_max >= self.retry_min,
            "health.retry_max",
            "must not be shorter than health.retry_min",
        );
        // Below three intervals one lost probe would do.
        problems.unless(
            self.max_unreachable.0.is_zero() || self.max_unreachable.0 >= self.interval.0 * 3,
            "health.max_unreachable",
            "must be 0s (off) or at least three times health.interval; otherwise a single slow answer \
             could stop this member",
        );
        problems.unless(
            matches!(self.key_store_unavailable.as_str(), "" | "unreachable" | "denied"),
            "health.key_store_unavailable",
            "must be unreachable (an outage) or denied (a revocation); if not set, such keys are rejected",
        );
    }
}

#[cfg(test)]
mod tests {
    use coffer_keyring::health::{PROBE_LIMIT, Verdict};
    use coffer_keyring::kms::KeyName;
    use coffer_verdict::{AccessState, Event, Machine, Observation, WatchedKey};

    use crate::config::StopSection;

    use super::*;

    /// When the key is revoked just after the probe that started at 0, every probe takes `lasts` and no pause is shortened:
    /// when the member decides to stop.
    fn decided(lasts: Duration) -> Duration {
        let arn = "arn:aws:kms:eu-central-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab";
        let cmk = KeyName::parse(arn).unwrap();
        let home = cmk.region().clone();
        let key = WatchedKey { cmk, regions: vec![home.clone()], settings_version: 0, standby: None };
        let policy = HealthSection::default().policy();
        let mut machine = Machine::new(policy, key, home.clone(), Duration::ZERO, None);
        let mut now = lasts;
        loop {
            let decision = machine.on(now, Event::Tick);
            if decision.probe.is_empty() {
                now = decision.wake.unwrap();
                continue;
            }
            let seen = Observation::bare(&home, Verdict::Denied, now);
            now += lasts;
            let decision = machine.on(now, Event::Probed { seen, jitter: 0.0 });
            if matches!(decision.access_state, AccessState::ShutDown(_)) {
                return now;
            }
        }
    }

    #[test]
    fn a_minute_from_a_revocation_to_darkness() {
        assert_eq!(decided(Duration::ZERO), Duration::from_secs(45));
        assert_eq!(decided(PROBE_LIMIT), Duration::from_secs(50));
        let stop = StopSection::default();
        assert!(stop.handover_timeout <= stop.drain_timeout, "it is part of it");
        let longest = decided(PROBE_LIMIT) + stop.drain_timeout.0 + stop.close_timeout.0;
        assert_eq!(longest, Duration::from_secs(60));
    }
}
