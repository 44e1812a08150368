//! The key state machine of an unsealed member.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::region_state::RegionState;
use super::schedule::due;
use super::{
    AccessState, Alert, AlertKind, ChangeRefused, DeniedFact, Observation, Policy, RegionView, Stop,
    WatchedKey, help,
};
use coffer_keyring::health::Verdict;
use coffer_keyring::kms::{Cause, Region, help_codes, says_no_replica};
use coffer_keyring::planted;

/// Consecutive answers without a verdict before an alert is raised.
const THROTTLED_FOR_LONG: u32 = 3;

/// The events of a running member.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// A probe has ended. `jitter`: the fraction by which the next pause is shortened, 0 to 1.
    Probed {
        /// What it found.
        seen: Observation,
        /// From the caller's random generator.
        jitter: f64,
    },
    /// A peer reports a denial of the same key.
    Reported {
        /// The peer.
        by: u64,
        /// Where.
        region: Region,
        /// Whether the peer confirmed it.
        confirmed: bool,
    },
    /// Time has passed.
    Tick,
    /// New settings, or another wrapping key.
    Watch(WatchedKey),
    /// An operator overrode the Region of this member, or removed the override.
    Choose(Option<Region>),
}

/// The actions after an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// Whether to serve.
    pub access_state: AccessState,
    /// The Region in use.
    pub active: Region,
    /// The Regions to probe now.
    pub probe: Vec<Region>,
    /// When to send [`Event::Tick`] if nothing else happens, since the member's start; `None`: never.
    pub wake: Option<Duration>,
    /// All current alerts.
    pub alerts: BTreeSet<Alert>,
    /// The report for the peers.
    pub notify: Vec<DeniedFact>,
    /// The Regions whose denials must be stored for a restart.
    pub denied: BTreeSet<Region>,
}

/// The state of a running member's key, and the decisions that follow. Times are since the member's start.
#[derive(Clone, Debug)]
pub struct Machine {
    policy: Policy,
    key: WatchedKey,
    regions: BTreeMap<Region, RegionState>,
    active: Region,
    /// Set by an operator for this member.
    chosen: Option<Region>,
    /// Not used since it was selected: the member switches to it as soon as it grants access.
    not_yet_used: bool,
    /// How long the home Region had been unreachable when this member started; zero once it has answered.
    silent_before: Duration,
    stop: Option<Stop>,
}

impl Machine {
    /// A member that unsealed in `active` with a request at `asked`, which counts as a probe. `chosen`: the Region set
    /// by an operator, which is used from its first access on.
    pub fn new(
        policy: Policy,
        key: WatchedKey,
        active: Region,
        asked: Duration,
        chosen: Option<Region>,
    ) -> Self {
        let not_yet_used = chosen.as_ref().is_some_and(|chosen| *chosen != active);
        let mut machine = Self {
            policy,
            key,
            regions: BTreeMap::new(),
            active,
            chosen,
            not_yet_used,
            silent_before: Duration::ZERO,
            stop: None,
        };
        machine.enter_regions(asked);
        let unsealed = Observation::bare(&machine.active, Verdict::Accessible, asked);
        let active = machine.active.clone();
        machine.state(&active, asked).observe(asked, unsealed, true, 0.0);
        machine
    }

    /// The same, if the home Region had been unreachable for `silent` before the first request: restarts don't reset
    /// this.
    #[must_use]
    pub fn with_home_silent(mut self, silent: Duration) -> Self {
        if self.home_is_cut().is_none() {
            self.silent_before = silent;
        }
        self
    }

    /// Whether the home Region is unreachable; `None`: no answer yet.
    pub fn home_is_cut(&self) -> Option<bool> {
        let home = self.regions.get(self.key.home())?;
        home.definite.as_ref().map(|_| home.cut())
    }

