//! Monitors the customer key from the moment that it unsealed the member: the I/O for
//! [`coffer_verdict::Machine`], which decides.
//!
//! Invariants:
//! - Only the state machine decides to stop a member.
//! - Jitter only shortens pauses, so that it never delays the detection of a revocation.
//! - A pause is counted from the start of a probe, so that slow answers don't extend it.
//! - A denial is stored on disk before it has consequences.
//! - A decision is carried out for the key that the state machine has. Another one may already wrap the master key.
//!
//! With the default options, the longest time from a denial by KMS to the exit of the member is one minute (a change in
//! KMS itself takes seconds, sometimes minutes, to apply everywhere). The worst case is a denial directly after a
//! successful probe:
//!
//! ```text
//! 30 s  health.interval: the next probe starts, and is denied
//! 15 s  health.confirm: two more probes start, 7.5 s apart
//!  5 s  PROBE_LIMIT: the last of them answers
//!  5 s  stop.drain_timeout: leadership is transferred (at most 2 s of it), running calls continue
//!  5 s  stop.close_timeout: storage closes, the process ends
//! ```

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::WrapInfo;
use coffer_keyring::health::{ProbeOutcome, probe};
use coffer_keyring::kms::Region;
use coffer_replica::Concern;
use coffer_verdict::{AccessState, Decision, Event, Machine, Observation, Policy};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::sync::watch::Receiver;
use tokio::time::{Instant, sleep_until};

use super::inbox::Reported;
use super::notify::Notifier;
use super::observer::KeyEvent;
use super::standby::probe_standby;
use super::{KeyAccess, report, show};
use crate::Keys;

/// The largest fraction by which a pause is shortened: a tenth suffices to spread the members' probes.
const JITTER: f64 = 0.1;

/// The key of a member whose keys are in memory.
pub struct Unsealing {
    /// The Region that gave them back.
    pub region: Region,
    /// The time of the request.
    pub asked: Instant,
}

/// A probe that has ended: what it found, and when it was started.
type Probe = BoxFuture<'static, (ProbeOutcome, Duration)>;

/// Watches the key; ends when access to it is revoked, with the reason.
pub async fn watch(keys: Arc<Keys>, unsealed: Unsealing, policy: Policy) -> String {
    match Watch::new(keys, unsealed, policy) {
        Some(watch) => watch.run().await,
        // Without a key nothing can be revoked.
        None => std::future::pending().await,
    }
}

struct Watch {
    keys: Arc<Keys>,
    policy: Policy,
    machine: Machine,
    /// The start of the state machine's times.
    origin: Instant,
    probes: FuturesUnordered<Probe>,
    notifier: Notifier,
    choice: Option<Region>,
    /// By the state machine's key.
    wrap: Option<WrapInfo>,
    changes: Receiver<u64>,
    /// Regions to probe as soon as it is known how the master key is wrapped.
    owed: Vec<Region>,
}

impl Watch {
    fn new(keys: Arc<Keys>, unsealed: Unsealing, policy: Policy) -> Option<Self> {
        // First, so that no change is missed.
        let changes = keys.access.changes();
        let (key, wrap) = keys.access.watched_and_wrap()?;
        let choice = keys.access.choice().map(|choice| choice.region);
        let machine = Machine::new(policy, key, unsealed.region, Duration::ZERO, choice.clone())
            .with_home_silent(keys.access.remembered_silence());
        Some(Self {
            notifier: Notifier::new(keys.clone(), policy.interval),
            keys,
            policy,
            machine,
            origin: unsealed.asked,
            probes: FuturesUnordered::new(),
            choice,
            wrap,
            changes,
            owed: Vec::new(),
        })
    }

    async fn run(mut self) -> String {
        let key = self.keys.access.clone();
        let mut events = VecDeque::from([Event::Tick]);
        let mut wake = None;
        loop {
            while let Some(event) = events.pop_front() {
                let decision = self.decide(event);
                if let AccessState::ShutDown(stop) = &decision.access_state {
                    let reason = stop.to_string();
                    key.event(&KeyEvent::Revoked { reason: reason.clone() });
                    self.notifier.finish().await;
                    return reason;
                }
                wake = decision.wake;
            }
            tokio::select! {
                Some((outcome, asked)) = self.probes.next() => events.push_back(self.probed(&outcome, asked)),
                Reported { by, region, confirmed } = key.inbox().next() => {
                    events.push_back(Event::Reported { by, region, confirmed });
                }
                // The sender lives as long as the key that is held here.
                Ok(()) = self.changes.changed() => events.extend(self.changed(&key)),
                () = sleep(self.origin, wake) => events.push_back(Event::Tick),
            }
        }
    }

