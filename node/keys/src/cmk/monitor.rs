//! Monitors the customer key from the moment that it unsealed the member: the I/O for
//! [`coffer_keyring::verdict::Machine`], which decides.
//!
//! Invariants:
//! - Only the state machine decides to stop a member.
//! - Jitter only shortens pauses, so that it never delays the detection of a revocation.
//! - A pause is counted from the start of a probe, so that slow answers don't extend it.
//! - A denial is stored on disk before it has consequences.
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
use coffer_keyring::verdict::{Decision, Event, Machine, Observation, Policy, Stance};
use coffer_replica::{Concern, now_ms};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep_until};

use super::inbox::Told;
use super::observer::KeyEvent;
use super::standby::probe_standby;
use super::tell::Teller;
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
    teller: Teller,
    choice: Option<Region>,
    /// Regions to probe as soon as it is known how the master key is wrapped.
    owed: Vec<Region>,
}

impl Watch {
    fn new(keys: Arc<Keys>, unsealed: Unsealing, policy: Policy) -> Option<Self> {
        let key = keys.access.watched()?;
        let choice = keys.access.choice().map(|choice| choice.region);
        let machine = Machine::new(policy, key, unsealed.region, Duration::ZERO, choice.clone())
            .with_home_silent(keys.access.remembered_silence());
        Some(Self {
            teller: Teller::new(keys.clone(), policy.interval),
            keys,
            policy,
            machine,
            origin: unsealed.asked,
            probes: FuturesUnordered::new(),
            choice,
            owed: Vec::new(),
        })
    }

    async fn run(mut self) -> String {
        let key = self.keys.access.clone();
        let mut changes = key.changes();
        let mut events = VecDeque::from([Event::Tick]);
        let mut wake = None;
        loop {
            while let Some(event) = events.pop_front() {
                let decision = self.machine.on(self.origin.elapsed(), event);
                self.carry_out(&decision);
                if let Stance::ShutDown(stop) = &decision.stance {
                    let reason = stop.to_string();
                    key.event(&KeyEvent::Revoked { reason: reason.clone() });
                    self.teller.finish().await;
                    return reason;
                }
                wake = decision.wake;
            }
            tokio::select! {
                Some((outcome, asked)) = self.probes.next() => events.push_back(self.probed(&outcome, asked)),
                Told { by, region, confirmed } = key.inbox().next() => {
                    events.push_back(Event::Told { by, region, confirmed });
                }
                // The sender lives as long as the key that is held here.
                Ok(()) = changes.changed() => events.extend(self.changed(&key)),
                () = sleep(self.origin, wake) => events.push_back(Event::Tick),
            }
        }
    }

    /// Settings first: they may have ended an operator's choice.
    fn changed(&mut self, key: &KeyAccess) -> Vec<Event> {
        self.ask_owed();
        // The key may have moved to or from another service.
        show::warn_of_local(&self.keys, true);
        let mut events: Vec<_> = key.watched().map(Event::Watch).into_iter().collect();
        let choice = key.choice().map(|choice| choice.region);
        if choice != self.choice {
            self.choice.clone_from(&choice);
            events.push(Event::Choose(choice));
        }
        events
    }

    fn probed(&mut self, outcome: &ProbeOutcome, asked: Duration) -> Event {
        let seen = Observation::new(outcome, self.policy.key_store, asked);
        report::probed(&self.keys, outcome, &seen);
        if !outcome.region.is_standby() {
            self.note_description(outcome);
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
        let born = if outcome.stale_wrap == Some(true) { now_ms() } else { created };
        self.keys.set_kms_status(|status| status.birth.note(&status.cmk_arn, born));
    }

    fn carry_out(&mut self, decision: &Decision) {
        let key = &self.keys.access;
        key.remember_denials(&decision.denied);
        match (self.policy.max_unreachable, self.machine.home_is_cut()) {
            (None, _) | (_, Some(false)) => key.remember_silence(None),
            (Some(limit), Some(true)) => {
                // None while home is only throttled: what was noted stays.
                if let Some(at) = self.machine.silent_stop() {
                    let left = at.saturating_sub(self.origin.elapsed());
                    key.remember_silence(Some(limit.saturating_sub(left)));
                }
            }
            (Some(_), None) => {}
        }
        key.use_region(&decision.active);
        report::alerts(&self.keys, &decision.alerts);
        let concern = report::concern(decision);
        self.keys.member.concern(Concern::Key, concern);
        show::running(&self.keys, &self.machine, self.origin);
        self.teller.tell(&decision.tell);
        self.owed.extend(decision.probe.iter().cloned());
        self.ask_owed();
    }

    /// Sends the requested probes. The state machine waits for every answer, so none may be lost: it would never
    /// request another one.
    fn ask_owed(&mut self) {
        let keys = &self.keys;
        let Some(wrap) = keys.access.wrap() else { return };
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
    use super::*;

    #[test]
    fn jitter_only_shortens() {
        for _ in 0..1000 {
            assert!((0.0..=JITTER).contains(&jitter()));
        }
    }
}
