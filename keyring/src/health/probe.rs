//! Probes whether the key is usable.
//!
//! DescribeKey alone doesn't suffice: it succeeds on a disabled key, and only Decrypt shows a missing kms:Decrypt
//! permission. Neither does a new ciphertext: a key that was made again, or whose old versions were retired, decrypts
//! that, but not the stored wrap.

use tokio::time::Instant;
use zeroize::Zeroizing;

use super::{ProbeOutcome, Verdict};
use crate::WrapInfo;
use crate::kms::{
    Cause, KeyDescription, KeyName, KeyState, Kms, KmsError, KmsErrorClass, Region, Service, Wrapped,
};
use crate::kms::{PROBE_LIMIT, fresh_credentials, within};

/// The KMS error if the key's state forbids a call.
const INVALID_STATE: &str = "KMSInvalidStateException";

/// Length of the canary in bytes.
const CANARY_LEN: usize = 32;

type Plaintext = Zeroizing<Vec<u8>>;

/// Fetches fresh credentials, encrypts and decrypts a random value with the key and the context of `wrap`, decrypts
/// the stored wrap, and reads the key's state. The limit of [`PROBE_LIMIT`] starts when credentials are available.
///
/// For [`Region::standby`], the same is done with the standby key and its wrap.
pub async fn probe(kms: &dyn Kms, wrap: &WrapInfo, region: &Region) -> ProbeOutcome {
    let (wrap, asked) = match wrap.standby.as_deref() {
        _ if !region.is_standby() => (wrap, region),
        Some(standby) => (standby, standby.cmk.region()),
        None => {
            let error = KmsError::misconfigured(
                "NoStandbyWrap",
                "the standby key does not wrap this member's master key",
            );
            return judge(wrap, region, [Err(error)], None);
        }
    };
    let outcome = ask(kms, wrap, asked).await;
    ProbeOutcome {
        region: region.clone(),
        // Only AWS signs requests with the time.
        clock_skew: wrap.cmk.as_arn().and_then(|_| kms.clock_skew()),
        // A standby key is used in the Region of its name alone.
        multi_region: outcome.multi_region.filter(|_| !region.is_standby()),
        ..outcome
    }
}

async fn ask(kms: &dyn Kms, wrap: &WrapInfo, region: &Region) -> ProbeOutcome {
    let key = match wrap.cmk.in_region(region) {
        Ok(key) => key,
        Err(error) => {
            return judge(
                wrap,
                region,
                [Err(KmsError::misconfigured("SingleRegionKey", error.to_string()))],
                None,
            );
        }
    };
    let (deadline, fresh) = match log_in(kms, region).await {
        Ok(login) => login,
        Err(error) => return judge(wrap, region, [Err(error)], None),
    };
    let (stored, canary, description) = tokio::join!(
        within(deadline, stored_wrap(kms, wrap, region, &key)),
        within(deadline, canary(kms, wrap, region, &key)),
        within(deadline, kms.describe(region, &key)),
    );
    judge(wrap, region, [fresh, canary, stored.map(drop)], Some(description))
}

/// The probe of a tenant's key, which also returns the plaintext of the stored wrap if that was decrypted.
///
/// Tenants allow only Encrypt and Decrypt, and pay for each call. Encrypt shows the key's newest version and whether that
/// version is disabled. AWS is not asked to encrypt, because a key there has one state for all its versions.
///
/// If the key's state forbids a call, the probe also asks for that state. A role that may not read the state then counts as denied, as in
/// [`probe`]. Otherwise a scheduled deletion or deleted key material would look like an outage for ever.
pub(crate) async fn probe_and_unwrap(kms: &dyn Kms, wrap: &WrapInfo) -> (ProbeOutcome, Option<Plaintext>) {
    let region = &wrap.region;
    let deadline = match log_in(kms, region).await {
        Ok((deadline, _)) => deadline,
        Err(error) => return (judge(wrap, region, [Err(error)], None), None),
    };
    let encrypt = async {
        if wrap.cmk.service() == Service::Aws {
            return Ok(None);
        }
        let wrapped = kms.encrypt(region, &wrap.cmk, &[0; CANARY_LEN], &wrap.context).await;
        wrapped.map(|Wrapped { key_material_id, .. }| key_material_id)
    };
    let (stored, newest) =
        tokio::join!(within(deadline, stored_wrap(kms, wrap, region, &wrap.cmk)), within(deadline, encrypt));
    let errors = [stored.as_ref().err(), newest.as_ref().err()];
    let description = match errors.into_iter().flatten().any(is_of_unknown_state) {
        true => Some(within(deadline, kms.describe(region, &wrap.cmk)).await),
        false => None,
    };
    let mut outcome = judge(wrap, region, errors.into_iter().flatten().cloned().map(Err), description);
    outcome.current_key_material_id = newest.ok().flatten();
    // A wrap whose version was never recorded counts as stale, so that a rewrap records it.
    outcome.stale_wrap =
        outcome.current_key_material_id.as_ref().map(|newest| wrap.key_material_id.as_ref() != Some(newest));
    (outcome, stored.ok().flatten())
}

