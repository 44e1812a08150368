//! Puts the earlier backups of a converted database under its tenant's key.
//!
//! Everything of a database in a chain is encrypted under the keys in `keys/DATABASE/`. So it suffices to encrypt those under a secret
//! that only the tenant's key decrypts, and to delete them from their folder.
//!
//! Invariant: a key is deleted only after the store has its encrypted copy. The chain must get no more backups or log.

use std::sync::Arc;

use coffer_keyring::secret::SecretKey;
use coffer_proto::internal::v1::{ConvertedKeys, SealedSecret};
use prost::Message;
use zeroize::Zeroizing;

use crate::chain::Chain;
use crate::error::{ArchiveError, Result};
use crate::object::{KeyId, Kind, Object, ObjectWriter, decode};

/// Decrypts a secret with its tenant's key. Returns `None` if the database should count as unreadable instead of failing the work.
pub type SecretOpener = Arc<dyn Fn(&SealedSecret) -> Result<Option<SecretKey>> + Send + Sync>;

impl Chain {
    /// The same chain, which reads converted databases with the help of `opener`.
    #[must_use]
    pub fn with_tenant_keys(&self, opener: SecretOpener) -> Self {
        let mut chain = self.clone();
        chain.secret_opener = Some(opener);
        chain
    }

    /// Stores the keys of a database under `secret`, unless that was done or it has none. `sealed` is that secret under the tenant's
    /// key.
    ///
    /// # Errors
    /// The store fails, or a key is corrupted.
    pub fn convert_keys(&self, database: u64, secret: &SecretKey, sealed: &SealedSecret) -> Result<()> {
        let folder = self.key_folder(database);
        let listed = self.place().store.list(&folder)?;
        if listed.is_empty() || self.is_converted(database)? {
            return Ok(());
        }
        let mut converted = ConvertedKeys { secret: Some(sealed.clone()), ..ConvertedKeys::default() };
        for id in listed.into_iter().map(|key| key.name) {
            let name = format!("{folder}{id}");
            let key = Zeroizing::new(self.object(&name, Kind::Key)?.only(self.key())?);
            converted
                .keys
                .insert(id, ObjectWriter::single(&name, Kind::Key, KeyId::default(), secret, &key)?);
        }
        self.put_note(&note_name(database), &converted.encode_to_vec())
    }

    /// Deletes the keys of a database that need no tenant's key, after [`Chain::convert_keys`].
    ///
    /// # Errors
    /// The store fails, the keys are locked, or one of them has no encrypted copy.
    pub fn delete_plain_keys(&self, database: u64) -> Result<()> {
        let Some(converted) = self.converted_keys(database)? else { return Ok(()) };
        let folder = self.key_folder(database);
        self.place().store.list(&folder)?.into_iter().try_for_each(|key| {
            let name = format!("{folder}{}", key.name);
            match converted.keys.contains_key(&key.name) {
                true => self.place().store.delete(&name),
                false => Err(ArchiveError::damaged(&name, "was written after its chain was closed")),
            }
        })
    }

    /// The tenant whose key a converted database needs.
    ///
    /// # Errors
    /// The store fails, or the note is corrupted.
    pub fn converter_of(&self, database: u64) -> Result<Option<u64>> {
        Ok(self.converted_keys(database)?.and_then(|keys| keys.secret).map(|secret| secret.tenant_id))
    }

    /// The databases that were put under the keys of their tenants.
    ///
    /// # Errors
    /// The store fails.
    pub fn converted_databases(&self) -> Result<Vec<u64>> {
        self.place().numbers("converted/", "")
    }

    pub(crate) fn is_converted(&self, database: u64) -> Result<bool> {
        Ok(self.place().store.size(&self.place().name(note_name(database)))?.is_some())
    }

    /// Returns how many objects it has deleted.
    pub(crate) fn delete_converted_keys(&self, database: u64) -> Result<u64> {
        if !self.is_converted(database)? {
            return Ok(0);
        }
        self.place().store.delete(&self.place().name(note_name(database))).map(|()| 1)
    }

    /// The key with the name `id`; `None` if the database is not converted, or has no such key.
    pub(crate) fn converted_key(&self, database: u64, id: &str) -> Result<Option<Zeroizing<Vec<u8>>>> {
        let Some(mut converted) = self.converted_keys(database)? else { return Ok(None) };
        let Some((object, sealed)) = converted.keys.remove(id).zip(converted.secret) else { return Ok(None) };
        let secret = self.secret_opener.as_ref().map(|open| open(&sealed)).transpose()?.flatten();
        let secret = secret.ok_or(ArchiveError::NeedsTenantKey(database))?;
        Ok(Some(Zeroizing::new(
            Object::parse(&(self.key_folder(database) + id), Kind::Key, object)?.only(&secret)?,
        )))
    }

    fn converted_keys(&self, database: u64) -> Result<Option<ConvertedKeys>> {
        let name = note_name(database);
        self.note(&name)?.map(|content| decode(&self.place().name(&name), content)).transpose()
    }
}

fn note_name(database: u64) -> String {
    format!("converted/{database}")
}
