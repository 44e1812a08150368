//! Tests settings against KMS from this member.
//!
//! Invariants:
//! - A test changes nothing, and reports all problems.
//! - A test ends in time: each Region within the limit of a probe, and the whole test within [`CHECK_LIMIT`].

use std::collections::BTreeSet;
use std::time::Duration;

use coffer_keyring::health::{Verdict, probe};
use coffer_keyring::kms::{EncryptionContext, KeyName, Kms, Region, help_codes, validate};
use coffer_proto::internal::v1::{CheckKmsRequest, SettingsRecord};
use futures::future::{join, join_all, join3};
use tokio::time::timeout;

use super::{Finding, KeySettings, codes};
use crate::Keys;
use crate::cmk::{KeyAccess, Provider, same_provider};
use crate::tenants::tenant_needing_public_network;

/// The time limit of a test: the home Region answers within the 5 s of a probe, then the other Regions in parallel
/// within another 5 s; a key in use is tested concurrently.
pub const CHECK_LIMIT: Duration = Duration::from_secs(12);

/// Tests the settings of `request` from this member, and returns the problems. Works in every state of the member.
pub async fn check_kms(keys: &Keys, request: &CheckKmsRequest) -> Vec<Finding> {
    let settings = request.settings.clone().unwrap_or_default();
    let mut findings = Vec::new();
    if keys.access.denial_pending() {
        findings.push(Finding::error(
            codes::DENIAL_PENDING,
            "KMS denied this member access to the customer key, and this is neither confirmed nor \
             withdrawn: a change now could bypass a revocation",
        ));
    }
    let current = request.current.as_ref();
    let asked = join3(
        ask(keys, &settings, current),
        denied_now(keys, &settings, current),
        locked_tenant(keys, &settings),
    );
    match timeout(CHECK_LIMIT, asked).await {
        Ok((found, denied, locked)) => findings.extend(denied.into_iter().chain(found).chain(locked)),
        Err(_) => {
            let problem = format!("KMS timed out after {CHECK_LIMIT:?}");
            findings.push(Finding::error(help_codes::UNREACHABLE, problem));
        }
    }
    findings
}

/// Returns a finding if `settings` newly require a private network, and a tenant's key service is not in that network.
async fn locked_tenant(keys: &Keys, settings: &SettingsRecord) -> Option<Finding> {
    if !settings.require_private_network || keys.access.requires_private_network() {
        return None;
    }
    tenant_needing_public_network(keys)
        .await
        .map(|problem| Finding::error(help_codes::PUBLIC_ENDPOINT, problem))
}

async fn ask(keys: &Keys, record: &SettingsRecord, current: Option<&SettingsRecord>) -> Vec<Finding> {
    let settings = match KeySettings::from_record(record) {
        Ok(settings) => settings,
        Err(error) => return vec![Finding::error(codes::BAD_VALUE, error.to_string())],
    };
    let key = &keys.access;
    if key.config().provider == Provider::Local
        && settings.cmk().as_arn().is_some()
        && (settings.role().is_some() || record.require_private_network)
    {
        let problem = "this member uses the provider local, which doesn't support roles or private networks";
        return vec![Finding::error(codes::BAD_VALUE, problem)];
    }
    let kms = match key.provider_for(record) {
        Ok(kms) => kms,
        Err(error) => return vec![Finding::error(codes::BAD_VALUE, error.to_string())],
    };
    let identity = keys.member.identity();
    let context = EncryptionContext::node_master_key(&identity.cluster_id, identity.member_id);
    let wrap = keys.member.serving().ok().and_then(|serving| serving.keyring.wrap_info());
    let tries = keys_to_try(&settings, current, wrap.map(|wrap| (wrap.cmk, wrap.region)));
    let found = join_all(tries.iter().map(|each| each.run(key, kms.as_ref(), &context)));
    let (found, standby) = join(found, try_standby(key, kms.as_ref(), &context, &settings, current)).await;
    found
        .into_iter()
        .flatten()
        .map(|finding| require_replica_if_new(finding, &settings, current))
        .chain(standby)
        .collect()
}

/// Tests the standby key. A new standby key must work, but problems with the current standby key are only warnings, so
/// that they block no other change.
async fn try_standby(
    access: &KeyAccess,
    kms: &dyn Kms,
    context: &EncryptionContext,
    settings: &KeySettings,
    current: Option<&SettingsRecord>,
) -> Vec<Finding> {
    let Some(key) = settings.standby().cloned() else { return Vec::new() };
    let is_known = current.is_some_and(|current| current.standby_key == key.to_string());
    let found = KeyTest { key, regions: Vec::new(), is_in_use: false }.run(access, kms, context).await;
    let of_standby = |finding: Finding| Finding {
        problem: format!("the standby key: {}", finding.problem),
        warning: finding.warning || is_known,
        ..finding.in_region(Region::standby())
    };
    found.into_iter().map(of_standby).collect()
}

/// Returns a finding if the home Region or the active Region currently denies access to the key in use. A change
/// between a revocation and the next probe must not bypass the revocation. Outages are ignored here.
async fn denied_now(
    keys: &Keys,
    settings: &SettingsRecord,
    current: Option<&SettingsRecord>,
) -> Vec<Finding> {
    let key = &keys.access;
    let (Some(_), Some(wrap), Some(watched)) =
        (current.filter(|current| *current != settings), key.wrap(), key.watched())
    else {
        return Vec::new();
    };
    let regions: BTreeSet<Region> = [watched.home().clone()].into_iter().chain(key.active_region()).collect();
    let kms = key.kms();
    let probes = join_all(regions.iter().map(|region| probe(kms.as_ref(), &wrap, region))).await;
    let denied = probes.into_iter().filter(|outcome| outcome.verdict == Verdict::Denied);
    denied
        .map(|outcome| Finding {
            error_code: outcome.error.map(|error| error.code).unwrap_or_default(),
            ..Finding::error(
                codes::DENIAL_PENDING,
                "KMS currently denies this member access to the key in use: a change could bypass a \
                 revocation",
            )
            .in_region(outcome.region)
        })
        .collect()
}

