//! HTTP Digest authentication (RFC 7616) as Atlas has it: MD5 and `qop=auth`.

use std::collections::{HashMap, HashSet};

use md5::{Digest, Md5};
use parking_lot::Mutex;
use ring::hmac;
use subtle::ConstantTimeEq;

use super::token::{sign, verify};
use crate::model::{Id, Moment, Secret};
use crate::sync::lock;

const REALM: &str = "MMS Public API";
const NONCE_SECONDS: i64 = 300;

/// Responses that are remembered against replays. Then all nonces become stale, and clients get new ones.
const MAX_USED: usize = 200_000;

/// What is stored of an API key.
pub fn hash_key(public: &str, private: &Secret) -> Secret {
    Secret(md5(&format!("{public}:{REALM}:{}", private.0)))
}

fn md5(text: &str) -> String {
    hex::encode(Md5::digest(text))
}

/// The parameters of an `Authorization` header.
pub struct Proof(HashMap<String, String>);

#[derive(Debug, PartialEq, Eq)]
pub enum Refusal {
    Wrong,
    /// The key is right. The client retries the request with a new nonce.
    Stale,
}

#[derive(Default)]
pub struct Nonces(Mutex<Generation>);

struct Generation {
    key: hmac::Key,
    used: HashSet<String>,
}

impl Default for Generation {
    fn default() -> Self {
        Self { key: hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>()), used: HashSet::new() }
    }
}

impl Proof {
    pub fn parse(header: &str) -> Option<Self> {
        // Credentials have the syntax of a challenge (RFC 9110, 11.4).
        let parsed = http_auth::parse_challenges(header)
            .ok()?
            .pop()
            .filter(|one| one.scheme.eq_ignore_ascii_case("digest"))?;
        Some(Self(
            parsed.params.iter().map(|(name, value)| (name.to_lowercase(), value.to_unescaped())).collect(),
        ))
    }

    pub fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    fn expected(&self, hash: &Secret, method: &str) -> String {
        let [uri, nonce, count, own] = ["uri", "nonce", "nc", "cnonce"].map(|name| self.get(name));
        md5(&format!("{}:{nonce}:{count}:{own}:auth:{}", hash.0, md5(&format!("{method}:{uri}"))))
    }
}

impl Nonces {
    /// The value of `WWW-Authenticate`.
    pub fn challenge(&self, is_stale: bool) -> String {
        let nonce = sign(&lock(&self.0).key, &format!("{}.{}", Moment::now().0, Id::generate()));
        format!(
            r#"Digest realm="{REALM}", domain="", nonce="{nonce}", algorithm=MD5, qop="auth", stale={is_stale}"#
        )
    }

    pub fn check(
        &self,
        proof: &Proof,
        hash: &Secret,
        method: &str,
        target: &str,
        now: Moment,
    ) -> Result<(), Refusal> {
        let expected = proof.expected(hash, method);
        // Some clients sign an empty query without its `?`.
        let is_this_request = proof.get("uri").trim_end_matches('?') == target.trim_end_matches('?');
        if hash.0.is_empty()
            || !is_this_request
            || !bool::from(expected.as_bytes().ct_eq(proof.get("response").as_bytes()))
        {
            return Err(Refusal::Wrong);
        }
        let mut generation = lock(&self.0);
        if generation.used.len() >= MAX_USED {
            *generation = Generation::default();
        }
        let issued = verify(&generation.key, proof.get("nonce"))
            .and_then(|nonce| nonce.split('.').next()?.parse().ok());
        let is_fresh = issued.is_some_and(|issued| Moment(issued).plus(NONCE_SECONDS) > now);
        if is_fresh && generation.used.insert(expected) { Ok(()) } else { Err(Refusal::Stale) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_holds_once_for_its_own_request_and_key() {
        let nonces = Nonces::default();
        let now = Moment::now();
        let hash = hash_key("public", &Secret::generate());
        let challenge = nonces.challenge(false);
        let proof = |count: u8, hash: &Secret| {
            let header = format!(r#"{challenge}, uri="/a?b=1,2", nc={count:08}, cnonce="x""#);
            Proof::parse(&format!(
                "{header}, response={}",
                Proof::parse(&header).unwrap().expected(hash, "GET")
            ))
            .unwrap()
        };
        let check =
            |count, method, target, now| nonces.check(&proof(count, &hash), &hash, method, target, now);
        assert_eq!(
            [2, 1, 1].map(|count| check(count, "GET", "/a?b=1,2", now)),
            [Ok(()), Ok(()), Err(Refusal::Stale)]
        );
        assert_eq!(check(3, "DELETE", "/a?b=1,2", now), Err(Refusal::Wrong));
        assert_eq!(check(3, "GET", "/other", now), Err(Refusal::Wrong));
        assert_eq!(check(3, "GET", "/a?b=1,2", now.plus(2 * NONCE_SECONDS)), Err(Refusal::Stale));
        // The local copy has an empty hash, which anybody could sign with.
        for stored in [&hash, &Secret::default()] {
            assert_eq!(
                nonces.check(&proof(3, &Secret::default()), stored, "GET", "/a?b=1,2", now),
                Err(Refusal::Wrong)
            );
        }
    }
}
