//! A tenant's database as it travels in snapshots and backups: its encrypted files, which need no key to be copied.
//!
//! An image is sorted keys and values like any other database, so transfers, checksums and increments need not know
//! it. No key of a database's own records starts with a zero.
//!
//! ```text
//! 0                            ImageHead
//! 0 name 0 offset (8, BE)      a piece of a file; an empty file has one too
//! ```

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::{Buf, Bytes};
use coffer_disk::{Disk, DiskFile, OpenMode, read_full, write_full};
use coffer_keyring::{Conversion, DataKey, DatabaseId, KeyVersion, StagedKey, TenantId, TenantMark};
use coffer_proto::internal::v1::{CheckpointDatabase, ImageHead};
use prost::Message;
use zeroize::Zeroizing;

use super::{
    Damage,
    opener::{create_dirs, list},
};
use crate::{encrypted_fs::verify_checksums, error::StorageError, raft_types::wire};

const HEAD: &[u8] = &[0];

const PIECE_BYTES: usize = 256 << 10;

/// An image in a directory of its own, whose files no longer change.
pub struct Image {
    pub dir: PathBuf,
    pub tenant: TenantId,
    pub conversion: Option<Conversion>,
    pub note: CheckpointDatabase,
    pub halves: Vec<Arc<DataKey>>,
    /// The damage report of the database whose files this image shares.
    pub damage: Arc<Damage>,
    /// Whether the database was damaged, without a healthy copy on any peer, when the image was made.
    pub is_damaged: bool,
}

/// An image that has arrived.
pub struct WrittenImage {
    /// How far the database is.
    pub note: CheckpointDatabase,
    /// The first of its files that doesn't match its checksums.
    pub damage: Option<StorageError>,
}

impl Image {
    /// Whether a database that begins with `key` is an image.
    pub fn begins_with(key: &[u8]) -> bool {
        key == HEAD
    }

    /// Passes its keys and values to `take`, in order. Each file is verified first, unless the image is known to be damaged.
    /// Blocks.
    ///
    /// # Errors
    /// The errors of `take`; the disk fails; `Busy` if a file is damaged, which starts the repair of the database.
    pub fn scan<E: From<StorageError>>(
        &self,
        disk: &Arc<dyn Disk>,
        mut take: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        take(HEAD, &self.head())?;
        let reader =
            ImageReader::new(disk.clone(), &self.dir, (!self.is_damaged).then(|| self.damage.clone()))?;
        reader.read(&[], PIECE_BYTES, |key, piece| take(key, piece).map(|()| true)).map(drop)
    }

    /// The value of its first entry.
    pub fn head(&self) -> Bytes {
        let mark = TenantMark { id: self.tenant, key_version: 0, conversion: self.conversion };
        Self::encode_head(self.note, Some(mark), &self.halves)
    }

    /// Encodes the note and the keys of any database, into memory that is wiped.
    pub fn encode_head(note: CheckpointDatabase, tenant: Option<TenantMark>, keys: &[Arc<DataKey>]) -> Bytes {
        let wiped = |bytes: Vec<u8>| Bytes::from_owner(Zeroizing::new(bytes));
        let conversion = tenant.and_then(|mark| mark.conversion);
        let head = ImageHead {
            format: wire::FORMAT,
            tenant_id: tenant.map_or(0, |mark| mark.id.0),
            note: Some(note),
            halves: keys.iter().map(|key| (key.version().0, wiped(key.bytes().to_vec()))).collect(),
            converted_at: conversion.map_or(0, |conversion| conversion.log_index),
            has_earlier_files: conversion.is_some_and(|conversion| conversion.has_earlier_files),
        };
        wiped(head.encode_to_vec())
    }

    /// Reverses [`Image::encode_head`].
    ///
    /// # Errors
    /// The head is malformed or another database's.
    pub fn decode_head(
        id: DatabaseId,
        head: impl Buf,
    ) -> Result<(CheckpointDatabase, StagedKey), StorageError> {
        let head = ImageHead::decode(head).map_err(|_| malformed())?;
        wire::check_format("image", head.format).map_err(|_| malformed())?;
        let note = head.note.filter(|note| note.database_id == id.0).ok_or_else(malformed)?;
        let half =
            |(version, bytes): (&u32, &Bytes)| Some((KeyVersion(*version), bytes[..].try_into().ok()?));
        let halves: Option<BTreeMap<_, _>> = head.halves.iter().map(half).collect();
        let conversion = (head.converted_at > 0).then_some(Conversion {
            log_index: head.converted_at,
            has_earlier_files: head.has_earlier_files,
        });
        let mark = TenantMark { id: TenantId(head.tenant_id), key_version: 0, conversion };
        let keys = StagedKey::of_bytes(
            id,
            (head.tenant_id != 0).then_some(mark),
            &mut halves.ok_or_else(malformed)?,
        );
        Ok((note, keys.map_err(|error| StorageError::io("keep the keys of an image", error))?))
    }

