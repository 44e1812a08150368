//! Decides in which Regions a sealed member tries to unwrap its master key, and when.
//!
//! The member tries in *rounds*, with growing pauses between them. A round goes beyond the home Region only if that
//! Region is unreachable.
//!
//! Invariants:
//! - Each round starts with the home Region.
//! - While a denial of the home Region is stored, no other Region is tried, so that a restart can't bypass a
//!   revocation. While a denial of another Region is stored, only the home Region and the denying Region are tried.
//!   Access in a Region clears that Region's denial, and access in the home Region clears all denials.
//! - A sealed member never gives up.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::{Alert, AlertKind, ChangeRefused, DeniedFact, Observation, Policy, WatchedKey, help};
use coffer_keyring::health::Verdict;
use coffer_keyring::kms::{Region, help_codes};

/// The next action of a sealed member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Try to unwrap the master key in this Region, and pass the result to [`Rounds::answered`].
    Ask(Region),
    /// Wait until this time since the member's start, or until an event arrives, and then call [`Rounds::step`] again.
    Wait(Duration),
}

/// Schedules a sealed member's attempts to unwrap its master key, and tracks the denials that limit those attempts. All
/// times are durations since the member's start.
#[derive(Clone, Debug)]
pub struct Rounds {
    policy: Policy,
    key: WatchedKey,
    /// The Region that an operator has chosen for this member. It is tried first if the home Region is unreachable.
    chosen: Option<Region>,
    /// The Regions with a pending denial, including denials that were stored before this start.
    denied: BTreeSet<Region>,
    /// The number of denials by the home Region since this start, or since that Region last granted access.
    home_denials: u32,
    /// The start of the attempt that got the first of the `home_denials`.
    home_denied_first: Duration,
    /// The most recent of the `home_denials`.
    home_denied_last: Option<Observation>,
    /// The last conclusive verdict of the home Region since this start.
    home: Option<Verdict>,
    /// Whether the last conclusive attempt found this member cut off from the home Region.
    home_cut: bool,
    /// Whether a peer has reported a denial by the home Region, and that Region has not granted access since.
    reported: bool,
    /// The Regions that remain to be tried in this round.
    queue: VecDeque<Region>,
    /// The Region of the running attempt.
    asking: Option<Region>,
    /// When the next round starts.
    next_round: Duration,
    /// The pause after the current round. It doubles with each round, up to `Policy::retry_max`.
    pause: Duration,
    /// The last conclusive answer of each Region, or the Region's first answer if none was conclusive.
    seen: BTreeMap<Region, Observation>,
}

impl Rounds {
    /// Creates the schedule of a sealed member, whose first round is due at once. `denied` has the Regions whose
    /// denials were stored before this start, and `chosen` is an operator's override of the Region.
    pub fn new(policy: Policy, key: WatchedKey, denied: BTreeSet<Region>, chosen: Option<Region>) -> Self {
        Self {
            policy,
            key,
            chosen,
            denied,
            home_denials: 0,
            home_denied_first: Duration::ZERO,
            home_denied_last: None,
            home: None,
            home_cut: false,
            reported: false,
            queue: VecDeque::new(),
            asking: None,
            next_round: Duration::ZERO,
            pause: policy.retry_min,
            seen: BTreeMap::new(),
        }
    }

    /// Returns what to do at `now`. After [`Step::Ask`], no further Region is returned until [`Self::answered`] is
    /// called.
    pub fn step(&mut self, now: Duration) -> Step {
        if self.asking.is_some() {
            return Step::Wait(self.next_round);
        }
        if self.queue.is_empty() && now >= self.next_round {
            self.queue.push_back(self.key.home().clone());
            self.next_round = now + self.pause;
        }
        match self.queue.pop_front() {
            Some(region) => {
                self.asking = Some(region.clone());
                Step::Ask(region)
            }
            None => Step::Wait(self.next_round),
        }
    }

