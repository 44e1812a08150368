//! An encrypted file system: a disk and the keys of one instance. It implements RocksDB's FileSystem;
//! [`super::adapter`] only translates.
//!
//! Without a key source, files are not encrypted, but the disk interface and the info log are the same.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use coffer_disk::{Disk, DiskFile, OpenMode, read_full, write_full};

use super::block_layout;
use super::block_reader::BlockReader;
use super::block_writer::BlockWriter;
use super::cipher::FileCipher;
use super::error::{EncryptedFsError, Result};
use super::file_traits::{InOrder, RandomRead, SequentialRead, Writable};
use super::header::{FileHeader, HEADER_LEN, MAGIC};
use super::key::{EncryptionKey, KeySource};
use super::kind::FileKind;
use super::plain_file::{PlainReader, PlainWriter};
use super::read_buffer::ReadBuffer;
use super::stream_reader::{StreamReader, find_mark, logical_len};
use super::stream_writer::StreamWriter;
use super::wal_order::WalOrder;

/// A disk and the keys of one instance.
pub(super) struct FileSystem {
    disk: Arc<dyn Disk>,
    keys: Option<Arc<dyn KeySource>>,
    wals: Arc<WalOrder>,
}

/// The result of reading a file's first bytes.
pub(super) enum Beginning {
    /// A stream file whose header, and therefore everything, was never synced.
    Empty,
    /// A good header.
    Header(FileHeader),
}

/// Reads and validates the header of an encrypted file, without a key.
pub(super) fn read_beginning(file: &dyn DiskFile, path: &Path) -> Result<Beginning> {
    let mut bytes = [0u8; HEADER_LEN];
    let got = read_full(file, &mut bytes, 0).map_err(|e| EncryptedFsError::io("read", path, e))?;
    let written = bytes.iter().rposition(|b| *b != 0).map_or(0, |last| last + 1);
    let begun = written.min(MAGIC.len());
    let is_other = bytes[..begun] != MAGIC[..begun];
    let mut why = EncryptedFsError::damaged(path, 0, "the header is missing");
    if got == HEADER_LEN && written > 0 {
        match FileHeader::parse(path, bytes) {
            Ok(header) => return Ok(Beginning::Header(header)),
            // The start of a header followed by zeros.
            Err(EncryptedFsError::Damaged { .. } | EncryptedFsError::NotSealed { .. })
                if written < HEADER_LEN && !is_other =>
            {
                why = EncryptedFsError::damaged(path, 0, "the header's checksum does not match");
            }
            Err(error) => return Err(error),
        }
    } else if is_other {
        return Err(EncryptedFsError::NotSealed { path: path.to_owned() });
    }
    // A crash before the first sync leaves a short or blank header; a second one, after the file was recreated, the
    // short one followed by zeros. Block files are read only after a sync, so for them this is corruption; so it is if
    // a later frame proves a sync.
    let lost =
        FileKind::for_new(path) == FileKind::Block || find_mark(file, path, &mut ReadBuffer::default(), 0)?;
    if lost {
        return Err(why);
    }
    Ok(Beginning::Empty)
}

/// Starts the new `file` under the current key. That is selected after the name exists, and written to the header
/// immediately: a scan after a rotation finds every file with an older key, by its version or by its missing header.
pub(super) fn write_header(
    keys: &dyn KeySource,
    file: &dyn DiskFile,
    path: &Path,
    kind: FileKind,
) -> Result<NewHeader> {
    let key = keys.current().ok_or_else(|| EncryptedFsError::NoCurrentKey { path: path.to_owned() })?;
    let (header, cipher) = FileHeader::create(path, kind, &key, random(path)?)?;
    write_full(file, header.bytes(), 0).map_err(|e| EncryptedFsError::io("write", path, e))?;
    Ok(NewHeader { header, key, cipher })
}

/// The header of a new file, the key that it was made with, and the file's cipher.
pub(super) struct NewHeader {
    header: FileHeader,
    key: Arc<EncryptionKey>,
    pub(super) cipher: FileCipher,
}

