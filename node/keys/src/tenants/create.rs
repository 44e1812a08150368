//! Adds tenants: on an operator's request, or by the rule when a database is first written to.

use coffer_document::ErrorCode;
use coffer_proto::MANAGED_KEY;
use coffer_proto::internal::v1::TenantRecord;
use coffer_proto::v1::{CreateTenantRequest, Tenant, TenantLogin};
use coffer_replica::system_records::Expect;
use coffer_replica::{Deadline, Refusal, RefusalKind, ServiceError, Serving};
use coffer_storage::raft::wire::FORMAT;

use super::calls::{check_login, put_with_new_key, require_encryption, settled};
use super::external_id::NamedBy;
use super::leaving_names::Logins;
use super::login::TenantService;
use super::rule::Rule;
use super::{check, policy, store};
use crate::Keys;

/// A tenant that was checked, but is not stored yet.
pub struct NewTenant(TenantRecord);

impl NewTenant {
    /// Checks a request, except for whether the tenant's name and patterns are free.
    ///
    /// # Errors
    /// This member doesn't lead, tenants are off, or the request is invalid.
    pub async fn check(
        keys: &Keys,
        serving: &Serving,
        request: CreateTenantRequest,
        deadline: &Deadline,
    ) -> Result<Self, ServiceError> {
        let login = request.login.unwrap_or_default();
        check::name(&request.name)?;
        let databases = check::patterns(&request.databases)?;
        let is_keyless = request.key.is_empty() && login == TenantLogin::default();
        let key = if is_keyless { String::new() } else { check::key(&request.key, &login)? };
        store::latest(serving, deadline).await?;
        Self::new(keys, serving, request.name, databases, key, login)
    }

    fn new(
        keys: &Keys,
        serving: &Serving,
        name: String,
        databases: Vec<String>,
        key: String,
        login: TenantLogin,
    ) -> Result<Self, ServiceError> {
        check_allowed(keys, serving)?;
        let mut tenant = TenantRecord {
            format: FORMAT,
            id: u64::from_be_bytes(random()?).max(1),
            name,
            databases,
            created_ms: serving.now_ms(),
            key,
            login: Some(login),
            external_id: format!("coffer-{:032x}", u128::from_be_bytes(random()?)),
            login_seed: random::<32>()?.to_vec().into(),
            ..TenantRecord::default()
        };
        tenant.is_converting = !serving.engine.tenants().plain_with_names_of(&tenant).is_empty();
        Ok(Self(tenant))
    }

    /// The tenant's name.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// The patterns of the tenant's databases.
    pub fn patterns(&self) -> &[String] {
        &self.0.databases
    }

    /// Adds the tenant, also if its customer key doesn't work yet: the key's owner may first need the external ID or the public key
    /// that the new record has.
    ///
    /// # Errors
    /// This member doesn't lead; the name, a pattern or the key is another tenant's; or the role is refused.
    pub async fn create(self, keys: &Keys, serving: &Serving) -> Result<Tenant, ServiceError> {
        let name = self.0.name.clone();
        let began_ms = self.0.created_ms;
        let is_repeated = |known: &TenantRecord| {
            !known.is_removed
                && (&known.key, &known.databases, &known.login)
                    == (&self.0.key, &self.0.databases, &self.0.login)
        };
        if store::read(serving)?.named(&name).is_some_and(|(known, _)| is_repeated(known)) {
            return settled(keys, serving, &name, 0).await;
        }
        let taken = "a tenant of this name exists: choose another name, or use `coffer tenant set-key`";
        // The event names no databases, because the audit log is not encrypted.
        let detail = match self.0.key.as_str() {
            "" => "created under a key that is not named yet".to_owned(),
            MANAGED_KEY => "created under a managed key".to_owned(),
            key => format!("created under {key}"),
        };
        self.store(keys, serving, taken).await?;
        store::audit(keys, &name, detail);
        settled(keys, serving, &name, began_ms).await
    }