    /// Reverses [`Image::head`].
    ///
    /// # Errors
    /// As [`Image::decode_head`]; it has no tenant or no key.
    pub fn read_head(
        id: DatabaseId,
        head: impl Buf,
    ) -> Result<(CheckpointDatabase, StagedKey), StorageError> {
        let (note, keys) = Self::decode_head(id, head)?;
        if keys.tenant().is_some() && keys.key().is_some() { Ok((note, keys)) } else { Err(malformed()) }
    }

    /// Why no image of a database is sent while a peer may still supply a healthy copy.
    pub fn under_repair() -> StorageError {
        StorageError::Busy("this member's copy of a tenant's database is damaged, and is being repaired")
    }
}

/// Reads the files of an image, from any piece on.
pub struct ImageReader {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// The names of the files in order, each with the size of those before it, and its own.
    files: Vec<(String, u64, u64)>,
    /// Where a file that fails its checksums is reported. Without it, files are not verified.
    damage: Option<Arc<Damage>>,
}

impl ImageReader {
    /// Lists the files in `dir`. Blocks, as all methods do.
    ///
    /// # Errors
    /// The disk fails.
    pub fn new(disk: Arc<dyn Disk>, dir: &Path, damage: Option<Arc<Damage>>) -> Result<Self, StorageError> {
        let mut names = list(&*disk, dir)?;
        names.sort();
        let mut files = Vec::with_capacity(names.len());
        let mut start = 0;
        for name in names {
            let size = disk.metadata(&dir.join(&name)).map_err(unread)?.len;
            files.push((name, start, size));
            start += size;
        }
        Ok(Self { disk, dir: dir.to_owned(), files, damage })
    }

    /// Passes pieces with their keys to `take`, from the key `from` on, until it returns false. Returns the key of the next piece,
    /// which is empty at the end. An empty `from` is the beginning.
    ///
    /// # Errors
    /// As [`Image::scan`].
    pub fn read<E: From<StorageError>>(
        &self,
        from: &[u8],
        piece_bytes: usize,
        mut take: impl FnMut(&[u8], &[u8]) -> Result<bool, E>,
    ) -> Result<Vec<u8>, E> {
        let (first, mut start) =
            if from.is_empty() { (0, 0) } else { self.find(from).ok_or_else(malformed)? };
        let mut piece = Vec::new();
        let mut wants_more = true;
        for (name, _, size) in &self.files[first..] {
            let path = self.dir.join(name);
            let file = self.disk.open(&path, OpenMode::Read).map_err(unread)?;
            for offset in (std::mem::take(&mut start)..=*size).step_by(piece_bytes) {
                let key = [HEAD, name.as_bytes(), &[0], &offset.to_be_bytes()].concat();
                if !wants_more {
                    return Ok(key);
                }
                if offset == 0 {
                    self.verify(&path)?;
                }
                piece.resize(piece_bytes.min((size - offset) as usize), 0);
                let length = read_full(&*file, &mut piece, offset).map_err(unread)?;
                wants_more = take(&key, &piece[..length])?;
            }
        }
        Ok(Vec::new())
    }

    /// The size of the pieces before the one with this key; 0 if there is no such piece.
    pub fn bytes_before(&self, key: &[u8]) -> u64 {
        self.find(key).map_or(0, |(at, offset)| self.files[at].1 + offset)
    }

    /// The number of a piece's file, and its offset.
    fn find(&self, key: &[u8]) -> Option<(usize, u64)> {
        let (name, offset) = parse(key)?;
        let at = self.files.binary_search_by(|(other, ..)| other.as_str().cmp(name)).ok()?;
        (offset <= self.files[at].2).then_some((at, offset))
    }

    fn verify(&self, path: &Path) -> Result<(), StorageError> {
        let Some(damage) = &self.damage else { return Ok(()) };
        match verify_checksums(&*self.disk, path).map_err(StorageError::from) {
            Err(error) if damage.absorbs(&error) => Err(Image::under_repair()),
            result => result.map(drop),
        }
    }
}

/// Writes the files of an image.
pub struct ImageWriter {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    note: CheckpointDatabase,
    /// The last file, with its name and its length.
    open: Option<(Arc<dyn DiskFile>, String, u64)>,
    damage: Option<StorageError>,
}

