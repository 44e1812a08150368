//! A tenant's key while this member holds it, and the keys of files that need it.
//!
//! Invariant: every open instance of the tenant shares the [`HeldKey`]. When its last holder is gone, so are they.

use std::sync::{Arc, OnceLock};

use coffer_document::DocumentError;
use coffer_keyring::{DatabaseId, KeyOwner, KeyVersion, Keyring, TenantKey};
use coffer_memory::Bill;
use coffer_proto::internal::v1::{SealedSection, Section};
use parking_lot::RwLock;
use prost::Message;

use crate::{
    encrypted_fs::{EncryptionKey, KeySource},
    error::StorageError,
    raft_types::wire::WireError,
};

/// In the header of a file, the version of the database's key has these low bits, and that of the tenant's key the
/// others. Files that need no tenant have 0 there.
const HALF_BITS: u32 = 20;

/// The version of the database's key in a file's header.
pub fn half_version(in_header: u32) -> KeyVersion {
    KeyVersion(in_header & ((1 << HALF_BITS) - 1))
}

/// A tenant's key while this member holds it.
pub struct HeldKey {
    /// The key, and the version of it that encrypts new data.
    key: RwLock<(Arc<TenantKey>, u32)>,
    /// The error for clients from the decision to lock the tenant. The member's own work goes on until the key is withdrawn.
    client_refusal: OnceLock<DocumentError>,
    withdrawn: OnceLock<DocumentError>,
}

impl HeldKey {
    pub fn new(key: TenantKey, sealing: u32) -> Arc<Self> {
        Arc::new(Self {
            key: RwLock::new((Arc::new(key), sealing)),
            client_refusal: OnceLock::new(),
            withdrawn: OnceLock::new(),
        })
    }

    /// Takes the versions that it lacks. Neither number falls.
    pub fn update(&self, key: TenantKey, sealing: u32) {
        let (held, encrypts_with) = &mut *self.key.write();
        *encrypts_with = sealing.max(*encrypts_with);
        if key.version() > held.version() {
            *held = Arc::new(key);
        }
    }

    /// All versions that it has now.
    pub fn versions(&self) -> Arc<TenantKey> {
        self.key.read().0.clone()
    }

    /// The version that encrypts new sections and files.
    pub fn sealing_version(&self) -> u32 {
        self.key.read().1
    }

    /// Whether this key has the version that decrypts `sealed`.
    pub fn opens(&self, sealed: &SealedSection) -> bool {
        sealed.key_version <= self.key.read().0.version()
    }

    /// Ends the reads of clients with `refusal`. Returns false if clients were refused already.
    pub fn refuse_clients(&self, refusal: DocumentError) -> bool {
        self.client_refusal.set(refusal).is_ok()
    }

    /// The error that was passed to [`Self::refuse_clients`].
    pub fn client_refusal(&self) -> Option<&DocumentError> {
        self.client_refusal.get()
    }

    /// Checks that the work of this thread may read with this key. Only the requests of clients are refused.
    ///
    /// # Errors
    /// `Locked`.
    pub fn check_client(&self) -> Result<(), StorageError> {
        let refusal = self.client_refusal().filter(|_| Bill::current().is_some());
        refusal.map_or(Ok(()), |refusal| Err(StorageError::Locked(refusal.clone())))
    }

    /// Ends all reads of its instances with `refusal`.
    pub fn withdraw(&self, refusal: DocumentError) {
        drop(self.withdrawn.set(refusal));
    }

    /// Whether its instances may still be read.
    ///
    /// # Errors
    /// `Locked`.
    pub fn check(&self) -> Result<(), StorageError> {
        self.withdrawn.get().map_or(Ok(()), |refusal| Err(StorageError::Locked(refusal.clone())))
    }

    /// Leaves only the id of its database readable in `section`. `time_ms` is the newest log time of its commands.
    ///
    /// # Errors
    /// The system has no random data.
    pub fn seal(&self, section: &mut Section, time_ms: i64) -> Result<(), StorageError> {
        let (key, key_version) = self.key.read().clone();
        let database_id = section.database_id;
        let encode = |bytes: &mut Vec<u8>| section.encode(bytes).expect("a vector grows");
        let bytes = key
            .seal_section(key_version, DatabaseId(database_id), section.encoded_len(), encode)
            .map_err(|error| StorageError::io("encrypt a section", error))?;
        let sealed = Some(SealedSection { key_version, bytes: bytes.into(), time_ms });
        *section = Section { database_id, sealed, ..Section::default() };
        Ok(())
    }

    /// Decrypts a section of `database`.
    ///
    /// # Errors
    /// It was changed or moved.
    pub fn open(&self, database: DatabaseId, sealed: &SealedSection) -> Result<Section, WireError> {
        let key = self.key.read().0.clone();
        let what = "an encrypted section";
        let bytes = key.open_section(sealed.key_version, database, &sealed.bytes).ok_or_else(|| {
            WireError::Inconsistent { what, why: "the tenant's key does not decrypt it".to_owned() }
        })?;
        Section::decode(bytes::Bytes::from(bytes)).map_err(|source| WireError::Decode { what, source })
    }
}

/// The tenant's key of one open instance. That of a converted database gets it while it is open.
pub type TenantHalf = Arc<OnceLock<Arc<HeldKey>>>;

/// The keys of a database's files. With a tenant's key, each new one needs a version of that and of this member's.
pub struct DatabaseKeys {
    pub keyring: Keyring,
    pub database: DatabaseId,
    pub tenant: TenantHalf,
}

impl KeySource for DatabaseKeys {
    fn current(&self) -> Option<Arc<EncryptionKey>> {
        // In this order: a half that was made for a new version is never mixed with an old one, or used alone.
        let own = self.keyring.current(KeyOwner::Database(self.database))?;
        let Some(held) = self.tenant.get() else { return Some(Arc::new(EncryptionKey::of(own))) };
        let half = own.version();
        (half_version(half.0) == half).then(|| self.version(held.sealing_version() << HALF_BITS | half.0))?
    }

    fn version(&self, version: u32) -> Option<Arc<EncryptionKey>> {
        let half = self.keyring.get(KeyOwner::Database(self.database), half_version(version))?;
        Some(Arc::new(match version >> HALF_BITS {
            0 => EncryptionKey::of(half),
            of_tenant => {
                EncryptionKey::derived(version, self.tenant.get()?.key.read().0.file_key(of_tenant, &half)?)
            }
        }))
    }
}
