//! Which Regions a sealed member tries, and when.
//!
//! Invariants:
//! - Each round starts with the home Region.
//! - While a denial of the home Region is stored, no other is tried; while one of another Region is stored, only the
//!   home Region and that one are. Access there clears it, and access in the home Region clears all.
//! - A sealed member never gives up.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::{Alert, AlertKind, ChangeRefused, DeniedFact, Observation, Policy, WatchedKey, help};
use coffer_keyring::health::Verdict;
use coffer_keyring::kms::{Region, help_codes};

/// The next action of a sealed member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Request the keys in this Region.
    Ask(Region),
    /// Wait until this time (since the member's start), or for an event.
    Wait(Duration),
}

/// What a sealed member knows about its key. Times are since the member's start.
#[derive(Clone, Debug)]
pub struct Rounds {
    policy: Policy,
    key: WatchedKey,
    chosen: Option<Region>,
    /// Stored denials.
    denied: BTreeSet<Region>,
    /// Consecutive denials of the home Region: their number, and the first and the last.
    home_denials: u32,
    home_denied_first: Duration,
    home_denied_last: Option<Observation>,
    /// The last verdict of the home Region since this start.
    home: Option<Verdict>,
    /// Whether the home Region was unreachable then.
    home_cut: bool,
    /// Denials of the home Region reported by peers.
    reported: bool,
    queue: VecDeque<Region>,
    asking: Option<Region>,
    next_round: Duration,
    pause: Duration,
    seen: BTreeMap<Region, Observation>,
}

impl Rounds {
    /// A sealed member with the stored denials `denied`.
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

    /// What to do at `now`. The returned Region counts as tried.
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

    /// Records the answer of the tried Region. After [`Verdict::Accessible`], the member has its keys, and only stored
    /// denials remain.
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

    fn home_answered(&mut self, seen: Observation) {
        let verdict = seen.verdict;
        let cut = seen.cut;
        match verdict {
            Verdict::NoVerdict => return,
            Verdict::Accessible => {
                // The home Region decides at startup; denials of fallback Regions don't count.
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

    /// The Regions after home.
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

    /// Records a denial reported by a peer.
    pub fn reported(&mut self, region: &Region) {
        if region == self.key.home() {
            self.reported = true;
            self.take_reported();
        }
    }

    /// A peer's report counts when this member can't reach the home Region.
    fn take_reported(&mut self) {
        if self.reported && self.home_cut {
            self.denied.insert(self.key.home().clone());
            self.queue.clear();
        }
    }

    /// The settings, the operator's Region or the trusted key changed: starts a new round immediately.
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

    /// Whether the Region may be selected now.
    ///
    /// # Errors
    /// The reason if not.
    pub fn may_change(&self, to: Option<&Region>) -> Result<(), ChangeRefused> {
        if let Some(region) = self.denied.first() {
            return Err(ChangeRefused::DenialPending { region: region.clone() });
        }
        to.map_or(Ok(()), |region| self.key.check_region(region))
    }

    /// The denials to store for a restart.
    pub fn denied(&self) -> &BTreeSet<Region> {
        &self.denied
    }

    /// The report for peers: a denial that was the home Region's last answer. One from before an outage may be
    /// obsolete, and peers in the same outage would shut down. Rounds are more frequent than a running member's probes,
    /// so a confirmed denial also lasted as long.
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

    /// All current alerts.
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

    /// The key and its Region.
    pub fn key(&self) -> &WatchedKey {
        &self.key
    }

    /// The last answer of each Region.
    pub fn seen(&self) -> &BTreeMap<Region, Observation> {
        &self.seen
    }

    /// Consecutive denials of the home Region.
    pub fn home_denials(&self) -> u32 {
        self.home_denials
    }

    /// What keeps the member sealed: the home Region's answer, or an earlier denial.
    pub fn cause(&self) -> Option<&Observation> {
        self.home_denied_last.as_ref().or_else(|| self.seen.get(self.key.home()))
    }

    /// When the next round starts.
    pub fn next_round(&self) -> Duration {
        self.next_round
    }
}
