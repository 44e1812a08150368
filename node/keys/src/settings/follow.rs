//! Keeps this member's customer key settings equal to those of the replica set.
//!
//! Invariants:
//! - The settings in force, and the settings cached in the keystore for the next start, follow the replicated record.
//! - The first settings come from the leader's configuration, and are written only if no settings exist. A later leader
//!   with another configuration changes nothing.

use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::Keyring;
use coffer_keyring::audit::{AuditAction, AuditEvent};
use coffer_keyring::kms::KeyName;
use coffer_proto::internal::v1::SettingsRecord;
use coffer_replica::Serving;
use coffer_replica::jobs::{Job, JobError, Next, Step, blocking};

use super::difference::difference;
use super::store::Stored;
use super::{KeySettings, store};
use crate::Keys;
use crate::alerts::AlertKind;
use crate::cmk::EncryptionSection;

/// How often a member checks whether it leads a replica set without settings. A new replica set is briefly in that
/// state.
const SEED_PERIOD: Duration = Duration::from_millis(200);

/// The pause before a failed step is retried.
const RETRY_PERIOD: Duration = Duration::from_secs(5);

/// Starts the job that applies the replicated settings on this member, until the member drains. `seed` contains the initial settings, which
/// this member writes if it leads a replica set without settings.
pub fn follow(keys: &Arc<Keys>, seed: Option<KeySettings>) {
    let job = Job::new("key_settings").wake_on_records(&keys.member).retry_after(RETRY_PERIOD);
    keys.member
        .runner()
        .process()
        .start(job, (keys.clone(), seed), |(keys, seed)| Box::pin(step(keys, seed.as_ref())));
}

async fn step(keys: &Keys, seed: Option<&KeySettings>) -> Step {
    // A `Serving` keeps the databases open, so hold it only for a single step, never while waiting.
    let serving = keys.member.serving()?;
    match (store::read(&serving.engine).await.map_err(JobError::new)?, seed) {
        (Some(stored), _) => adopt(keys, &serving.keyring, stored).await.map(|()| Next::OnWake),
        (None, None) => Ok(Next::OnWake),
        (None, Some(seed)) => {
            let next = Next::After(SEED_PERIOD);
            write_first_settings(&serving, seed).await.map(|()| next).map_err(|error| error.then(next))
        }
    }
}

/// Writes `seed` as the first settings, if this member is the leader.
async fn write_first_settings(serving: &Serving, seed: &KeySettings) -> Result<(), JobError> {
    if serving.is_leader() {
        let first = seed.clone().with_version(1, serving.now_ms());
        store::write(&serving.raft, &first, 0).await?;
        tracing::info!(cmk = %first.cmk(), home = %first.home(), "initial customer key settings of the replica set");
    }
    Ok(())
}

/// Puts the stored settings in force, and caches them in the keystore for the next start.
async fn adopt(keys: &Keys, keyring: &Keyring, stored: Stored) -> Result<(), JobError> {
    let before = keys.access.settings();
    let record = stored.record;
    if before.version > record.version {
        // After a restart, the applied log can briefly lag behind the settings that the keystore has cached.
        return Ok(());
    }
    if before.version < record.version {
        let changed = difference(&before, &record);
        tracing::info!(version = record.version, %changed, "applying new customer key settings");
        let detail = changed.to_string();
        let action = AuditAction::SettingsChanged { version: record.version, detail };
        keys.audit.record(AuditEvent::new(action).by("replica set"));
    }
    if let Err(error) = keys.access.adopt(record.clone()) {
        tracing::error!(%error, "the new settings are stored, but the KMS client still uses the old ones");
    }
    keys.alerts.set(AlertKind::KeyOptionIgnored, "", ignored_option(keys.access.config(), &record));
    let bytes = prost::Message::encode_to_vec(&record);
    if keyring.settings().as_ref() != Some(&bytes) {
        let keyring = keyring.clone();
        blocking(move || keyring.set_settings(&bytes).map_err(JobError::new)).await?;
    }
    keys.stored_settings.send_replace(record.version);
    Ok(())
}

/// Describes a protection against outages that `config` names and `settings` lack. The operator may be relying on that protection.
fn ignored_option(config: &EncryptionSection, settings: &SettingsRecord) -> Option<String> {
    let is_key = |key: &KeyName, name: &str| KeyName::parse(name).is_ok_and(|named| named.is_same_key(key));
    // A configuration that still names a former customer key is outdated as a whole.
    config.cmk().filter(|cmk| is_key(cmk, &settings.cmk_arn))?;
    if let Some(standby) = config.standby().filter(|standby| !is_key(standby, &settings.standby_key)) {
        return Some(format!(
            "encryption.standby_key names {standby}, which is not the replica set's standby key: run `coffer kms set-standby`, or remove the option"
        ));
    }
    let region = config.regions.iter().find(|region| !settings.regions.contains(region))?;
    Some(format!(
        "encryption.regions names {region}, which the key settings lack: run `coffer kms set-region`, or remove that Region from the option"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CMK: &str = "arn:aws:kms:eu-central-1:111122223333:key/mrk-0123456789abcdef0123456789abcdef";
    const STANDBY: &str = "kmip://hsm.example.com/42";

    #[test]
    fn a_standby_key_or_a_region_that_only_the_configuration_has_is_named() {
        let config = EncryptionSection {
            cmk_arn: CMK.to_owned(),
            standby_key: STANDBY.to_owned(),
            regions: vec!["eu-central-1".to_owned(), "eu-west-1".to_owned()],
            ..EncryptionSection::default()
        };
        let ignored = |cmk: &str, standby_key: &str, regions: &[String]| {
            let settings = SettingsRecord {
                cmk_arn: cmk.to_owned(),
                standby_key: standby_key.to_owned(),
                regions: regions.to_vec(),
                ..SettingsRecord::default()
            };
            ignored_option(&config, &settings).unwrap_or_default()
        };
        assert!(ignored(CMK, "", &config.regions).starts_with("encryption.standby_key names kmip://"));
        assert!(
            ignored(CMK, STANDBY, &config.regions[..1]).starts_with("encryption.regions names eu-west-1")
        );
        assert_eq!(ignored(CMK, STANDBY, &config.regions), "");
        assert_eq!(ignored(STANDBY, "", &[]), "", "the replica set has moved to another key");
    }
}
