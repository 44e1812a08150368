//! The server's side of SCRAM (RFC 5802, RFC 7677), without channel binding, which MongoDB's drivers don't use.

use std::num::NonZeroU32;

use base64::prelude::{BASE64_STANDARD, Engine};
use coffer_proto::internal::v1::{ScramKeys, UserRecord};
use md5::{Digest, Md5};
use ring::digest::{self, digest};
use ring::{hmac, pbkdf2};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

/// A name of the longest length with every character escaped, and a nonce.
const MAX_MESSAGE_BYTES: usize = 4096;

/// A kind of SCRAM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    /// Only where `identity.scram_sha1` allows it.
    Sha1,
    /// The default.
    Sha256,
}

impl Mechanism {
    /// In MongoDB's order.
    pub const ALL: [Self; 2] = [Self::Sha1, Self::Sha256];

    /// Its name in SASL.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sha1 => "SCRAM-SHA-1",
            Self::Sha256 => "SCRAM-SHA-256",
        }
    }

    /// A user's keys for it.
    pub fn keys_of(self, user: &UserRecord) -> Option<&ScramKeys> {
        match self {
            Self::Sha1 => user.scram_sha1.as_ref(),
            Self::Sha256 => user.scram.as_ref(),
        }
    }

    pub(crate) fn key_bytes(self) -> usize {
        self.hmac().digest_algorithm().output_len()
    }

    /// MongoDB's C driver accepts no other length.
    pub(crate) fn salt_bytes(self) -> usize {
        self.key_bytes() - 4
    }

    /// MongoDB's default.
    pub(crate) fn iterations(self) -> u32 {
        match self {
            Self::Sha1 => 10_000,
            Self::Sha256 => 15_000,
        }
    }

    /// What clients derive their keys from; `None` if SASLprep (RFC 4013) refuses the password, or it is empty.
    pub(crate) fn prepare(self, name: &str, password: &str) -> Option<Zeroizing<String>> {
        let prepared = match self {
            Self::Sha1 => hex::encode(
                Md5::new_with_prefix(name).chain_update(":mongo:").chain_update(password).finalize(),
            ),
            Self::Sha256 => stringprep::saslprep(password).ok()?.into_owned(),
        };
        (!password.is_empty() && !prepared.is_empty()).then(|| Zeroizing::new(prepared))
    }

    /// The keys of a prepared password, which takes milliseconds.
    pub(crate) fn derive(self, prepared: &str, salt: &[u8], iterations: u32) -> Option<ScramKeys> {
        let algorithm =
            if self == Self::Sha1 { pbkdf2::PBKDF2_HMAC_SHA1 } else { pbkdf2::PBKDF2_HMAC_SHA256 };
        let mut salted = Zeroizing::new(vec![0; self.key_bytes()]);
        pbkdf2::derive(algorithm, NonZeroU32::new(iterations)?, salt, prepared.as_bytes(), &mut salted);
        Some(ScramKeys {
            salt: salt.to_vec().into(),
            iterations,
            stored_key: self.hash(&self.mac(&salted, "Client Key")).as_ref().to_vec().into(),
            server_key: self.mac(&salted, "Server Key").to_vec().into(),
        })
    }

    /// Keys for a name that doesn't exist: they look real, are always the same, and match no password.
    pub(crate) fn decoy(self, secret: &[u8], name: &str) -> ScramKeys {
        let salt = self.mac(secret, name)[..self.salt_bytes()].to_vec().into();
        let nothing = || vec![0; self.key_bytes()].into();
        ScramKeys { salt, iterations: self.iterations(), stored_key: nothing(), server_key: nothing() }
    }

    fn hmac(self) -> hmac::Algorithm {
        if self == Self::Sha1 { hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY } else { hmac::HMAC_SHA256 }
    }

    fn hash(self, bytes: &[u8]) -> digest::Digest {
        digest(self.hmac().digest_algorithm(), bytes)
    }

    fn mac(self, key: &[u8], text: &str) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(hmac::sign(&hmac::Key::new(self.hmac(), key), text.as_bytes()).as_ref().to_vec())
    }
}

/// Whether `keys` of SCRAM-SHA-256 are those of `password`. Takes milliseconds.
pub fn is_password(keys: &ScramKeys, password: &str) -> bool {
    let prepared = Mechanism::Sha256.prepare("", password);
    let found =
        prepared.and_then(|prepared| Mechanism::Sha256.derive(&prepared, &keys.salt, keys.iterations));
    found.is_some_and(|found| found.stored_key.ct_eq(&keys.stored_key).into())
}

/// A client's first message.
pub struct ClientFirst<'a> {
    pub name: String,
    header: &'a str,
    bare: &'a str,
    nonce: &'a str,
}

