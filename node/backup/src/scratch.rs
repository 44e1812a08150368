//! A temporary place to restore into. Its files are encrypted under a key that is only in memory.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use coffer_archive::ArchiveError;
use coffer_disk::Disk;
use coffer_keyring::kms::{
    EncryptionContext, KeyDescription, KeyName, Kms, KmsError, Region, Unwrapped, Wrapped,
};
use coffer_keyring::{ClusterId, Keyring, KeystoreParams, MemberId};
use coffer_storage::{Restoration, StorageError, StorageOptions, remove_tree};
use parking_lot::Mutex;
use zeroize::Zeroizing;

use crate::backups::lock;
use crate::error::Result;
use crate::scratch_disk::ScratchDisk;

/// Disk space that stays free for the member's log.
const KEPT_FREE: u64 = 1 << 30;

/// The name of the key that [`Forgetful`] stands in for.
const NO_KEY: &str = "arn:aws:kms:us-east-1:000000000000:key/00000000-0000-0000-0000-000000000000";

/// A temporary place to restore into. It is deleted when this is dropped.
pub struct Scratch {
    /// The databases. Declared first, so that they are closed before their folder is removed.
    pub restoration: Restoration,
    folder: Folder,
}

struct Folder {
    path: PathBuf,
    disk: Arc<dyn Disk>,
}

impl Drop for Folder {
    fn drop(&mut self) {
        // Through the disk that wrote the files, which keeps track of them in a chaos build. One sync is enough for all.
        let removed = remove_tree(&ScratchDisk(self.disk.clone()), &self.path);
        if let Err(error) = removed {
            tracing::warn!(%error, path = %self.path.display(), "can't delete a temporary restore");
        } else if let Some(parent) = self.path.parent() {
            // If it fails, a crash can bring back only files that nobody can read.
            drop(self.disk.sync_dir(parent));
        }
    }
}

impl Scratch {
    /// Creates one below `parent`. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub fn new(parent: &Path) -> Result<Self> {
        let path = parent.join(format!("restore-{:016x}", rand::random::<u64>()));
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&path);
        created.map_err(|error| StorageError::io(format!("create {}", path.display()), error))?;
        let mut options = StorageOptions::new(&path);
        let folder = Folder { path, disk: options.disk.clone() };
        let cmk = KeyName::parse(NO_KEY).expect("the constant is an ARN");
        let params = KeystoreParams {
            cluster: ClusterId::generate(),
            member: MemberId(1),
            region: cmk.region().clone(),
            cmk,
        };
        options.disk = Arc::new(ScratchDisk(options.disk));
        let keyring = futures::executor::block_on(Keyring::create_on(
            &folder.path.join("keystore.json"),
            params,
            &Forgetful::default(),
            options.disk.clone(),
        ));
        let keyring = keyring.map_err(|error| ArchiveError::System(error.to_string()))?;
        Ok(Self { restoration: Restoration::begin(&options, &keyring)?, folder })
    }

    /// Checks that its disk is not about to fill up, or to reach the `reserve` of the member that runs on it.
    ///
    /// # Errors
    /// It is.
    pub fn check_room(&self, reserve: u64) -> Result<()> {
        let free =
            rustix::fs::statvfs(&self.folder.path).map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        if free.is_ok_and(|free| free < KEPT_FREE.saturating_add(reserve)) {
            let why = format!(
                "less than 1 GiB beyond the reserve is free in {}, where the data is restored first",
                self.folder.path.display()
            );
            return Err(ArchiveError::System(why).into());
        }
        Ok(())
    }
}

/// Wraps a master key by remembering it until the keystore is created.
#[derive(Default)]
struct Forgetful(Mutex<Zeroizing<Vec<u8>>>);

#[async_trait]
impl Kms for Forgetful {
    async fn encrypt(
        &self,
        _: &Region,
        key: &KeyName,
        plaintext: &[u8],
        _: &EncryptionContext,
    ) -> Result<Wrapped, KmsError> {
        *lock(&self.0) = Zeroizing::new(plaintext.to_vec());
        Ok(Wrapped { ciphertext: vec![0], key_id: key.to_string(), key_material_id: None, request_id: None })
    }

    async fn decrypt(
        &self,
        _: &Region,
        _: &KeyName,
        _: &[u8],
        _: &EncryptionContext,
    ) -> Result<Unwrapped, KmsError> {
        Ok(Unwrapped {
            plaintext: std::mem::take(&mut lock(&self.0)),
            key_material_id: None,
            request_id: None,
        })
    }

    async fn describe(&self, _: &Region, _: &KeyName) -> Result<KeyDescription, KmsError> {
        Err(KmsError::from_code("NotFoundException", "a temporary restore has no customer key"))
    }
}