    /// Processes an event at `now` and decides. The returned probes count as started.
    pub fn on(&mut self, now: Duration, event: Event) -> Decision {
        if self.stop.is_none() {
            self.take(now, event);
            self.stop = self.find_stop(now);
        }
        if self.stop.is_none() {
            self.move_on();
            self.forget_reports();
        }
        self.decide(now)
    }

    /// The key that its decisions are about.
    pub fn key(&self) -> &WatchedKey {
        &self.key
    }

    /// Whether the running probe of `region` is for an earlier key, so that its result will be ignored.
    pub fn ignores_probe(&self, region: &Region) -> bool {
        self.regions.get(region).is_some_and(|state| state.stale)
    }

    /// All probed Regions, home Region first.
    pub fn regions(&self) -> Vec<(Region, RegionView)> {
        let mut views: Vec<_> = self
            .regions
            .iter()
            .map(|(region, state)| {
                (region.clone(), state.view(region == self.key.home(), *region == self.active))
            })
            .collect();
        let place = |region: &Region| self.key.regions.iter().position(|known| known == region);
        views.sort_by_key(|(region, _)| place(region).unwrap_or(usize::MAX));
        views
    }

    /// When the active Region is probed next.
    pub fn next_probe(&self) -> Option<Duration> {
        due(&self.policy, self.regions.get(&self.active)?, true)
    }

    /// When the member stops if the home Region stays unreachable.
    pub fn silent_stop(&self) -> Option<Duration> {
        let home = self.regions.get(self.key.home())?;
        let silent = home.cut() && home.no_verdicts == 0;
        let limit = self.policy.max_unreachable.filter(|_| silent)?;
        Some((home.answered + limit).saturating_sub(self.silent_before))
    }

    /// Whether the Region, the key or the role may be changed now; `to`: the requested Region.
    ///
    /// # Errors
    /// The reason if not.
    pub fn may_change(&self, to: Option<&Region>) -> Result<(), ChangeRefused> {
        if let Some(region) = self.pending().next() {
            return Err(ChangeRefused::DenialPending { region: region.clone() });
        }
        to.map_or(Ok(()), |region| self.key.check_region(region))
    }

    fn take(&mut self, now: Duration, event: Event) {
        match event {
            Event::Probed { mut seen, jitter } => {
                // Planted: a denial is treated as an outage.
                if planted!(FailoverOnDenied) && seen.verdict == Verdict::Denied {
                    seen.verdict = Verdict::Unreachable;
                }
                let region = seen.region.clone();
                let counts = self.counts(&region);
                if region == *self.key.home() && !seen.cut && seen.verdict != Verdict::NoVerdict {
                    self.silent_before = Duration::ZERO;
                }
                if let Some(state) = self.regions.get_mut(&region) {
                    if let Some((since, limit)) = state.refused_since.zip(self.policy.max_refused)
                        && seen.refusal.is_some()
                        && seen.asked.saturating_sub(since) >= limit
                    {
                        seen.verdict = Verdict::Denied;
                    }
                    state.observe(now, seen, counts, jitter);
                }
            }
            Event::Reported { by, region, confirmed } => {
                if self.counts(&region)
                    && let Some(state) = self.regions.get_mut(&region)
                {
                    state.hear(now, by, confirmed);
                }
            }
            Event::Tick => {}
            Event::Watch(key) => self.watch(now, key),
            Event::Choose(region) => self.choose(now, region),
        }
        self.leave_regions();
    }

