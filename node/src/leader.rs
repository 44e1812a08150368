//! The background jobs of a leader, which start with its term and end with it.

use std::sync::Arc;

use coffer_backup::Backups;
use coffer_commands::maintenance;
use coffer_keys::rotation::{Rotator, coordinate};
use coffer_replica::addresses::follow_move;
use coffer_replica::{Serving, complete_joint_membership};

use crate::compare::compare;
use crate::config::Config;
use crate::lost_members;

/// Has the member's runner start the leader's jobs in each term in which this member leads.
pub(crate) fn lead(rotator: Arc<Rotator>, backups: Arc<Backups>, serving: Arc<Serving>, config: &Config) {
    let expiry_interval = config.storage.expiry_interval.0;
    let compare_interval = config.storage.compare_interval.0;
    let policy = config.health.policy();
    let moved_to = config.cluster.moved.then(|| config.cluster.addresses());
    let (member, raft) = (rotator.member.clone(), serving.raft.clone());
    member.runner().lead(&raft, move |jobs, term| {
        complete_joint_membership(jobs, &serving.raft);
        if let Some(addresses) = &moved_to {
            follow_move(jobs, &rotator.member, &serving, addresses.clone());
        }
        lost_members::publish(jobs, &serving);
        maintenance::lead(jobs, &backups.commands, &serving, term, expiry_interval);
        coffer_keys::tenants::lead(jobs, &rotator.keys, &serving, policy);
        coffer_tenancy::lead(jobs, &backups, &serving);
        compare(jobs, &rotator.keys, &serving, compare_interval);
        (coordinate(jobs, &rotator, &serving), coffer_backup::lead(jobs, &backups, &serving, term))
    });
}
