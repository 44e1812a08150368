//! Rotates the master key.
//!
//! Invariants:
//! - KMS wraps the new key and the wrap is verified before the keystore is changed. No lock is held during these calls.
//! - The new master key wraps every key that the keystore has at the time of the switch, including keys created during
//!   the calls to KMS.
//! - After the switch, the old master key is neither in the keystore nor in memory.
//! - A standby key is removed only by replacing the master key, because copies of the keystore still have the standby
//!   key's wrap.

use std::sync::Arc;

use super::events::{creation_events, destruction_events, master_wrapped_event, wrap_failed_event};
use super::key_factory::KmsRequestIds;
use super::{Keyring, Master, MasterKey};
use crate::audit::{AuditAction, AuditEvent, AuditedKey};
use crate::keystore::{CmkWrap, KeystoreError, MasterEntry, UnsealError};
use crate::kms::{KeyName, Kms, Region};
use crate::secret::{MacKey, SecretKey, derive_key};
use crate::{KeyVersion, PeerKey, WrapInfo};

/// The result of a master key rotation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MasterRotation {
    /// The version of the new master key.
    pub version: KeyVersion,
    /// The version of the old master key.
    pub replaced: KeyVersion,
    /// How the old master key was wrapped.
    pub replaced_wrap: WrapInfo,
    /// How the new master key is wrapped.
    pub wrap: WrapInfo,
    /// Number of rewrapped keys.
    pub rewrapped: usize,
    /// The request ids of Encrypt and Decrypt, for the audit trail of KMS.
    pub request_ids: [Option<String>; 2],
}

impl Keyring {
    /// Replaces the master key. KMS in `region` wraps a new master key with `cmk`, which may differ from the current
    /// CMK. After that wrap is verified, all keys are rewrapped and the keystore is replaced atomically. The old master
    /// key is destroyed, and the old CMK is not needed.
    ///
    /// The keystore records `round`, unless a later round is already recorded.
    ///
    /// # Errors
    /// When KMS refuses or is unreachable, with encryption off, or when the disk fails. Unless the disk failed during
    /// the switch, nothing is changed.
    pub async fn rotate_master(
        &self,
        kms: &dyn Kms,
        cmk: &KeyName,
        region: &Region,
        round: u64,
    ) -> Result<MasterRotation, UnsealError> {
        if !self.encryption_enabled() {
            return Err(KeystoreError::NoKeys.into());
        }
        let secret = self.key_factory().new_secret()?;
        let wrapped = self.key_factory().wrap_master(&secret, kms, cmk, region).await;
        if let Err(error) = &wrapped {
            let action =
                AuditAction::MasterWrapped { version: self.body().next_master_version().unwrap_or_default() };
            self.audit(wrap_failed_event(action, cmk, region, error)).await?;
        }
        let (wrap, requests) = wrapped?;
        let keyring = self.clone();
        Ok(blocking(move || keyring.switch_master(secret, wrap, requests, round)).await?)
    }

    /// Has `region` wrap the current master key with the CMK's current key material, verifies the wrap and replaces the
    /// keystore. Does nothing if the master key was rotated in the meantime.
    ///
    /// # Errors
    /// As [`Keyring::rotate_master`].
    pub async fn rewrap_master(&self, kms: &dyn Kms, region: &Region) -> Result<(), UnsealError> {
        let master = self.current_master().await?;
        let old = self.wrap_info().ok_or(KeystoreError::NoKeys)?;
        let wrapped = self.key_factory().wrap_master(&master.key.secret, kms, &old.cmk, region).await;
        if let Err(error) = &wrapped {
            let action = AuditAction::MasterRewrapped { version: master.key.version };
            self.audit(wrap_failed_event(action, &old.cmk, region, error)).await?;
        }
        let (wrap, requests) = wrapped?;
        let keyring = self.clone();
        blocking(move || keyring.switch_wrap(&master, wrap, &requests)).await?;
        Ok(())
    }

    /// Adds a second wrap of the current master key, by the key `standby`. Verifies the wrap and replaces the keystore.
    /// Does nothing if the master key was rotated in the meantime, or already has a wrap by another standby key.
    ///
    /// # Errors
    /// As [`Keyring::rotate_master`].
    pub async fn wrap_for_standby(&self, kms: &dyn Kms, standby: &KeyName) -> Result<(), UnsealError> {
        let master = self.current_master().await?;
        let (wrap, requests) =
            self.key_factory().wrap_master(&master.key.secret, kms, standby, standby.region()).await?;
        let keyring = self.clone();
        Ok(blocking(move || keyring.switch_standby(&master, wrap, &requests)).await?)
    }

    /// Derives the key with which this member signs for its peers. Also returns the version of the master key that was
    /// used. With encryption off, each call returns a new random key. Blocks during a change of the keystore.
    ///
    /// # Errors
    /// If the system has no memory or randomness.
    pub fn peer_key(&self) -> Result<(PeerKey, Option<KeyVersion>), KeystoreError> {
        let inner = &self.inner;
        let master = self.writer().master.clone();
        let seed = match master.as_deref() {
            Some(Master { key, .. }) => derive_key(
                &inner.arena,
                b"coffer peer key v1",
                &key.secret,
                key.version,
                &inner.cluster,
                inner.member,
            ),
            None => inner.arena.generate(),
        };
        Ok((PeerKey::new(seed.map_err(KeystoreError::NoKey)?), master.map(|master| master.key.version)))
    }