    fn watch(&mut self, now: Duration, key: WatchedKey) {
        let counted: Vec<_> = [self.key.home().clone(), self.active.clone()].into();
        let same_key = key.cmk.is_same_key(&self.key.cmk);
        let new_home = key.home() != self.key.home();
        let newer = key.settings_version > self.key.settings_version;
        let new_standby = key.standby != self.key.standby;
        self.key = key;
        if newer {
            self.chosen = None;
            self.not_yet_used = false;
        }
        // The previous state belongs to another key or wrap, on which nothing depends.
        for (region, state) in &mut self.regions {
            if !same_key || (new_standby && region.is_standby() && !state.pending) {
                *state = state.of_another_key(now);
            }
        }
        if new_home || !same_key {
            self.silent_before = Duration::ZERO;
        }
        if new_home || !same_key || !self.key.places().contains(&self.active) {
            // Every member has just tested it, before the settings were accepted.
            self.active = self.chosen.clone().unwrap_or_else(|| self.key.home().clone());
        }
        self.enter_regions(now);
        for region in [self.key.home().clone(), self.active.clone()] {
            if !counted.contains(&region) {
                self.begins_to_count(now, &region);
            }
        }
    }

    fn choose(&mut self, now: Duration, region: Option<Region>) {
        self.chosen = region;
        self.not_yet_used = false;
        let before = self.active.clone();
        if self.pending().next().is_none() {
            self.active = self.wanted().clone();
        }
        self.enter_regions(now);
        let active = self.active.clone();
        // A Region that counted before keeps its denials.
        if active != before && active != *self.key.home() {
            self.begins_to_count(now, &active);
        }
    }

    /// Denials from before the Region became relevant are not counted.
    fn begins_to_count(&mut self, now: Duration, region: &Region) {
        let state = self.state(region, now);
        state.denied = 0;
        state.urgent = true;
    }

    fn enter_regions(&mut self, now: Duration) {
        let mut wanted = self.key.places();
        wanted.push(self.key.home().clone());
        wanted.push(self.active.clone());
        wanted.extend(self.chosen.clone());
        for region in wanted {
            self.state(&region, now);
        }
    }

    /// Removes Regions that are no longer configured, except those with a pending denial; a running probe must end
    /// first, or there could be two.
    fn leave_regions(&mut self) {
        let mut named = self.key.places();
        named.extend([self.key.home().clone(), self.active.clone()]);
        named.extend(self.chosen.clone());
        self.regions.retain(|region, state| named.contains(region) || state.pending || state.in_flight);
    }

    fn state(&mut self, region: &Region, now: Duration) -> &mut RegionState {
        self.regions.entry(region.clone()).or_insert_with(|| RegionState::new(now))
    }

    /// Whether the member depends on a Region.
    fn counts(&self, region: &Region) -> bool {
        region == self.key.home()
            || *region == self.active
            || self.regions.get(region).is_some_and(|state| state.pending)
    }

    /// The preferred Region.
    fn wanted(&self) -> &Region {
        self.chosen.as_ref().unwrap_or_else(|| self.key.home())
    }

    fn pending(&self) -> impl Iterator<Item = &Region> {
        self.regions.iter().filter(|(_, state)| state.pending).map(|(region, _)| region)
    }

    fn find_stop(&mut self, now: Duration) -> Option<Stop> {
        for (region, state) in self.regions.iter().filter(|(_, state)| state.pending) {
            if state.denied >= self.policy.confirmations {
                let code = state.definite.as_ref().map(|seen| seen.code.clone()).unwrap_or_default();
                return Some(Stop::Denied { region: region.clone(), code });
            }
            if let Some(by) = state.confirmed_by_report() {
                return Some(Stop::Reported { region: region.clone(), by });
            }
        }
        let limit = self.policy.max_unreachable?;
        let over = self.silent_stop().is_some_and(|at| at <= now);
        over.then(|| {
            let region = self.key.home().clone();
            // As a denial, it is stored for a restart.
            self.state(&region, now).pending = true;
            Stop::Silent { region, limit }
        })
    }

    /// Changes the active Region if necessary and allowed.
    fn move_on(&mut self) {
        if self.pending().next().is_some() {
            return;
        }
        if let Some(region) = self.failback().or_else(|| self.failover()) {
            self.active = region;
            self.not_yet_used &= self.active != *self.wanted();
        }
    }

