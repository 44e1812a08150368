//! The leader's handlers for the calls that set and test a tenant's key, and that replace a tenant's link.

use std::time::Duration;

use coffer_keyring::kms::{KeyArn, KmsError};
use coffer_keyring::{TenantId, TenantKey};
use coffer_proto::MANAGED_KEY;
use coffer_proto::internal::v1::TenantRecord;
use coffer_proto::v1::{
    FormerTenantKey, SetTenantKeyRequest, SetTenantLinkRequest, Tenant, TenantKeyTest, TenantState,
    TestTenantKeyRequest, TestTenantKeyResponse,
};
use coffer_replica::system_records::Expect;
use coffer_replica::{Deadline, PeerCall, Refusal, ServiceError, Serving};
use futures::future::join_all;
use prost::Message;
use tokio::time::{Instant, sleep, timeout};

use super::external_id::{self, NamedBy};
use super::login::TenantService;
use super::report::{Survey, list, no_tenant};
use super::{check, store};
use crate::Keys;
use crate::rotation::ordered_encryption;

/// How long a change waits for the members' next probes, and how long the leader waits for a peer to try a key.
const PROBES_LIMIT: Duration = Duration::from_secs(7);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long a link may set a key.
pub(super) const LINK_SETUP_MS: i64 = 14 * 24 * 60 * 60 * 1000;

/// The length of a link's digest, which is SHA-256.
const DIGEST_BYTES: usize = 32;

/// Makes the next version of a tenant's key, under the customer key in the request or else under the present customer key. The
/// present customer key must still unwrap the tenant's key, so that no change can bypass a revocation.
///
/// # Errors
/// This member doesn't lead, a member can't use one of the two customer keys, or the new role is refused. Nothing has changed then.
pub async fn set_key(
    keys: &Keys,
    serving: &Serving,
    request: SetTenantKeyRequest,
    deadline: &Deadline,
) -> Result<Tenant, ServiceError> {
    let began_ms = serving.now_ms();
    let (mut old, mut revision) = find_listed(serving, &request.name, deadline).await?;
    let new = loop {
        let refusal = match store_next_key(keys, serving, &request, (&old, revision)).await {
            Err(refusal @ ServiceError::Refused(_)) => refusal,
            stored => break stored?,
        };
        // The leader's own work changes the record too, such as the cleanup after an earlier change of the key.
        match find_listed(serving, &request.name, deadline).await? {
            (latest, changed)
                if changed != revision && latest.id == old.id && latest.key_version == old.key_version =>
            {
                (old, revision) = (latest, changed);
            }
            _ => return Err(refusal),
        }
    };
    let how = if request.link_digest.is_empty() { "" } else { ", set through its link" };
    let detail = match new.key_version {
        0 => format!("waits for the key {}{how}", new.key),
        version => format!("version {version} of its key is under {}{how}", new.key),
    };
    store::audit(keys, &new.name, detail);
    if new.key != old.key {
        await_version(serving, &new).await?;
    }
    settled(keys, serving, &new.name, began_ms).await
}

