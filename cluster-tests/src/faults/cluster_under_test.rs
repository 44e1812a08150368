//! The replica set as an object of faults.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::ensure;
use coffer_keyring::kms::KeyState;
use coffer_keyring::kms::local::LocalFault;

use super::tenant_data::unrepaired;
use super::tenants::is_of_a_tenant;
use crate::clocks::ClockEpoch;
use crate::cluster::Cluster;
use crate::damage::DamagedFile;
use crate::invariants::Revocation;
use crate::member::Member;
use crate::wait::wait_for;

/// The reservation for members that are to be removed.
const LEAVING: &str = "leaving";

/// The replica set under test, and its members that are out of service.
#[derive(Debug)]
pub struct ClusterUnderTest {
    /// The members, the keys and the processes.
    pub cluster: Cluster,
    /// Shows workloads when a wall clock is wrong.
    pub clocks: ClockEpoch,
    /// The revocations beside disk faults so far, with the members' reactions.
    pub revocations: Vec<Revocation>,
    /// Members reserved by a fault, by its name: no second fault affects them, except [`ClusterUnderTest::everybody`].
    held: Vec<(u64, &'static str)>,
    /// A fault of all members (all killed at once, a ring of partitions) reserves everything.
    everybody: Option<&'static str>,
    /// The highest member id so far: ids are not reused.
    last_id: u64,
    /// Members whose removal has been postponed.
    leavers: BTreeSet<u64>,
    /// The faults that changed the state and the quality of links.
    network: [Option<&'static str>; 2],
    /// The members listed in the configuration files.
    pub(super) rolled_out: Vec<String>,
    /// The file that a fault has damaged last.
    pub(super) damaged_file: Option<DamagedFile>,
}

/// The parts of the network that one fault at a time can change, so that faults don't undo each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NetworkPart {
    /// Whether bytes pass.
    Passage,
    /// Delay, loss, bandwidth.
    Quality,
}

impl ClusterUnderTest {
    /// Wraps a cluster that has no faults yet.
    pub fn new(cluster: Cluster) -> Self {
        let last_id = cluster.ids().into_iter().max().unwrap_or_default();
        Self {
            cluster,
            clocks: ClockEpoch::default(),
            revocations: Vec::new(),
            held: Vec::new(),
            everybody: None,
            last_id,
            leavers: BTreeSet::new(),
            network: [None; 2],
            rolled_out: Vec::new(),
            damaged_file: None,
        }
    }

    /// Running members without a reservation.
    pub fn free(&mut self) -> Vec<u64> {
        if self.everybody.is_some() {
            return Vec::new();
        }
        let held: BTreeSet<u64> = self.held.iter().map(|(id, _)| *id).collect();
        let members = self.cluster.members_mut().iter_mut();
        members
            .filter_map(|member| (!held.contains(&member.id()) && member.is_running()).then(|| member.id()))
            .collect()
    }

    /// How many of the free members can fail without losing the majority.
    pub fn expendable(&mut self) -> usize {
        let all = self.cluster.members().len();
        let down = all - self.free().len();
        (all.saturating_sub(1) / 2).saturating_sub(down)
    }

    /// The free members, if one of them can fail without losing the majority; otherwise none.
    pub fn may_fall(&mut self) -> Vec<u64> {
        if self.expendable() > 0 { self.free() } else { Vec::new() }
    }

    /// Reserves one part of the network for `fault`, unless another fault has it.
    pub fn hold_network(&mut self, part: NetworkPart, fault: &'static str) -> bool {
        let slot = &mut self.network[part as usize];
        let free = slot.is_none();
        if free {
            *slot = Some(fault);
        }
        free
    }

    /// Reserves a member for `fault`, unless another fault has it.
    pub fn hold(&mut self, id: u64, fault: &'static str) -> bool {
        if self.everybody.is_some() || self.held.iter().any(|(held, _)| *held == id) {
            return false;
        }
        self.held.push((id, fault));
        true
    }

    /// Reserves all members for `fault`, if none is reserved.
    pub fn hold_everybody(&mut self, fault: &'static str) -> bool {
        if self.everybody.is_some() || !self.held.is_empty() {
            return false;
        }
        self.everybody = Some(fault);
        true
    }

    /// Releases all reservations of `fault`.
    pub fn release(&mut self, fault: &'static str) {
        self.held.retain(|(_, holder)| *holder != fault);
        if self.everybody == Some(fault) {
            self.everybody = None;
        }
        for slot in self.network.iter_mut().filter(|slot| **slot == Some(fault)) {
            *slot = None;
        }
    }

    /// Whether a fault has reserved this member, or all.
    pub fn is_held(&self, id: u64) -> bool {
        self.everybody.is_some() || self.held.iter().any(|(held, _)| *held == id)
    }

