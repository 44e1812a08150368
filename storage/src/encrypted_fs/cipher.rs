//! All file encryption: AES-256-GCM with the key of one file.
//!
//! `docs/encrypted-files.md` explains the choice of `ring`. Its key objects don't wipe themselves, so [`FileCipher`] keeps
//! them in slots of locked memory, which are excluded from core dumps and overwritten when they are freed.
//!
//! Invariants: a nonce is used once per file key (the writers own the counters); data that fails authentication is
//! never returned.

#![allow(unsafe_code)] // a key object without a wipe, in memory that has one

use std::io;
use std::mem::needs_drop;
use std::sync::LazyLock;

use coffer_keyring::secret::{Slot, Slots, on_scrubbed_stack};
use hkdf::Hkdf;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, Tag, UnboundKey};
use sha2::Sha256;
use zeroize::Zeroizing;

use super::key::EncryptionKey;

/// Bytes of an authentication tag.
pub(super) const TAG_LEN: usize = 16;
/// Bytes of a nonce.
pub(super) const NONCE_LEN: usize = 12;
/// Length of the keyed check at the end of a header.
pub(super) const CHECK_LEN: usize = 16;

/// HKDF info of the file key; the version is that of the derivation, not of the file format.
const FILE_KEY_INFO: &[u8] = b"coffer file key v1";
/// HKDF info of the header check, followed by the header's first 64 bytes.
const HEADER_CHECK_INFO: &[u8] = b"coffer header check v1";

/// An authentication failure; GCM can't tell its reason.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Unauthentic;

/// Size of a slot for a key object: a multiple of a cache line, so that every slot of a page is aligned.
const SLOT: usize = size_of::<LessSafeKey>().next_multiple_of(64);

const _: () = assert!(align_of::<LessSafeKey>() <= 64, "a slot is aligned to 64 bytes");
const _: () = assert!(!needs_drop::<LessSafeKey>(), "wiping a key object is all that its end takes");

/// The key objects of all open files, in shared memory.
static SLOTS: LazyLock<Slots<SLOT>> = LazyLock::new(Slots::new);

/// The key of one file.
pub(super) struct FileCipher {
    /// Holds a `LessSafeKey`.
    slot: Slot<SLOT>,
}

// SAFETY: this cipher owns the slot, which has no thread affinity; the key object in it is only read, by thread-safe
// calls.
unsafe impl Send for FileCipher {}
// SAFETY: as above.
unsafe impl Sync for FileCipher {}

impl FileCipher {
    /// Derives the key of the file whose header starts with `head` (its first 64 bytes, including the salt), and the
    /// check at the end of that header.
    ///
    /// # Errors
    /// The system has no memory for the key.
    pub(super) fn derive(
        key: &EncryptionKey,
        salt: &[u8; 32],
        head: &[u8; 64],
    ) -> io::Result<(Self, [u8; CHECK_LEN])> {
        // The keyring reports pages that can't be locked; these are still excluded from core dumps.
        let (slot, _) = SLOTS.take()?;
        let check = on_scrubbed_stack(|| derive_into(&slot, key, salt, head));
        Ok((Self { slot }, check))
    }

    fn key(&self) -> &LessSafeKey {
        // SAFETY: `derive` wrote a key object there, and nothing writes to the slot before this cipher is dropped.
        unsafe { self.slot.place().cast().as_ref() }
    }

    /// Encrypts `data` in place and returns its tag.
    pub(super) fn seal(&self, nonce: [u8; NONCE_LEN], aad: &[u8], data: &mut [u8]) -> [u8; TAG_LEN] {
        let tag = self
            .key()
            .seal_in_place_separate_tag(Nonce::assume_unique_for_key(nonce), Aad::from(aad), data)
            .expect("a chunk or frame is far below GCM's limit of 64 GiB");
        let mut out = [0u8; TAG_LEN];
        out.copy_from_slice(tag.as_ref());
        out
    }

