//! Encrypted objects: a header, then frames that are compressed and encrypted one by one.
//!
//! Invariants:
//! - Each object has its own key, derived with its random salt, so the frame number is a unique nonce.
//! - A frame can be decrypted only under its own header, name and number.

use std::ops::Range;

use bytes::Bytes;
use coffer_keyring::secret::{SecretKey, on_scrubbed_stack};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};

use crate::error::{ArchiveError, Result};

/// The format that is written.
pub(crate) const FORMAT: u8 = 1;

/// That of a segment with a transaction, whose entry has parts in several blocks.
pub(crate) const SECTIONS_FORMAT: u8 = 2;

const MAGIC: &[u8; 8] = b"COFFERBK";
const KEY_ID: Range<usize> = 10..26;
const SALT: Range<usize> = 26..58;
const HEADER_BYTES: usize = 62;

/// Largest content of a frame: a block of log entries, and the largest entry beyond it.
const MAX_FRAME_BYTES: usize = 64 << 20;

/// zstd's fastest regular level: a backup competes with writes for the processor.
const LEVEL: i32 = 1;

/// Names a database's key; all zeros for the chain's own.
pub(crate) type KeyId = [u8; 16];

/// What an object contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Key = 1,
    Pack = 2,
    List = 3,
    Manifest = 4,
    Segment = 5,
    Note = 6,
}

/// An object that is being written.
pub(crate) struct ObjectWriter {
    name: String,
    bytes: Vec<u8>,
    frames: u32,
}

impl ObjectWriter {
    pub(crate) fn new(name: String, kind: Kind, key_id: KeyId) -> Result<Self> {
        Self::in_format(FORMAT, name, kind, key_id)
    }

    pub(crate) fn in_format(format: u8, name: String, kind: Kind, key_id: KeyId) -> Result<Self> {
        let mut bytes = [MAGIC.as_slice(), &[format, kind as u8], &key_id, &random::<32>()?].concat();
        bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
        Ok(Self { name, bytes, frames: 0 })
    }

