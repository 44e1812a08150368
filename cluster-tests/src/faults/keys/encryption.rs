//! Encryption is disabled and enabled again.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::bail;
use async_trait::async_trait;
use coffer_proto::v1::MemberState;
use rand_chacha::ChaCha8Rng;
use tokio::time::Instant;

use super::super::calls::{answered, operator};
use super::super::{ClusterUnderTest, Fault, Injection};

/// How long enabling it may make no progress. All of it takes up to six copies of the data, which grows with the run.
const STALLED: Duration = Duration::from_secs(120);

/// Between two looks.
const PAUSE: Duration = Duration::from_millis(200);

/// Every member rebuilds its data unencrypted, and encrypted again when the fault is lifted.
#[derive(Clone, Copy, Debug)]
pub struct EncryptionOff {
    /// Whether to enable it again immediately, during the members' work.
    at_once: bool,
}

impl EncryptionOff {
    /// Both variants: one waits before it enables encryption again, the other doesn't.
    pub fn all() -> Vec<Self> {
        [false, true].map(|at_once| Self { at_once }).into()
    }
}

#[async_trait]
impl Fault for EncryptionOff {
    fn name(&self) -> &'static str {
        if self.at_once { "encryption-off-on" } else { "encryption-off" }
    }

    fn summary(&self) -> &'static str {
        if self.at_once {
            "encryption is turned off on all members, and immediately on again"
        } else {
            "encryption is turned off and on again on all members while they are serving"
        }
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        if self.at_once {
            Duration::ZERO..=Duration::from_secs(2)
        } else {
            Duration::from_secs(10)..=Duration::from_secs(20)
        }
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        _rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        if !field.is_whole() || !field.may_start() {
            return Ok(Injection::Skipped("a member is down or in use, or would stay sealed".into()));
        }
        // One member at a time is offline for it, so no other one may be.
        field.hold_everybody(self.name());
        let round = answered(operator(field)?.key_admin().set_encryption(false).await);
        Ok(match round {
            Ok(round) => Injection::Installed(format!("off, round {round}")),
            Err(injection) => {
                if let Injection::Skipped(_) = injection {
                    field.release(self.name());
                }
                injection
            }
        })
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        let keys = operator(field)?.key_admin();
        let mut by = Instant::now() + STALLED;
        let mut stages = BTreeSet::new();
        let mut asked = false;
        let mut last = String::new();
        while Instant::now() < by {
            if !asked {
                match keys.set_encryption(true).await {
                    Ok(_) => asked = true,
                    Err(error) => last = error.to_string(),
                }
            } else {
                match unsealed(field, &keys).await {
                    None => {
                        field.release(self.name());
                        return Ok(());
                    }
                    Some(why) => last = why,
                }
                if stages.insert(last.clone()) {
                    by = Instant::now() + STALLED;
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
        bail!(
            "no progress for {STALLED:?}, and encryption is not on everywhere: {last}\n{}",
            field.cluster.log_tails()
        )
    }
}

/// Why encryption is not enabled everywhere; `None` if it is.
async fn unsealed(field: &ClusterUnderTest, keys: &coffer_client::KeyAdmin) -> Option<String> {
    for member in field.cluster.members() {
        match (member.status().await, member.keys().await) {
            (Ok(status), _) if status.state() != MemberState::Serving => {
                return Some(format!("member {} is {:?}", member.id(), status.state()));
            }
            (Ok(_), Ok(keys)) if keys.encryption_enabled => {}
            (Ok(_), Ok(_)) => return Some(format!("member {} is not encrypted", member.id())),
            (Err(error), _) | (_, Err(error)) => return Some(format!("member {}: {error:#}", member.id())),
        }
    }
    // A member that has yet to start disabling it still reports it as enabled.
    match keys.key_work().await {
        Ok(work) => {
            let left = work.tasks.iter().find(|task| task.kind == "encryption" && !task.pending.is_empty());
            left.map(|task| format!("members {:?} have not finished", task.pending))
        }
        Err(error) => Some(error.to_string()),
    }
}