    /// Whether nothing is held.
    pub fn is_quiet(&self) -> bool {
        self.held.is_empty() && self.everybody.is_none()
    }

    /// Whether a fault has reserved all members.
    pub fn holds_everybody(&self) -> bool {
        self.everybody.is_some()
    }

    /// Whether all members run.
    pub fn all_run(&mut self) -> bool {
        self.cluster.members_mut().iter_mut().all(crate::Member::is_running)
    }

    /// Whether all members run and none is reserved: then one can be taken out of service while a majority remains.
    pub fn is_whole(&mut self) -> bool {
        self.is_quiet() && self.all_run()
    }

    /// Whether this member belongs to the replica set, is not reserved by a fault, and has exited anyway.
    pub fn has_stopped(&mut self, id: u64) -> bool {
        self.cluster.ids().contains(&id) && !self.is_held(id) && !self.cluster.member_mut(id).is_running()
    }

    /// Whether a member that starts now can get its keys from a Region of KMS. Otherwise it correctly stays sealed, so
    /// faults that start members check this first.
    pub fn may_start(&self) -> bool {
        let admin = self.cluster.kms().admin();
        // An unencrypted replica set needs no KMS.
        let (Ok(mut keys), Ok(mut faults)) = (admin.list(), admin.faults()) else { return true };
        // A member starts without the keys of tenants.
        keys.retain(|key| !is_of_a_tenant(key.arn.region()));
        faults.retain(|region, _| !is_of_a_tenant(region));
        if self.cluster.key_server().is_some() && !faults.is_empty() {
            return false;
        }
        // Operations denied or throttled in one Region are not sent to another.
        let denied = keys.iter().any(|key| key.state != KeyState::Enabled);
        let silent = |fault: &LocalFault| {
            matches!(fault, LocalFault::Outage | LocalFault::BlackHole | LocalFault::Error)
        };
        let mute = faults.values().any(|fault| matches!(fault, LocalFault::Throttled | LocalFault::Denied));
        let regions: BTreeSet<_> = keys.iter().map(|key| key.arn.region()).collect();
        !denied && !mute && !regions.iter().all(|region| faults.get(*region).is_some_and(silent))
    }

    /// An id for a joining member: never used before, and distinguishable by the network.
    pub fn next_id(&mut self) -> u64 {
        loop {
            self.last_id += 1;
            let id = self.last_id;
            let network = self.cluster.network();
            let taken = |other: &Member| network.is_some_and(|network| network.same_place(id, other.id()));
            if !self.cluster.members().iter().any(taken) {
                return id;
            }
        }
    }

    /// Completes the removal of members that no majority could decide when faults were lifted. Call it after all faults
    /// are lifted.
    ///
    /// # Errors
    /// If a member still can't be removed.
    pub async fn settle(&mut self) -> anyhow::Result<()> {
        let left = super::membership::retire_leavers(self).await?;
        ensure!(
            left.is_empty(),
            "members {left:?} cannot be removed with all faults lifted\n{}",
            self.cluster.log_tails()
        );
        Ok(())
    }

    /// Waits until the members have replaced the file that a fault has damaged.
    ///
    /// # Errors
    /// After `deadline`.
    pub async fn await_repair(&mut self, deadline: Duration) -> anyhow::Result<()> {
        let repaired = async || unrepaired(self).map_or(Ok(()), |file| Err(format!("{file:?}")));
        wait_for("the repair of a damaged file", deadline, repaired).await
    }

    /// Schedules the removal of member `id` for when the replica set is healthy enough.
    pub(super) fn remove_later(&mut self, id: u64) {
        self.leavers.insert(id);
        self.held.retain(|(held, _)| *held != id);
        self.held.push((id, LEAVING));
    }

    /// Members still to be removed.
    pub(super) fn leavers(&self) -> Vec<u64> {
        self.leavers.iter().copied().collect()
    }

    /// Removes member `id`: ends its process, and no longer counts it.
    pub(super) fn bury(&mut self, id: u64) {
        self.leavers.remove(&id);
        self.held.retain(|(held, _)| *held != id);
        if self.cluster.ids().contains(&id) {
            self.cluster.member_mut(id).kill();
            self.cluster.forget(id);
        }
    }

    /// Stops the members and checks their logs; removes the directory only if they are clean and `remove` is true.
    ///
    /// # Errors
    /// If a log contains a panic or an ERROR line that `expected` doesn't include.
    pub fn end(self, expected: &[&str], remove: bool) -> anyhow::Result<()> {
        if remove {
            return self.cluster.finish_expecting(expected);
        }
        let mut cluster = self.cluster;
        for member in cluster.members_mut() {
            member.kill();
        }
        cluster.members().iter().try_for_each(|member| member.check_logs(expected))
    }
}
