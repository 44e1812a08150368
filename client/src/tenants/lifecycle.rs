//! A tenant's life beyond its key: its limits, restores, exports and erasure.

use coffer_proto::message;
use coffer_proto::v1::tenant_lifecycle_client::TenantLifecycleClient;
use coffer_proto::v1::{
    AttestKeyPlaceRequest, DescribeTenantsRequest, EraseTenantRequest, MatchDatabasesRequest, NamedTenant,
    TenantRule,
};
pub use coffer_proto::v1::{
    Attestation, ChangeTenantRequest, DescribeTenantsResponse, ErasureReceipt, ExportPiece, KeyPlace,
    KeyPlaceKind, MemberCleanup, RestoreTenantRequest, TenantCleanup, TenantDetails, TenantErasure,
    TenantMemberUsage, TenantRestore, TenantUsage,
};
use coffer_proto::wire::MAX_CLIENT_MESSAGE_BYTES;
use tonic::Streaming;

use super::{OpeningKey, Tenants, opening_keys, summary};
use crate::credentials::Channel;
use crate::operation::Plan;
use crate::{Error, Result};

/// What a restore beside the present databases adds to their names, unless the caller chooses something else.
pub const RESTORED_SUFFIX: &str = "~restored";

/// An export that is under way. Dropping it ends the export.
#[derive(Debug)]
pub struct Export {
    pieces: Streaming<ExportPiece>,
    documents: u64,
}

fn service(channel: Channel) -> TenantLifecycleClient<Channel> {
    TenantLifecycleClient::new(channel).max_decoding_message_size(MAX_CLIENT_MESSAGE_BYTES)
}

fn named(name: &str) -> NamedTenant {
    message!(NamedTenant { name: name.to_owned() })
}

impl Tenants {
    /// Describes the tenant called `name`. An empty `name` selects all tenants, including removed and erased tenants.
    ///
    /// # Errors
    /// There is no leader, or no tenant of this name.
    pub async fn describe(&self, name: &str) -> Result<DescribeTenantsResponse> {
        self.describe_with_link(name, &[]).await
    }

    /// As [`Tenants::describe`], for the tenant that has or had this name, and whose link has this digest.
    ///
    /// # Errors
    /// As [`Tenants::describe`].
    pub async fn describe_with_link(&self, name: &str, digest: &[u8]) -> Result<DescribeTenantsResponse> {
        let send = |channel, request| async move { service(channel).describe_tenants(request).await };
        let request =
            message!(DescribeTenantsRequest { name: name.to_owned(), link_digest: digest.to_vec().into() });
        self.0.ask_leader(Plan::TRIAL, request, send).await
    }

    /// Only the rule and the key that verifies receipts.
    ///
    /// # Errors
    /// There is no leader.
    pub async fn policy(&self) -> Result<DescribeTenantsResponse> {
        let send = |channel, request| async move { service(channel).describe_tenants(request).await };
        self.0.ask_leader(Plan::TRIAL, message!(DescribeTenantsRequest { only_policy: true }), send).await
    }

    /// The databases that a tenant with these patterns would convert.
    ///
    /// # Errors
    /// A pattern is invalid.
    pub async fn match_databases(&self, patterns: &[String]) -> Result<Vec<String>> {
        let send = |channel, request| async move { service(channel).match_databases(request).await };
        let request = message!(MatchDatabasesRequest { database_patterns: patterns.to_vec() });
        Ok(self.0.ask_leader(Plan::TRIAL, request, send).await?.databases)
    }

    /// Changes a tenant's patterns, its quota, its suspension, or what its link may do.
    ///
    /// # Errors
    /// A pattern is invalid or taken, or the patterns no longer cover one of its databases.
    pub async fn change(&self, change: ChangeTenantRequest) -> Result<TenantDetails> {
        let send = |channel, request| async move { service(channel).change_tenant(request).await };
        self.0.ask_leader(Plan::ADMIN, change, send).await
    }

    /// Sets the rule, such as `t_{tenant}`, by which the first write to a database creates its tenant. An empty one ends that.
    ///
    /// # Errors
    /// The rule is invalid.
    pub async fn set_rule(&self, rule: &str) -> Result<String> {
        let send = |channel, request| async move { service(channel).set_tenant_rule(request).await };
        Ok(self.0.ask_leader(Plan::ADMIN, message!(TenantRule { rule: rule.to_owned() }), send).await?.rule)
    }

