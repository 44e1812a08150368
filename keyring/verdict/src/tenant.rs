//! Decides from a member's probes of a tenant's customer key whether the member may keep that tenant's key. Unlike the
//! replica set's key, a tenant's customer key has one Region and no failover.

use std::time::Duration;

use super::Policy;
use coffer_keyring::health::Verdict;
use coffer_keyring::planted;

/// Whether a member may use a tenant's key, according to the probes so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TenantAccessState {
    /// The key service has granted access, and no revocation has been confirmed since. An outage doesn't end this
    /// state.
    Granted,
    /// Access is revoked: this member or a peer has confirmed a denial, or the member was denied before it had the key.
    /// Only a successful probe ends this state.
    Revoked,
    /// The key service has neither granted nor denied access yet.
    Unavailable,
}

/// Tracks one member's probes of one tenant's customer key, and derives the access state and the time of the next
/// probe.
#[derive(Clone, Debug)]
pub struct TenantMachine {
    policy: Policy,
    access_state: TenantAccessState,
    /// The number of denials since the last successful probe.
    denials: u32,
    /// Whether the last probe was denied.
    is_denied: bool,
    /// The next pause between probes while the member lacks the key. It doubles after each use.
    retry: Duration,
}

impl TenantMachine {
    /// Creates the machine for a member that doesn't have the tenant's key yet.
    pub fn new(policy: Policy) -> Self {
        Self {
            policy,
            access_state: TenantAccessState::Unavailable,
            denials: 0,
            is_denied: false,
            retry: policy.retry_min,
        }
    }

    /// Records the verdict of a probe, and returns the time from the start of that probe to the start of the next.
    ///
    /// `is_reported` says whether a peer had confirmed a denial when the probe began. In that case any verdict other
    /// than `Accessible` revokes access at once.
    pub fn probed(&mut self, verdict: Verdict, is_reported: bool) -> Duration {
        if verdict == Verdict::Accessible {
            *self = Self { access_state: TenantAccessState::Granted, ..Self::new(self.policy) };
            return self.policy.interval;
        }
        // Planted: an outage counts as a denial and locks the tenant; a peer's confirmed denial is ignored.
        self.is_denied = verdict == Verdict::Denied || planted!(TenantOutageLocks);
        let is_reported = is_reported && !planted!(TenantPeerIgnored);
        self.denials = self.denials.saturating_add(self.is_denied.into());
        let has_key = self.access_state == TenantAccessState::Granted;
        // Confirmation keeps a spurious denial from locking a tenant that is in use. Without the key, one denial is
        // enough.
        if is_reported || self.has_confirmed() || (self.is_denied && !has_key) {
            self.access_state = TenantAccessState::Revoked;
        }
        match self.access_state {
            TenantAccessState::Granted if self.denials == 0 => self.policy.interval,
            // Peers act on this member's confirmation, so the denials are spaced as usual even if the member has no key
            // to lose.
            _ if (1..self.policy.confirmations).contains(&self.denials) => self.policy.spacing(),
            _ => {
                // Back off to at most half an interval, so that a restored key is in use again within one interval.
                let pause = self.retry.min(self.policy.interval / 2);
                self.retry = pause * 2;
                pause
            }
        }
    }

    /// Records that the last probe has unwrapped the tenant's key, even if another call of that probe failed. That is
    /// enough for the member's first use of the key. It doesn't end a revocation, because the failed call might have
    /// been denied again.
    pub fn unwrapped(&mut self) {
        if self.access_state == TenantAccessState::Unavailable {
            self.access_state = TenantAccessState::Granted;
        }
    }

    /// Returns whether the member may use the tenant's key, according to the probes so far.
    pub fn access_state(&self) -> TenantAccessState {
        self.access_state
    }

    /// Whether this member's own probes have confirmed a denial, and the last probe was still denied. Only such a
    /// denial is reported to peers. If members passed on each other's reports, an obsolete report could circulate
    /// forever.
    pub fn has_confirmed(&self) -> bool {
        self.is_denied && self.denials >= self.policy.confirmations
    }
}

#[cfg(test)]
mod tests {
    use TenantAccessState::{Granted, Revoked, Unavailable};

    use super::*;

    /// Runs one probe for each letter: `a`ccessible, `d`enied, `u`nreachable, `m`isconfigured or `t`hrottled. A capital
    /// letter means that a peer had confirmed a denial. Returns the machine and the sum of its pauses.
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
