//! The signed statement of what an erasure has destroyed. `docs/tenant-lifecycle.md` describes its format.

use coffer_archive::time_text;
use coffer_backup::Backups;
use coffer_backup::ledger::{self, Ledger, is_in_use};
use coffer_keyring::TenantId;
use coffer_keys::tenants::{policy, store};
use coffer_proto::internal::v1::{CleanupRecord, ObstacleKind, PlaceRecord, SettledPlace, TenantRecord};
use coffer_proto::v1::{Attestation, ErasureReceipt, KeyPlaceKind, TenantErasure};
use coffer_proto::{MANAGED_KEY, message};
use coffer_replica::{Deadline, Refusal, ServiceError, Serving};
use coffer_storage::TenantRecords;
use coffer_tls::signature::SigningKey;
use serde_json::{Value, json};

use crate::cleanup::machine::{pending_places, reviewed};

/// The receipt's statements about data that no erasure destroys.
const NOT_COVERED: [&str; 6] = [
    "Copies of disks or of backups that were made outside this replica set, and other replica sets that were restored from its backups.",
    "Exports, and whatever applications have read.",
    "Databases that were dropped before they became the tenant's, in backups that no longer have that drop, and on members and in \
     stores that were given up before the tenant was created.",
    "The tenant's name and the names of its databases, users and customer keys, which stay in records, audit logs and backups.",
    "The customData of users that the erasure did not drop, of dropped users beyond the first 4,000, and in backups from before the \
     upgrade to release 0.4.0. That data stays in backups until they expire.",
    "The names of collections in privileges that were revoked before the tenant's removal, in those of roles beyond the first 500, \
     and in backups from before the upgrade to release 0.5.0. Those names stay in backups until they expire.",
];

/// The receipt's caveat for a tenant whose data may be older than the ledger.
const BEFORE_THE_LEDGER: &str = "Members, stores of backups and earlier replica sets that a release before 0.4.0 has given up without a \
     trace, such as a forgotten store. Whether there were any can't be known.";

/// The receipt's caveat about attested places. `coffer tenant verify-receipt` of release 0.3.0 doesn't print
/// the field `attested`, so without this line a reader would take those places for verified.
const ATTESTED: &str = "Coffer has not verified the places that this receipt lists as attested. An operator has attested their destruction.";

/// The receipt's caveat about a store whose settings could not be read. The id of the store's place follows.
const UNREADABLE_SETTINGS: &str = "Copies that a storage service keeps through soft delete or replication. Coffer has deleted the keys, but could \
     not read whether these settings are on for the store";

/// The receipt's reason for a pending part that has met no obstacle, and is just not done yet.
const NOT_YET: &str = "This step is not done yet.";

/// The parts of an erasure, grouped as the receipt lists them.
#[derive(Default)]
struct Parts {
    destroyed: Vec<Value>,
    attested: Vec<Value>,
    pending: Vec<Value>,
    /// The lines that the places add to `not_covered`.
    caveats: Vec<String>,
}

/// Signs the present state of a tenant's erasure.
///
/// # Errors
/// This member doesn't lead, or no erasure of this tenant was ordered.
pub async fn receipt(
    backups: &Backups,
    serving: &Serving,
    name: &str,
    deadline: &Deadline,
) -> Result<ErasureReceipt, ServiceError> {
    let (tenant, _) = store::find(serving, name, deadline).await?;
    let erasure = tenant
        .erasure
        .ok_or_else(|| Refusal::not_now("no erasure of this tenant was ordered, so there is no receipt"))?;
    policy::ensure_receipt_key(serving).await?;
    let key = SigningKey::new(&policy::read(serving)?.0.receipt_seed).ok_or(ServiceError::Internal)?;
    let ledger = ledger::read(backups, serving)?;
    let records = store::read(serving)?;
    let namesakes = records.ever_named(TenantRecords::original_name(&tenant.name)).map(|(other, _)| other);
    let unerased = namesakes.filter(|other| other.id != tenant.id && other.key_version > 0);
    let unerased = Vec::from_iter(unerased.map(|other| other.id));
    let statement = format!("{:#}", statement(&tenant, erasure, &unerased, &ledger, serving.now_ms()));
    Ok(message!(ErasureReceipt {
        signature: key.sign(statement.as_bytes()).into(),
        public_key: key.public_key(),
        statement
    }))
}

