//! One frame of a stream file.
//!
//! ```text
//!  0      4      8                16           28            28+len   44+len
//!  | len  | crc  | synced         | nonce      | ciphertext  | tag    |
//!  | u32  | u32  | u64            | 8 rnd + u32| len bytes   | 16     |
//! ```
//!
//! * `crc` is CRC-32 over the frame's physical offset, `len`, `synced` and `nonce`. It distinguishes a corrupted length
//!   from a truncated last frame, and needs no key.
//! * `synced` is the physical offset up to which the file was known to be synced when the frame was written. It
//!   distinguishes a torn tail from corruption, see [`super::stream_reader`].
//! * `nonce` consists of 8 random bytes from when the file was opened for writing, and the frame's index, so it is
//!   unique within a file.
//! * The tag covers index, offset, length and mark: a frame is valid only in its place.
//! * A frame of length 0 is a *mark*: it only carries `synced`. Unless the file was reopened, the first 8 bytes of a mark's
//!   nonce are not random, but the CRC-32 of all earlier frames and [`CHECKSUM_SIGN`]. The index keeps that nonce unique.

use super::cipher::{FileCipher, NONCE_LEN, TAG_LEN, Unauthentic};

/// Bytes before the ciphertext.
pub(super) const FRAME_HEAD: usize = 28;
/// The overhead of a frame.
pub(super) const FRAME_OVERHEAD: usize = FRAME_HEAD + TAG_LEN;
/// Largest plaintext of one frame: 256 KiB, which limits the buffer for reading.
pub(super) const MAX_FRAME: usize = 256 << 10;
/// Distinguishes a mark with a checksum from one with a random nonce.
const CHECKSUM_SIGN: [u8; 4] = *b"SUM1";

/// The first 28 bytes of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FrameHead {
    /// Plaintext bytes.
    pub(super) len: u32,
    /// Physical offset known to be on stable storage when the frame was encrypted.
    pub(super) synced: u64,
    nonce: [u8; NONCE_LEN],
}

impl FrameHead {
    pub(super) fn new(len: u32, synced: u64, prefix: [u8; 8], index: u32) -> Self {
        let mut nonce = [0u8; NONCE_LEN];
        nonce[..8].copy_from_slice(&prefix);
        nonce[8..].copy_from_slice(&index.to_le_bytes());
        Self { len, synced, nonce }
    }

    /// A mark that carries the checksum of all frames before it.
    pub(super) fn mark(synced: u64, file_checksum: u32, index: u32) -> Self {
        let mut prefix = [0u8; 8];
        prefix[..4].copy_from_slice(&file_checksum.to_le_bytes());
        prefix[4..].copy_from_slice(&CHECKSUM_SIGN);
        Self::new(0, synced, prefix, index)
    }

    /// The checksum of all frames before it, if it is a mark that has one.
    pub(super) fn file_checksum(&self) -> Option<u32> {
        let crc = u32::from_le_bytes([self.nonce[0], self.nonce[1], self.nonce[2], self.nonce[3]]);
        (self.len == 0 && self.nonce[4..8] == CHECKSUM_SIGN).then_some(crc)
    }

    /// The frame's number in the file, from 0.
    pub(super) fn index(&self) -> u32 {
        u32::from_le_bytes([self.nonce[8], self.nonce[9], self.nonce[10], self.nonce[11]])
    }

    /// Size of the whole frame on disk.
    pub(super) fn physical_len(&self) -> u64 {
        FRAME_OVERHEAD as u64 + u64::from(self.len)
    }

    fn checksum(&self, offset: u64) -> u32 {
        let mut crc = crc32fast::Hasher::new();
        crc.update(&offset.to_le_bytes());
        crc.update(&self.len.to_le_bytes());
        crc.update(&self.synced.to_le_bytes());
        crc.update(&self.nonce);
        crc.finalize()
    }

