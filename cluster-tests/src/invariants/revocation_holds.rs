//! A revocation takes effect on every member in the time that the configuration promises, whatever the member's disk does.
//!
//! All times count from the moment when the key service began to deny the key.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use coffer_keyring::kms::PROBE_LIMIT;

use crate::supervisor::REVOKED;

/// The exit status of a member whose storage has failed.
const STORAGE_FAILED: i32 = 74;

/// How long work may hold the key of a locked tenant before the member restarts itself (docs/help/CK0097.md).
const KEY_MAY_LINGER: Duration = Duration::from_secs(10);

/// How long a member may take from a confirmed denial to its exit (docs/kms-verdicts.md).
const STOP_LIMIT: Duration = Duration::from_secs(6);

/// How long the harness may take to see an exit, on a busy machine.
const EXIT_SEEN: Duration = Duration::from_secs(2);

/// How long the harness may take to see that a member has restarted itself, on a busy machine.
const RESTART_SEEN: Duration = Duration::from_secs(10);

/// The options of a member that bound its reaction to a revocation.
#[derive(Clone, Copy, Debug)]
pub struct RevocationTimes {
    /// `health.interval`
    pub interval: Duration,
    /// `health.confirm`
    pub confirm: Duration,
}

impl RevocationTimes {
    /// The time by which a member must have confirmed the denial.
    pub fn confirmed_by(&self) -> Duration {
        self.interval + self.confirm + PROBE_LIMIT
    }

    /// The time by which a member must have exited, or must be rid of the tenant's key.
    pub fn ended_by(&self, key: RevokedKey) -> Duration {
        match key {
            RevokedKey::OfReplicaSet => self.confirmed_by() + STOP_LIMIT + EXIT_SEEN,
            RevokedKey::OfTenant => self.confirmed_by() + KEY_MAY_LINGER + RESTART_SEEN,
        }
    }
}

/// Whose customer key was revoked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevokedKey {
    /// Members must exit.
    OfReplicaSet,
    /// Members must lock the tenant.
    OfTenant,
}

/// One revocation, and what the harness has seen of the members afterwards.
#[derive(Clone, Debug)]
pub struct Revocation {
    /// The name of the fault that has revoked the key.
    pub fault: &'static str,
    /// Whose key the fault has revoked.
    pub key: RevokedKey,
    /// One for each member.
    pub reactions: Vec<Reaction>,
}

/// How one member has reacted to a revocation.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reaction {
    /// The member's id.
    pub member: u64,
    /// Whether the member's disk was full, which may end the member before the revocation does.
    pub has_full_disk: bool,
    /// When the last read began that returned a document under the revoked key.
    pub last_document: Option<Duration>,
    /// When the member was first seen to have confirmed the denial.
    pub confirmed: Option<Duration>,
    /// When and how the member lost the key; `None` if the harness gave up waiting.
    pub end: Option<(Duration, KeyLoss)>,
}

/// How a member has lost a revoked key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyLoss {
    /// The process has ended with this status; `None` for a signal.
    Exit(Option<i32>),
    /// The member has locked the tenant, or has restarted itself.
    Lock,
}

/// Checks that each member has exited with 77 or locked the tenant in time, and has returned no document once its denial was confirmed.
/// Returns the number of checked reactions.
///
/// # Errors
/// Names the first member that has not.
pub fn revocation_holds(revocations: &[Revocation], times: &RevocationTimes) -> anyhow::Result<u64> {
    let mut checked = 0;
    for Revocation { fault, key, reactions } in revocations {
        for reaction in reactions {
            check(reaction, *key, times).with_context(|| format!("{fault}: member {}", reaction.member))?;
            checked += 1;
        }
    }
    Ok(checked)
}

fn check(reaction: &Reaction, key: RevokedKey, times: &RevocationTimes) -> anyhow::Result<()> {
    let due = times.ended_by(key);
    let Some((_, loss)) = reaction.end.filter(|(at, _)| *at <= due) else {
        bail!("still had the key {due:?} after the revocation");
    };
    match (key, loss) {
        (RevokedKey::OfReplicaSet, KeyLoss::Exit(Some(REVOKED))) | (RevokedKey::OfTenant, KeyLoss::Lock) => {}
        (_, KeyLoss::Exit(Some(STORAGE_FAILED))) if reaction.has_full_disk => {}
        _ => bail!("reacted with {loss:?}"),
    }
    let confirmed = reaction.confirmed.unwrap_or(Duration::MAX).min(times.confirmed_by());
    let last = reaction.last_document.unwrap_or_default();
    ensure!(
        last <= confirmed,
        "returned a document {last:.2?} after the revocation, although its denial was confirmed or due after {confirmed:.2?}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::REVOCATION_TIMES;

    #[test]
    fn late_ends_wrong_exits_and_late_documents_are_found() {
        use RevokedKey::{OfReplicaSet, OfTenant};
        let at = |seconds| Some(Duration::from_secs(seconds));
        let end = |seconds, loss| Some((Duration::from_secs(seconds), loss));
        let exit = |status| KeyLoss::Exit(Some(status));
        let good = Reaction {
            last_document: at(3),
            confirmed: at(4),
            end: end(17, exit(77)),
            ..Reaction::default()
        };
        for (key, reaction, complaint) in [
            (OfReplicaSet, good, None),
            (OfReplicaSet, Reaction { end: None, ..good }, Some("still had the key 17s after")),
            (OfReplicaSet, Reaction { end: end(18, exit(77)), ..good }, Some("still had the key")),
            (OfReplicaSet, Reaction { end: end(1, exit(74)), ..good }, Some("reacted with Exit(Some(74))")),
            (OfReplicaSet, Reaction { end: end(1, exit(74)), has_full_disk: true, ..good }, None),
            (OfReplicaSet, Reaction { last_document: at(5), ..good }, Some("returned a document 5.00s")),
            (
                OfReplicaSet,
                Reaction { last_document: at(10), confirmed: None, ..good },
                Some("due after 9.00s"),
            ),
            (OfTenant, Reaction { end: end(29, KeyLoss::Lock), ..good }, None),
            (OfTenant, Reaction { end: end(30, KeyLoss::Lock), ..good }, Some("still had the key")),
            (OfTenant, good, Some("reacted with Exit(Some(77))")),
        ] {
            let revocation = Revocation { fault: "fault", key, reactions: vec![reaction] };
            let verdict =
                revocation_holds(&[revocation], &REVOCATION_TIMES).map_err(|error| format!("{error:#}"));
            match complaint {
                None => assert_eq!(verdict, Ok(1)),
                Some(part) => assert!(verdict.as_ref().is_err_and(|text| text.contains(part)), "{verdict:?}"),
            }
        }
    }
}
