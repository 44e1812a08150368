//! The replica set's side of the [monitor](crate::monitor): the wrap is that of this member's master key, and a confirmed
//! denial shuts the member down.
//!
//! Invariants:
//! - The monitor depends on nothing but the key service. The monitor has a runtime of its own, takes no lock that is held while a disk is
//!   in use, and waits only briefly for its state files and its peers.
//! - A confirmed denial cuts clients off and sets the time of the exit before anything is reported.
//! - A decision is carried out for the key that the state machine has. Another key may already wrap the master key.
//!
//! With the default options, the longest time from a denial by KMS to the exit of the member is one minute (a change in
//! KMS itself takes seconds, sometimes minutes, to apply everywhere). The worst case is a denial directly after a
//! successful probe:
//!
//! ```text
//! 30 s  health.interval: the next probe starts, and is denied
//! 15 s  health.confirm: two more probes start, 7.5 s apart
//!  5 s  PROBE_LIMIT: the last of them answers
//!  6 s  the member stops in order if it can; then its keys are wiped, and the process ends
//! ```

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::health::{ProbeOutcome, probe};
use coffer_keyring::kms::Region;
use coffer_keyring::{WrapInfo, planted};
use coffer_replica::Concern;
use coffer_verdict::{AccessState, Decision, Event, Machine, Observation, Policy};
use tokio::sync::Mutex;
use tokio::sync::watch::Receiver;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use super::inbox::Reported;
use super::notify::Notifier;
use super::observer::KeyEvent;
use super::standby::probe_standby;
use super::{report, show};
use crate::Keys;
use crate::monitor::{KeyUser, Monitor, Probe};

/// How long the monitor waits for a change of its state files. On a working disk, a denial is then stored before the status shows it.
const SAVE_LIMIT: Duration = Duration::from_millis(500);

/// Where and when KMS unwrapped this member's master key.
pub struct Unsealing {
    /// The Region that unwrapped the master key.
    pub region: Region,
    /// When the member sent the request.
    pub asked: Instant,
}

/// Monitors the replica set's key. Returns the reason when access to the key is revoked, at most a second after the confirmation.
///
/// `on_revocation` is called at the moment of the confirmation, and must not block.
pub async fn watch(
    keys: Arc<Keys>,
    unsealed: Unsealing,
    policy: Policy,
    on_revocation: impl FnOnce() + Send + 'static,
) -> String {
    // Without a key nothing can be revoked.
    let Some((mut user, machine)) = SetKeyUser::new(keys, unsealed.region, policy) else {
        return std::future::pending().await;
    };
    user.on_revocation = Some(Box::new(on_revocation));
    Monitor::new(&mut user, machine, policy, unsealed.asked).run().await
}

/// What concerns the monitor of the replica set's key, besides its probes.
pub(crate) enum Signal {
    /// A peer has reported a denial.
    Reported(Reported),
    /// The key settings, the wrap of the master key or the operator's override have changed.
    Changed,
}

/// This member as the user of the replica set's key.
pub(crate) struct SetKeyUser {
    keys: Arc<Keys>,
    policy: Policy,
    notifier: Notifier,
    /// The operator's override of the Region, as the state machine knows it.
    chosen_region: Option<Region>,
    /// The wrap of the master key under the state machine's key. `None` until that key wraps the master key.
    wrap: Option<WrapInfo>,
    changes: Receiver<u64>,
    /// Held while a stale wrap under the standby key is being replaced.
    standby_rewrap: Arc<Mutex<()>>,
    on_revocation: Option<Box<dyn FnOnce() + Send>>,
}

impl SetKeyUser {
    /// Returns the user and its state machine, for a member that has unsealed in the Region `unsealed_in`. Returns `None`
    /// if the member has no customer key.
    pub(crate) fn new(keys: Arc<Keys>, unsealed_in: Region, policy: Policy) -> Option<(Self, Machine)> {
        // Subscribe first, so that no change is missed.
        let changes = keys.access.changes();
        let (key, wrap) = keys.access.watched_and_wrap()?;
        let chosen_region = keys.access.choice().map(|choice| choice.region);
        let machine = Machine::new(policy, key, unsealed_in, Duration::ZERO, chosen_region.clone())
            .with_home_silent(keys.access.stored_home_outage());
        let notifier = Notifier::new(keys.clone(), policy.interval);
        let (standby_rewrap, on_revocation) = Default::default();
        Some((
            Self { keys, policy, notifier, chosen_region, wrap, changes, standby_rewrap, on_revocation },
            machine,
        ))
    }

    /// Reads the settings and the override after a change. The settings come first, because new settings can end an
    /// override.
    fn read_changes(&mut self) -> Vec<Event> {
        // The key may have moved to or from another service.
        show::warn_of_local(&self.keys, true);
        let mut events = Vec::new();
        if let Some((watched, wrap)) = self.keys.access.watched_and_wrap() {
            self.wrap = wrap;
            events.push(Event::Watch(watched));
        }
        let chosen_region = self.keys.access.choice().map(|choice| choice.region);
        if chosen_region != self.chosen_region {
            self.chosen_region.clone_from(&chosen_region);
            events.push(Event::Choose(chosen_region));
        }
        events
    }