/// The statement about `tenant`. `unerased_namesakes` has the ids of other tenants with the same name, which may be the same customer.
pub(crate) fn statement(
    tenant: &TenantRecord,
    erasure: TenantErasure,
    unerased_namesakes: &[u64],
    ledger: &Ledger,
    now_ms: i64,
) -> Value {
    let mut parts = Parts::default();
    let is_erased = store::is_erased(tenant);
    let why_not_dropped = if erasure.has_begun() {
        NOT_YET.to_owned()
    } else {
        format!("The erasure can be cancelled until {}.", time_text(erasure.due_ms))
    };
    parts.add_step("The tenant's databases", if is_erased { tenant.removed_ms } else { 0 }, &why_not_dropped);
    parts.add_step("Its users and roles, and the rights of others on it", erasure.users_ms, NOT_YET);
    let mut erased = tenant.clone();
    if !is_erased || erased.cleanup.is_none() {
        // An earlier cleanup was about other keys, so every place is as pending as at the start of a new cleanup.
        store::begin_cleanup(&mut erased, false, now_ms);
    }
    parts.add_places(&reviewed(&erased, ledger, now_ms), ledger);

    let mut not_covered = NOT_COVERED.to_vec();
    not_covered.extend(
        (tenant.created_index == 0 || !tenant.converted_databases.is_empty()).then_some(BEFORE_THE_LEDGER),
    );
    let namesakes = Vec::from_iter(unerased_namesakes.iter().map(|id| {
        format!(
            "Another tenant of the same name, with the id {}. That tenant needs an erasure of its own.",
            TenantId(*id)
        )
    }));
    not_covered.extend(namesakes.iter().chain(&parts.caveats).map(String::as_str));
    not_covered.extend((!parts.attested.is_empty()).then_some(ATTESTED));
    let keys = tenant.former_keys.iter().map(|former| &former.key).chain([&tenant.key]);
    let patterns = [&tenant.databases[..], &tenant.released_databases].concat();
    json!({
        "kind": "coffer-erasure-receipt",
        "format": 1,
        "issued": time_text(now_ms),
        "replica_set": ledger.replica_set(),
        "tenant": TenantRecords::original_name(&tenant.name),
        "tenant_id": TenantId(tenant.id).to_string(),
        "database_patterns": patterns,
        "customer_keys": Vec::from_iter(keys.filter(|key| !key.is_empty() && *key != MANAGED_KEY)),
        "ordered": time_text(erasure.ordered_ms),
        "complete": parts.pending.is_empty(),
        "destroyed": parts.destroyed,
        "attested": parts.attested,
        "pending": parts.pending,
        "not_covered": not_covered,
    })
}

impl Parts {
    /// Adds a step of the erasure that doesn't belong to a place of the ledger. `done_ms` is 0 while the step
    /// is pending.
    fn add_step(&mut self, what: &str, done_ms: i64, why_pending: &str) {
        match done_ms {
            0 => self.pending.push(json!({ "what": what, "why": why_pending })),
            _ => self.destroyed.push(json!({ "what": what, "at": time_text(done_ms) })),
        }
    }

    /// Adds the places of the reviewed cleanup of `tenant`.
    fn add_places(&mut self, tenant: &TenantRecord, ledger: &Ledger) {
        let cleanup = tenant.cleanup.clone().unwrap_or_default();
        for SettledPlace { place_id, at_ms, is_attested, unreadable_settings, attestation } in
            &cleanup.settled
        {
            // The text about the settings is not shown to the tenant, because that text can name the operator's buckets.
            self.caveats.extend(
                (!unreadable_settings.is_empty()).then(|| format!("{UNREADABLE_SETTINGS} {place_id}.")),
            );
            // The place can be missing, because a full ledger evicts its oldest attested places.
            let place = ledger.place(place_id);
            let what = place.map_or_else(
                || "Its keys in a former place".to_owned(),
                |place| what(place, *is_attested, ledger),
            );
            let mut part = json!({ "what": what, "place": place_id, "at": time_text(*at_ms) });
            if *is_attested {
                let attestation =
                    attestation.clone().or_else(|| attestation_at(place?, *at_ms)).unwrap_or_default();
                part["by"] = attestation.by.into();
                part["statement"] = attestation.statement.into();
                self.attested.push(part);
            } else if place.is_none_or(|place| place.kind() != KeyPlaceKind::Unknown) {
                // Unknown places are settled without an attestation only if they never had the keys, so nothing was destroyed there.
                self.destroyed.push(part);
            }
        }
        for place in pending_places(tenant, ledger) {
            let why = why_pending(place, &cleanup);
            self.pending.push(json!({ "what": what(place, false, ledger), "place": place.id, "why": why }));
        }
    }
}

/// The attestation of `place` that was given at `at_ms`, or the one that has replaced it.
fn attestation_at(place: &PlaceRecord, at_ms: i64) -> Option<Attestation> {
    let attestations = [&place.lapsed_attestation, &place.attestation];
    attestations.into_iter().flatten().find(|attestation| attestation.at_ms >= at_ms).cloned()
}

/// Names a place for the tenant, who must not learn the operator's addresses or buckets.
fn what(place: &PlaceRecord, is_attested: bool, ledger: &Ledger) -> String {
    let member = format!("Its keys in the files and the log of member {}", place.member_id);
    let predecessor =
        ledger.is_of_predecessor(place).then(|| format!("the earlier replica set {}", place.replica_set));
    match (place.kind(), predecessor) {
        (KeyPlaceKind::Member, None) => member,
        (KeyPlaceKind::Member, Some(predecessor)) => format!("{member} of {predecessor}"),
        // An attestation is about the store's former backups, also if the store is in use again.
        (KeyPlaceKind::Store, None) if is_in_use(place) && !is_attested => {
            "Its keys in the backups of this replica set".to_owned()
        }
        (KeyPlaceKind::Store, None) => {
            "Its keys in the backups in a former store of this replica set".to_owned()
        }
        (KeyPlaceKind::Store, Some(predecessor)) => format!("Its keys in the backups of {predecessor}"),
        (KeyPlaceKind::Replica, predecessor) => format!(
            "Its keys in a replica to which a storage service has copied the backups of {}",
            predecessor.as_deref().unwrap_or("this replica set")
        ),
        _ => format!(
            "Its keys on any other members and in any other stores of the replica set {}",
            place.replica_set
        ),
    }
}