/// Fetches fresh credentials. Returns the probe's deadline, and the result of the renewal unless that ends the probe:
/// credentials that could not be renewed may still be valid, and reveal a denial.
async fn log_in(kms: &dyn Kms, region: &Region) -> Result<(Instant, Result<(), KmsError>), KmsError> {
    kms.ready(region).await?;
    let deadline = Instant::now() + PROBE_LIMIT;
    match fresh_credentials(kms, region).await {
        Err(error) if error.class == KmsErrorClass::Denied => Err(error),
        renewal => Ok((deadline, renewal)),
    }
}

async fn stored_wrap(
    kms: &dyn Kms,
    wrap: &WrapInfo,
    region: &Region,
    key: &KeyName,
) -> Result<Option<Plaintext>, KmsError> {
    let Some(ciphertext) = &wrap.ciphertext else { return Ok(None) };
    Ok(Some(kms.decrypt(region, key, ciphertext, &wrap.context).await?.plaintext))
}

async fn canary(kms: &dyn Kms, wrap: &WrapInfo, region: &Region, key: &KeyName) -> Result<(), KmsError> {
    let mut canary = Zeroizing::new([0; CANARY_LEN]);
    getrandom::fill(canary.as_mut_slice())
        .map_err(|error| KmsError::from_code("NoRandomness", error.to_string()))?;
    let wrapped = kms.encrypt(region, key, canary.as_slice(), &wrap.context).await?;
    let back = kms.decrypt(region, key, &wrapped.ciphertext, &wrap.context).await?;
    if back.plaintext.as_slice() == canary.as_slice() {
        return Ok(());
    }
    Err(KmsError::misconfigured("CanaryChanged", "the service returned different data"))
}

/// Combines the findings: the most severe counts.
fn judge(
    wrap: &WrapInfo,
    region: &Region,
    calls: impl IntoIterator<Item = Result<(), KmsError>>,
    description: Option<Result<KeyDescription, KmsError>>,
) -> ProbeOutcome {
    let mut outcome = ProbeOutcome::accessible(region);
    let unreadable = matches!(&description, Some(Err(error)) if error.class == KmsErrorClass::Denied);
    match description {
        Some(Ok(key)) => {
            if key.state.is_revoked() {
                outcome.verdict = Verdict::Denied;
            }
            outcome.stale_wrap = key
                .current_key_material_id
                .as_ref()
                .zip(wrap.key_material_id.as_ref())
                .map(|(current, wrapped)| current != wrapped);
            outcome.key_state = Some(key.state);
            outcome.key_created = key.created;
            outcome.custom_key_store = Some(key.custom_key_store);
            outcome.multi_region = key.multi_region;
            outcome.current_key_material_id = key.current_key_material_id;
        }
        Some(Err(error)) => outcome.describe_error = Some(error),
        None => {}
    }
    let mut held: Option<Verdict> = None;
    for error in calls.into_iter().filter_map(Result::err) {
        if error.cause() == Some(Cause::KeyExpired) {
            outcome.expiry = Some(error);
            continue;
        }
        let error = with_state(error, outcome.key_state.as_ref());
        let mut verdict = Verdict::from(error.class);
        if unreadable && is_of_unknown_state(&error) {
            // The key's state forbids the call, and DescribeKey is denied: a scheduled deletion must not count as an
            // outage.
            verdict = Verdict::Denied;
        }
        if held.is_none_or(|held| verdict > held) {
            outcome.error = Some(error);
            held = Some(verdict);
        }
        outcome.verdict = outcome.verdict.max(verdict);
    }
    outcome
}

/// Whether the key's state forbade the call, and the error doesn't say which state the key has.
fn is_of_unknown_state(error: &KmsError) -> bool {
    error.code == INVALID_STATE && error.key_state.is_none()
}

/// The state is more precise than `DisabledException`, and explains `KMSInvalidStateException`.
fn with_state(error: KmsError, state: Option<&KeyState>) -> KmsError {
    match state {
        Some(state) if error.key_state.is_none() && error.depends_on_key_state() => {
            error.with_key_state(state)
        }
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::KeyVersion;
    use crate::kms::EncryptionContext;

    fn judged(canary: &str, describe: &str) -> ProbeOutcome {
        let arn = "arn:aws:kms:eu-central-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab";
        let cmk = KeyName::parse(arn).unwrap();
        let region = cmk.region().clone();
        let wrap = WrapInfo {
            standby: None,
            version: KeyVersion::FIRST,
            cmk,
            region: region.clone(),
            context: EncryptionContext::default(),
            key_material_id: None,
            ciphertext: None,
        };
        let failed = |code: &str| KmsError::from_code(code, "");
        judge(&wrap, &region, [Ok(()), Err(failed(canary))], Some(Err(failed(describe))))
    }

    #[test]
    fn a_state_that_forbids_and_must_not_be_read_is_a_denial() {
        let outcome = judged(INVALID_STATE, "AccessDeniedException");
        assert_eq!(outcome.verdict, Verdict::Denied);
        assert_eq!(outcome.error.as_ref().map(|error| error.code.as_str()), Some(INVALID_STATE));
        assert!(!outcome.is_fact_of_key(), "nobody read it");
        // An outage stays one, even if DescribeKey is denied.
        assert_eq!(judged(INVALID_STATE, "TimeoutError").verdict, Verdict::Unreachable);
        assert_eq!(judged("KMSInternalException", "AccessDeniedException").verdict, Verdict::Unreachable);
    }
}