    /// Makes `secret` the master key, after KMS has wrapped the secret. Rewraps all other keys and replaces the
    /// keystore.
    fn switch_master(
        &self,
        secret: SecretKey,
        wrap: CmkWrap,
        requests: KmsRequestIds,
        round: u64,
    ) -> Result<MasterRotation, KeystoreError> {
        let mut writer = self.writer();
        let mut body = self.body();
        let Some(replaced_wrap) = body.masters.last().map(WrapInfo::of) else {
            return Err(KeystoreError::NoKeys);
        };
        let master = self.master(MasterKey { version: body.next_master_version()?, secret })?;
        let version = master.key.version;
        let rewrapped = {
            let view = self.view();
            self.key_factory().rewrap_all(&mut body, &master.key, &view.keys, view.audit.as_ref())?
        };
        let replaced = replaced_wrap.version;
        let mut events = creation_events(&[AuditedKey::master(version)]);
        events.push(master_wrapped_event(AuditAction::MasterWrapped { version }, &wrap, &requests));
        events.push(AuditEvent::new(AuditAction::MasterRotated {
            from: replaced,
            to: version,
            round,
            rewrapped,
        }));
        events.extend(destruction_events(&[AuditedKey::master(replaced)]));
        let entry = MasterEntry::new(version, wrap);
        let wrap = WrapInfo::of(&entry);
        body.masters = vec![entry];
        body.master_round = body.master_round.max(round);
        self.commit_with_master(&mut writer, body, Some(Arc::new(master)), events, |_| ())?;
        let request_ids = [requests.encrypt, requests.decrypt];
        Ok(MasterRotation { version, replaced, replaced_wrap, wrap, rewrapped, request_ids })
    }

    /// Stores a new wrap of `master` by the CMK. Does nothing if `master` is no longer the master key.
    fn switch_wrap(
        &self,
        master: &Master,
        wrap: CmkWrap,
        requests: &KmsRequestIds,
    ) -> Result<(), KeystoreError> {
        let mut writer = self.writer();
        let mut body = self.body();
        let version = master.key.version;
        let Some(entry) = body.masters.iter_mut().find(|entry| entry.version == version) else {
            return Ok(());
        };
        let events = vec![master_wrapped_event(AuditAction::MasterRewrapped { version }, &wrap, requests)];
        entry.wrap = wrap;
        self.commit(&mut writer, body, events, |_| ())
    }

    /// Stores a wrap of `master` by a standby key, unless `master` was replaced or has another standby key.
    fn switch_standby(
        &self,
        master: &Master,
        wrap: CmkWrap,
        requests: &KmsRequestIds,
    ) -> Result<(), KeystoreError> {
        let mut writer = self.writer();
        let mut body = self.body();
        let version = master.key.version;
        let accepts_standby =
            |entry: &MasterEntry| entry.standby.iter().all(|old| old.cmk.is_same_key(&wrap.cmk));
        let Some(entry) =
            body.masters.iter_mut().find(|entry| entry.version == version && accepts_standby(entry))
        else {
            return Ok(());
        };
        let events = vec![master_wrapped_event(AuditAction::MasterWrapped { version }, &wrap, requests)];
        entry.standby = Some(wrap);
        self.commit(&mut writer, body, events, |_| ())
    }

    /// Passes `event` to the audit log, whose write waits for the disk.
    async fn audit(&self, event: AuditEvent) -> Result<(), KeystoreError> {
        let keyring = self.clone();
        blocking(move || {
            keyring.inner.forwarder.notify(vec![event]);
            Ok(())
        })
        .await
    }

    /// Returns the master key after a running change of the keystore, which waits for the disk.
    async fn current_master(&self) -> Result<Arc<Master>, KeystoreError> {
        let keyring = self.clone();
        blocking(move || keyring.writer().master.clone().ok_or(KeystoreError::NoKeys)).await
    }

    /// Derives the keystore's MAC key from a master key, and returns both.
    pub(super) fn master(&self, key: MasterKey) -> Result<Master, KeystoreError> {
        let inner = &self.inner;
        let mac = MacKey::derive(&inner.arena, &key.secret, key.version, &inner.cluster, inner.member);
        Ok(Master { key, mac: mac.map_err(KeystoreError::NoKey)? })
    }
}

/// Runs `work`, which waits for a disk, on a blocking thread, or directly if there is no tokio runtime. `work`
/// completes even if the caller is cancelled.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, KeystoreError> + Send + 'static,
) -> Result<T, KeystoreError> {
    let Ok(runtime) = tokio::runtime::Handle::try_current() else { return work() };
    match runtime.spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down, and nothing was started.
        Err(error) => Err(KeystoreError::NoKey(std::io::Error::other(error))),
    }
}
