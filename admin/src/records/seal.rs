//! Encrypts what `coffer-admin` stores, and signs its tokens.
//!
//! Records live in an ordinary database. Without this, a user who may read or write all databases could become the owner
//! of every key, which no role of a replica set may.
//!
//! ```text
//! encrypted = format 1 | nonce 12 | AES-256-GCM(JSON) | tag 16      associated data: the value's place
//! ```

use std::path::Path;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::config::read_line;

const FORMAT: u8 = 1;

#[derive(Clone)]
pub struct RecordsKey {
    cipher: LessSafeKey,
    pub tokens: hmac::Key,
}

impl RecordsKey {
    /// The content of a new key file.
    pub fn generate() -> String {
        hex::encode(rand::random::<[u8; 32]>()) + "\n"
    }

    pub fn load(path: &Path) -> Result<Self, String> {
        let mut key = [0; 32];
        hex::decode_to_slice(read_line(path)?.trim(), &mut key).map_err(|_| {
            format!("{} must contain 64 hexadecimal digits: restore it from your backup", path.display())
        })?;
        Ok(Self::new(&key))
    }

    pub fn new(key: &[u8; 32]) -> Self {
        let derive = |purpose: &str| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), purpose.as_bytes());
        let cipher = UnboundKey::new(&AES_256_GCM, derive("records").as_ref()).expect("SHA-256 has 32 bytes");
        Self {
            cipher: LessSafeKey::new(cipher),
            tokens: hmac::Key::new(hmac::HMAC_SHA256, derive("tokens").as_ref()),
        }
    }

    pub fn seal(&self, place: &str, value: &impl Serialize) -> Vec<u8> {
        let mut data = serde_json::to_vec(value).expect("keys of maps are text or numbers");
        let nonce: [u8; NONCE_LEN] = rand::random();
        let encrypted = self.cipher.seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(place),
            &mut data,
        );
        encrypted.expect("records are far below GCM's limit");
        [&[FORMAT][..], &nonce, &data].concat()
    }

    pub fn open<T: DeserializeOwned>(&self, place: &str, encrypted: &[u8]) -> Result<T, String> {
        let damaged = || format!("{place} is damaged, or was written with another records.key_file");
        let Some((&FORMAT, rest)) = encrypted.split_first() else {
            return Err(format!("{place} is damaged, or was written by a newer coffer-admin"));
        };
        let (nonce, data) = rest.split_first_chunk().ok_or_else(damaged)?;
        let mut data = data.to_vec();
        let json =
            self.cipher.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(place), &mut data);
        serde_json::from_slice(json.map_err(|_| damaged())?).map_err(|_| damaged())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_opens_only_whole_in_its_place_and_with_its_key() {
        let key = RecordsKey::new(&[1; 32]);
        let encrypted = key.seal("here", &"value");
        assert_eq!(key.open::<String>("here", &encrypted).unwrap(), "value");
        assert!(key.open::<String>("there", &encrypted).is_err());
        assert!(RecordsKey::new(&[2; 32]).open::<String>("here", &encrypted).is_err());
        for at in 0..encrypted.len() {
            let mut flipped = encrypted.clone();
            flipped[at] ^= 1;
            assert!(
                key.open::<String>("here", &flipped).is_err()
                    && key.open::<String>("here", &encrypted[..at]).is_err()
            );
        }
    }
}
