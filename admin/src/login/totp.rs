//! Codes of authenticator apps (RFC 6238 with the defaults that all apps have), and recovery codes.

use ring::digest::{SHA256, digest};
use totp_rs::{Builder, Totp};

use crate::model::{Moment, SecondFactor, Secret};

const RECOVERY_CODES: usize = 10;

/// A factor, and its recovery codes, which are shown once. Each has 80 random bits, so a fast hash is enough.
pub fn new_factor(secret: Secret) -> (SecondFactor, Vec<String>) {
    let code = |_| rand::random::<[[u8; 2]; 5]>().map(hex::encode).join("-");
    let codes: Vec<_> = (0..RECOVERY_CODES).map(code).collect();
    (SecondFactor { secret, recovery_codes: codes.iter().map(|code| recovery_hash(code)).collect() }, codes)
}

/// The time step whose code was typed: the present one, or one beside it for clocks that differ.
pub fn step(secret: &Secret, typed: &str, now: Moment) -> Option<u64> {
    builder(secret).build().ok()?.check(&bare(typed), now.0.cast_unsigned())
}

pub fn recovery_hash(typed: &str) -> String {
    hex::encode(digest(&SHA256, bare(typed).as_bytes()))
}

/// What is given to an app: the secret for typing, and the URL for scanning.
pub fn enrollment(secret: &Secret, email: &str) -> Result<(String, String), totp_rs::TotpError> {
    let totp: Totp =
        builder(secret).with_issuer(Some("Coffer")).with_account_name(email.replace(':', "")).build()?;
    Ok((totp.secret().to_base32(), totp.to_url()?))
}

fn builder(secret: &Secret) -> Builder {
    Builder::new().with_skew(1).with_secret(hex::decode(&secret.0).unwrap_or_default())
}

/// Apps show a space in a code.
fn bare(typed: &str) -> String {
    typed.replace(|c: char| c.is_whitespace() || c == '-', "").to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_code_of_the_rfc_holds_for_its_step_and_those_beside_it() {
        let secret = Secret(hex::encode("12345678901234567890"));
        assert_eq!(
            [0, 59, 89, 90].map(|now| step(&secret, "287 082", Moment(now))),
            [Some(1), Some(1), Some(1), None]
        );
        assert_eq!(["287083", "", "２８７０８２"].map(|typed| step(&secret, typed, Moment(59))), [None; 3]);
    }

    #[test]
    fn a_recovery_code_can_be_typed_in_any_case_and_spacing() {
        let (factor, codes) = new_factor(Secret::generate());
        assert!(factor.recovery_codes.contains(&recovery_hash(&codes[3].to_uppercase().replace('-', " "))));
    }
}
