//! The object that makes a backup exist.

use coffer_proto::internal::v1::{ArchivedDatabase, ManifestBody};
use coffer_proto::v1::BackupInfo;
use prost::Message;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use crate::chain::{Chain, ChainHead, ChainPlace};
use crate::error::{ArchiveError, Result};
use crate::head::{self, base64_text};
use crate::object::{KeyId, Kind, Object, ObjectWriter, decode};

/// What is readable of a backup without a key. Times are milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestHead {
    /// The time at which it was ordered, which is unique in its replica set.
    pub id: u64,
    /// The term of its last entry.
    pub term: u64,
    /// The index of its last entry.
    pub log_index: u64,
    /// When that was the last applied entry.
    pub time_ms: i64,
    /// Databases that it lacks because they were dropped while it was taken.
    pub left_out: u64,
    /// From this index on, the backup and the log give the exact state: those databases are gone by then.
    pub whole_index: u64,
    /// The same as a time.
    pub whole_ms: i64,
    /// The feature version that a program needs to restore it.
    pub feature: u32,
    /// When it expires.
    pub kept_until_ms: i64,
    /// Whether it is the first of its chain.
    pub full: bool,
    /// Whether somebody asked for it.
    pub on_demand: bool,
    /// Their words.
    pub description: String,
    /// The size of its keys and values.
    pub data_bytes: u64,
    /// The size of the objects that it added.
    pub stored_bytes: u64,
}

impl ManifestHead {
    /// As clients see it.
    pub fn info(&self, chain: &ChainHead, tested: bool) -> BackupInfo {
        BackupInfo {
            id: self.id,
            chain: chain.id.to_string(),
            log_index: self.log_index,
            time_ms: self.time_ms,
            kept_until_ms: self.kept_until_ms,
            full: self.full,
            on_demand: self.on_demand,
            tested,
            data_bytes: self.data_bytes,
            stored_bytes: self.stored_bytes,
            cmk_arn: chain.cmk().map(ToString::to_string).unwrap_or_default(),
            left_out: self.left_out,
            description: self.description.clone(),
            key_check: None,
            locked_until_ms: 0,
        }
    }

    /// Reads it without a key, so that only a checksum confirms its integrity; `None` if the backup does not exist.
    ///
    /// # Errors
    /// The store fails, or the manifest is corrupted.
    pub fn read(place: &ChainPlace, id: u64) -> Result<Option<Self>> {
        let name = name(place, id);
        place.store.get(&name)?.map(|bytes| Ok(parse(&name, id, &bytes)?.0)).transpose()
    }
}

#[derive(Serialize, Deserialize)]
struct StoredManifest {
    head: Box<RawValue>,
    #[serde(with = "base64_text")]
    body: Vec<u8>,
}

/// A backup.
#[derive(Clone)]
pub struct Manifest {
    /// What is readable without a key.
    pub head: ManifestHead,
    /// Sorted by id; the first is the admin database.
    pub databases: Vec<ArchivedDatabase>,
}

impl Manifest {
    /// Reads and authenticates it.
    ///
    /// # Errors
    /// The store fails, or the manifest is missing or corrupted.
    pub fn read(chain: &Chain, id: u64) -> Result<Self> {
        let name = name(chain.place(), id);
        let (head, stored) = parse(&name, id, &chain.place().store.require(&name)?)?;
        let body = Object::parse(&name, Kind::Manifest, stored.body.into())?.only(chain.key())?;
        let ManifestBody { head_hash, databases } = decode(&name, body)?;
        if head_hash != hash(&stored.head) {
            return Err(ArchiveError::changed(&name));
        }
        Ok(Self { head, databases })
    }

    pub(super) fn write(&self, chain: &Chain, needed_until_ms: i64) -> Result<()> {
        let name = name(chain.place(), self.head.id);
        let head = to_raw_value(&self.head).expect("a head has only text keys");
        let body = ManifestBody { head_hash: hash(&head).into(), databases: self.databases.clone() };
        let body = ObjectWriter::single(
            &name,
            Kind::Manifest,
            KeyId::default(),
            chain.key(),
            &body.encode_to_vec(),
        )?;
        let stored = head::encode(&StoredManifest { head, body: body.into() });
        chain.place().store.put(&name, stored, Some(needed_until_ms))
    }
}

fn name(place: &ChainPlace, id: u64) -> String {
    place.name(format_args!("backups/{id}.json"))
}

fn parse(name: &str, id: u64, bytes: &[u8]) -> Result<(ManifestHead, StoredManifest)> {
    let stored: StoredManifest = head::decode(name, bytes)?;
    let head = serde_json::from_str(stored.head.get()).ok().filter(|head: &ManifestHead| head.id == id);
    Ok((head.ok_or_else(|| ArchiveError::changed(name))?, stored))
}

fn hash(head: &RawValue) -> Vec<u8> {
    digest(&SHA256, head.get().as_bytes()).as_ref().to_vec()
}