    /// An object of one frame.
    pub(crate) fn single(
        name: &str,
        kind: Kind,
        key_id: KeyId,
        key: &SecretKey,
        content: &[u8],
    ) -> Result<Bytes> {
        let mut object = Self::new(name.to_owned(), kind, key_id)?;
        object.push(key, content)?;
        Ok(object.finish().1)
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Adds a frame, and returns its number.
    pub(crate) fn push(&mut self, key: &SecretKey, content: &[u8]) -> Result<u32> {
        if content.len() > MAX_FRAME_BYTES {
            return Err(ArchiveError::system(format!(
                "a frame of {} exceeds {MAX_FRAME_BYTES} bytes",
                self.name
            )));
        }
        let start = self.bytes.len();
        let plain = start + 4;
        let data = start + 8;
        self.bytes.resize(data + zstd_safe::compress_bound(content.len()), 0);
        let compressed = zstd_safe::compress(&mut self.bytes[data..], content, LEVEL)
            .map_err(|code| ArchiveError::system(zstd_safe::get_error_name(code)))?;
        self.bytes.truncate(data + compressed);
        self.bytes[start..plain].copy_from_slice(&((4 + compressed + MAX_TAG_LEN) as u32).to_be_bytes());
        self.bytes[plain..data].copy_from_slice(&(content.len() as u32).to_be_bytes());
        let (before, frame) = self.bytes.split_at_mut(plain);
        let tag = with_cipher(key, &before[..HEADER_BYTES], &self.name, self.frames, |cipher, nonce, aad| {
            cipher.seal_in_place_separate_tag(nonce, aad, frame)
        });
        self.bytes.extend_from_slice(tag.map_err(ArchiveError::system)?.as_ref());
        self.frames += 1;
        Ok(self.frames - 1)
    }

    /// Its name and its bytes.
    pub(crate) fn finish(self) -> (String, Bytes) {
        (self.name, self.bytes.into())
    }
}

/// An object that was read.
pub(crate) struct Object {
    name: String,
    bytes: Bytes,
    frames: Vec<Range<usize>>,
}

impl Object {
    /// Checks the header and finds the frames.
    pub(crate) fn parse(name: &str, kind: Kind, bytes: Bytes) -> Result<Self> {
        let changed = || ArchiveError::changed(name);
        let (header, sum) = bytes.get(..HEADER_BYTES).ok_or_else(changed)?.split_at(SALT.end);
        if !header.starts_with(MAGIC) || crc32fast::hash(header).to_be_bytes() != sum {
            return Err(changed());
        }
        if header[8] > SECTIONS_FORMAT {
            return Err(ArchiveError::Newer { name: name.to_owned(), format: header[8].into() });
        }
        let mut frames = Vec::new();
        let mut at = HEADER_BYTES;
        while at < bytes.len() {
            let length = u32::from_be_bytes(*bytes[at..].first_chunk().ok_or_else(changed)?) as usize;
            if length < 4 + MAX_TAG_LEN || length > bytes.len() - at - 4 {
                return Err(changed());
            }
            frames.push(at + 4..at + 4 + length);
            at += 4 + length;
        }
        if header[9] != kind as u8 {
            return Err(changed());
        }
        Ok(Self { name: name.to_owned(), bytes, frames })
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn key_id(&self) -> KeyId {
        std::array::from_fn(|at| self.bytes[KEY_ID.start + at])
    }

    pub(crate) fn frames(&self) -> usize {
        self.frames.len()
    }

    /// The content of an object of one frame.
    pub(crate) fn only(&self, key: &SecretKey) -> Result<Vec<u8>> {
        if self.frames.len() == 1 { self.frame(key, 0) } else { Err(ArchiveError::changed(&self.name)) }
    }

    /// The content of a frame.
    pub(crate) fn frame(&self, key: &SecretKey, number: u32) -> Result<Vec<u8>> {
        let changed = || ArchiveError::changed(&self.name);
        let mut frame = self.bytes[self.frames.get(number as usize).ok_or_else(changed)?.clone()].to_vec();
        let opened =
            with_cipher(key, &self.bytes[..HEADER_BYTES], &self.name, number, |cipher, nonce, aad| {
                cipher.open_in_place(nonce, aad, &mut frame).map(|plain| plain.len())
            });
        let (length, compressed) =
            frame[..opened.map_err(|_| changed())?].split_first_chunk().ok_or_else(changed)?;
        let length = u32::from_be_bytes(*length) as usize;
        let mut content = Vec::with_capacity(length.min(MAX_FRAME_BYTES));
        let is_whole = zstd_safe::decompress(&mut content, compressed) == Ok(length);
        // It can be a key.
        if frame.len() < 128 {
            zeroize::Zeroize::zeroize(&mut frame);
        }
        if is_whole { Ok(content) } else { Err(changed()) }
    }
}

/// Derives the key anew for each frame, in about a microsecond, so that it never rests in memory that isn't locked.
fn with_cipher<T>(
    key: &SecretKey,
    header: &[u8],
    name: &str,
    frame: u32,
    work: impl FnOnce(&LessSafeKey, Nonce, Aad<Vec<u8>>) -> T,
) -> T {
    let mut nonce = [0; NONCE_LEN];
    nonce[NONCE_LEN - 4..].copy_from_slice(&frame.to_be_bytes());
    on_scrubbed_stack(|| {
        let extracted = Salt::new(HKDF_SHA256, &header[SALT]).extract(key.bytes());
        let derived = extracted.expand(&[b"coffer backup object v1"], &AES_256_GCM);
        let cipher = LessSafeKey::new(UnboundKey::from(derived.expect("32 bytes are within HKDF's limit")));
        work(&cipher, Nonce::assume_unique_for_key(nonce), Aad::from([header, name.as_bytes()].concat()))
    })
}

pub(crate) fn random<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(ArchiveError::system)?;
    Ok(bytes)
}

/// Decodes the content of a frame.
pub(crate) fn decode<M: prost::Message + Default>(name: &str, content: Vec<u8>) -> Result<M> {
    M::decode(Bytes::from(content)).map_err(|_| ArchiveError::changed(name))
}