/// Turns the warning about a missing replica into an error, unless the current settings already have that key and
/// Region.
fn require_replica_if_new(
    finding: Finding,
    settings: &KeySettings,
    current: Option<&SettingsRecord>,
) -> Finding {
    // A Region that has lost its replica must not block unrelated changes of the settings.
    let known = current.is_some_and(|current| {
        current.cmk_arn == settings.cmk().to_string() && current.regions.contains(&finding.region)
    });
    let missing = finding.help_code == help_codes::NO_REPLICA;
    Finding { warning: finding.warning && (known || !missing), ..finding }
}

/// A key, and the Regions to test.
struct KeyTest {
    key: KeyName,
    regions: Vec<Region>,
    /// Whether the key is tested because it is in use now, rather than because the new settings name it.
    is_in_use: bool,
}

impl KeyTest {
    fn of(settings: &KeySettings, is_in_use: bool) -> Self {
        Self { key: settings.cmk().clone(), regions: settings.regions().to_vec(), is_in_use }
    }

    async fn run(&self, access: &KeyAccess, kms: &dyn Kms, context: &EncryptionContext) -> Vec<Finding> {
        let found = validate(kms, &self.key, &self.regions, context).await;
        found
            .into_iter()
            .filter(|finding| access.finding_applies(finding))
            .map(Finding::from)
            .map(|finding| match self.is_in_use {
                true => Finding {
                    problem: format!("the key in use now, {}: {}", self.key, finding.problem),
                    ..finding
                },
                false => finding,
            })
            .collect()
    }
}

/// Returns the keys to test, beginning with the key in `settings`. A new role or network must also reach the keys in
/// use, or a member could not be unsealed: the key in the current settings, and the key that wraps this member's master
/// key.
fn keys_to_try(
    settings: &KeySettings,
    current: Option<&SettingsRecord>,
    wrap: Option<(KeyName, Region)>,
) -> Vec<KeyTest> {
    let mut tries = vec![KeyTest::of(settings, false)];
    let next = settings.to_record();
    let Some(current) = current.filter(|current| !same_provider(current, &next)) else {
        return tries;
    };
    let present = KeySettings::from_record(current).ok().map(|current| KeyTest::of(&current, true));
    let wrapping = wrap.map(|(key, region)| KeyTest { key, regions: vec![region], is_in_use: true });
    for used in present.into_iter().chain(wrapping) {
        if !tries.iter().any(|known| known.key.is_same_key(&used.key)) {
            tries.push(used);
        }
    }
    tries
}

#[cfg(test)]
mod tests {
    use crate::settings::key_settings::tests::{MULTI, ROLE, parsed};

    use super::*;

    fn region(name: &str) -> Region {
        Region::parse(name).unwrap()
    }

    fn other(digit: char) -> KeyName {
        KeyName::parse(&MULTI.replace("mrk-0", &format!("mrk-{digit}"))).unwrap()
    }

    fn tried(current: &SettingsRecord, wrap: &KeyName) -> Vec<(String, bool)> {
        let wrap = Some((wrap.clone(), region("eu-west-1")));
        let tries = keys_to_try(&parsed(), Some(current), wrap);
        tries.iter().map(|each| (each.key.to_string(), each.is_in_use)).collect()
    }

    #[test]
    fn a_new_role_has_to_reach_the_keys_that_are_in_use_now() {
        let new = (MULTI.to_owned(), false);
        let same_role = SettingsRecord { cmk_arn: other('f').to_string(), ..parsed().to_record() };
        assert_eq!(
            tried(&same_role, &other('e')),
            std::slice::from_ref(&new),
            "what it replaces need not work any more"
        );
        for (role_arn, external_id) in [("", ""), (ROLE, "other"), (ROLE, "")] {
            let current = SettingsRecord {
                role_arn: role_arn.to_owned(),
                external_id: external_id.to_owned(),
                ..parsed().to_record()
            };
            let wrap = other('e');
            assert_eq!(
                tried(&current, &wrap),
                [new.clone(), (wrap.to_string(), true)],
                "{role_arn} {external_id}"
            );
            assert_eq!(tried(&current, parsed().cmk()), std::slice::from_ref(&new), "one key, tried once");
            let both = SettingsRecord { cmk_arn: other('f').to_string(), ..current };
            assert_eq!(tried(&both, &wrap).len(), 3);
        }
    }

    #[test]
    fn a_region_without_a_replica_is_refused_where_it_is_new() {
        let missing = |name: &str| Finding {
            warning: true,
            ..Finding::error(help_codes::NO_REPLICA, "none").in_region(name)
        };
        let current = SettingsRecord { regions: vec!["eu-west-1".to_owned()], ..parsed().to_record() };
        assert!(require_replica_if_new(missing("eu-west-1"), &parsed(), Some(&current)).warning);
        assert!(!require_replica_if_new(missing("eu-central-1"), &parsed(), Some(&current)).warning);
        let other_key = SettingsRecord { cmk_arn: other('f').to_string(), ..current.clone() };
        assert!(!require_replica_if_new(missing("eu-west-1"), &parsed(), Some(&other_key)).warning);
        let out = Finding { help_code: help_codes::UNREACHABLE.to_owned(), ..missing("eu-central-1") };
        assert!(require_replica_if_new(out, &parsed(), Some(&current)).warning, "an outage passes");
    }
}