    /// Records the result of the attempt that has ended at `now`. After [`Verdict::Accessible`] the member has its
    /// keys, and the caller needs only [`Self::denied`], to update the stored denials.
    pub fn answered(&mut self, now: Duration, seen: Observation) {
        let region = seen.region.clone();
        let verdict = seen.verdict;
        self.asking = None;
        if verdict != Verdict::NoVerdict || !self.seen.contains_key(&region) {
            self.seen.insert(region.clone(), seen.clone());
        }
        if region == *self.key.home() {
            self.home_answered(seen);
        } else if verdict == Verdict::Accessible {
            self.denied.remove(&region);
        }
        if self.queue.is_empty() {
            // The pause starts at the end of a round, so that slow answers don't cause continuous rounds.
            self.next_round = now + self.pause;
            self.pause = (self.pause * 2).min(self.policy.retry_max);
        }
    }

    /// Records an answer of the home Region. If that Region is unreachable, queues the other Regions for this round.
    fn home_answered(&mut self, seen: Observation) {
        let verdict = seen.verdict;
        let cut = seen.cut;
        match verdict {
            Verdict::NoVerdict => return,
            Verdict::Accessible => {
                // The member will unseal in the home Region. All other Regions are then fallbacks, whose denials don't
                // count.
                self.denied.clear();
                self.reported = false;
                self.home_denials = 0;
                self.home_denied_last = None;
            }
            Verdict::Denied => {
                if self.home_denials == 0 {
                    self.home_denied_first = seen.asked;
                }
                self.home_denials = self.home_denials.saturating_add(1);
                self.denied.insert(seen.region.clone());
                self.home_denied_last = Some(seen);
            }
            Verdict::Unreachable | Verdict::Misconfigured => {}
        }
        self.home = Some(verdict);
        self.home_cut = cut;
        self.take_reported();
        if verdict == Verdict::Unreachable {
            self.queue = self.others();
        }
    }

    /// Returns the Regions to try while the home Region is unreachable, in order: the operator's choice, the configured
    /// Regions, and the standby key. If denials are stored, returns only the denying Regions, and no Region if the home
    /// Region is one of them.
    fn others(&self) -> VecDeque<Region> {
        let home = self.key.home();
        if self.denied.contains(home) {
            return VecDeque::new();
        }
        let mut order: VecDeque<Region> = VecDeque::new();
        // A Region with a stored denial is tried even if it is no longer configured: nothing else clears the denial
        // while the home Region is unavailable.
        for region in self.chosen.iter().chain(&self.key.places()).chain(&self.denied) {
            let open = self.denied.is_empty() || self.denied.contains(region);
            if open && region != home && !order.contains(region) && self.key.key_in(region).is_some() {
                order.push_back(region.clone());
            }
        }
        order
    }

    /// Records that a peer has reported a denial in `region`. Only reports about the home Region matter to a sealed
    /// member, and they count as a denial only while the member is cut off from that Region.
    pub fn reported(&mut self, region: &Region) {
        if region == self.key.home() {
            self.reported = true;
            self.take_reported();
        }
    }

    /// Adopts a peer's report as a denial by the home Region, if this member is cut off from that Region and so can't
    /// check. That also ends the round, so that the member doesn't unseal elsewhere.
    fn take_reported(&mut self) {
        if self.reported && self.home_cut {
            self.denied.insert(self.key.home().clone());
            self.queue.clear();
        }
    }

    /// Starts a new round at once, with the shortest pause, after the settings, the operator's choice of Region or the
    /// trusted key have changed. Stored denials are kept.
    pub fn begin_again(&mut self, now: Duration, key: WatchedKey, chosen: Option<Region>) {
        if key.home() != self.key.home() {
            self.home = None;
            self.home_cut = false;
            self.reported = false;
            self.home_denials = 0;
            self.home_denied_last = None;
        }
        self.key = key;
        self.chosen = chosen;
        self.queue.clear();
        self.next_round = now;
        self.pause = self.policy.retry_min;
    }

