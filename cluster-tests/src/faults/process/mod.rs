//! Faults of the processes of members: killed, frozen, stopped.

mod kill;
mod kill_all;
mod kill_leader;
mod kill_majority;
mod pause;
mod rolling_restart;
mod stop_all;

pub use kill::ProcessKill;
pub use kill_all::ProcessKillAll;
pub use kill_leader::ProcessKillLeader;
pub use kill_majority::ProcessKillMajority;
pub use pause::ProcessPause;
pub use rolling_restart::ProcessRollingRestart;
pub use stop_all::ProcessStopAll;

use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;

use super::{ClusterUnderTest, Fault, Injection};

/// A fresh one of each.
pub fn process_faults() -> Vec<Box<dyn Fault>> {
    vec![
        Box::new(ProcessKill::default()),
        Box::new(ProcessKillAll::default()),
        Box::new(ProcessKillLeader::default()),
        Box::new(ProcessKillMajority::default()),
        Box::new(ProcessPause::long()),
        Box::new(ProcessPause::short()),
        Box::new(ProcessRollingRestart::default()),
        Box::new(ProcessStopAll::default()),
    ]
}

/// Reserves all members, if they may be restarted.
fn hold_all(field: &mut ClusterUnderTest, fault: &'static str) -> bool {
    field.may_start() && field.hold_everybody(fault)
}

/// Selects a member that may stop and be restarted, and reserves it.
fn hold_one(field: &mut ClusterUnderTest, rng: &mut ChaCha8Rng, fault: &'static str) -> Option<u64> {
    if !field.may_start() {
        return None;
    }
    let id = *field.may_fall().choose(rng)?;
    field.hold(id, fault).then_some(id)
}

/// The members whose processes run.
fn running(field: &mut ClusterUnderTest) -> Vec<u64> {
    let members = field.cluster.members_mut().iter_mut();
    members.filter_map(|member| member.is_running().then(|| member.id())).collect()
}

/// Restarts members that a fault stopped, unless they already run.
fn start(field: &mut ClusterUnderTest, ids: impl IntoIterator<Item = u64>) -> anyhow::Result<()> {
    for id in ids {
        let member = field.cluster.member_mut(id);
        if !member.is_running() {
            member.start()?;
        }
    }
    Ok(())
}

fn nobody() -> Injection {
    Injection::Skipped(
        "all other members must stay up, or could not get their keys after a restart".to_owned(),
    )
}

fn not_all() -> Injection {
    Injection::Skipped(
        "this fault needs all members, and some are in use or could not get their keys after a restart"
            .to_owned(),
    )
}

/// Whether a member stopped as requested. One that has just started may not handle the signal yet, and is killed by it:
/// it has acknowledged nothing by then.
fn stopped(status: std::process::ExitStatus) -> bool {
    use std::os::unix::process::ExitStatusExt as _;
    status.success() || status.signal() == Some(rustix::process::Signal::TERM.as_raw())
}
