//! A tenant's key service, as this member logs in to it.

use std::sync::Arc;

use coffer_aws::SharedAws;
use coffer_key_services::TenantSigner;
use coffer_keyring::health::{Describe, ProbeOutcome};
use coffer_keyring::kms::{KeyName, Kms, KmsError, KmsErrorClass};
use coffer_keyring::{MemberId, TenantId, TenantKey, WrappedTenantKey};
use coffer_proto::MANAGED_KEY;
use coffer_proto::internal::v1::{SettingsRecord, TenantRecord};
use coffer_verdict::KeyStoreRule;
use tokio::runtime::Handle;

use crate::Keys;
use crate::cmk::{EncryptionSection, confine, services};

/// What wraps and unwraps one tenant's key.
pub(super) enum TenantService {
    /// The key is in the tenant's record, so nobody has to be asked.
    Managed,
    /// The client for the tenant's customer key.
    Customer { services: Arc<dyn Kms>, key: KeyName, key_store: KeyStoreRule },
}

impl TenantService {
    /// Sets up the client for a tenant's key, without sending requests. Endpoints, CAs and time limits come from the member's
    /// configuration, and roles and identities from the tenant's record.
    pub(super) fn new(keys: &Keys, tenant: &TenantRecord) -> Result<Self, KmsError> {
        Self::on_network(keys, tenant, keys.access.requires_private_network())
    }

    /// As [`Self::new`], but `is_private` decides whether public addresses are refused.
    pub(super) fn on_network(keys: &Keys, tenant: &TenantRecord, is_private: bool) -> Result<Self, KmsError> {
        Self::configured(
            EncryptionSection { require_private_network: is_private, ..keys.access.config().clone() },
            keys.member.identity().member_id,
            Some(keys.tenants.shared_aws(is_private)),
            keys.access.tenant_runtime(),
            keys.access.key_store(),
            tenant,
        )
    }

    fn configured(
        mut config: EncryptionSection,
        member: MemberId,
        aws: Option<&SharedAws>,
        runtime: Option<&Handle>,
        key_store: KeyStoreRule,
        tenant: &TenantRecord,
    ) -> Result<Self, KmsError> {
        if tenant.key == MANAGED_KEY {
            return Ok(Self::Managed);
        }
        let unusable = |why: String| KmsError::misconfigured("TenantMisconfigured", why);
        let key = KeyName::parse(&tenant.key).map_err(|error| unusable(error.to_string()))?;
        let login = tenant.login.clone().unwrap_or_default();
        (config.vault.role, config.vault.login_mount) = (login.vault_role, login.vault_login_mount);
        config.google.service_account = login.google_service_account;
        let identity = SettingsRecord {
            external_id: if login.aws_role_arn.is_empty() {
                String::new()
            } else {
                tenant.external_id.clone()
            },
            role_arn: login.aws_role_arn,
            azure_tenant_id: login.azure_tenant_id,
            ..SettingsRecord::default()
        };
        let services =
            services(&config, member, &identity, aws).map_err(|error| unusable(error.to_string()))?;
        let signer =
            signer(tenant).ok_or_else(|| unusable("its record has no key to log in with".to_owned()))?;
        Ok(Self::Customer {
            services: confine(Arc::new(services.of_tenant(signer)), runtime),
            key,
            key_store,
        })
    }

    /// Whether the client for the record `before` also serves the record `after`.
    pub(super) fn is_same_for(before: &TenantRecord, after: &TenantRecord) -> bool {
        before.key == after.key
            && before.login == after.login
            && before.external_id == after.external_id
            && before.login_seed == after.login_seed
    }

    /// Unwraps the key in a tenant's record.
    pub(super) async fn unwrap(&self, tenant: &TenantRecord) -> Result<TenantKey, KmsError> {
        let id = TenantId(tenant.id);
        match self {
            Self::Managed => TenantKey::from_managed(id, wrapped_key(tenant)),
            Self::Customer { services, key, .. } => {
                TenantKey::unwrap(id, services.as_ref(), key, &wrapped_key(tenant)).await
            }
        }
    }