impl FileSystem {
    /// Without `keys`, files are not encrypted.
    pub(super) fn new(disk: Arc<dyn Disk>, keys: Option<Arc<dyn KeySource>>) -> Self {
        Self { disk, keys, wals: Arc::default() }
    }

    /// The underlying disk, for operations on names.
    pub(super) fn disk(&self) -> &dyn Disk {
        &*self.disk
    }

    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn DiskFile>> {
        let op = if mode == OpenMode::Create { "create" } else { "open" };
        self.disk.open(path, mode).map_err(|e| EncryptedFsError::io(op, path, e))
    }

    /// With encryption off: rejects an encrypted file instead of returning its bytes.
    pub(super) fn refuse_encrypted(file: &dyn DiskFile, path: &Path) -> Result<()> {
        let mut magic = [0u8; MAGIC.len()];
        read_full(file, &mut magic, 0).map_err(|e| EncryptedFsError::io("read", path, e))?;
        if magic == MAGIC {
            return Err(EncryptedFsError::SealedButPlain { path: path.to_owned() });
        }
        Ok(())
    }

    /// Reads the header and creates the cipher of an existing file; `None` for an empty stream.
    pub(super) fn unlock(
        keys: &dyn KeySource,
        file: &dyn DiskFile,
        path: &Path,
    ) -> Result<Option<(FileKind, FileCipher)>> {
        let Beginning::Header(header) = read_beginning(file, path)? else { return Ok(None) };
        let key = keys.version(header.key_version).ok_or_else(|| EncryptedFsError::UnknownKeyVersion {
            path: path.to_owned(),
            version: header.key_version,
        })?;
        Ok(Some((header.kind, header.cipher(path, &key)?)))
    }

    fn block(file: Arc<dyn DiskFile>, cipher: FileCipher, path: PathBuf) -> Result<BlockReader> {
        let physical = file.size().map_err(|e| EncryptedFsError::io("size", &path, e))?;
        BlockReader::new(file, cipher, path, physical)
    }

    /// Opens a file for sequential reading.
    pub(super) fn open_sequential(&self, path: &Path) -> Result<Box<dyn SequentialRead>> {
        let file = self.open(path, OpenMode::Read)?;
        let Some(keys) = &self.keys else {
            Self::refuse_encrypted(&*file, path)?;
            return Ok(Box::new(InOrder::new(PlainReader::new(file, path.to_owned()))));
        };
        Ok(match Self::unlock(&**keys, &*file, path)? {
            Some((FileKind::Block, cipher)) => {
                Box::new(InOrder::new(Self::block(file, cipher, path.to_owned())?))
            }
            Some((FileKind::Stream, cipher)) => {
                Box::new(StreamReader::new(file, Some(cipher), path.to_owned()))
            }
            None => Box::new(StreamReader::new(file, None, path.to_owned())),
        })
    }

    /// Opens a file for random access.
    pub(super) fn open_random(&self, path: &Path) -> Result<Box<dyn RandomRead>> {
        let file = self.open(path, OpenMode::Read)?;
        let Some(keys) = &self.keys else {
            Self::refuse_encrypted(&*file, path)?;
            return Ok(Box::new(PlainReader::new(file, path.to_owned())));
        };
        Ok(match Self::unlock(&**keys, &*file, path)? {
            Some((FileKind::Block, cipher)) => Box::new(Self::block(file, cipher, path.to_owned())?),
            Some((FileKind::Stream, cipher)) => {
                let mut reader = StreamReader::new(file, Some(cipher), path.to_owned());
                Box::new(StreamImage(reader.read_all(MAX_IMAGE)?))
            }
            None => Box::new(StreamImage(Vec::new())),
        })
    }

    /// Creates or truncates a file for sequential writing.
    pub(super) fn create(&self, path: &Path) -> Result<Box<dyn Writable>> {
        let file = self.create_any(path)?;
        let is_wal = path.extension().is_some_and(|e| e == "log");
        Ok(if is_wal { Box::new(self.wals.admit(file)) } else { file })
    }

