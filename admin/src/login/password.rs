//! Passwords of people: Argon2id with OWASP's parameters. Guessing is slowed down by address, and nobody is locked out.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher, PasswordVerifier};
use argon2::{Algorithm, Argon2, Params, Version};
use http::StatusCode;

use super::{Buckets, origin};
use crate::problem::{Problem, Result};

const LENGTH: std::ops::RangeInclusive<usize> = 12..=256;

pub struct Passwords {
    by_address: Buckets,
    by_address_and_name: Buckets,
    /// Codes of second factors, by account. A year of guessing with a stolen password has a chance of 5 %.
    pub codes: Buckets,
    /// All callers together get one processor.
    hashing: tokio::sync::Mutex<()>,
}

impl Default for Passwords {
    fn default() -> Self {
        Self {
            by_address: Buckets::new(30, Duration::from_secs(1)),
            by_address_and_name: Buckets::new(5, Duration::from_secs(30)),
            codes: Buckets::new(10, Duration::from_secs(1800)),
            hashing: tokio::sync::Mutex::default(),
        }
    }
}

impl Passwords {
    pub async fn hash(&self, password: &str) -> Result<String> {
        if !LENGTH.contains(&password.chars().count()) {
            return Err(Problem::invalid(format!(
                "A password must have {} to {} characters.",
                LENGTH.start(),
                LENGTH.end()
            )));
        }
        let password = normalized(password);
        let hash =
            self.in_turn(move |argon| argon.hash_password(password.as_bytes()).map(|hash| hash.to_string()));
        hash.await?.map_err(Problem::internal)
    }

    /// Takes as long without a `hash`, so that it doesn't show who has an account.
    pub async fn check(&self, address: IpAddr, name: &str, hash: Option<&str>, password: &str) -> Result<()> {
        let origin = origin(address);
        let now = Instant::now();
        self.by_address
            .take(origin, now)
            .and_then(|_| self.by_address_and_name.take((origin, name), now))
            .map_err(|seconds| {
                Problem::new(
                    StatusCode::TOO_MANY_REQUESTS,
                    "RATE_LIMITED",
                    format!("Too many wrong passwords. Try again in {seconds} s."),
                )
            })?;
        let hash = hash.and_then(|hash| PasswordHash::new(hash).ok());
        let password = normalized(password);
        let is_right = self.in_turn(move |argon| match hash {
            Some(hash) => argon.verify_password(password.as_bytes(), &hash).is_ok(),
            None => std::hint::black_box(argon.hash_password(password.as_bytes())).is_ok_and(|_| false),
        });
        if !is_right.await? {
            tracing::warn!(%address, "a sign-in failed");
            return Err(Problem::unauthorized("The email address or the password is wrong."));
        }
        self.by_address.give_back(origin);
        self.by_address_and_name.give_back((origin, name));
        Ok(())
    }

    /// Counts a sign-in without a password.
    pub fn limit_address(&self, address: IpAddr) -> Result<()> {
        let refusal = |seconds| {
            Problem::new(
                StatusCode::TOO_MANY_REQUESTS,
                "RATE_LIMITED",
                format!("Too many sign-ins. Try again in {seconds} s."),
            )
        };
        self.by_address.take(origin(address), Instant::now()).map(drop).map_err(refusal)
    }

    async fn in_turn<T: Send + 'static>(
        &self,
        work: impl FnOnce(Argon2<'static>) -> T + Send + 'static,
    ) -> Result<T> {
        let params = Params::new(19 * 1024, 2, 1, None).map_err(Problem::internal)?;
        let _turn = self.hashing.lock().await;
        tokio::task::spawn_blocking(|| work(Argon2::new(Algorithm::Argon2id, Version::V0x13, params)))
            .await
            .map_err(Problem::internal)
    }
}

/// Keyboards and editors encode accents and spaces differently. Members use SASLprep too.
fn normalized(password: &str) -> String {
    stringprep::saslprep(password).unwrap_or(password.into()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn guessing_is_slowed_down_and_the_owner_still_gets_in() {
        let passwords = Passwords::default();
        let right = "correct hörse battery";
        let hash = passwords.hash("correct\u{a0}ho\u{308}rse battery").await.unwrap();
        let check = async |host: u8, hash, password| {
            passwords
                .check([192, 0, 2, host].into(), "ada", hash, password)
                .await
                .map_err(|problem| problem.status.as_u16())
        };
        assert_eq!(check(1, None, right).await, Err(401));
        for _ in 0..4 {
            assert_eq!(check(1, Some(&hash), "wrong").await, Err(401));
        }
        assert_eq!(check(1, Some(&hash), right).await, Err(429));
        for _ in 0..6 {
            assert_eq!(check(2, Some(&hash), right).await, Ok(()));
        }
        assert!(passwords.hash("short").await.is_err());
    }
}