impl<'a> ClientFirst<'a> {
    pub fn parse(message: &'a [u8]) -> Option<Self> {
        let text = str::from_utf8(message).ok().filter(|text| text.len() <= MAX_MESSAGE_BYTES)?;
        let (header, bare) =
            text.split_at_checked(3).filter(|(header, _)| matches!(*header, "n,," | "y,,"))?;
        let mut fields = bare.split(',');
        let name = fields.next()?.strip_prefix("n=")?.replace("=2C", ",").replace("=3D", "=");
        let nonce = fields.next()?.strip_prefix("r=").filter(|nonce| !nonce.is_empty())?;
        Some(Self { name, header, bare, nonce })
    }

    /// The server's first message, and what the client must prove.
    pub fn challenge(
        &self,
        mechanism: Mechanism,
        keys: &ScramKeys,
        server_nonce: &str,
    ) -> (String, Challenge) {
        let nonce = format!("{}{server_nonce}", self.nonce);
        let message = format!("r={nonce},s={},i={}", BASE64_STANDARD.encode(&keys.salt), keys.iterations);
        let expected = format!("c={},r={nonce}", BASE64_STANDARD.encode(self.header));
        let transcript = format!("{},{message},{expected}", self.bare);
        (message, Challenge { mechanism, expected, transcript })
    }
}

/// A login that waits for the client's proof.
pub struct Challenge {
    pub mechanism: Mechanism,
    /// The client's final message without its proof.
    expected: String,
    /// The RFC's `AuthMessage`.
    transcript: String,
}

impl Challenge {
    /// The server's final message, if the client's proves the password of `keys`.
    pub fn verify(&self, keys: &ScramKeys, message: &[u8]) -> Option<String> {
        let proof = message.strip_prefix(self.expected.as_bytes())?.strip_prefix(b",p=")?;
        let mut key = Zeroizing::new(BASE64_STANDARD.decode(proof).ok()?);
        for (byte, mask) in key.iter_mut().zip(self.mechanism.mac(&keys.stored_key, &self.transcript).iter())
        {
            *byte ^= mask;
        }
        let is_right: bool = self.mechanism.hash(&key).as_ref().ct_eq(&keys.stored_key).into();
        is_right.then(|| {
            format!("v={}", BASE64_STANDARD.encode(&*self.mechanism.mac(&keys.server_key, &self.transcript)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Mechanism::{Sha1, Sha256};
    use super::*;

    /// The example of "Authentication" in the drivers' specifications.
    #[test]
    fn sha_1_begins_with_mongodbs_digest() {
        let salt = BASE64_STANDARD.decode("rQ9ZY3MntBeuP3E1TDVC4w==").unwrap();
        let keys = Sha1.derive(&Sha1.prepare("user", "pencil").unwrap(), &salt, 10_000).unwrap();
        let first = ClientFirst::parse(b"n,,n=user,r=fyko+d2lbbFgONRv9qkxdawL").unwrap();
        let (_, challenge) = first.challenge(Sha1, &keys, "Ho+Vgk7qvUOKUwuWLIWg4l/9SraGMHEE");
        let last = format!("{},p=MC2T8BvbmWRckDw8oWl5IVghwCY=", challenge.expected);
        assert_eq!(challenge.verify(&keys, last.as_bytes()).unwrap(), "v=UMWeI25JD1yNYZRMpZ4VHvhZ9e0=");
    }

    /// The example of RFC 7677, section 3.
    #[test]
    fn the_rfcs_exchange_succeeds_and_no_changed_one_does() {
        let keys = Sha256
            .derive("pencil", &BASE64_STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap(), 4096)
            .unwrap();
        let first = ClientFirst::parse(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO").unwrap();
        let (_, challenge) = first.challenge(Sha256, &keys, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0");
        let last = *b"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        assert_eq!(challenge.verify(&keys, &last).unwrap(), "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
        for place in 0..last.len() {
            let mut changed = last;
            changed[place] ^= 1;
            assert_eq!(
                (challenge.verify(&keys, &changed), challenge.verify(&keys, &last[..place])),
                (None, None)
            );
        }
        assert_eq!(first.challenge(Sha256, &keys, "another").1.verify(&keys, &last), None, "a replay");
        assert_eq!(challenge.verify(&Sha256.decoy(b"secret", "user"), &last), None);
    }

    #[test]
    fn names_are_unescaped_and_passwords_normalized() {
        assert_eq!(ClientFirst::parse(b"n,,n=a=2Cb=3D2C,r=x").unwrap().name, "a,b=2C");
        for wrong in
            ["", "n,", "n,ü", "p=tls-unique,,n=a,r=x", "n,a=b,n=a,r=x", "n,,m=x,n=a,r=x", "n,,n=a,r="]
        {
            assert!(ClientFirst::parse(wrong.as_bytes()).is_none(), "{wrong}");
        }
        let keys = Sha256.derive(&Sha256.prepare("", "I\u{ad}X").unwrap(), b"salt", 2).unwrap();
        assert!(is_password(&keys, "\u{2168}") && !is_password(&keys, "ix"));
        assert!(Sha256.prepare("", "\u{7}").is_none() && Sha256.prepare("", "\u{ad}").is_none());
    }
}
