//! All members start on empty directories, as when their volumes were not mounted, and found a second replica set.
//!
//! Invariant: clients never reach the second replica set. Its members listen on other addresses, which only the proxies
//! between the members know.

use std::fs;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use async_trait::async_trait;
use coffer_proto::v1::MemberState;
use coffer_testkit::ports::reserve_address;
use rand::seq::SliceRandom as _;
use rand_chacha::ChaCha8Rng;
use tokio::time::{Instant, sleep};

use super::super::{ClusterUnderTest, Fault, Injection};
use crate::cluster::Cluster;
use crate::member::Member;
use crate::wait::POLL;

const NAME: &str = "directory-lost-all";

/// The exit status of a member whose directory belongs to another replica set (docs/exit-status.md).
const FOREIGN_DIRECTORY: i32 = 76;

/// The timeout of each step. A step includes the start of a member, which is slow on a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// All members found a second replica set on empty directories, and then get their real directories back one after
/// another. The members of the second replica set must exit when they meet a real member. The real members must wait
/// for a majority of real members.
#[derive(Clone, Copy, Debug, Default)]
pub struct AllLost;

/// What a member gets back when the member returns to the real replica set.
struct SetAside {
    id: u64,
    address: String,
    directory: PathBuf,
}

#[async_trait]
impl Fault for AllLost {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "all members found a second replica set on empty directories; their real directories are restored \
         one after another"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::ZERO..=Duration::ZERO
    }

    fn runs_alone(&self) -> bool {
        true
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        let mut ids = field.cluster.ids();
        if field.cluster.network().is_none() || ids.len() < 2 {
            return Ok(Injection::Skipped("this replica set has no proxies between its members".to_owned()));
        }
        if !field.is_whole() || !field.may_start() || !field.hold_everybody(NAME) {
            return Ok(Injection::Skipped("a member is down or in use, or would stay sealed".to_owned()));
        }
        ids.shuffle(rng);
        let cluster = &mut field.cluster;
        cluster.kill_all()?;
        let mut originals = Vec::new();
        for id in &ids {
            originals.push(set_aside(cluster, *id)?);
        }
        cluster.start_all()?;
        cluster.members_mut().iter_mut().for_each(Member::mark_start_as_foreign);
        if !all_join_a_replica_set(cluster).await {
            cluster.kill_all()?;
            for original in originals {
                give_back(cluster, original)?;
            }
            return Ok(Injection::Unknown("the empty members founded no replica set in time".to_owned()));
        }

        for (returned, original) in originals.into_iter().enumerate() {
            let id = original.id;
            if returned == 0 {
                // No real member runs yet, so nothing makes this member exit.
                cluster.member_mut(id).kill();
            } else {
                expect_exit(cluster.member_mut(id)).await?;
            }
            if returned <= ids.len() / 2 {
                for real in &ids[..returned] {
                    expect_recovering(cluster.member_mut(*real)).await?;
                }
            }
            give_back(cluster, original)?;
            cluster.member_mut(id).start()?;
        }
        for member in cluster.members_mut() {
            ensure_running(member)?;
        }
        Ok(Injection::Installed(format!("members {ids:?} returned from a second replica set, in this order")))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        // A member that has exited on its real directory is not started again, so that the exit is reported.
        for member in field.cluster.members_mut() {
            if member.process_id().is_err() {
                member.start()?;
            }
        }
        field.release(NAME);
        Ok(())
    }

    fn expected_errors(&self) -> &'static [&'static str] {
        // The alert `other_founding`, which a real member raises when it meets the second replica set.
        &["CK0120"]
    }
}

/// Takes the directory of the stopped member `id` away, and moves the member to an address that no client knows.
fn set_aside(cluster: &mut Cluster, id: u64) -> anyhow::Result<SetAside> {
    let own = cluster.member(id).data_dir();
    let directory = own.with_file_name("data-aside");
    fs::rename(&own, &directory).with_context(|| format!("moving {} away", own.display()))?;
    let address = cluster.member(id).address().to_owned();
    move_member(cluster, id, reserve_address()?.to_string())?;
    Ok(SetAside { id, address, directory })
}

/// Gives a stopped member its real directory and its address back.
fn give_back(cluster: &mut Cluster, original: SetAside) -> anyhow::Result<()> {
    let own = cluster.member(original.id).data_dir();
    if own.exists() {
        fs::remove_dir_all(&own).with_context(|| format!("removing {}", own.display()))?;
    }
    fs::rename(&original.directory, &own).with_context(|| format!("restoring {}", own.display()))?;
    move_member(cluster, original.id, original.address)
}

/// Makes member `id` listen on `address`, and makes the proxies forward the connections of its peers there.
fn move_member(cluster: &mut Cluster, id: u64, address: String) -> anyhow::Result<()> {
    cluster.network().context("the network no longer exists")?.know(id, &address);
    cluster.member_mut(id).listen_on(address)
}

/// Waits until every member serves and has the first log entry, which names the leader's address. Returns whether that
/// happened in time.
async fn all_join_a_replica_set(cluster: &Cluster) -> bool {
    let deadline = Instant::now() + STEP_TIMEOUT;
    for member in cluster.members() {
        loop {
            if let Ok(status) = member.status().await
                && status.state() == MemberState::Serving
                && !status.leader_address.is_empty()
            {
                break;
            }
            if Instant::now() >= deadline {
                return false;
            }
            sleep(POLL).await;
        }
    }
    true
}

/// Waits until a member of the second replica set has exited, because a real member runs.
async fn expect_exit(member: &mut Member) -> anyhow::Result<()> {
    let exited = member.exited(STEP_TIMEOUT).await;
    let status = exited.context("a member of the second replica set goes on beside a real member")?;
    ensure!(
        status.code() == Some(FOREIGN_DIRECTORY),
        "member {} of the second replica set exited with {status} instead of {FOREIGN_DIRECTORY}; its log \
         ends with:\n{}",
        member.id(),
        member.log_tail()
    );
    Ok(())
}

/// Waits until a real member, which lacks a majority of real members, reports the state `recovering`.
async fn expect_recovering(member: &mut Member) -> anyhow::Result<()> {
    let deadline = Instant::now() + STEP_TIMEOUT;
    loop {
        ensure_running(member)?;
        let state = member.status().await.ok().map(|status| status.state());
        if state == Some(MemberState::Recovering) {
            return Ok(());
        }
        if state == Some(MemberState::Serving) || Instant::now() >= deadline {
            bail!(
                "member {} lacks a majority of real members, but its state is {state:?}; its log ends \
                 with:\n{}",
                member.id(),
                member.log_tail()
            );
        }
        sleep(POLL).await;
    }
}

fn ensure_running(member: &mut Member) -> anyhow::Result<()> {
    if let Some(status) = member.take_exit() {
        bail!(
            "member {} exited with {status} on its real directory; its log ends with:\n{}",
            member.id(),
            member.log_tail()
        );
    }
    Ok(())
}
