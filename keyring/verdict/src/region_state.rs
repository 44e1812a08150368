//! The state of the key in one Region.
//!
//! Invariants:
//! - [`Verdict::NoVerdict`] only changes the time of the next probe.
//! - A relevant denial stays pending until [`Verdict::Accessible`].
//! - "Key not found" is ignored while a new key may not be known in all of KMS.

use std::time::Duration;

use super::Observation;
use coffer_keyring::health::Verdict;
use coffer_keyring::kms::{KeyState, Region};

/// How long a new key may be unknown to parts of KMS after a member started to use it: usually seconds, but up to
/// several minutes ("AWS KMS eventual consistency" in the Developer Guide). A deleted key is pending deletion for at
/// least a week before it is unknown, so no revocation is missed.
const SETTLING: Duration = Duration::from_secs(300);

/// A denial reported by a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Reported {
    pub(super) by: u64,
    pub(super) at: Duration,
    pub(super) confirmed: bool,
}

/// The state of the key in one Region.
#[derive(Clone, Debug, Default)]
pub(super) struct RegionState {
    /// When this member started to use this key here.
    pub(super) named: Duration,
    /// The last observation.
    pub(super) last: Option<Observation>,
    /// The last conclusive observation.
    pub(super) definite: Option<Observation>,
    /// The start of the current conclusive verdict.
    pub(super) since: Duration,
    /// The time of the last conclusive answer.
    pub(super) answered: Duration,
    /// The start of the first probe that didn't reach it, without another answer since.
    pub(super) lost_since: Option<Duration>,
    /// The first unexplained refusal since access was last granted.
    pub(super) refused_since: Option<Duration>,
    /// The start of uninterrupted access.
    pub(super) accessible_since: Option<Duration>,
    /// Consecutive denials.
    pub(super) denied: u32,
    /// Whether a denial counted and was not cleared.
    pub(super) pending: bool,
    pub(super) reported: Option<Reported>,
    /// Consecutive inconclusive answers.
    pub(super) no_verdicts: u32,
    /// When the last probe started.
    pub(super) asked: Option<Duration>,
    pub(super) in_flight: bool,
    /// The running probe is for another key.
    pub(super) stale: bool,
    /// Ask at once.
    pub(super) urgent: bool,
    /// The fraction by which a pause is shortened.
    pub(super) jitter: f64,
}

impl RegionState {
    /// A Region without observations at `now`.
    pub(super) fn new(now: Duration) -> Self {
        Self { named: now, since: now, answered: now, ..Self::default() }
    }

    /// The same Region for another key, whose state is unknown. A running probe does not apply to it.
    pub(super) fn of_another_key(&self, now: Duration) -> Self {
        Self { in_flight: self.in_flight, stale: self.in_flight, urgent: true, ..Self::new(now) }
    }

    /// The last conclusive verdict.
    pub(super) fn verdict(&self) -> Option<Verdict> {
        self.definite.as_ref().map(|seen| seen.verdict)
    }

    /// Whether the last probe could not reach the Region.
    pub(super) fn cut(&self) -> bool {
        self.definite.as_ref().is_some_and(|seen| seen.cut)
    }

    /// Whether the last probe was successful, and started at `since` or later.
    pub(super) fn gave_access(&self, since: Duration) -> bool {
        self.last.as_ref().is_some_and(|seen| seen.verdict == Verdict::Accessible && seen.asked >= since)
    }

    /// Whether a probe that started at `since` or later has been answered. Another one may be running already;
    /// otherwise short intervals with slow answers could block a member forever.
    pub(super) fn heard(&self, since: Duration) -> bool {
        self.last.as_ref().is_some_and(|seen| seen.asked >= since)
    }

    /// A probe is started.
    pub(super) fn start(&mut self, now: Duration) {
        self.in_flight = true;
        self.urgent = false;
        self.asked = Some(now);
    }

