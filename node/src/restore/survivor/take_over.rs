//! Makes a survivor the only member of its replica set. Only the log is changed, and only in ways that are valid for Raft.
//!
//! Invariant: the new founding is stored last, because any member that learns of that founding exits for good. So a failure, such as of a
//! damaged database, costs no healthy member.

use std::collections::{BTreeMap, BTreeSet};

use coffer_keyring::DatabaseId;
use coffer_keyring::audit::{AuditAction, AuditEvent};
use coffer_keys::rotation::read_settings;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{DropDatabase, DroppedState, PeerStamp, PutSystemRecord, RecordLogId};
use coffer_replica::system_records::{Expect, with_condition};
use coffer_replica::{recovered_founding, undated_command};
use coffer_storage::raft::{Entry, LogId, Membership, Node, Payload, Proposal, wire};
use coffer_storage::{Amendments, Engine, Features, SystemKind};
use coffer_tenancy::reopen_cleanup;
use prost::Message;

use super::directory::Directory;
use super::given_up::GivenUp;
use crate::boot::BootError;
use crate::config::Config;
use crate::restore::RestoreError;

/// How far the term rises. MongoDB's drivers trust the primary with the highest term, which lost members that hold elections among themselves
/// must never reach.
const TERM_LEAP: u64 = 1_000_000;

/// What the operator must know of a completed [`take_over`].
pub(super) struct TakeOver {
    pub(super) lost_members: Vec<u64>,
    /// The number of tenants for which the survivor repeats work that the log calls done.
    pub(super) reopened_tenants: usize,
    /// The customer key in the replica set's settings; empty if there is none.
    pub(super) cmk_arn: String,
}

/// Commits the survivor's whole log up to the entry `last`, followed by a membership without the other members, and by the records of the tenants whose work the
/// survivor must repeat. `first_unfinished_cleanup` is the log index of the first cleanup that the survivor has not carried out. Blocks.
///
/// Entries that the survivor doesn't know to be committed stay too, because the lost leader may have acknowledged them.
pub(super) fn take_over(
    config: &Config,
    survivor: &Directory,
    last: LogId,
    first_unfinished_cleanup: u64,
    given_up: Option<&GivenUp>,
) -> Result<TakeOver, RestoreError> {
    let log = &survivor.log;
    let lost = note_lost_members(survivor)?;
    let term = log.vote().map_or(0, |vote| vote.leader_id.term).max(*last.leader_id) + TERM_LEAP;
    let mut index = last.index;
    let mut append = |payload: Payload| {
        index += 1;
        log.append_committed(Entry { log_id: wire::log_id_from_pb(&RecordLogId { term, index }), payload })
    };

    let own_id = survivor.member_id();
    let nodes = BTreeMap::from([(own_id, Node::new(config.advertised_address()))]);
    let membership = Membership::new(vec![BTreeSet::from([own_id])], nodes)
        .map_err(|error| BootError::Internal(error.to_string()))?;
    append(Payload::Membership(membership))?;
    log.close()?;
    // The next start asks the members of the last applied membership for the rollback check, so the new one must be applied now.
    let (actions, reopened_tenants, cmk_arn) = survivor.with_databases(|engine| {
        let (mut amendments, erased) = match given_up {
            Some(given_up) => given_up.carry_over(engine, term)?,
            None => (Amendments::new(engine)?, BTreeSet::new()),
        };
        let replica_set = survivor.keys.member.identity().cluster_id.as_str();
        for (tenant, _) in amendments.tenants().all() {
            let mut tenant = tenant.clone();
            reopen_cleanup(&mut tenant, first_unfinished_cleanup, replica_set, own_id);
            amendments.put_tenant(tenant);
        }
        let tenants = amendments.changed_tenants(engine)?;
        let mut actions = Vec::from_iter(erased.into_iter().filter_map(|id| drop_action(engine, id)));
        let policies = amendments.policy_records().iter();
        actions.extend(policies.map(|(id, value)| put_action(SystemKind::TenantPolicy, id, value.clone())));
        actions.extend(
            tenants.iter().map(|tenant| put_action(SystemKind::Tenant, &tenant.name, tenant.encode_to_vec())),
        );
        Ok((actions, tenants.len(), read_settings(engine)?.unwrap_or_default().cmk_arn))
    })?;
    // The next start applies these entries before the member serves. Every supported release can apply them.
    for action in actions {
        append(Payload::Normal(Proposal::new(&undated_command(action, Features::PREVIOUS))))?;
    }

    let lost_members = Vec::from_iter(lost.keys().copied());
    log.save_founding(recovered_founding(log.founding()), lost)?;
    log.close()?;
    let recovered = AuditAction::Recovered { log_index: last.index, lost_members: lost_members.clone() };
    survivor.keys.audit.record(AuditEvent::new(recovered));
    Ok(TakeOver { lost_members, reopened_tenants, cmk_arn })
}

/// Stores the other members as lost, and returns their addresses by their ids. The founding stays as it is.
fn note_lost_members(survivor: &Directory) -> Result<BTreeMap<u64, String>, RestoreError> {
    let log = &survivor.log;
    let mut lost = log.lost_members();
    lost.extend(survivor.keys.member.peers());
    let mut former: BTreeSet<u64> = log.peer_keys().seen.iter().map(|seen| seen.member_id).collect();
    // The log can have memberships that were never applied here, such as those from the backups.
    for (index, nodes) in survivor.memberships()? {
        former.extend(nodes.keys());
        if log.known_membership().and_then(|known| *known.log_id()).is_none_or(|known| known.index < index) {
            lost.extend(nodes);
        }
    }
    lost.remove(&survivor.member_id());
    former.remove(&survivor.member_id());
    // A record of each former member keeps its id from being given to a new one.
    for id in former.iter().chain(lost.keys()) {
        log.peer_memory().note(*id, &PeerStamp { incarnation: 1, ..PeerStamp::default() });
    }
    log.save_founding(log.founding(), lost.clone())?;
    Ok(lost)
}

fn put_action(kind: SystemKind, id: &str, value: Vec<u8>) -> Action {
    let record = PutSystemRecord {
        kind: kind.number(),
        id: id.to_owned(),
        value: value.into(),
        ..with_condition(Expect::Anything)
    };
    Action::PutSystemRecord(record)
}

/// The action that drops a database without reading it; `None` if the database doesn't exist.
fn drop_action(engine: &Engine, id: DatabaseId) -> Option<Action> {
    let name = engine.databases().name(id)?;
    let state = Some(DroppedState::default());
    Some(Action::DropDatabase(DropDatabase { name, database_id: id.0, state, ..DropDatabase::default() }))
}
