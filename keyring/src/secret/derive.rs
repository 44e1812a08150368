//! Keys that are derived from a master key, and never stored.

use hkdf::Hkdf;
use sha2::Sha256;
use zeroize::Zeroizing;

use super::wrap::put;
use super::{KEY_LEN, SecretArena, SecretKey, on_scrubbed_stack};
use crate::{ClusterId, KeyVersion, MemberId};

/// Derives a member's key for `purpose` from a version of its master key, by HKDF-SHA256 (RFC 5869).
pub(crate) fn derive_key(
    arena: &SecretArena,
    purpose: &[u8],
    master: &SecretKey,
    version: KeyVersion,
    cluster: &ClusterId,
    member: MemberId,
) -> std::io::Result<SecretKey> {
    let mut info = Vec::with_capacity(64);
    put(&mut info, cluster.as_str().as_bytes());
    put(&mut info, &member.0.to_be_bytes());
    put(&mut info, &version.0.to_be_bytes());
    let mut bytes = Zeroizing::new([0; KEY_LEN]);
    on_scrubbed_stack(|| {
        let kdf = Hkdf::<Sha256>::new(Some(purpose), master.bytes());
        kdf.expand(&info, bytes.as_mut_slice()).expect("32 bytes are within HKDF's limit of 8,160");
    });
    arena.adopt(&mut bytes)
}