    /// Wraps a first key if that is possible yet, and stores the record. `taken` is the error if another tenant has the same name.
    async fn store(self, keys: &Keys, serving: &Serving, taken: &str) -> Result<(), ServiceError> {
        let mut tenant = self.0;
        match store::read(serving)?.named(&tenant.name) {
            Some((known, _)) if known.released_ms != 0 => store::move_aside(serving, known).await?,
            Some(_) => return Err(Refusal { kind: RefusalKind::Exists, ..Refusal::not_now(taken) }.into()),
            None => {}
        }
        check_login(keys, serving, &tenant)?;
        // After a failure, the tenant's monitor on the leader tries again and reports the error.
        drop(
            async {
                TenantService::new(keys, &tenant)?.wrap_next(&mut tenant, None, keys.member.now_ms()).await
            }
            .await,
        );
        put_with_new_key(keys, serving, &tenant, Expect::Absent, NamedBy::Operator).await
    }
}

/// Creates the tenant of a new database if the rule asks for one. The caller leads, has applied all
/// acknowledged entries, and keeps other databases from being created meanwhile.
///
/// # Errors
/// The name falls under the rule, but its tenant can't be created. The database must not be created either then.
pub async fn sign_up(
    keys: &Keys,
    logins: &dyn Logins,
    serving: &Serving,
    database: &str,
) -> Result<(), ServiceError> {
    let text = policy::read(serving)?.0.rule;
    let Some((name, pattern)) = Rule::parse(&text).ok().and_then(|rule| rule.tenant_of(database)) else {
        return Ok(());
    };
    super::copies::release_for_sign_up(logins, serving, database).await?;
    if store::read(serving)?.owner(database).is_some() {
        return Ok(());
    }
    let context = format!("by the rule {text}, the database {database} needs the tenant {name}");
    let patterns = check::name(&name)
        .and_then(|()| check::patterns(&[pattern]))
        .map_err(|refusal| refusal.within(format_args!("{context}")))?;
    let tenant = NewTenant::new(
        keys,
        serving,
        name.clone(),
        patterns,
        MANAGED_KEY.to_owned(),
        TenantLogin::default(),
    )?;
    if tenant.0.is_converting {
        let why = format!(
            "{context}, whose pattern matches databases that exist: convert them with `coffer tenant create`"
        );
        return Err(Refusal::not_now(why).into());
    }
    let taken = format!(
        "{context}, which exists with other patterns: add this name with `coffer tenant set`, or release that tenant"
    );
    tenant.store(keys, serving, &taken).await?;
    store::audit(keys, &name, "created by the rule, under a managed key");
    Ok(())
}

/// Refuses a new database whose name spells the customer in another case than the customer's tenant does. Patterns ignore case, so the
/// rule would otherwise put the customers `acme` and `Acme` into one tenant.
///
/// # Errors
/// `DatabaseDifferCase`; a record is unreadable.
pub fn check_spelling(serving: &Serving, database: &str) -> Result<(), ServiceError> {
    let Ok(rule) = Rule::parse(&policy::read(serving)?.0.rule) else { return Ok(()) };
    let records = store::read(serving)?;
    let Some(tenant) = records.owner(database) else { return Ok(()) };
    let databases = store::databases(serving, tenant);
    // Releases before 0.4.0 noted no `created_index`, and wrote the pattern of a sign-up in lower case.
    let patterns = tenant.databases.iter().filter(|_| tenant.created_index != 0);
    let known =
        databases.iter().map(|(name, _)| name.as_str()).chain(patterns.map(|one| one.trim_end_matches('*')));
    let Some(spelling) = rule.other_spelling(database, known) else { return Ok(()) };
    let why = format!(
        "the name {database} falls to the tenant {}, whose databases have {spelling} in another case: write {spelling} for the same \
         customer, or choose another name for another customer",
        tenant.name
    );
    Err(Refusal::new(ErrorCode::DatabaseDifferCase, why).into())
}

/// Checks that this replica set can have new tenants.
pub(super) fn check_allowed(keys: &Keys, serving: &Serving) -> Result<(), ServiceError> {
    if !keys.access.config().tenants {
        let why =
            "the leader's configuration allows no new tenants: set encryption.tenants = true on every member";
        return Err(Refusal::not_now(why).into());
    }
    require_encryption(serving)
}

pub(super) fn random<const N: usize>() -> Result<[u8; N], ServiceError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| ServiceError::internal("make a tenant's secret", &error))?;
    Ok(bytes)
}