    /// Verifies `tag` over `aad` and `data`, and decrypts `data` in place. After an error `data` is undefined and must
    /// not be used.
    pub(super) fn open(
        &self,
        nonce: [u8; NONCE_LEN],
        aad: &[u8],
        data: &mut [u8],
        tag: [u8; TAG_LEN],
    ) -> Result<(), Unauthentic> {
        self.key()
            .open_in_place_separate_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(aad),
                Tag::from(tag),
                data,
                0..,
            )
            .map(|_| ())
            .map_err(|_| Unauthentic)
    }
}

/// Derives the key of a file into `slot`; returns the check at the end of the file's header.
fn derive_into(slot: &Slot<SLOT>, key: &EncryptionKey, salt: &[u8; 32], head: &[u8; 64]) -> [u8; CHECK_LEN] {
    let hkdf = Hkdf::<Sha256>::new(Some(salt), key.secret());
    let mut file_key = Zeroizing::new([0u8; 32]);
    hkdf.expand(FILE_KEY_INFO, &mut *file_key).expect("32 bytes are within HKDF's limit");
    let mut check = [0u8; CHECK_LEN];
    hkdf.expand_multi_info(&[HEADER_CHECK_INFO, head], &mut check).expect("16 bytes are within HKDF's limit");
    let unbound = UnboundKey::new(&AES_256_GCM, &*file_key).expect("the key has 32 bytes");
    let place = slot.place().cast::<LessSafeKey>();
    // SAFETY: the slot is large enough and aligned (asserted above), belongs to the caller, and has no references.
    unsafe { place.write(LessSafeKey::new(unbound)) };
    check
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cipher(secret: u8) -> (FileCipher, [u8; CHECK_LEN]) {
        let key = EncryptionKey::new(1, Zeroizing::new([secret; 32])).unwrap();
        FileCipher::derive(&key, &[7; 32], &[9; 64]).unwrap()
    }

    #[test]
    fn opens_what_it_sealed_and_nothing_else() {
        let (cipher, check) = cipher(1);
        let mut data = *b"some bytes";
        let tag = cipher.seal([3; 12], b"place", &mut data);
        assert_ne!(&data, b"some bytes");
        let mut copy = data;
        assert_eq!(cipher.open([3; 12], b"other", &mut copy, tag), Err(Unauthentic));
        let mut copy = data;
        assert_eq!(cipher.open([4; 12], b"place", &mut copy, tag), Err(Unauthentic));
        let (other, other_check) = self::cipher(2);
        assert_ne!(check, other_check);
        let mut copy = data;
        assert_eq!(other.open([3; 12], b"place", &mut copy, tag), Err(Unauthentic));
        cipher.open([3; 12], b"place", &mut data, tag).unwrap();
        assert_eq!(&data, b"some bytes");
    }

    #[test]
    fn a_dropped_key_object_is_blank() {
        let (cipher, _) = cipher(1);
        let place = cipher.slot.place();
        // SAFETY: the slot is alive, and its page stays mapped; padding bytes were zeroed before.
        let words = || unsafe { place.as_ref() }.iter().filter(|byte| **byte != 0).count();
        assert!(words() > 128, "the expanded key stands here");
        drop(cipher);
        assert_eq!(words(), 0);
    }

    #[test]
    fn derivation_is_hkdf_sha256_as_the_page_says() {
        // A fixed vector: changing the derivation makes every existing file unreadable.
        let (cipher, check) = cipher(1);
        let mut data = *b"golden";
        let tag = cipher.seal([0; 12], b"", &mut data);
        assert_eq!(hex::encode(check), GOLDEN_CHECK);
        assert_eq!(hex::encode(data) + &hex::encode(tag), GOLDEN_SEALED);
    }

    const GOLDEN_CHECK: &str = "101491e3d9b489a4089f20b21eb047a5";
    const GOLDEN_SEALED: &str = "e30a6f8d77e92f540e9a55ec4df5db80bdac98a31529";
}