/// Checks and wraps the next version of the key of the tenant `old`, and stores the new record unless the stored record has left `revision`.
async fn store_next_key(
    keys: &Keys,
    serving: &Serving,
    request: &SetTenantKeyRequest,
    (old, revision): (&TenantRecord, u64),
) -> Result<TenantRecord, ServiceError> {
    check::present(old)?;
    if old.key_version >= TenantKey::MAX_VERSIONS {
        let why =
            format!("its key has {} versions, the limit: move its data to a new tenant", old.key_version);
        return Err(Refusal::not_now(why).into());
    }
    let mut new = old.clone();
    let login = request.login.clone().unwrap_or_default();
    if !request.link_digest.is_empty() {
        check::by_link(old, &request.link_digest, &login, serving.now_ms())?;
        new.link_replaces_key = false;
    }
    if !request.key.is_empty() {
        (new.key, new.login) = (check::key(&request.key, &login)?, Some(login));
    } else if old.key.is_empty() {
        return Err(no_key().into());
    }
    let is_moved = new.key != old.key;
    let has_new_key = is_moved || new.login != old.login;
    if has_new_key {
        check_login(keys, serving, &new)?;
    }
    let unusable =
        |which: &str, why: String| Refusal::not_now(format!("nothing was changed: {which}: {why}"));
    let present = match old.key_version {
        0 => Ok(None),
        _ => async { TenantService::new(keys, old)?.unwrap(old).await.map(Some) }.await,
    };
    let present =
        present.map_err(|error| unusable("the tenant's present key must work", error.to_string()))?;
    let wrapped = async {
        let service = TenantService::new(keys, &new)?;
        if is_moved && present.is_some() {
            service.check_key_store().await?;
        }
        service.wrap_next(&mut new, present, keys.member.now_ms()).await
    }
    .await;
    if old.key_version > 0 {
        let advice = advice_on_dropped_role(old, &new).unwrap_or_default();
        wrapped.map_err(|error| unusable("the leader can't use the key", format!("{error}{advice}")))?;
        // A peer that doesn't answer is no obstacle: that peer keeps the tenant's writes in a backlog until it has the key.
        let failed =
            |(peer, problem): (u64, Option<String>)| Some((peer, problem.filter(|why| !why.is_empty())?));
        if let Some((peer, why)) = try_on_peers(keys, &new).await.into_iter().find_map(failed) {
            return Err(unusable(&format!("member {peer} can't use the key"), why + &advice).into());
        }
        new.former_keys.retain(|former| former.key != new.key && former.key != old.key);
        let was_managed = old.key == MANAGED_KEY;
        new.former_keys.extend(
            (is_moved && !was_managed)
                .then(|| FormerTenantKey { key: old.key.clone(), replaced_ms: serving.now_ms() }),
        );
        if is_moved {
            store::begin_cleanup(&mut new, was_managed, serving.now_ms());
        }
    }
    if has_new_key {
        let named_by = if request.link_digest.is_empty() { NamedBy::Operator } else { NamedBy::Link };
        put_with_new_key(keys, serving, &new, Expect::Revision(revision), named_by).await?;
    } else {
        if old.key_version == 0 {
            // Naming a pending key again, or rotating it, stores the tenant's first wrap.
            admit_role(keys, serving, &new, NamedBy::of_pending_key(&new)).await?;
        }
        store::put(serving, &new, Expect::Revision(revision)).await?;
    }
    Ok(new)
}

/// The sentence to add to an error if a new key in AWS was named without a role, although the tenant has a role.
fn advice_on_dropped_role(old: &TenantRecord, new: &TenantRecord) -> Option<String> {
    let role = external_id::role_of(old)?;
    (KeyArn::parse(&new.key).is_ok() && external_id::role_of(new).is_none()).then(|| {
        format!(
            ". The key was named without a role, so members used their own identity: to keep the tenant's role, add --role-arn {role}"
        )
    })
}

/// Checks that encryption is on, and that nobody has ordered to turn it off.
///
/// # Errors
/// Encryption is off, or is being turned off.
pub fn require_encryption(serving: &Serving) -> Result<(), ServiceError> {
    // The leader can still be encrypted while other members have carried out an order to turn encryption off.
    if !serving.keyring.encryption_enabled() || ordered_encryption(&serving.engine)? == Some(false) {
        return Err(Refusal::not_now("tenants need encryption: run `coffer encryption enable` first").into());
    }
    Ok(())
}

pub(super) fn check_login(keys: &Keys, serving: &Serving, tenant: &TenantRecord) -> Result<(), ServiceError> {
    let options = keys.access.config().services().with_environment(|name| std::env::var(name).ok());
    tenant.login.iter().try_for_each(|login| check::directory(login, &options.azure))?;
    Ok(check::unclaimed(
        tenant,
        store::read(serving)?.all().map(|(other, _)| other).filter(|other| !store::is_gone(other)),
    )?)
}

/// Checks the tenant's role, and stores a record with a new key or login. Repeats the checks whose results other calls may have
/// changed while the key service was asked.
pub(super) async fn put_with_new_key(
    keys: &Keys,
    serving: &Serving,
    tenant: &TenantRecord,
    expect: Expect,
    named_by: NamedBy,
) -> Result<(), ServiceError> {
    // The role is checked outside the lock where possible, so that a slow STS delays no other tenant's creation.
    let is_checked_early = external_id::is_mandatory(serving, tenant, named_by);
    if is_checked_early {
        admit_role(keys, serving, tenant, named_by).await?;
    }
    let _turn = keys.tenants.claim_turn.lock().await;
    if !is_checked_early {
        admit_role(keys, serving, tenant, named_by).await?;
    }
    require_encryption(serving)?;
    check_login(keys, serving, tenant)?;
    store::put(serving, tenant, expect).await.map(drop)
}

