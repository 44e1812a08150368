//! Shared by the directory faults: what a member has acknowledged, and the result of a start.

use std::time::Duration;

use anyhow::{Context, bail};
use bson::doc;
use coffer_client::UpdateOptions;
use coffer_proto::v1::{MemberState, RaftRole};
use tokio::time::Instant;

use super::super::ClusterUnderTest;
use super::super::calls::operator;

/// The exit status of a member whose peers remember later entries.
pub(super) const ROLLED_BACK: i32 = 78;

/// How long a start is observed: the member gets its key, opens its log and contacts its peers, within a second or two
/// on an idle machine.
const WATCHED: Duration = Duration::from_secs(12);

/// The timeout for a member's acknowledgement.
const ACKNOWLEDGED: Duration = Duration::from_secs(6);

/// Between two looks.
const PAUSE: Duration = Duration::from_millis(50);

/// How a start went.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// It exited with this status.
    Refused(i32),
    /// It was not ready, and was stopped; with what it waited for.
    Waits(String),
}

/// Writes until the peers of member `id` know that it has acknowledged log entries beyond `index`. Returns whether they
/// do.
pub(super) async fn acknowledged_beyond(
    field: &ClusterUnderTest,
    id: u64,
    index: u64,
) -> anyhow::Result<bool> {
    let client = operator(field)?;
    let collection = client.database("chaos_directories").collection("c");
    let options = UpdateOptions::upsert();
    let by = Instant::now() + ACKNOWLEDGED;
    // The leader sends its peers its last log index with each append, so what arrived later proves at least this.
    let mut sent_after = None;
    while Instant::now() < by {
        let filter = doc! { "_id": 1 };
        let update = doc! { "$inc": { "n": 1_i64 } };
        let _ = collection.update_one(&filter, &update, options.clone()).await;
        if let Ok(own) = field.cluster.member(id).status().await
            && own.role() == RaftRole::Leader
            && own.flushed_index > index
            && sent_after.is_none()
        {
            sent_after = Some(own.last_log_index);
        }
        for peer in field.cluster.members().iter().filter(|member| member.id() != id) {
            let Ok(status) = peer.status().await else { continue };
            let matched = status.progress.iter().find(|progress| progress.member_id == id);
            let heard =
                status.role() == RaftRole::Leader && matched.is_some_and(|it| it.matched_index > index);
            if heard || sent_after.is_some_and(|last| status.last_log_index > last) {
                return Ok(true);
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(false)
}

/// Starts a member with an outdated directory, and checks that it is rejected. It doesn't run afterwards.
///
/// # Errors
/// If it serves, or exits with another status than those in `allowed`.
pub(super) async fn start_refused(
    field: &mut ClusterUnderTest,
    id: u64,
    allowed: &[i32],
) -> anyhow::Result<Start> {
    field.cluster.member_mut(id).start()?;
    let by = Instant::now() + WATCHED;
    let mut waits = "it does not answer".to_owned();
    while Instant::now() < by {
        let member = field.cluster.member_mut(id);
        if !member.is_running() {
            member.expect_refusal();
            let status = member.take_exit().with_context(|| format!("member {id} has no process"))?;
            return match status.code().filter(|code| allowed.contains(code)) {
                Some(code) => Ok(Start::Refused(code)),
                None => bail!(
                    "member {id} exited with {status} for an outdated directory, instead of {allowed:?}; \
                     its log ends with:\n{}",
                    member.log_tail()
                ),
            };
        }
        if let Ok(status) = member.status().await {
            if status.state() == MemberState::Serving {
                bail!(
                    "member {id} started with a directory that lacks acknowledged entries; its log ends \
                     with:\n{}",
                    member.log_tail()
                );
            }
            waits = format!("{:?}: {}", status.state(), status.state_reason);
        }
        tokio::time::sleep(PAUSE).await;
    }
    let member = field.cluster.member_mut(id);
    member.expect_refusal();
    member.kill();
    Ok(Start::Waits(waits))
}
