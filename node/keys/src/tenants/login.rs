//! A tenant's key service, as this member logs in to it.

use coffer_key_services::{Services, TenantSigner};
use coffer_keyring::kms::{KeyName, KmsError};
use coffer_keyring::{TenantId, TenantKey, WrappedTenantKey};
use coffer_proto::internal::v1::{SettingsRecord, TenantRecord};
use coffer_replica::now_ms;

use crate::Keys;
use crate::cmk::services;

/// The client for one tenant's customer key.
pub(super) struct TenantService {
    services: Services,
    key: KeyName,
}

impl TenantService {
    /// Endpoints, CAs and time limits are the member's; roles and identities are the tenant's. Sends no requests.
    pub(super) fn new(keys: &Keys, tenant: &TenantRecord) -> Result<Self, KmsError> {
        let unusable = |why: String| KmsError::misconfigured("TenantMisconfigured", why);
        let key = KeyName::parse(&tenant.key).map_err(|error| unusable(error.to_string()))?;
        let (mut config, login) = (keys.access.config().clone(), tenant.login.clone().unwrap_or_default());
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
            services(&config, keys.member.identity().member_id, &identity, Some(&keys.tenants.aws))
                .map_err(|error| unusable(error.to_string()))?;
        let signer =
            signer(tenant).ok_or_else(|| unusable("its record has no key to log in with".to_owned()))?;
        Ok(Self { services: services.of_tenant(signer), key })
    }

    /// The key in a tenant's record.
    pub(super) async fn unwrap(&self, tenant: &TenantRecord) -> Result<TenantKey, KmsError> {
        let wrapped =
            WrappedTenantKey { newest: tenant.wrapped_key.to_vec(), older: tenant.older_keys.to_vec() };
        TenantKey::unwrap(TenantId(tenant.id), &self.services, &self.key, &wrapped).await
    }

    /// Puts the next version of `present`, or a first one, into a tenant's record.
    pub(super) async fn wrap_next(
        &self,
        tenant: &mut TenantRecord,
        present: Option<TenantKey>,
    ) -> Result<(), KmsError> {
        let key = present.map_or_else(|| TenantKey::generate(TenantId(tenant.id)), TenantKey::rotated);
        let key = key.map_err(|error| KmsError::misconfigured("NoRandomness", error.to_string()))?;
        let WrappedTenantKey { newest, older } = key.wrap(&self.services, &self.key).await?;
        (tenant.wrapped_key, tenant.older_keys) = (newest.into(), older.into());
        (tenant.key_version, tenant.key_created_ms) = (key.version(), now_ms());
        Ok(())
    }
}

/// What signs a tenant's logins to its Vault.
pub(super) fn signer(tenant: &TenantRecord) -> Option<TenantSigner> {
    TenantSigner::new(TenantId(tenant.id), &tenant.login_seed)
}