/// Refuses a role that must require the external ID and doesn't. A role that can't be checked yet is accepted only in a record without
/// a wrap, because the leader checks the role again before it stores the first wrap.
async fn admit_role(
    keys: &Keys,
    serving: &Serving,
    tenant: &TenantRecord,
    named_by: NamedBy,
) -> Result<(), Refusal> {
    let why = match external_id::admit(keys, serving, tenant, named_by).await {
        Err(error) if external_id::is_not_required(&error) => error.to_string(),
        Err(error) if tenant.key_version > 0 => {
            format!("can't check that the role requires the external ID: {error}")
        }
        _ => return Ok(()),
    };
    Err(Refusal::not_now(format!("nothing was changed: {why}")))
}

/// Waits until this member no longer encrypts writes with a version that the former customer key decrypts.
async fn await_version(serving: &Serving, tenant: &TenantRecord) -> Result<(), Refusal> {
    let tenants = serving.engine.tenants();
    let is_current =
        |(): &()| tenants.status(TenantId(tenant.id)).key_version.is_none_or(|own| own >= tenant.key_version);
    let mut changes = tenants.changes();
    timeout(PROBES_LIMIT, changes.wait_for(is_current)).await.map(drop).map_err(|_| {
        Refusal::not_now(format!(
            "the key was changed, but the leader has not fetched it yet: the former key decrypts new writes until `coffer tenant \
             show` lists key version {} for the leader",
            tenant.key_version
        ))
    })
}

/// Makes every member use a tenant's key now, and updates the alert about the tenant's role. For a key that has never worked, the
/// leader first makes a wrap for the test, and a failure of that step is the only result.
///
/// # Errors
/// This member doesn't lead, or the tenant has no key.
pub async fn test_key(
    keys: &Keys,
    serving: &Serving,
    request: TestTenantKeyRequest,
    deadline: &Deadline,
) -> Result<TestTenantKeyResponse, ServiceError> {
    let (mut tenant, _) = find_listed(serving, &request.name, deadline).await?;
    if tenant.key.is_empty() || store::is_gone(&tenant) {
        return Err(no_key().into());
    }
    let member_id = keys.member.identity().member_id.0;
    // The probe makes an idle tenant show the result, and gives a tenant without a wrap its first wrap.
    serving.engine.tenants().want(TenantId(tenant.id));
    keys.tenants.get(TenantId(tenant.id)).iter().for_each(|awake| awake.probe.notify_one());
    let is_pending = tenant.key_version == 0;
    if is_pending
        && let Err(error) = async {
            TenantService::new(keys, &tenant)?.wrap_next(&mut tenant, None, keys.member.now_ms()).await?;
            external_id::admit(keys, serving, &tenant, NamedBy::of_pending_key(&tenant)).await
        }
        .await
    {
        return Ok(TestTenantKeyResponse {
            members: vec![TenantKeyTest { member_id, problem: error.to_string() }],
        });
    }
    let record = tenant.encode_to_vec();
    let recheck_role =
        async { if is_pending { Ok(()) } else { external_id::recheck(keys, serving, &tenant).await } };
    let (own, mut results, role_check) =
        tokio::join!(try_key(keys, &record), try_on_peers(keys, &tenant), recheck_role);
    results.push((member_id, Some(leaders_problem(own, role_check))));
    results.sort();
    let test = |(member_id, problem): (u64, Option<String>)| TenantKeyTest {
        member_id,
        problem: problem.unwrap_or_else(|| "the member did not answer".to_owned()),
    };
    Ok(TestTenantKeyResponse { members: results.into_iter().map(test).collect() })
}

/// The leader's result of a test: its problem with the key, or else the reason why the check of the tenant's role has no result.
fn leaders_problem(with_key: String, role_check: Result<(), KmsError>) -> String {
    match role_check {
        Err(error) if with_key.is_empty() => {
            format!(
                "can use the key, but could not check that the role requires the external ID, so test again: {error}"
            )
        }
        _ => with_key,
    }
}

/// Replaces or ends a tenant's link.
///
/// # Errors
/// This member doesn't lead, or the digest is malformed.
pub async fn set_link(
    keys: &Keys,
    serving: &Serving,
    SetTenantLinkRequest { name, link_digest }: SetTenantLinkRequest,
    deadline: &Deadline,
) -> Result<Tenant, ServiceError> {
    let (tenant, _) = store::find(serving, &name, deadline).await?;
    // An erased tenant gets its receipt through its link.
    if tenant.erasure.is_none() {
        store::is_listed(&tenant, serving.now_ms()).then_some(()).ok_or_else(no_tenant)?;
        check::present(&tenant)?;
    }
    let (link_sets_key_until_ms, detail) = match link_digest.len() {
        0 => (0, "its link was ended"),
        DIGEST_BYTES => (serving.now_ms() + LINK_SETUP_MS, "got a new link, which ends the former one"),
        _ => return Err(Refusal::argument("the digest of a link is the SHA-256 of its secret").into()),
    };
    let replace = |tenant: &mut TenantRecord| {
        tenant.link_digest = link_digest.clone();
        tenant.link_sets_key_until_ms = link_sets_key_until_ms;
        tenant.link_replaces_key = false;
        Ok(())
    };
    store::edit(serving, &tenant, replace).await?;
    store::audit(keys, &name, detail);
    let stored = store::find(serving, &name, deadline).await?;
    Ok(Survey::of(keys, serving, &[&stored], false).await.show(serving, &stored))
}