    /// Checks that the Region may be changed now. `to` is the requested Region, if the change names one.
    ///
    /// # Errors
    /// A denial is pending, which the change could bypass, or the key can't exist in the Region `to`.
    pub fn may_change(&self, to: Option<&Region>) -> Result<(), ChangeRefused> {
        if let Some(region) = self.denied.first() {
            return Err(ChangeRefused::DenialPending { region: region.clone() });
        }
        to.map_or(Ok(()), |region| self.key.check_region(region))
    }

    /// Returns the Regions with a pending denial. The caller stores them, so that a restart can't bypass a denial.
    pub fn denied(&self) -> &BTreeSet<Region> {
        &self.denied
    }

    /// Returns the denial to report to peers, if the home Region's last conclusive answer was a denial because of the
    /// key's state. A denial from before an outage is not reported: it may be obsolete, and peers in the same outage
    /// would shut down because of it.
    ///
    /// Rounds are more frequent than a running member's probes. So the report is marked as confirmed only if the
    /// denials also span [`Policy::confirm`], as those of a running member do.
    pub fn notify(&self) -> Option<DeniedFact> {
        let denied_now = self.home == Some(Verdict::Denied);
        let seen = self.home_denied_last.as_ref().filter(|seen| denied_now && seen.fact)?;
        let lasted = seen.asked.saturating_sub(self.home_denied_first);
        Some(DeniedFact {
            region: seen.region.clone(),
            key_state: seen.key_state.clone(),
            confirmed: self.home_denials >= self.policy.confirmations && lasted >= self.policy.confirm,
        })
    }

    /// Derives all current alerts from the stored denials, the operator's override and the last answers.
    pub fn alerts(&self) -> BTreeSet<Alert> {
        let alert = |kind, region: &Region, code: &str, help| Alert {
            kind,
            region: region.clone(),
            code: code.to_owned(),
            help,
        };
        let mut alerts = BTreeSet::new();
        for region in &self.denied {
            let seen = self.seen.get(region).filter(|seen| seen.verdict == Verdict::Denied);
            let (code, page) = seen.map_or(("", help::PENDING), |seen| (seen.code.as_str(), seen.help));
            alerts.insert(alert(AlertKind::DenialPending, region, code, page));
        }
        if let Some(chosen) = &self.chosen {
            alerts.insert(alert(AlertKind::Override, chosen, "", help::OVERRIDE));
        }
        for (region, seen) in self.seen.iter().filter(|(_, seen)| seen.clock_off) {
            alerts.insert(alert(AlertKind::Clock, region, &seen.code, help_codes::CLOCK));
        }
        let home = self.seen.get(self.key.home()).filter(|_| self.home != Some(Verdict::Accessible));
        let kind = home.and_then(|seen| match seen.verdict {
            Verdict::Unreachable => Some(AlertKind::KmsUnreachable),
            Verdict::Misconfigured => Some(AlertKind::of_misconfiguration(seen.help)),
            Verdict::Accessible | Verdict::NoVerdict | Verdict::Denied => None,
        });
        if let Some((kind, seen)) = kind.zip(home) {
            alerts.insert(alert(kind, &seen.region, seen.reason(), seen.help));
        }
        alerts
    }

    /// Returns the key that the member tries to unseal with, and the key's Regions.
    pub fn key(&self) -> &WatchedKey {
        &self.key
    }

    /// Returns the last conclusive answer of each Region that was tried, or the Region's first answer if none was
    /// conclusive.
    pub fn seen(&self) -> &BTreeMap<Region, Observation> {
        &self.seen
    }

    /// Returns the number of denials by the home Region since this start, or since that Region last granted access.
    pub fn home_denials(&self) -> u32 {
        self.home_denials
    }

    /// Returns the answer that explains why the member is sealed: the home Region's last denial, even if an outage has
    /// followed, or else that Region's last answer. `None` before the home Region's first answer.
    pub fn cause(&self) -> Option<&Observation> {
        self.home_denied_last.as_ref().or_else(|| self.seen.get(self.key.home()))
    }

    /// Returns when the next round starts.
    pub fn next_round(&self) -> Duration {
        self.next_round
    }
}
