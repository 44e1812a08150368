//! Builds the answer to `Admin/Status`: a member's identity and condition.

use std::time::Duration;

use coffer_commands::monitor::Usage;
use coffer_keys::Keys;
use coffer_keys::alerts::to_public;
use coffer_keys::cmk::{RegionStatus, since, until};
use coffer_keys::rotation::Rotator;
use coffer_proto::v1;
use coffer_proto::v1::MemberState;
use coffer_replica::Serving;
use coffer_replica::membership::members;
use coffer_storage::Features;

/// The member's status, which is available in every state of the member.
pub fn status(rotator: &Rotator, usage: Usage) -> v1::StatusResponse {
    let Usage { totals: mut usage, read_latencies, write_latencies, .. } = usage;
    let keys = &rotator.keys;
    let member = &keys.member;
    let condition = member.condition();
    let identity = member.identity();
    [usage.key_audit_lines, usage.access_audit_lines] = keys.audit.lines();
    [usage.kms_probes, usage.failed_kms_probes] = keys.probes();
    let mut status = v1::StatusResponse {
        cluster_id: identity.cluster_id.to_string(),
        member_id: identity.member_id.0,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        state: MemberState::from(condition.state).into(),
        state_reason: condition.reason,
        encryption: Some(encryption(keys)),
        settings_version: keys.access.settings().version,
        uptime_seconds: whole_seconds(member.uptime()),
        incarnation: member.incarnation(),
        warnings: member.warnings(),
        help_code: keys.help_code().map(|code| code.to_string()).unwrap_or_default(),
        alerts: keys.alerts.open().iter().map(to_public).collect(),
        notices: rotator.notices(),
        key_inventory: keys.inventory.get(),
        usage: Some(usage),
        read_latencies,
        write_latencies,
        ..v1::StatusResponse::default()
    };
    status.warnings.extend(super::jobs::warning(member));
    if let Some(log) = member.log() {
        status.flushed_index = log.flushed().map_or(0, |id| id.index);
        status.last_log_index = log.last_log_id().map_or(0, |id| id.index);
        status.committed_index = log.committed().map_or(0, |id| id.index);
        status.purged_index = log.purged().map_or(0, |id| id.index);
        status.log_bytes = log.bytes();
        status.term = log.vote().map_or(0, |vote| vote.leader_id.term);
        if let Some(membership) = log.known_membership() {
            status.members = members(membership.membership());
        }
    }
    match member.serving() {
        Ok(serving) => add_serving(&mut status, &serving),
        // The member has begun to stop since the state was read, and must not seem to serve with nothing applied.
        Err(now) if status.state() == MemberState::Serving => {
            (status.state, status.state_reason) = (MemberState::from(now.state).into(), now.reason);
        }
        Err(_) => {}
    }
    status
}

/// The status that every caller gets: enough to find the leader, and as much as `hello` says.
pub fn public_part(status: v1::StatusResponse) -> v1::StatusResponse {
    v1::StatusResponse {
        cluster_id: status.cluster_id,
        member_id: status.member_id,
        version: status.version,
        state: status.state,
        role: status.role,
        leader_id: status.leader_id,
        leader_address: status.leader_address,
        term: status.term,
        last_log_index: status.last_log_index,
        committed_index: status.committed_index,
        applied_index: status.applied_index,
        members: status.members,
        notices: vec![
            "keys, alerts and details are shown to operators, and to users with a role such as monitor"
                .to_owned(),
        ],
        ..v1::StatusResponse::default()
    }
}

fn whole_seconds(time: Duration) -> u64 {
    time.as_secs()
}

fn encryption(keys: &Keys) -> v1::EncryptionStatus {
    let kms = keys.kms_status();
    v1::EncryptionStatus {
        enabled: kms.enabled,
        last_probe_age_ms: kms.last_probe_age_ms(),
        verdict_age_ms: since(kms.verdict_since),
        next_probe_ms: until(kms.next_probe),
        shutdown_in_ms: until(kms.stops_at),
        key_material_ms: kms.birth.at_ms(),
        cmk_arn: kms.cmk_arn,
        region: kms.region,
        verdict: kms.verdict.to_owned(),
        last_error_code: kms.last_error_code,
        denied_in_a_row: kms.denied_in_a_row,
        provider: kms.provider.to_owned(),
        home_region: kms.home_region,
        failed_over: kms.failed_over,
        override_region: kms.override_region,
        help_code: kms.help_code.to_owned(),
        regions: kms.regions.into_iter().map(region).collect(),
        private_network: if kms.enabled && keys.access.private_network_active() {
            "active"
        } else {
            "inactive"
        }
        .to_owned(),
        role_arn: if kms.enabled { keys.access.settings().role_arn.clone() } else { String::new() },
    }
}

fn region(known: RegionStatus) -> v1::RegionStatus {
    v1::RegionStatus {
        last_probe_age_ms: since(known.last_probe),
        region: known.region,
        verdict: known.verdict.to_owned(),
        key_state: known.key_state,
        last_error_code: known.last_error_code,
        denied_in_a_row: known.denied_in_a_row,
        home: known.home,
        active: known.active,
    }
}

fn add_serving(status: &mut v1::StatusResponse, serving: &Serving) {
    let raft = serving.view();
    let leader = serving.confirmed_leader();
    // Raft still reports a leader without a majority as leader, until another is known. In effect this member waits to be elected.
    let has_lost_majority = raft.is_leader() && leader.id.is_none();
    status.role = if has_lost_majority { v1::RaftRole::Candidate } else { raft.role() }.into();
    status.term = raft.term();
    status.leader_id = leader.id.unwrap_or_default();
    status.leader_address = leader.address.unwrap_or_default();
    status.last_log_index = raft.last_index().unwrap_or(status.last_log_index);
    status.committed_index = raft.committed_index().unwrap_or(status.committed_index);
    serving.features().release().clone_into(&mut status.release_in_force);
    let held = serving.log.peer_memory().own_features();
    if held != Features::OWN {
        status.warnings.push(match serving.features() == Features::OWN {
            true => "the upgrade is finished: remove cluster.hold_release from this member's configuration"
                .to_owned(),
            false => format!(
                "this member holds release {} in force, until `coffer member finish-upgrade`",
                held.release()
            ),
        });
    }
    status.applied_index = serving.engine.databases().applied().map_or(0, |id| id.index);
    status.checkpoint_index = serving.engine.databases().checkpoint_index();
    status.members = members(raft.membership());
    let progress = |(member_id, matched): (u64, Option<u64>)| v1::MemberProgress {
        member_id,
        matched_index: matched.unwrap_or(0),
    };
    status.progress = raft.progress().map(progress).collect();
    let copies = serving.engine.copies().all().into_iter();
    status
        .notices
        .extend(copies.map(|(member, copy)| format!("copying the data to member {member}: {copy}")));
    if raft.is_leader() {
        let tags = serving.tags();
        status.notices.extend(tags.standbys(raft.membership()).into_iter().map(|(id, region)| {
            match serving.behind_seconds(id) {
                Some(seconds) => {
                    format!("a takeover by the standby {id} in {region} would lose {seconds} s of writes")
                }
                None => format!("the standby {id} in {region} has not answered this leader"),
            }
        }));
    }
    status.databases = u64::try_from(serving.engine.databases().count()).unwrap_or(u64::MAX);
    status.generation = serving.keyring.generation().0;
}