impl ImageWriter {
    /// Begins in `dir` with the value of the first entry. Returns the keys that came with it too. Blocks, as all methods do.
    ///
    /// # Errors
    /// The head is malformed or another database's, or the disk fails.
    pub fn begin(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        id: DatabaseId,
        head: &[u8],
    ) -> Result<(Self, StagedKey), StorageError> {
        let (note, keys) = Image::read_head(id, head)?;
        Ok((Self::resume(disk, dir, note, &[])?, keys))
    }

    /// Continues at the key `next` of a [save](Self::save), or at the beginning if that is empty.
    ///
    /// # Errors
    /// The disk fails.
    pub fn resume(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        note: CheckpointDatabase,
        next: &[u8],
    ) -> Result<Self, StorageError> {
        create_dirs(&**disk, dir)?;
        let mut writer = Self { disk: disk.clone(), dir: dir.to_owned(), note, open: None, damage: None };
        if let Some((name, offset @ 1..)) = parse(next) {
            let file = disk.open(&dir.join(name), OpenMode::Edit).map_err(unwritten)?;
            file.truncate(offset).map_err(unwritten)?;
            writer.open = Some((file, name.to_owned(), offset));
        }
        Ok(writer)
    }

    /// Makes the pieces so far durable; `next` is the key of the one that follows. Returns the damage that was found since the
    /// last call.
    ///
    /// # Errors
    /// The disk fails.
    pub fn save(&mut self, next: &[u8]) -> Result<Option<StorageError>, StorageError> {
        match (&self.open, parse(next)) {
            (Some((file, ..)), Some((_, 1..))) => file.sync().map_err(unwritten)?,
            _ => self.sync()?,
        }
        self.disk.sync_dir(&self.dir).map_err(unwritten)?;
        Ok(self.damage.take())
    }

    /// Adds the next entry.
    ///
    /// # Errors
    /// It is malformed or out of place, or the disk fails.
    pub fn put(&mut self, key: &[u8], piece: &[u8]) -> Result<(), StorageError> {
        let (name, offset) = parse(key).ok_or_else(malformed)?;
        if offset == 0 {
            self.sync()?;
            let file = self.disk.open(&self.dir.join(name), OpenMode::Create).map_err(unwritten)?;
            self.open = Some((file, name.to_owned(), 0));
        }
        let open = self.open.as_mut().filter(|(_, open, length)| open == name && *length == offset);
        let (file, _, length) = open.ok_or_else(malformed)?;
        *length += piece.len() as u64;
        write_full(&**file, piece, offset).map_err(unwritten)
    }

    /// Makes it durable.
    ///
    /// # Errors
    /// The disk fails.
    pub fn finish(mut self) -> Result<WrittenImage, StorageError> {
        Ok(WrittenImage { note: self.note, damage: self.save(&[])? })
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        let Some((file, name, _)) = self.open.take() else { return Ok(()) };
        file.sync().map_err(unwritten)?;
        match verify_checksums(&*self.disk, &self.dir.join(name)) {
            Err(error) if error.is_corruption() => {
                self.damage.get_or_insert(error.into());
                Ok(())
            }
            result => Ok(result.map(drop)?),
        }
    }
}

/// The name and the offset in a key. The name is from elsewhere, and must stay within its directory.
fn parse(key: &[u8]) -> Option<(&str, u64)> {
    let (name, offset) = key.strip_prefix(HEAD)?.split_last_chunk()?;
    let name = name.strip_suffix(&[0])?;
    let is_plain = name.first()?.is_ascii_alphanumeric()
        && name.iter().all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(byte));
    is_plain.then_some((str::from_utf8(name).ok()?, u64::from_be_bytes(*offset)))
}

fn malformed() -> StorageError {
    StorageError::Snapshot("the image of a tenant's database is malformed".to_owned())
}

fn unread(error: std::io::Error) -> StorageError {
    StorageError::io("read an image", error)
}

fn unwritten(error: std::io::Error) -> StorageError {
    StorageError::io("write an image", error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_leaves_the_directory() {
        let key = |name: &str| [HEAD, name.as_bytes(), &[0], &7_u64.to_be_bytes()].concat();
        assert_eq!(parse(&key("000012.sst")), Some(("000012.sst", 7)));
        for name in ["", "..", "../keystore.json", "/etc/passwd", "a/b", "a\0b"] {
            assert_eq!(parse(&key(name)), None, "{name}");
        }
    }
}