    /// Keeps what DescribeKey has said about the key, for the member's status and for rotation.
    fn note_description(&self, outcome: &ProbeOutcome) {
        if let Some(replicas) = &outcome.multi_region {
            self.keys.access.set_replicas(replicas);
        }
        if let Some(stale) = outcome.stale_wrap {
            self.keys.set_kms_status(|status| status.stale_wrap = Some(stale));
        }
        let created = outcome.key_created.map_or(0, |created| created.unix().saturating_mul(1000));
        // New material is as good as a new key; DescribeKey does not say when the material came.
        let born = if outcome.stale_wrap == Some(true) { self.keys.member.now_ms() } else { created };
        self.keys.set_kms_status(|status| status.birth.note(&status.cmk_arn, born));
    }

    /// Records how long the home Region has been unreachable, so that a restart doesn't reset `health.max_unreachable`.
    fn remember_home_outage(&self, machine: &Machine, origin: Instant) {
        let access = &self.keys.access;
        match (self.policy.max_unreachable, machine.home_is_cut()) {
            (None, _) | (_, Some(false)) => access.remember_home_outage(machine.key(), None),
            (Some(limit), Some(true)) => {
                // There is no time to stop at while the home Region only throttles. The stored time then stays.
                if let Some(stops_at) = machine.silent_stop() {
                    let left = stops_at.saturating_sub(origin.elapsed());
                    access.remember_home_outage(machine.key(), Some(limit.saturating_sub(left)));
                }
            }
            (Some(_), None) => {}
        }
    }
}

impl KeyUser for SetKeyUser {
    /// A running member already has its master key, so probes return no key.
    type Key = !;
    type Signal = Signal;
    /// The reason for the shutdown.
    type End = String;

    fn probe(&mut self, region: &Region) -> Option<Probe<!>> {
        let wrap = self.wrap.clone()?;
        let keys = self.keys.clone();
        let region = region.clone();
        let standby_rewrap = self.standby_rewrap.clone();
        Some(Box::pin(async move {
            let outcome = match region.is_standby() {
                true => probe_standby(keys, wrap, standby_rewrap).await,
                false => probe(keys.access.kms().as_ref(), &wrap, &region).await,
            };
            (outcome, None)
        }))
    }

    fn note_probe(&mut self, outcome: &ProbeOutcome, seen: &Observation, _: Option<!>, _: Instant) {
        report::probed(&self.keys, outcome, seen);
        if !outcome.region.is_standby() {
            self.note_description(outcome);
        }
    }

    async fn next_signal(&mut self) -> Signal {
        tokio::select! {
            reported = self.keys.access.inbox().next() => Signal::Reported(reported),
            // The sender lives as long as `self.keys`.
            Ok(()) = self.changes.changed() => Signal::Changed,
        }
    }

    async fn handle(&mut self, signal: Signal, _: Instant) -> ControlFlow<String, Vec<Event>> {
        ControlFlow::Continue(match signal {
            Signal::Reported(Reported { by, region, confirmed }) => {
                vec![Event::Reported { by, region, confirmed }]
            }
            Signal::Changed => self.read_changes(),
        })
    }

    async fn carry_out(
        &mut self,
        machine: &Machine,
        decision: &Decision,
        origin: Instant,
    ) -> ControlFlow<String> {
        let revocation = match &decision.access_state {
            AccessState::ShutDown(stop) => Some(stop.to_string()),
            _ => None,
        };
        if let Some(reason) = &revocation {
            self.keys.member.note_revocation(reason.clone());
            self.on_revocation.take().into_iter().for_each(|act| act());
        }
        let access = &self.keys.access;
        access.remember_denials(&machine.key().cmk, &decision.denied);
        self.remember_home_outage(machine, origin);
        // Planted: the monitor writes its files itself.
        if planted!(MonitorWaitsForDisk) {
            access.save_state_files();
        }
        if access.has_unsaved_state() {
            let access = access.clone();
            // A save that takes longer goes on by itself, and includes the later changes.
            drop(timeout(SAVE_LIMIT, spawn_blocking(move || access.save_state_files())).await);
        }
        access.use_region(&decision.active);
        report::alerts(&self.keys, &decision.alerts);
        self.keys.member.concern(Concern::Key, report::concern(decision));
        show::running(&self.keys, machine, origin);
        self.notifier.notify(machine.key(), &decision.notify);
        let Some(reason) = revocation else { return ControlFlow::Continue(()) };
        access.event(&KeyEvent::Revoked { reason: reason.clone() });
        self.notifier.finish().await;
        ControlFlow::Break(reason)
    }
}
