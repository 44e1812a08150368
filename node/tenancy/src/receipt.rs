//! The signed statement of what an erasure has destroyed. `docs/tenant-lifecycle.md` describes its format.

use coffer_archive::time_text;
use coffer_keyring::TenantId;
use coffer_keys::Keys;
use coffer_keys::tenants::{policy, store};
use coffer_proto::internal::v1::TenantRecord;
use coffer_proto::v1::{ErasureReceipt, TenantCleanup, TenantErasure};
use coffer_proto::{MANAGED_KEY, message};
use coffer_replica::{Deadline, Refusal, ServiceError, Serving};
use coffer_storage::TenantRecords;
use coffer_tls::signature::SigningKey;
use serde_json::{Value, json};

const NOT_COVERED: [&str; 4] = [
    "Copies of disks or of backups that were made outside this replica set, and other replica sets that were restored from its backups.",
    "Exports, and whatever applications have read.",
    "Databases that were dropped before they became the tenant's.",
    "The tenant's name and the names of its databases, users and customer keys, which stay in records, audit logs and backups.",
];

/// The parts of an erasure, each as done or pending.
#[derive(Default)]
struct Ledger {
    destroyed: Vec<Value>,
    pending: Vec<Value>,
}

/// Signs the present state of a tenant's erasure.
///
/// # Errors
/// This member doesn't lead, or no erasure of this tenant was ordered.
pub async fn receipt(
    keys: &Keys,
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
    let statement = format!(
        "{:#}",
        statement(keys.member.identity().cluster_id.as_str(), &tenant, erasure, serving.now_ms())
    );
    Ok(message!(ErasureReceipt {
        signature: key.sign(statement.as_bytes()).into(),
        public_key: key.public_key(),
        statement
    }))
}

fn statement(replica_set: &str, tenant: &TenantRecord, erasure: TenantErasure, now_ms: i64) -> Value {
    let mut ledger = Ledger::default();
    let is_erased = store::is_erased(tenant);
    let waiting = (erasure.begun_ms == 0)
        .then(|| format!("The erasure can be cancelled until {}.", time_text(erasure.due_ms)));
    ledger.add("The tenant's databases", if is_erased { tenant.removed_ms } else { 0 }, waiting.as_deref());
    ledger.add("Its users and roles, and the rights of others on it", erasure.users_ms, None);
    // An earlier cleanup was about other keys.
    ledger.add_keys(&store::progress(tenant).filter(|_| is_erased).cloned().unwrap_or_default());
    let keys = tenant.former_keys.iter().map(|former| &former.key).chain([&tenant.key]);
    let patterns = [&tenant.databases[..], &tenant.released_databases].concat();
    json!({
        "kind": "coffer-erasure-receipt",
        "format": 1,
        "issued": time_text(now_ms),
        "replica_set": replica_set,
        "tenant": TenantRecords::original_name(&tenant.name),
        "tenant_id": TenantId(tenant.id).to_string(),
        "database_patterns": patterns,
        "customer_keys": Vec::from_iter(keys.filter(|key| !key.is_empty() && *key != MANAGED_KEY)),
        "ordered": time_text(erasure.ordered_ms),
        "complete": ledger.pending.is_empty(),
        "destroyed": ledger.destroyed,
        "pending": ledger.pending,
        "not_covered": NOT_COVERED,
    })
}

impl Ledger {
    /// `done_ms` is 0 for a part that is pending.
    fn add(&mut self, what: &str, done_ms: i64, why_pending: Option<&str>) {
        match done_ms {
            0 => self
                .pending
                .push(json!({ "what": what, "why": why_pending.unwrap_or("This step is not done yet.") })),
            _ => self.destroyed.push(json!({ "what": what, "at": time_text(done_ms) })),
        }
    }

    fn add_keys(&mut self, cleanup: &TenantCleanup) {
        if cleanup.members.is_empty() {
            self.add("Its keys in the files and logs of the members", 0, None);
        }
        for member in &cleanup.members {
            let why = match member.was_removed {
                true => {
                    "The member left the replica set before it was done. Its operator must wipe its disk."
                }
                false => "The member is down, or has not finished.",
            };
            self.add(
                &format!("Its keys in the files and the log of member {}", member.member_id),
                member.done_ms,
                Some(why),
            );
        }
        let why = match (cleanup.locked_until_ms, cleanup.backups_problem.as_str()) {
            (0, "") => None,
            // The problem can name the operator's machines.
            (0, _) => Some("The backups could not all be changed yet.".to_owned()),
            (until_ms, _) => Some(format!("Some backups are locked until {}.", time_text(until_ms))),
        };
        self.add("Its keys in all backups of this replica set", cleanup.backups_ms, why.as_deref());
    }
}

#[cfg(test)]
mod tests {
    use coffer_proto::internal::v1::CleanupRecord;
    use coffer_proto::v1::MemberCleanup;

    use super::*;

    fn erased(member: MemberCleanup, backups_ms: i64) -> TenantRecord {
        let progress = Some(message!(TenantCleanup {
            members: vec![member],
            members_ms: 1,
            backups_ms,
            locked_until_ms: 86_400_000
        }));
        TenantRecord {
            removed_ms: 1,
            erasure: Some(message!(TenantErasure { begun_ms: 1, users_ms: 1 })),
            cleanup: Some(CleanupRecord { progress, ..CleanupRecord::default() }),
            ..TenantRecord::default()
        }
    }

    fn pending(tenant: &TenantRecord) -> String {
        let statement = statement("set", tenant, tenant.erasure.unwrap(), 2);
        assert_eq!(statement["complete"], statement["pending"] == json!([]));
        statement["pending"].to_string()
    }

    #[test]
    fn a_removed_member_and_a_locked_backup_are_pending() {
        let done = message!(MemberCleanup { done_ms: 1 });
        assert_eq!(pending(&erased(done, 1)), "[]");
        assert!(pending(&erased(done, 0)).contains("locked until 1970-01-02"));
        assert!(pending(&erased(message!(MemberCleanup { was_removed: true }), 1)).contains("wipe its disk"));
    }

    #[test]
    fn the_cleanup_after_an_earlier_change_of_the_key_is_no_part_of_the_erasure() {
        let with_keys =
            TenantRecord { login_seed: vec![1].into(), ..erased(message!(MemberCleanup { done_ms: 1 }), 1) };
        let pending = pending(&with_keys);
        assert!(["databases", "members", "backups"].iter().all(|part| pending.contains(part)), "{pending}");
    }
}