    /// Orders a restore of all databases of a tenant. [`Tenants::describe`] shows its progress.
    ///
    /// # Errors
    /// Backups are not set up, or the tenant can't be restored in its state.
    pub async fn restore(&self, order: RestoreTenantRequest) -> Result<TenantRestore> {
        let send = |channel, request| async move { service(channel).restore_tenant(request).await };
        self.0.ask_leader(Plan::ADMIN, order, send).await
    }

    /// Begins to read all databases of a tenant as of one moment, as an archive for `mongorestore --archive`.
    ///
    /// # Errors
    /// The tenant is locked or removed.
    pub async fn export(&self, name: &str) -> Result<Export> {
        // Without a time limit, which would hold for the whole stream.
        let begin =
            |channel, _| async move { Ok(service(channel).export_tenant(named(name)).await?.into_inner()) };
        Ok(Export { pieces: self.0.run(Plan::TRIAL, begin).await?, documents: 0 })
    }

    /// Refuses a tenant's requests from now on, and erases it after `wait_seconds`; by default after seven days.
    ///
    /// # Errors
    /// There is no tenant of this name.
    pub async fn erase(&self, name: &str, wait_seconds: Option<u64>) -> Result<TenantDetails> {
        let send = |channel, request| async move { service(channel).erase_tenant(request).await };
        self.0
            .ask_leader(
                Plan::ADMIN,
                message!(EraseTenantRequest { name: name.to_owned(), wait_seconds }),
                send,
            )
            .await
    }

    /// Cancels an erasure.
    ///
    /// # Errors
    /// Its waiting time is over.
    pub async fn cancel_erasure(&self, name: &str) -> Result<TenantDetails> {
        let send = |channel, request| async move { service(channel).cancel_erasure(request).await };
        self.0.ask_leader(Plan::ADMIN, named(name), send).await
    }

    /// The signed statement of what a tenant's erasure has destroyed so far.
    ///
    /// # Errors
    /// No erasure was ordered.
    pub async fn receipt(&self, name: &str) -> Result<ErasureReceipt> {
        let send = |channel, request| async move { service(channel).get_erasure_receipt(request).await };
        self.0.ask_leader(Plan::TRIAL, named(name), send).await
    }

    /// The members and the stores of backups that have held tenants' keys. With a `tenant`, only those that may have held its keys.
    ///
    /// # Errors
    /// There is no leader, or no tenant of this name.
    pub async fn places(&self, tenant: Option<&str>) -> Result<Vec<KeyPlace>> {
        let send = |channel, request| async move { service(channel).list_key_places(request).await };
        Ok(self.0.ask_leader(Plan::TRIAL, named(tenant.unwrap_or_default()), send).await?.places)
    }

    /// Records that the person `by` attests the destruction of a former place. Receipts show `by` and the `statement`.
    ///
    /// # Errors
    /// There is no such place, or the replica set still uses the place.
    pub async fn attest(&self, place_id: &str, by: &str, statement: &str) -> Result<KeyPlace> {
        let send = |channel, request| async move { service(channel).attest_key_place(request).await };
        let request = message!(AttestKeyPlaceRequest {
            place_id: place_id.to_owned(),
            by: by.to_owned(),
            statement: statement.to_owned()
        });
        self.0.ask_leader(Plan::ADMIN, request, send).await
    }

    /// Frees the names of a removed or erased tenant, and takes away all rights on them. It can no longer be restored then.
    ///
    /// # Errors
    /// The tenant is not completely removed.
    pub async fn release(&self, name: &str) -> Result<TenantDetails> {
        let send = |channel, request| async move { service(channel).release_tenant(request).await };
        self.0.ask_leader(Plan::ADMIN, named(name), send).await
    }
}

impl Export {
    /// The next piece; `None` once the archive is complete.
    ///
    /// # Errors
    /// [`Error::CursorBroken`]: the archive is incomplete.
    pub async fn next(&mut self) -> Result<Option<ExportPiece>> {
        let next = self.pieces.message().await;
        let piece = next.map_err(|status| Error::CursorBroken {
            delivered: self.documents,
            reason: status.message().to_owned(),
        })?;
        self.documents = piece.as_ref().map_or(self.documents, |piece| piece.documents);
        Ok(piece)
    }
}