    /// Processes an observation. `counts`: the member depends on this Region.
    pub(super) fn observe(&mut self, now: Duration, mut seen: Observation, counts: bool, jitter: f64) {
        self.in_flight = false;
        let settling = seen.asked < self.named + SETTLING;
        if counts && settling && seen.verdict == Verdict::Denied && seen.code == "NotFoundException" {
            seen.verdict = Verdict::NoVerdict;
        }
        if std::mem::take(&mut self.stale) {
            return;
        }
        self.jitter = jitter;
        self.asked = self.asked.max(Some(seen.asked));
        if seen.verdict == Verdict::NoVerdict {
            self.no_verdicts = self.no_verdicts.saturating_add(1);
            self.last = Some(seen);
            return;
        }
        self.no_verdicts = 0;
        if seen.refusal.is_some() {
            self.refused_since.get_or_insert(seen.asked);
        }
        if !seen.cut {
            self.answered = now;
        }
        if self.verdict() != Some(seen.verdict) {
            self.since = now;
        }
        self.lost_since = match seen.verdict {
            Verdict::Unreachable => self.lost_since.or(Some(seen.asked)),
            _ => None,
        };
        match seen.verdict {
            Verdict::Accessible => {
                self.accessible_since.get_or_insert(seen.asked);
                self.refused_since = None;
                self.denied = 0;
                self.pending = false;
                // A probe that started before the peer's report does not contradict it.
                self.reported = self.reported.take().filter(|reported| reported.at > seen.asked);
                self.urgent |= self.reported.is_some();
            }
            Verdict::Denied => {
                self.denied = self.denied.saturating_add(1);
                self.pending |= counts;
            }
            Verdict::Unreachable | Verdict::Misconfigured | Verdict::NoVerdict => {}
        }
        if seen.verdict != Verdict::Accessible {
            self.accessible_since = None;
        }
        self.last = Some(seen.clone());
        self.definite = Some(seen);
        self.take_reported();
    }

    /// Records a denial reported by a peer. If the member can reach the Region, it only causes an immediate probe.
    pub(super) fn hear(&mut self, now: Duration, by: u64, confirmed: bool) {
        let confirmed = confirmed || self.reported.as_ref().is_some_and(|reported| reported.confirmed);
        self.reported = Some(Reported { by, at: now, confirmed });
        self.urgent |= self.denied == 0;
        self.take_reported();
    }

    /// A peer's report counts when this member can't reach the Region.
    fn take_reported(&mut self) {
        if self.reported.is_some() && self.cut() {
            self.pending = true;
        }
    }

    /// A peer confirmed a denial, and this member can't reach the Region.
    pub(super) fn confirmed_by_report(&self) -> Option<u64> {
        let reported = self.reported.as_ref().filter(|reported| reported.confirmed)?;
        self.cut().then_some(reported.by)
    }

    /// The report for peers.
    pub(super) fn fact(&self, confirmations: u32) -> Option<DeniedFact> {
        let seen = self.definite.as_ref().filter(|seen| seen.verdict == Verdict::Denied && seen.fact)?;
        Some(DeniedFact {
            region: seen.region.clone(),
            key_state: seen.key_state.clone(),
            confirmed: self.denied >= confirmations,
        })
    }

    pub(super) fn view(&self, home: bool, active: bool) -> RegionView {
        RegionView {
            verdict: self.last.as_ref().map(|seen| seen.verdict),
            since: self.since,
            key_state: self.definite.as_ref().and_then(|seen| seen.key_state.clone()),
            code: self.last.as_ref().map(|seen| seen.code.clone()).unwrap_or_default(),
            help: self.last.as_ref().map_or("", |seen| seen.help),
            asked: self.asked,
            denied_in_a_row: self.denied,
            pending: self.pending,
            home,
            active,
        }
    }
}

/// The state of a Region for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegionView {
    /// The last verdict; `None` before the first.
    pub verdict: Option<Verdict>,
    /// The start of the last conclusive verdict, since the member's start.
    pub since: Duration,
    /// The key's state there, if known.
    pub key_state: Option<KeyState>,
    /// The service's code of the last failure; empty after a success.
    pub code: String,
    /// The help code; empty after a success.
    pub help: &'static str,
    /// When the last probe started, since the member's start.
    pub asked: Option<Duration>,
    /// Consecutive denials.
    pub denied_in_a_row: u32,
    /// Whether a denial is being confirmed.
    pub pending: bool,
    /// Whether it is the home Region.
    pub home: bool,
    /// Whether it is the active Region.
    pub active: bool,
}

/// A denial that results from the key's state, which is the same for all members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeniedFact {
    /// Where the key is denied.
    pub region: Region,
    /// Its state there, if known.
    pub key_state: Option<KeyState>,
    /// Whether the sender confirmed it.
    pub confirmed: bool,
}