    fn decide(&mut self, event: Event) -> Decision {
        let decision = self.machine.on(self.origin.elapsed(), event);
        self.carry_out(&decision);
        decision
    }

    /// Settings first: they may have ended an operator's choice.
    fn changed(&mut self, key: &KeyAccess) -> Vec<Event> {
        // The key may have moved to or from another service.
        show::warn_of_local(&self.keys, true);
        let mut events = Vec::new();
        if let Some((watched, wrap)) = key.watched_and_wrap() {
            self.wrap = wrap;
            events.push(Event::Watch(watched));
        }
        let choice = key.choice().map(|choice| choice.region);
        if choice != self.choice {
            self.choice.clone_from(&choice);
            events.push(Event::Choose(choice));
        }
        events
    }

    fn probed(&mut self, outcome: &ProbeOutcome, asked: Duration) -> Event {
        let seen = Observation::new(outcome, self.policy.key_store, asked);
        if !self.machine.ignores_probe(&outcome.region) {
            report::probed(&self.keys, outcome, &seen);
            if !outcome.region.is_standby() {
                self.note_description(outcome);
            }
        }
        Event::Probed { seen, jitter: jitter() }
    }

    fn note_description(&self, outcome: &ProbeOutcome) {
        if let Some(replicas) = &outcome.multi_region {
            self.keys.access.found_replicas(replicas);
        }
        if let Some(stale) = outcome.stale_wrap {
            self.keys.set_kms_status(|status| status.stale_wrap = Some(stale));
        }
        let created = outcome.key_created.map_or(0, |created| created.unix().saturating_mul(1000));
        // New material is as good as a new key; DescribeKey does not say when it came.
        let born = if outcome.stale_wrap == Some(true) { self.keys.member.now_ms() } else { created };
        self.keys.set_kms_status(|status| status.birth.note(&status.cmk_arn, born));
    }

    fn carry_out(&mut self, decision: &Decision) {
        let key = &self.keys.access;
        let watched = self.machine.key();
        key.remember_denials(&watched.cmk, &decision.denied);
        match (self.policy.max_unreachable, self.machine.home_is_cut()) {
            (None, _) | (_, Some(false)) => key.remember_silence(watched, None),
            (Some(limit), Some(true)) => {
                // None while home is only throttled: what was noted stays.
                if let Some(at) = self.machine.silent_stop() {
                    let left = at.saturating_sub(self.origin.elapsed());
                    key.remember_silence(watched, Some(limit.saturating_sub(left)));
                }
            }
            (Some(_), None) => {}
        }
        key.use_region(&decision.active);
        report::alerts(&self.keys, &decision.alerts);
        let concern = report::concern(decision);
        self.keys.member.concern(Concern::Key, concern);
        show::running(&self.keys, &self.machine, self.origin);
        self.notifier.notify(watched, &decision.notify);
        self.owed.extend(decision.probe.iter().cloned());
        self.ask_owed();
    }

    /// Sends the requested probes. The state machine waits for every answer, so none may be lost: it would never
    /// request another one.
    fn ask_owed(&mut self) {
        let keys = &self.keys;
        let Some(wrap) = &self.wrap else { return };
        let asked = self.owed.drain(..).map(|region| ask(keys.clone(), wrap.clone(), region, self.origin));
        self.probes.extend(asked);
    }
}

fn ask(keys: Arc<Keys>, wrap: WrapInfo, region: Region, origin: Instant) -> Probe {
    let asked = origin.elapsed();
    if region.is_standby() {
        return Box::pin(async move { (probe_standby(keys, wrap).await, asked) });
    }
    Box::pin(async move { (probe(keys.access.kms().as_ref(), &wrap, &region).await, asked) })
}

async fn sleep(origin: Instant, wake: Option<Duration>) {
    match wake {
        Some(wake) => sleep_until(origin + wake).await,
        None => std::future::pending().await,
    }
}