    /// Probes the tenant's customer key, and returns the tenant's key too if the service has unwrapped it. Fails for a
    /// managed key, which has no service to probe.
    pub(super) async fn probe(
        &self,
        tenant: &TenantRecord,
        describe: Describe,
    ) -> Result<(ProbeOutcome, Option<TenantKey>), KmsError> {
        let Self::Customer { services, key, .. } = self else {
            return Err(KmsError::misconfigured("TenantMisconfigured", "the tenant has a managed key"));
        };
        Ok(TenantKey::probe(TenantId(tenant.id), services.as_ref(), key, &wrapped_key(tenant), describe)
            .await)
    }

    /// Refuses a new customer key in a custom or external key store, unless the configuration says what an unavailable
    /// store means. A key whose description can't be read is accepted, because its unavailable store counts as a denial.
    pub(super) async fn check_key_store(&self) -> Result<(), KmsError> {
        let Self::Customer { services, key, key_store: KeyStoreRule::Refuse } = self else { return Ok(()) };
        if key.as_arn().is_none() {
            return Ok(());
        }
        match services.describe(key.region(), key).await {
            Ok(description) if description.custom_key_store => Err(KmsError::misconfigured(
                "CustomKeyStore",
                "the key is in a custom or external key store: the replica set's operator must first set \
                 health.key_store_unavailable, which defines what an unavailable store means",
            )),
            Err(error) if error.class != KmsErrorClass::Denied => Err(error),
            _ => Ok(()),
        }
    }

    /// Puts the next version of the key `present` into a tenant's record, or a first version if the tenant has no key yet.
    pub(super) async fn wrap_next(
        &self,
        tenant: &mut TenantRecord,
        present: Option<TenantKey>,
        now_ms: i64,
    ) -> Result<(), KmsError> {
        if present.is_none() {
            self.check_key_store().await?;
        }
        let key = present.map_or_else(|| TenantKey::generate(TenantId(tenant.id)), TenantKey::rotated);
        let key = key.map_err(|error| KmsError::misconfigured("NoRandomness", error.to_string()))?;
        self.wrap(tenant, key).await?;
        tenant.key_created_ms = now_ms;
        Ok(())
    }

    /// Puts `key` into a tenant's record, under the newest version of the customer key.
    pub(super) async fn wrap(&self, tenant: &mut TenantRecord, key: TenantKey) -> Result<(), KmsError> {
        let wrapped = match self {
            Self::Managed => key.to_managed()?,
            Self::Customer { services, key: customer_key, .. } => {
                key.wrap(services.as_ref(), customer_key).await?
            }
        };
        tenant.wrapped_key = wrapped.newest.into();
        tenant.older_keys = wrapped.older.into();
        tenant.key_material_id = wrapped.key_material_id.unwrap_or_default();
        tenant.key_version = key.version();
        Ok(())
    }
}

/// Unwraps the key in a tenant's record, for a program that has a member's configuration but runs no member.
///
/// # Errors
/// The tenant's key service fails, or denies access.
pub async fn unwrap_key(
    config: &EncryptionSection,
    member: MemberId,
    tenant: &TenantRecord,
) -> Result<TenantKey, KmsError> {
    TenantService::configured(config.clone(), member, None, None, KeyStoreRule::default(), tenant)?
        .unwrap(tenant)
        .await
}

fn wrapped_key(tenant: &TenantRecord) -> WrappedTenantKey {
    WrappedTenantKey {
        newest: tenant.wrapped_key.to_vec(),
        older: tenant.older_keys.to_vec(),
        key_material_id: Some(tenant.key_material_id.clone()).filter(|id| !id.is_empty()),
    }
}

/// Returns the signer of a tenant's logins to its Vault.
pub(super) fn signer(tenant: &TenantRecord) -> Option<TenantSigner> {
    TenantSigner::new(TenantId(tenant.id), &tenant.login_seed)
}