    /// A peer's report applies only while the member depends on its Region. If it were kept, a later outage of a Region
    /// that the member has left would turn it into a denial.
    fn forget_reports(&mut self) {
        let home = self.key.home();
        for (region, state) in &mut self.regions {
            if region != home && *region != self.active && !state.pending {
                state.reported = None;
            }
        }
    }

    fn failback(&self) -> Option<Region> {
        if self.active.is_standby() {
            let works = |region: &Region| {
                self.regions.get(region).is_some_and(|state| state.gave_access(Duration::ZERO))
            };
            return self.candidates().into_iter().find(works);
        }
        let wanted = self.wanted();
        let state = self.regions.get(wanted).filter(|_| *wanted != self.active)?;
        let last = state.last.as_ref().filter(|seen| seen.verdict == Verdict::Accessible)?;
        let lasts = last.asked.saturating_sub(state.accessible_since?);
        (self.not_yet_used || lasts >= self.policy.failback_after).then(|| wanted.clone())
    }

    /// The first Region in order that grants access now, after all earlier ones were probed since the active one was
    /// lost.
    fn failover(&self) -> Option<Region> {
        self.lost()?;
        let since = self.regions.get(&self.active)?.lost_since?;
        for region in self.candidates() {
            let state = self.regions.get(&region)?;
            if !state.heard(since) {
                return None;
            }
            if state.gave_access(since) {
                return Some(region);
            }
        }
        None
    }

    /// Whether to leave the active Region: the start of the last probe that didn't reach it.
    fn lost(&self) -> Option<Duration> {
        let seen = self.regions.get(&self.active)?.definite.as_ref()?;
        let has_fallback = self.key.cmk.is_multi_region() || self.key.standby.is_some();
        let moves = has_fallback && self.pending().next().is_none();
        (moves && seen.verdict == Verdict::Unreachable).then_some(seen.asked)
    }

    /// The candidates after the active Region: first the preferred one, then those after the active one in the order of
    /// the settings, then the standby key.
    fn candidates(&self) -> Vec<Region> {
        let all = &self.key.regions;
        let at = all.iter().position(|region| *region == self.active).map_or(0, |at| at + 1);
        let mut order = vec![self.wanted().clone()];
        for region in all.iter().cycle().skip(at).take(all.len()) {
            if !order.contains(region) {
                order.push(region.clone());
            }
        }
        order.extend(self.key.standby.as_ref().map(|_| Region::standby()));
        order.retain(|region| *region != self.active);
        order
    }

    fn decide(&mut self, now: Duration) -> Decision {
        let alerts = self.alerts();
        let access_state = match &self.stop {
            Some(stop) => AccessState::ShutDown(stop.clone()),
            None if alerts.iter().any(|alert| alert.kind.degrades()) => AccessState::Degraded,
            None => AccessState::Serve,
        };
        let (probe, wake) = if self.stop.is_some() { (Vec::new(), None) } else { self.plan(now) };
        Decision {
            access_state,
            active: self.active.clone(),
            probe,
            wake,
            alerts,
            notify: self.regions.values().filter_map(|state| state.fact(self.policy.confirmations)).collect(),
            denied: self.pending().cloned().collect(),
        }
    }

    /// Which Regions to probe now, and when to continue.
    fn plan(&mut self, now: Duration) -> (Vec<Region>, Option<Duration>) {
        if let Some(since) = self.lost() {
            for region in self.candidates() {
                let state = self.state(&region, now);
                state.urgent |= state.asked.is_none_or(|asked| asked < since);
            }
        }
        let mut probe = Vec::new();
        let mut wake = self.silent_stop();
        let names: Vec<_> = self.regions.keys().cloned().collect();
        for region in names {
            let counts = self.counts(&region) || *self.wanted() == region;
            let policy = self.policy;
            let state = self.state(&region, now);
            let Some(at) = due(&policy, state, counts) else { continue };
            if at <= now {
                state.start(now);
                probe.push(region);
            } else {
                wake = Some(wake.map_or(at, |wake| wake.min(at)));
            }
        }
        (probe, wake)
    }

