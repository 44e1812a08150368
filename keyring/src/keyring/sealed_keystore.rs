//! A keystore that has been read but not unwrapped.
//!
//! Invariant: it is unwrapped only by a key that was accepted: its CMK, or its standby key.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use coffer_disk::{Disk, machine_disk};

use super::{Keyring, MasterKey};
use crate::audit::{AuditAction, AuditEvent, KmsTrace};
use crate::keystore::{CmkWrap, Envelope, KeystoreError, KeystoreFile, MasterEntry, UnsealError};
use crate::kms::{KeyName, Kms, KmsError, Region};
use crate::secret::{KEY_LEN, MacKey, SecretArena};
use crate::wrap_info::WrapInfo;
use crate::{ClusterId, FormOrder, Generation, MemberId, RaftGeneration};

/// The encrypted keystore of a member, as read from the disk.
pub struct SealedKeystore {
    file: KeystoreFile,
    envelope: Envelope,
    confirmed: AtomicBool,
    standby_confirmed: AtomicBool,
}

impl SealedKeystore {
    /// Reads the keystore at `path`; `None` if it does not exist.
    ///
    /// # Errors
    /// When the file can't be read, is corrupted, has another format, was created with encryption off, or belongs to
    /// another cluster or member.
    pub fn open(path: &Path, cluster: &ClusterId, member: MemberId) -> Result<Option<Self>, KeystoreError> {
        Self::open_on(path, cluster, member, machine_disk())
    }

    /// As [`SealedKeystore::open`], on the given disk.
    ///
    /// # Errors
    /// As [`SealedKeystore::open`].
    pub fn open_on(
        path: &Path,
        cluster: &ClusterId,
        member: MemberId,
        disk: Arc<dyn Disk>,
    ) -> Result<Option<Self>, KeystoreError> {
        let Some((file, envelope)) = KeystoreFile::open(path, cluster, member, disk)? else {
            return Ok(None);
        };
        if !envelope.is_encrypted() {
            return Err(KeystoreError::EncryptionIsOff { path: path.to_owned() });
        }
        if newest(&envelope).is_none() {
            return Err(file.damaged("it has no master key").into());
        }
        Ok(Some(Self {
            file,
            envelope,
            confirmed: AtomicBool::new(false),
            standby_confirmed: AtomicBool::new(false),
        }))
    }

    /// The key and the context that wrap the newest master key. Unverified before [`SealedKeystore::confirm`].
    pub fn wrap_info(&self) -> WrapInfo {
        newest(&self.envelope).map(WrapInfo::of).expect("open refused a keystore without one")
    }

    /// The current generations of data and log, and the change of encryption for this start. Unverified before
    /// [`SealedKeystore::unseal`].
    pub fn form(&self) -> (Generation, RaftGeneration, Option<FormOrder>) {
        let body = &self.envelope.body;
        (body.generation, body.raft_generation, body.form_order)
    }

    /// The cached settings of the replica set; `None` if never cached. Unauthenticated until the keystore is unsealed.
    pub fn settings(&self) -> Option<&[u8]> {
        self.envelope.body.settings.as_ref().map(|settings| settings.0.as_slice())
    }

    /// Compares the keystore's CMK with the accepted ones: the configured key, and those that peers report as the
    /// replica set's. One must be equal, apart from the Region of a multi-Region key.
    ///
    /// # Errors
    /// [`KeystoreError::ForeignCmk`] when it is another key.
    pub fn confirm(&self, acceptable: &[KeyName]) -> Result<(), KeystoreError> {
        self.compare(self.envelope.body.masters.iter().map(|master| &master.wrap), acceptable)?;
        self.confirmed.store(true, Ordering::Release);
        Ok(())
    }

    /// As [`SealedKeystore::confirm`], for the standby key: whoever can write the file could add a wrap of their own, and
    /// cut the network to the CMK.
    ///
    /// # Errors
    /// [`KeystoreError::ForeignCmk`] when it is another key.
    pub fn confirm_standby(&self, acceptable: &[KeyName]) -> Result<(), KeystoreError> {
        self.compare(self.envelope.body.masters.iter().flat_map(|master| &master.standby), acceptable)?;
        self.standby_confirmed.store(true, Ordering::Release);
        Ok(())
    }

