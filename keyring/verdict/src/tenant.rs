//! Decides from a member's probes whether it may keep a tenant's key. A tenant has one Region, and no failover.

use std::time::Duration;

use super::Policy;
use coffer_keyring::health::Verdict;
use coffer_keyring::planted;

/// What a member knows of a tenant's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TenantAccessState {
    /// It was granted, and no revocation is confirmed.
    Granted,
    /// It is denied.
    Revoked,
    /// The service has neither granted nor denied it since this member started.
    Unavailable,
}

/// The probes of one tenant's key on one member.
#[derive(Clone, Debug)]
pub struct TenantMachine {
    policy: Policy,
    access_state: TenantAccessState,
    /// Since the last grant.
    denials: u32,
    is_denied: bool,
    /// The next pause without the key.
    retry: Duration,
}

impl TenantMachine {
    /// For a member that has no key yet.
    pub fn new(policy: Policy) -> Self {
        Self {
            policy,
            access_state: TenantAccessState::Unavailable,
            denials: 0,
            is_denied: false,
            retry: policy.retry_min,
        }
    }

    /// Takes the verdict of a probe, and returns the time from its start to that of the next. `is_reported`: a peer had
    /// confirmed a denial when it began.
    pub fn probed(&mut self, verdict: Verdict, is_reported: bool) -> Duration {
        if verdict == Verdict::Accessible {
            *self = Self { access_state: TenantAccessState::Granted, ..Self::new(self.policy) };
            return self.policy.interval;
        }
        // Planted: an outage locks; a peer's word is ignored.
        self.is_denied = verdict == Verdict::Denied || planted!(TenantOutageLocks);
        let is_reported = is_reported && !planted!(TenantPeerIgnored);
        self.denials = self.denials.saturating_add(self.is_denied.into());
        let has_key = self.access_state == TenantAccessState::Granted;
        if is_reported || self.has_confirmed() || (self.is_denied && !has_key) {
            self.access_state = TenantAccessState::Revoked;
        }
        match self.access_state {
            TenantAccessState::Granted if self.denials == 0 => self.policy.interval,
            // Peers act on a confirmation, so it takes as long without the key as with it.
            _ if (1..self.policy.confirmations).contains(&self.denials) => self.policy.spacing(),
            _ => {
                // Half an interval at most, so that a key that is back is in use within one.
                let pause = self.retry.min(self.policy.interval / 2);
                self.retry = pause * 2;
                pause
            }
        }
    }

    /// Notes that the last probe has unwrapped the key, although another of its calls failed. That suffices for a member's
    /// first use of the key. It doesn't end a denial, which the failed call might have repeated.
    pub fn unwrapped(&mut self) {
        if self.access_state == TenantAccessState::Unavailable {
            self.access_state = TenantAccessState::Granted;
        }
    }

    /// What follows from the probes so far.
    pub fn access_state(&self) -> TenantAccessState {
        self.access_state
    }

    /// Whether its own probes confirm a denial that still holds. Only that is told to peers, so no rumour circles.
    pub fn has_confirmed(&self) -> bool {
        self.is_denied && self.denials >= self.policy.confirmations
    }
}

#[cfg(test)]
mod tests {
    use TenantAccessState::{Granted, Revoked, Unavailable};

    use super::*;

    /// `a`ccessible, `d`enied, `u`nreachable, `m`isconfigured, `t`hrottled; a capital after a peer's confirmation.
    fn after(probes: &str) -> (TenantMachine, Duration) {
        let mut machine = TenantMachine::new(Policy::default());
        let mut time = Duration::ZERO;
        for probe in probes.chars() {
            let verdict = match probe.to_ascii_lowercase() {
                'a' => Verdict::Accessible,
                'd' => Verdict::Denied,
                'u' => Verdict::Unreachable,
                'm' => Verdict::Misconfigured,
                _ => Verdict::NoVerdict,
            };
            time += machine.probed(verdict, probe.is_ascii_uppercase());
        }
        (machine, time)
    }

    #[test]
    fn only_a_confirmed_denial_takes_a_key_away() {
        for (probes, access_state, notifies) in [
            ("auuumtuuuu", Granted, false),
            ("add", Granted, false),
            ("addadd", Granted, false),
            ("addd", Revoked, true),
            ("adudtd", Revoked, true),
            ("adddu", Revoked, false),
            ("addda", Granted, false),
            ("aU", Revoked, false),
            ("aD", Revoked, false),
            ("aAu", Granted, false),
            ("uu", Unavailable, false),
            ("d", Revoked, false),
        ] {
            let (machine, _) = after(probes);
            assert_eq!(
                (machine.access_state(), machine.has_confirmed()),
                (access_state, notifies),
                "{probes}"
            );
        }
    }

    #[test]
    fn half_a_probe_opens_a_tenant_but_ends_no_revocation() {
        for (probes, access_state) in [("t", Granted), ("d", Revoked), ("adddu", Revoked), ("U", Revoked)] {
            let (mut machine, _) = after(probes);
            machine.unwrapped();
            assert_eq!(machine.access_state(), access_state, "{probes}");
        }
    }

    #[cfg(feature = "chaos")]
    #[test]
    fn planted_bugs_are_found() {
        use coffer_testkit::planted::{Bug, assert_found};
        for bug in [Bug::TenantOutageLocks, Bug::TenantPeerIgnored] {
            assert_found(bug, "only_a_confirmed_denial_takes_a_key_away");
        }
    }

    #[test]
    fn a_revocation_is_confirmed_in_45_seconds_and_a_return_is_seen_in_15() {
        assert_eq!(after("add").1, Duration::from_secs(45));
        let (mut revoked, _) = after(&format!("a{}", "d".repeat(100)));
        assert_eq!(revoked.probed(Verdict::Denied, false), Duration::from_secs(15));
    }
}