/// By which part a pause is shortened this time.
fn jitter() -> f64 {
    // Without random numbers there is no jitter, so members may probe at the same time.
    JITTER * f64::from(getrandom::u32().unwrap_or(0)) / f64::from(u32::MAX)
}

#[cfg(test)]
mod tests {
    use coffer_keyring::doubles::TestCmk;
    use coffer_keyring::health::Verdict;
    use coffer_keyring::kms::{KeyName, KmsError, KmsErrorClass};
    use coffer_keyring::{ClusterId, MemberId};
    use coffer_replica::{Limits, Member, MemberIdentity};
    use parking_lot::Mutex;
    use tempfile::TempDir;

    use super::*;
    use crate::cmk::{EncryptionSection, KeyObserver};

    impl KeyObserver for Mutex<Vec<KeyEvent>> {
        fn event(&self, event: &KeyEvent) {
            self.lock().push(event.clone());
        }
    }

    /// A monitor that has not yet heard that a key of another Region wraps the master key, and that probes its old home.
    fn behind_a_move(dir: &TempDir) -> Watch {
        let TestCmk { admin, kms, arn, home, away } = TestCmk::in_dir(&dir.path().join("kms"));
        let cluster_id = ClusterId::parse("6b1f0c7e-5d3a-4c7e-9a55-0d5f3b7a2c11").unwrap();
        let member_id = MemberId(1);
        let wrap = |cmk: KeyName| WrapInfo::planned(&cmk, cmk.region(), &cluster_id, member_id);
        let access = KeyAccess::with(&EncryptionSection::default(), member_id, Arc::new(kms));
        access.open_files(dir.path(), Policy::default().key_store);
        access.rewrapped(wrap(arn));
        let moved = wrap(admin.create(&away, false).unwrap());
        let identity = MemberIdentity { cluster_id, member_id, address: "127.0.0.1:27101".to_owned() };
        let keys = Keys::new(Member::new(identity, Limits::default()), access.clone());
        let unsealed = Unsealing { region: home.clone(), asked: Instant::now() };
        let mut watch = Watch::new(keys, unsealed, Policy::default()).unwrap();
        access.rewrapped(moved);
        watch.decide(Event::Reported { by: 2, region: home, confirmed: false });
        watch
    }

    fn deny(watch: &mut Watch, region: &Region) -> Decision {
        let error = KmsError {
            class: KmsErrorClass::Denied,
            ..KmsError::misconfigured("DisabledException", "it is disabled")
        };
        let event = watch.probed(&ProbeOutcome::failed(region, error.into()), watch.origin.elapsed());
        watch.decide(event)
    }

    #[tokio::test]
    async fn a_new_key_is_not_probed_in_the_region_of_the_old_one() {
        let dir = TempDir::new().unwrap();
        let mut watch = behind_a_move(&dir);
        assert_eq!(watch.probes.next().await.unwrap().0.verdict, Verdict::Accessible);
        assert!(watch.changes.has_changed().unwrap());
    }

    #[tokio::test]
    async fn a_denial_of_the_old_key_is_not_stored_for_the_new_one() {
        let dir = TempDir::new().unwrap();
        let mut watch = behind_a_move(&dir);
        let home = watch.machine.key().home().clone();
        assert_eq!(deny(&mut watch, &home).denied, [home].into());
        assert!(watch.keys.access.remembered_denials().is_empty());
    }

    #[tokio::test]
    async fn a_late_answer_about_the_old_key_is_not_reported() {
        let dir = TempDir::new().unwrap();
        let mut watch = behind_a_move(&dir);
        let access = watch.keys.access.clone();
        let home = watch.machine.key().home().clone();
        for event in watch.changed(&access) {
            watch.decide(event);
        }
        let heard = Arc::new(Mutex::new(Vec::<KeyEvent>::new()));
        access.observe(heard.clone());
        assert_eq!(deny(&mut watch, &home).access_state, AccessState::Serve);
        assert_eq!(*heard.lock(), []);
        assert_eq!(deny(&mut watch, &access.home().unwrap()).denied.len(), 1);
        assert_eq!(heard.lock().len(), 1);
    }

    #[test]
    fn jitter_only_shortens() {
        for _ in 0..1000 {
            assert!((0.0..=JITTER).contains(&jitter()));
        }
    }
}