    fn create_any(&self, path: &Path) -> Result<Box<dyn Writable>> {
        let Some(keys) = &self.keys else {
            let file = self.open(path, OpenMode::Create)?;
            return Ok(Box::new(PlainWriter::new(file, path.to_owned(), 0)));
        };
        keys.current().ok_or_else(|| EncryptedFsError::NoCurrentKey { path: path.to_owned() })?;
        let kind = FileKind::for_new(path);
        let prefix = random::<8>(path)?;
        let file = self.open(path, OpenMode::Create)?;
        let NewHeader { header, key, cipher } = write_header(&**keys, &*file, path, kind)?;
        let path = path.to_owned();
        Ok(match kind {
            FileKind::Block if key.is_of_tenant() => {
                Box::new(BlockWriter::new(file, cipher, path, prefix).with_checksum(header, key))
            }
            FileKind::Block => Box::new(BlockWriter::new(file, cipher, path, prefix)),
            FileKind::Stream => Box::new(StreamWriter::create(file, cipher, path, prefix)),
        })
    }

    /// Opens a stream file for appending; creates it if missing.
    pub(super) fn reopen(&self, path: &Path) -> Result<Box<dyn Writable>> {
        let file = match self.disk.open(path, OpenMode::Edit) {
            Ok(file) => file,
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => return self.create(path),
            Err(e) => return Err(EncryptedFsError::io("open", path, e)),
        };
        let Some(keys) = &self.keys else {
            Self::refuse_encrypted(&*file, path)?;
            let end = file.size().map_err(|e| EncryptedFsError::io("size", path, e))?;
            return Ok(Box::new(PlainWriter::new(file, path.to_owned(), end)));
        };
        match Self::unlock(&**keys, &*file, path)? {
            Some((FileKind::Block, _)) => Err(EncryptedFsError::Unsupported {
                path: path.to_owned(),
                what: "writing on at the end of a block file",
            }),
            Some((FileKind::Stream, cipher)) => {
                let reader = StreamReader::new(file.clone(), Some(cipher), path.to_owned());
                let (end, cipher) = reader.into_end()?;
                let cipher = cipher.expect("the reader was given one");
                let prefix = random::<8>(path)?;
                Ok(Box::new(StreamWriter::reopen(file, cipher, path.to_owned(), prefix, end)?))
            }
            None => self.create(path),
        }
    }

    /// The logical size of a file, without the overhead of encryption.
    pub(super) fn logical_len(&self, path: &Path) -> Result<u64> {
        let meta = self.disk.metadata(path).map_err(|e| EncryptedFsError::io("stat", path, e))?;
        if self.keys.is_none() || meta.is_dir || meta.len == 0 {
            return Ok(meta.len);
        }
        let file = self.open(path, OpenMode::Read)?;
        match read_beginning(&*file, path)? {
            Beginning::Empty => Ok(0),
            Beginning::Header(header) if header.kind == FileKind::Block => {
                Ok(block_layout::sizes(meta.len).1)
            }
            Beginning::Header(_) => logical_len(&*file, path),
        }
    }
}

/// Random bytes from the operating system.
pub(super) fn random<const N: usize>(path: &Path) -> Result<[u8; N]> {
    let mut bytes = [0u8; N];
    getrandom::fill(&mut bytes)
        .map_err(|e| EncryptedFsError::io("random bytes", path, std::io::Error::other(e)))?;
    Ok(bytes)
}

/// Largest stream file for random access: 64 MiB. CURRENT has 16 bytes.
const MAX_IMAGE: usize = 64 << 20;

/// All plaintext of a stream file.
struct StreamImage(Vec<u8>);

impl RandomRead for StreamImage {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> Result<usize> {
        let from = usize::try_from(offset).unwrap_or(usize::MAX).min(self.0.len());
        let part = &self.0[from..];
        let n = part.len().min(buf.len());
        buf[..n].copy_from_slice(&part[..n]);
        Ok(n)
    }

    fn len(&self) -> Result<u64> {
        Ok(self.0.len() as u64)
    }
}