    /// Parses a head found at `offset`; `None` unless checksum and limits are valid.
    pub(super) fn decode(bytes: &[u8], offset: u64) -> Option<Self> {
        let bytes: &[u8; FRAME_HEAD] = bytes.get(..FRAME_HEAD)?.try_into().ok()?;
        let len = u32::from_le_bytes(bytes[..4].try_into().ok()?);
        let crc = u32::from_le_bytes(bytes[4..8].try_into().ok()?);
        let synced = u64::from_le_bytes(bytes[8..16].try_into().ok()?);
        let nonce: [u8; NONCE_LEN] = bytes[16..].try_into().ok()?;
        let head = Self { len, synced, nonce };
        // Check the limits first, which is cheap: a search for marks tries every offset.
        (len as usize <= MAX_FRAME && synced <= offset && head.checksum(offset) == crc).then_some(head)
    }

    fn encode(&self, offset: u64, out: &mut [u8]) {
        out[..4].copy_from_slice(&self.len.to_le_bytes());
        out[4..8].copy_from_slice(&self.checksum(offset).to_le_bytes());
        out[8..16].copy_from_slice(&self.synced.to_le_bytes());
        out[16..FRAME_HEAD].copy_from_slice(&self.nonce);
    }

    fn aad(&self, offset: u64) -> [u8; 28] {
        let mut aad = [0u8; 28];
        aad[..8].copy_from_slice(&u64::from(self.index()).to_le_bytes());
        aad[8..16].copy_from_slice(&offset.to_le_bytes());
        aad[16..20].copy_from_slice(&self.len.to_le_bytes());
        aad[20..].copy_from_slice(&self.synced.to_le_bytes());
        aad
    }

    /// Converts `frame`, with [`FRAME_HEAD`] free bytes followed by `len` bytes of plaintext, to the frame at `offset`.
    pub(super) fn seal(&self, cipher: &FileCipher, offset: u64, frame: &mut Vec<u8>) {
        frame.extend_from_slice(&[0; TAG_LEN]);
        self.seal_in_place(cipher, offset, frame);
    }

    /// The same for a `frame` that ends with room for its tag.
    pub(super) fn seal_in_place(&self, cipher: &FileCipher, offset: u64, frame: &mut [u8]) {
        self.encode(offset, frame);
        let (data, tag) = frame[FRAME_HEAD..].split_at_mut(self.len as usize);
        tag.copy_from_slice(&cipher.seal(self.nonce, &self.aad(offset), data));
    }

    /// As [`Self::seal_in_place`] with encryption off: the tag is a checksum.
    pub(super) fn checksum_in_place(&self, offset: u64, frame: &mut [u8]) {
        self.encode(offset, frame);
        let (data, tag) = frame[FRAME_HEAD..].split_at_mut(self.len as usize);
        tag.copy_from_slice(&self.plain_tag(offset, data));
    }

    /// As [`Self::open`] with encryption off.
    pub(super) fn verify_checksum(&self, offset: u64, body: &[u8]) -> Result<(), Unauthentic> {
        let (data, tag) = body.split_at_checked(self.len as usize).ok_or(Unauthentic)?;
        if tag == self.plain_tag(offset, data) { Ok(()) } else { Err(Unauthentic) }
    }

    fn plain_tag(&self, offset: u64, data: &[u8]) -> [u8; TAG_LEN] {
        let mut crc = crc32fast::Hasher::new_with_initial(self.checksum(offset));
        crc.update(data);
        u128::from(crc.finalize()).to_le_bytes()
    }

    /// Decrypts the body (ciphertext and tag, without the head) of the frame at `offset` in place, and returns the
    /// plaintext.
    pub(super) fn open<'a>(
        &self,
        cipher: &FileCipher,
        offset: u64,
        body: &'a mut [u8],
    ) -> Result<&'a [u8], Unauthentic> {
        let len = self.len as usize;
        if body.len() != len + TAG_LEN {
            return Err(Unauthentic);
        }
        let (data, tag) = body.split_at_mut(len);
        let mut tag_bytes = [0u8; TAG_LEN];
        tag_bytes.copy_from_slice(tag);
        cipher.open(self.nonce, &self.aad(offset), data, tag_bytes)?;
        Ok(data)
    }
}
