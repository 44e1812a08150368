//! Ed25519 signatures, with public keys as PEM in the form that OpenSSL and Vault read.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};

/// What precedes an Ed25519 key in a SubjectPublicKeyInfo (RFC 8410).
const PUBLIC_KEY_INFO: [u8; 12] = [0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];

const BEGIN: &str = "-----BEGIN PUBLIC KEY-----";
const END: &str = "-----END PUBLIC KEY-----";

/// A private key.
pub struct SigningKey(Ed25519KeyPair);

impl SigningKey {
    /// `None` unless the seed has 32 bytes.
    pub fn new(seed: &[u8]) -> Option<Self> {
        Ed25519KeyPair::from_seed_unchecked(seed).ok().map(Self)
    }

    /// Its public key as PEM.
    pub fn public_key(&self) -> String {
        let info = STANDARD.encode([&PUBLIC_KEY_INFO, self.0.public_key().as_ref()].concat());
        format!("{BEGIN}\n{info}\n{END}\n")
    }

    /// The signature of `message`.
    pub fn sign(&self, message: &[u8]) -> Vec<u8> {
        self.0.sign(message).as_ref().to_vec()
    }
}

/// The bytes of the Ed25519 public key in a PEM text; `None` if it has none.
pub fn read_public_key(pem: &str) -> Option<Vec<u8>> {
    let encoded: String = pem.split_once(BEGIN)?.1.split_once(END)?.0.split_whitespace().collect();
    Some(STANDARD.decode(encoded).ok()?.strip_prefix(&PUBLIC_KEY_INFO)?.to_vec())
}

/// Whether `signature` is that of `message` by the public key in `pem`.
pub fn verify(pem: &str, message: &[u8], signature: &[u8]) -> bool {
    read_public_key(pem)
        .is_some_and(|key| UnparsedPublicKey::new(&ED25519, key).verify(message, signature).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signature_holds_only_for_its_message_and_its_key() {
        let [key, other] = [7, 8].map(|byte| SigningKey::new(&[byte; 32]).unwrap());
        let pem = key.public_key();
        let signature = key.sign(b"erased");
        let saved_on_windows = format!("\u{feff}{}", pem.replace('\n', "\r\n"));
        assert!(verify(&pem, b"erased", &signature) && verify(&saved_on_windows, b"erased", &signature));
        assert!(!verify(&pem, b"erased.", &signature) && !verify(&other.public_key(), b"erased", &signature));
        assert!(!verify("no key", b"erased", &signature));
    }
}