/// Whether [`Tenants::list`] leaves out a tenant, because it was removed or erased.
pub fn is_former(details: &TenantDetails, now_ms: i64) -> bool {
    details.removed_ms != 0 && details.tenant.as_ref().is_none_or(|tenant| tenant.refused_until_ms <= now_ms)
}

/// Whether an erasure has left nothing on any member or in any backup.
pub fn is_erased(details: &TenantDetails) -> bool {
    details.erasure.is_some_and(|erasure| erasure.users_ms != 0) && cleanup_end_ms(details).is_some()
}

/// When the last former key of a tenant was destroyed; `None` while one may be left, or if it had none.
pub fn cleanup_end_ms(details: &TenantDetails) -> Option<i64> {
    let cleanup = details.cleanup.as_ref()?;
    let is_complete = cleanup.members_ms != 0
        && cleanup.backups_ms != 0
        && cleanup.members.iter().all(|member| member.done_ms != 0);
    is_complete.then(|| cleanup.members_ms.max(cleanup.backups_ms))
}

/// What a tenant's life adds to the state of its key, if anything.
pub fn phase(details: &TenantDetails) -> Option<&'static str> {
    match details.erasure {
        Some(erasure) if !erasure.has_begun() => Some("awaits its erasure"),
        Some(_) if is_erased(details) => Some("erased"),
        Some(_) => Some("being erased"),
        None if details.restore.as_ref().is_some_and(|restore| restore.finished_ms == 0) => {
            Some("being restored")
        }
        None => (details.is_suspended && details.removed_ms == 0).then_some("suspended"),
    }
}

/// As [`summary`], with its [`phase`].
pub fn detailed_summary(details: &TenantDetails) -> String {
    match (details.tenant.as_ref().filter(|tenant| !tenant.is_removed), phase(details)) {
        (Some(tenant), Some(phase)) => format!("{}, {phase}", summary(tenant)),
        (Some(tenant), None) => summary(tenant),
        (None, phase) => phase.unwrap_or("removed").to_owned(),
    }
}

/// As [`opening_keys`], and with regard to the former keys that were destroyed since.
pub fn remaining_keys(details: &TenantDetails) -> Vec<OpeningKey> {
    const COPIES: &str = "only copies of disks or backups that were made before";
    let Some(tenant) =
        details.tenant.as_ref().filter(|_| details.erasure.is_none_or(|erasure| !erasure.has_begun()))
    else {
        return Vec::new();
    };
    let mut keys = opening_keys(tenant);
    let end_ms = cleanup_end_ms(details);
    if details.cleanup.as_ref().is_some_and(|cleanup| cleanup.has_managed_key) {
        keys.retain(|one| one.key.is_some() || one.before_ms.is_none());
        let opens =
            if end_ms.is_some() { COPIES } else { "all its data, until its former managed key is destroyed" };
        keys.push(OpeningKey { key: None, opens, before_ms: end_ms });
    }
    for former in keys.iter_mut().filter(|one| one.before_ms.is_some() && end_ms.is_some()) {
        former.opens = COPIES;
        former.before_ms = end_ms;
    }
    keys
}

/// A tenant's operations and its processor time in microseconds, on all members since each one's start.
pub fn total_usage(details: &TenantDetails) -> (u64, u64) {
    let members = || details.usage.iter().flat_map(|usage| &usage.members);
    (members().map(|member| member.operations).sum(), members().map(|member| member.cpu_micros).sum())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tenants::Tenant;

    #[test]
    fn the_replica_sets_key_opens_all_until_the_last_copy_of_a_managed_key_is_gone() {
        let alone_opens = |done_ms, backups_ms| {
            let members = vec![message!(MemberCleanup { done_ms })];
            let cleanup =
                Some(message!(TenantCleanup { members, members_ms: 1, backups_ms, has_managed_key: true }));
            let tenant = Some(Tenant { key: "own".to_owned(), key_version: 2, ..Tenant::default() });
            remaining_keys(&message!(TenantDetails { tenant, cleanup }))
                .pop()
                .filter(|one| one.key.is_none())
                .unwrap()
                .opens
        };
        assert!(
            alone_opens(1, 0).starts_with("all its data") && alone_opens(0, 1).starts_with("all its data")
        );
        assert!(alone_opens(1, 1).starts_with("only copies"));
    }
}
