//! Adds and removes members.
//!
//! Invariants:
//! - A change starts only if all members run: with one down, it could leave no majority.
//! - A member whose membership is unknown is removed before the run ends.

use std::time::Duration;

use anyhow::ensure;
use coffer_client::ErrorKind;
use coffer_proto::v1::MemberState;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use tokio::time::Instant;

use super::super::calls::{answered, operator};
use super::super::{ClusterUnderTest, Injection};

/// Timeout for a new member to answer, and for each step of its progress.
const ARRIVES: Duration = Duration::from_secs(12);

/// How long a new member may make progress. No other fault begins or ends meanwhile.
const CATCHES_UP: Duration = Duration::from_secs(75);

/// How long a removal is retried: several elections.
const LEAVES: Duration = Duration::from_secs(10);

/// Between two tries.
const PAUSE: Duration = Duration::from_millis(200);

/// Why no member can be added, removed, or stopped now.
pub(super) async fn unfit(field: &mut ClusterUnderTest) -> anyhow::Result<Option<String>> {
    retire_leavers(field).await?;
    Ok(if !field.is_whole() {
        Some("a member is down or in use by a fault".into())
    } else if !field.may_start() {
        Some("a starting member could not get its keys from KMS".into())
    } else {
        None
    })
}

/// A member that can be stopped without losing the majority, or the reason if there is none. `fault` reserves it.
pub(in super::super) async fn victim(
    field: &mut ClusterUnderTest,
    rng: &mut ChaCha8Rng,
    fault: &'static str,
) -> anyhow::Result<Result<u64, String>> {
    if let Some(why) = unfit(field).await? {
        return Ok(Err(why));
    }
    for member in field.cluster.members() {
        let serves = member.status().await.is_ok_and(|status| status.state() == MemberState::Serving);
        if !serves {
            return Ok(Err(format!("member {} is not serving", member.id())));
        }
    }
    let all = field.free();
    let victim = all[rng.random_range(0..all.len())];
    field.hold(victim, fault);
    Ok(Ok(victim))
}

/// Starts a member under a new id and adds it as a learner. If that fails, it has been or will be removed.
pub(super) async fn add_learner(
    field: &mut ClusterUnderTest,
    id: u64,
) -> anyhow::Result<Result<(), Injection>> {
    field.cluster.new_member(id)?.start()?;
    let by = Instant::now() + ARRIVES;
    while let Err(error) = field.cluster.member(id).status().await {
        let tails = || format!("the new member {id} does not answer\n{}", field.cluster.log_tails());
        ensure!(Instant::now() < by, "{error:#}: {}", tails());
        tokio::time::sleep(PAUSE).await;
    }
    let admin = operator(field)?.admin();
    let address = field.cluster.member(id).address().to_owned();
    let added = answered(admin.add_member(id, &address).await).map(drop);
    match added {
        Ok(()) => {}
        Err(Injection::Skipped(_)) => field.bury(id),
        Err(_) => field.remove_later(id),
    }
    Ok(added)
}

/// Starts a member under a new id and makes it a voter. If the result isn't [`Injection::Installed`], it has been or
/// will be removed.
pub(super) async fn bring_in(field: &mut ClusterUnderTest, id: u64) -> anyhow::Result<Injection> {
    if let Err(injection) = add_learner(field, id).await? {
        return Ok(injection);
    }
    let admin = operator(field)?.admin();
    let final_deadline = Instant::now() + CATCHES_UP;
    let mut deadline = Instant::now() + ARRIVES;
    let mut last_refusal = String::new();
    loop {
        let promoted = answered(admin.promote_member(id).await);
        // A refusal says how far the member has come.
        if let Err(Injection::Skipped(refusal)) = &promoted
            && *refusal != last_refusal
        {
            last_refusal.clone_from(refusal);
            deadline = final_deadline.min(Instant::now() + ARRIVES);
        }
        match promoted {
            Ok(_) => return Ok(Injection::Installed(format!("member {id} was added and promoted"))),
            Err(Injection::Skipped(_)) if Instant::now() < deadline => tokio::time::sleep(PAUSE).await,
            Err(Injection::Skipped(why) | Injection::Unknown(why) | Injection::Installed(why)) => {
                field.remove_later(id);
                return Ok(Injection::Unknown(format!(
                    "member {id} was added, but can't be promoted: {why}"
                )));
            }
        }
    }
}

/// Removes a member, and ends it. If that fails now, it is retried later. Returns whether it is removed.
pub(super) async fn retire(field: &mut ClusterUnderTest, id: u64) -> anyhow::Result<bool> {
    let admin = operator(field)?.admin();
    let by = Instant::now() + LEAVES;
    loop {
        let gone = match admin.remove_member(id).await {
            Ok(_) => true,
            // An earlier call without an answer may have removed it.
            Err(error) => error.kind() == ErrorKind::Refused && error.to_string().contains("has no member"),
        };
        if gone {
            field.bury(id);
            return Ok(true);
        }
        if Instant::now() > by {
            field.remove_later(id);
            return Ok(false);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Removes the members whose removal was postponed. Returns those that still can't be removed.
///
/// # Errors
/// If the driver rejects its options.
pub(in super::super) async fn retire_leavers(field: &mut ClusterUnderTest) -> anyhow::Result<Vec<u64>> {
    for id in field.leavers() {
        if !retire(field, id).await? {
            break;
        }
    }
    Ok(field.leavers())
}
