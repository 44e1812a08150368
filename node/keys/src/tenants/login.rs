//! A tenant's key service, as this member logs in to it.

use coffer_aws::SharedAws;
use coffer_key_services::{Services, TenantSigner};
use coffer_keyring::health::Verdict;
use coffer_keyring::kms::{KeyName, KmsError};
use coffer_keyring::{MemberId, TenantId, TenantKey, WrappedTenantKey};
use coffer_proto::MANAGED_KEY;
use coffer_proto::internal::v1::{SettingsRecord, TenantRecord};

use crate::Keys;
use crate::cmk::{EncryptionSection, services};

/// What wraps and unwraps one tenant's key.
pub(super) enum TenantService {
    /// The key is in the tenant's record, so nobody has to be asked.
    Managed,
    /// The client for the tenant's customer key.
    Customer { services: Box<Services>, key: KeyName },
}

/// What one probe of a tenant's key has found.
pub(super) struct Probe {
    pub(super) verdict: Verdict,
    /// What is wrong. An expired key has an error although it is accessible.
    pub(super) error: Option<KmsError>,
    /// The tenant's key, if the service has unwrapped it.
    pub(super) key: Option<TenantKey>,
    /// Whether the customer key may have a newer version than the one that made the wrap.
    pub(super) is_stale: bool,
}

impl Probe {
    pub(super) fn failed(error: KmsError) -> Self {
        Self { verdict: error.class.into(), error: Some(error), key: None, is_stale: false }
    }
}

impl TenantService {
    /// Endpoints, CAs and time limits are the member's; roles and identities are the tenant's. Sends no requests.
    pub(super) fn new(keys: &Keys, tenant: &TenantRecord) -> Result<Self, KmsError> {
        Self::configured(
            keys.access.config(),
            keys.member.identity().member_id,
            Some(&keys.tenants.aws),
            tenant,
        )
    }

    fn configured(
        config: &EncryptionSection,
        member: MemberId,
        aws: Option<&SharedAws>,
        tenant: &TenantRecord,
    ) -> Result<Self, KmsError> {
        if tenant.key == MANAGED_KEY {
            return Ok(Self::Managed);
        }
        let unusable = |why: String| KmsError::misconfigured("TenantMisconfigured", why);
        let key = KeyName::parse(&tenant.key).map_err(|error| unusable(error.to_string()))?;
        let mut config = config.clone();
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
        Ok(Self::Customer { services: Box::new(services.of_tenant(signer)), key })
    }

    /// The key in a tenant's record.
    pub(super) async fn unwrap(&self, tenant: &TenantRecord) -> Result<TenantKey, KmsError> {
        let id = TenantId(tenant.id);
        match self {
            Self::Managed => TenantKey::from_managed(id, wrapped_key(tenant)),
            Self::Customer { services, key } => {
                TenantKey::unwrap(id, services.as_ref(), key, &wrapped_key(tenant)).await
            }
        }
    }

    pub(super) async fn probe(&self, tenant: &TenantRecord) -> Probe {
        let Self::Customer { services, key } = self else {
            let found =
                |key| Probe { verdict: Verdict::Accessible, error: None, key: Some(key), is_stale: false };
            return self.unwrap(tenant).await.map_or_else(Probe::failed, found);
        };
        let (outcome, key) =
            TenantKey::probe(TenantId(tenant.id), services.as_ref(), key, &wrapped_key(tenant)).await;
        let is_stale = outcome.stale_wrap == Some(true);
        Probe { verdict: outcome.verdict, error: outcome.error.or(outcome.expiry), key, is_stale }
    }

    /// Puts the next version of `present`, or a first one, into a tenant's record.
    pub(super) async fn wrap_next(
        &self,
        tenant: &mut TenantRecord,
        present: Option<TenantKey>,
        now_ms: i64,
    ) -> Result<(), KmsError> {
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
            Self::Customer { services, key: customer_key } => {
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
/// Those of the tenant's key service.
pub async fn unwrap_key(
    config: &EncryptionSection,
    member: MemberId,
    tenant: &TenantRecord,
) -> Result<TenantKey, KmsError> {
    TenantService::configured(config, member, None, tenant)?.unwrap(tenant).await
}

fn wrapped_key(tenant: &TenantRecord) -> WrappedTenantKey {
    WrappedTenantKey {
        newest: tenant.wrapped_key.to_vec(),
        older: tenant.older_keys.to_vec(),
        key_material_id: Some(tenant.key_material_id.clone()).filter(|id| !id.is_empty()),
    }
}

/// What signs a tenant's logins to its Vault.
pub(super) fn signer(tenant: &TenantRecord) -> Option<TenantSigner> {
    TenantSigner::new(TenantId(tenant.id), &tenant.login_seed)
}