fn why_pending(place: &PlaceRecord, cleanup: &CleanupRecord) -> String {
    let obstacle = cleanup.obstacles.iter().find(|obstacle| obstacle.place_id == place.id);
    let why = match (place.kind(), obstacle) {
        (KeyPlaceKind::Store, Some(obstacle)) if obstacle.kind() == ObstacleKind::SoftDelete => {
            let until = time_text(obstacle.locked_until_ms);
            return format!(
                "The keys are deleted, but the storage service's soft delete can recover them until {until}."
            );
        }
        (KeyPlaceKind::Store, Some(obstacle)) if obstacle.kind() == ObstacleKind::Archived => {
            "Some backups are archived. Their operator must restore them from the archive storage class, or delete them."
        }
        (KeyPlaceKind::Replica, _) => {
            "Deletions don't reach the target of a replication. Its operator must delete the keys there, and attest that."
        }
        (KeyPlaceKind::Store, Some(obstacle)) if obstacle.locked_until_ms != 0 => {
            return format!("Some backups are locked until {}.", time_text(obstacle.locked_until_ms));
        }
        // Don't show the obstacle's own text to the tenant, because that text can name the operator's
        // machines.
        (KeyPlaceKind::Store, Some(_)) => "The backups could not all be changed yet.",
        (KeyPlaceKind::Store, None) => NOT_YET,
        (KeyPlaceKind::Member, _) if !is_in_use(place) => {
            "The member left the replica set before it was done. Its operator must wipe its disk, and attest that."
        }
        (KeyPlaceKind::Member, _) if cleanup.log_index == 0 => NOT_YET,
        (KeyPlaceKind::Member, _) => "The member is down, or has not finished.",
        _ => {
            "Coffer can't know whether the replica set had others before it was lost. Its operator must attest that none are left."
        }
    };
    why.to_owned()
}

#[cfg(test)]
mod tests {
    use coffer_backup::former_keys::Obstacle;

    use super::*;
    use crate::cleanup::tests::{erased, report_members, report_store, with_removed_member};

    fn checked_statement(tenant: &TenantRecord, ledger: &Ledger) -> Value {
        let statement = statement(tenant, tenant.erasure.unwrap(), &[], ledger, 2);
        assert_eq!(statement["complete"], statement["pending"] == json!([]));
        statement
    }

    #[test]
    fn a_removed_member_and_a_locked_backup_are_pending_and_the_operators_names_stay_hidden() {
        let ledger = with_removed_member(false);
        let mut tenant = erased(&ledger);
        report_members(&mut tenant, &ledger, &[(1, u64::MAX)]);
        report_store(
            &mut tenant,
            &ledger,
            Some(Obstacle { problem: "db7".to_owned(), locked_until_ms: 86_400_000, ..Obstacle::default() }),
        );
        let statement = checked_statement(&tenant, &ledger);
        assert!(statement["pending"][0]["why"].to_string().contains("wipe its disk"), "{statement}");
        assert!(
            statement["pending"][1]["why"].to_string().contains("locked until 1970-01-02"),
            "{statement}"
        );
        assert!(!statement.to_string().contains("db7") && !statement.to_string().contains("/backups"));
    }

    #[test]
    fn a_receipt_tells_attested_places_from_verified_ones() {
        let ledger = with_removed_member(true);
        let mut tenant = erased(&ledger);
        report_members(&mut tenant, &ledger, &[(1, u64::MAX)]);
        report_store(&mut tenant, &ledger, None);
        let statement = checked_statement(&tenant, &ledger);
        assert_eq!(statement["complete"], true);
        assert_eq!(
            [&statement["attested"][0]["place"], &statement["attested"][0]["by"]],
            ["a/member/2", "Operations"]
        );
        assert!(!statement["destroyed"].to_string().contains("member/2"), "{statement}");
        assert!(statement["not_covered"].as_array().unwrap().contains(&json!(ATTESTED)));
    }

    #[test]
    fn the_cleanup_after_an_earlier_change_of_the_key_is_no_part_of_the_erasure() {
        let ledger = with_removed_member(true);
        let mut tenant = TenantRecord { login_seed: vec![1].into(), ..erased(&ledger) };
        report_members(&mut tenant, &ledger, &[(1, u64::MAX)]);
        report_store(&mut tenant, &ledger, None);
        let pending = checked_statement(&tenant, &ledger)["pending"].to_string();
        assert!(["databases", "member 1", "backups"].iter().all(|part| pending.contains(part)), "{pending}");
    }
}