    fn compare<'a>(
        &self,
        mut wraps: impl Iterator<Item = &'a CmkWrap>,
        acceptable: &[KeyName],
    ) -> Result<(), KeystoreError> {
        match wraps.find(|wrap| !acceptable.iter().any(|key| key.is_same_key(&wrap.cmk))) {
            None => Ok(()),
            Some(foreign) => Err(KeystoreError::ForeignCmk {
                path: self.file.path().to_owned(),
                found: Box::new(foreign.cmk.clone()),
                acceptable: acceptable.to_vec(),
            }),
        }
    }

    /// Has KMS in `region` unwrap the master key, verifies the MAC and unwraps the other keys. The sealed keystore can
    /// be reused to try another Region, or [`Region::standby`].
    ///
    /// # Errors
    /// [`UnsealError`] distinguishes the verdict of KMS from a corrupted keystore.
    pub async fn unseal(&self, kms: &dyn Kms, region: &Region) -> Result<Keyring, UnsealError> {
        let confirmed = if region.is_standby() { &self.standby_confirmed } else { &self.confirmed };
        if !confirmed.load(Ordering::Acquire) {
            return Err(UnsealError::NotVouched);
        }
        let body = &self.envelope.body;
        self.envelope.check().map_err(|detail| self.file.damaged(detail))?;
        let arena = SecretArena::new();
        let named = self.envelope.mac_version();
        let mut masters = Vec::with_capacity(body.masters.len());
        let mut events = Vec::with_capacity(body.masters.len());
        for entry in &body.masters {
            let unwrapped = unwrap_master(&arena, entry, kms, region).await;
            let (master, event) = unwrapped.map_err(|error| self.name_file(error))?;
            masters.push(master);
            events.push(event);
        }
        let position = masters.iter().position(|master| Some(master.version) == named);
        let Some(position) = position else {
            return Err(self.file.damaged("its MAC refers to an unknown master key").into());
        };
        let master = &masters[position];
        let mac = MacKey::derive(&arena, &master.secret, master.version, &body.cluster, body.member)
            .map_err(KeystoreError::NoKey)?;
        if !self.envelope.verify_mac(&mac) {
            return Err(self.file.damaged("its MAC is wrong").into());
        }
        let file = self.file.again();
        Ok(Keyring::unsealed(file, body.clone(), arena, masters, position, mac, events)?)
    }

    /// Adds the file's path to the KMS error.
    fn name_file(&self, error: UnsealError) -> UnsealError {
        match error {
            UnsealError::Kms(error) => {
                let path = self.file.path().display();
                let message = format!("{} (while decrypting the keystore {path})", error.message);
                UnsealError::Kms(KmsError { message, ..error })
            }
            other => other,
        }
    }
}

fn newest(envelope: &Envelope) -> Option<&MasterEntry> {
    envelope.body.masters.last()
}

async fn unwrap_master(
    arena: &SecretArena,
    entry: &MasterEntry,
    kms: &dyn Kms,
    region: &Region,
) -> Result<(MasterKey, AuditEvent), UnsealError> {
    let (wrap, region) = match &entry.standby {
        Some(standby) if region.is_standby() => (standby, standby.cmk.region()),
        _ => (&entry.wrap, region),
    };
    let key = wrap.cmk.in_region(region)?;
    let mut unwrapped = kms.decrypt(region, &key, &wrap.ciphertext, &wrap.context).await?;
    // Moved in place: a copy on the stack would not be wiped.
    let bytes: &mut [u8; KEY_LEN] = unwrapped
        .plaintext
        .as_mut_slice()
        .try_into()
        .map_err(|_| UnsealError::NotProven("its length is not 32 bytes"))?;
    let secret = arena.adopt(bytes).map_err(KeystoreError::NoKey)?;
    let kms = KmsTrace {
        cmk: key,
        region: region.clone(),
        request_ids: unwrapped.request_id.into_iter().collect(),
    };
    let event = AuditEvent::new(AuditAction::MasterUnwrapped { version: entry.version }).asking(kms);
    Ok((MasterKey { version: entry.version, secret }, event))
}