fn no_key() -> Refusal {
    Refusal::not_now("the tenant has no key yet: name one with `coffer tenant set-key`, or through its link")
}

/// Unwraps the key in the encoded record that a leader is about to store. Returns the error, or an empty text.
pub async fn try_key(keys: &Keys, record: &[u8]) -> String {
    let Ok(tenant) = TenantRecord::decode(record) else { return "the record is malformed".to_owned() };
    let unwrapped = async { TenantService::new(keys, &tenant)?.unwrap(&tenant).await }.await;
    unwrapped.err().map(|error| error.to_string()).unwrap_or_default()
}

/// The latest record of a tenant that `ListTenants` shows.
///
/// # Errors
/// This member doesn't lead, or there is no such tenant.
pub async fn find_listed(
    serving: &Serving,
    name: &str,
    deadline: &Deadline,
) -> Result<(TenantRecord, u64), ServiceError> {
    let found = store::find(serving, name, deadline).await?;
    if store::is_listed(&found.0, serving.now_ms()) { Ok(found) } else { Err(no_tenant().into()) }
}

/// Runs [`try_key`] on each peer. The result is `None` for a peer that doesn't answer.
async fn try_on_peers(keys: &Keys, tenant: &TenantRecord) -> Vec<(u64, Option<String>)> {
    let ask = |peer| async move {
        PeerCall::new(&keys.member, peer, PROBES_LIMIT)
            .ok()?
            .try_tenant_key(tenant.encode_to_vec())
            .await
            .ok()
    };
    join_all(keys.member.peers().into_keys().map(|peer| async move { (peer, ask(peer).await) })).await
}

/// Returns the tenant's state once no member is opening the tenant and this member has probed the key after `since_ms`, or else after
/// [`PROBES_LIMIT`].
pub(super) async fn settled(
    keys: &Keys,
    serving: &Serving,
    name: &str,
    since_ms: i64,
) -> Result<Tenant, ServiceError> {
    let until = Instant::now() + PROBES_LIMIT;
    let own = keys.member.identity().member_id.0;
    loop {
        let tenant = list(keys, serving, name).await?.pop().ok_or_else(no_tenant)?;
        let waits = tenant.members.iter().any(|member| {
            let is_stale = member.probed_ms < since_ms && member.state() != TenantState::Idle;
            member.state() == TenantState::Opening || (member.member_id == own && is_stale)
        });
        if !waits || Instant::now() >= until {
            return Ok(tenant);
        }
        sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use coffer_proto::v1::TenantLogin;

    use super::*;

    #[test]
    fn a_test_fails_if_the_role_could_not_be_checked() {
        let throttled = || Err(KmsError::from_code("Throttling", ""));
        assert_eq!(leaders_problem(String::new(), Ok(())), "");
        assert!(leaders_problem(String::new(), throttled()).contains("external ID"));
        assert_eq!(leaders_problem("disabled".to_owned(), throttled()), "disabled");
    }

    #[test]
    fn the_advice_names_the_role_that_a_new_key_in_aws_would_drop() {
        let key = "arn:aws:kms:eu-central-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab";
        let role = "arn:aws:iam::111122223333:role/coffer-acme";
        let tenant = |key: &str, role: &str| TenantRecord {
            key: key.to_owned(),
            login: Some(TenantLogin { aws_role_arn: role.to_owned(), ..TenantLogin::default() }),
            ..TenantRecord::default()
        };
        let old = tenant(key, role);
        let advice = advice_on_dropped_role(&old, &tenant(key, "")).unwrap();
        assert!(advice.ends_with(&format!("--role-arn {role}")), "{advice}");
        assert_eq!(advice_on_dropped_role(&old, &old), None);
        assert_eq!(advice_on_dropped_role(&old, &tenant(MANAGED_KEY, "")), None);
    }
}