    fn alerts(&self) -> BTreeSet<Alert> {
        let mut alerts = BTreeSet::new();
        let mut add = |kind, region: &Region, code: &str, help| {
            alerts.insert(Alert { kind, region: region.clone(), code: code.to_owned(), help });
        };
        if let Some(stop) = &self.stop {
            let code = match stop {
                Stop::Denied { code, .. } => code,
                Stop::Reported { .. } | Stop::Silent { .. } => "",
            };
            add(AlertKind::Revoked, stop.region(), code, help::stop_help(stop));
        } else if self.silent_stop().is_some() {
            add(AlertKind::HomeSilent, self.key.home(), "", help::SILENT);
        }
        if self.active != *self.key.home() && self.chosen.as_ref() != Some(&self.active) {
            let home = self.regions.get(self.key.home()).and_then(|state| state.definite.as_ref());
            let (code, page) = home.map_or(("", ""), |seen| (seen.code.as_str(), seen.help));
            let page = if page.is_empty() { help_codes::UNREACHABLE } else { page };
            add(AlertKind::FailedOver, &self.active, code, page);
        }
        if let Some(chosen) = &self.chosen {
            add(AlertKind::Override, chosen, "", help::OVERRIDE);
        }
        let known = self.regions.values().any(|state| state.verdict() == Some(Verdict::Accessible));
        for (region, state) in &self.regions {
            let counts = self.counts(region);
            if let Some(seen) = &state.last {
                let for_long = counts && state.no_verdicts >= THROTTLED_FOR_LONG;
                if seen.clock_off || (state.no_verdicts > 0 && seen.help == help_codes::CLOCK) {
                    add(AlertKind::Clock, region, &seen.code, help_codes::CLOCK);
                } else if for_long && seen.code == "NotFoundException" {
                    // Unknown or missing: an operator who has just configured it should check.
                    add(AlertKind::KmsMisconfigured, region, &seen.code, help_codes::KEY_NOT_FOUND);
                } else if for_long {
                    add(AlertKind::KmsThrottled, region, &seen.code, help_codes::THROTTLED);
                }
            }
            if state.pending && self.stop.is_none() {
                let code = state.definite.as_ref().map_or("", |seen| seen.code.as_str());
                let page = if state.denied == 0 { help::REPORTED } else { help::PENDING };
                add(AlertKind::DenialPending, region, code, page);
            }
            let Some(seen) = &state.definite else { continue };
            match seen.verdict {
                Verdict::Accessible if seen.is_expired => {
                    add(
                        AlertKind::KmsMisconfigured,
                        region,
                        Cause::KeyExpired.code(),
                        Cause::KeyExpired.help_code(),
                    );
                }
                Verdict::Accessible if seen.describe_denied => {
                    add(
                        AlertKind::DescribeDenied,
                        region,
                        "AccessDeniedException",
                        help_codes::ACCESS_DENIED,
                    );
                }
                Verdict::Unreachable if *region == self.active => {
                    add(AlertKind::KmsUnreachable, region, &seen.code, seen.help);
                }
                // A member that can't reach it may also lack its wrap.
                Verdict::Unreachable if region.is_standby() => {
                    add(AlertKind::ReplicaUnusable, region, &seen.code, seen.help);
                }
                Verdict::Misconfigured if counts => {
                    add(AlertKind::of_misconfiguration(seen.help), region, seen.reason(), seen.help);
                }
                Verdict::Denied | Verdict::Misconfigured if !counts => {
                    let none = !region.is_standby() && says_no_replica(&seen.code, known);
                    let page = if none { help_codes::NO_REPLICA } else { seen.help };
                    add(AlertKind::ReplicaUnusable, region, &seen.code, page);
                }
                _ => {}
            }
        }
        alerts
    }
}
