//! Access tokens of service accounts. They are signed and not stored, so they outlive a restart.

use ring::hmac;

use crate::model::{Account, HOUR, Id, Login, Moment};

#[derive(Debug, PartialEq, Eq)]
pub struct Token {
    pub id: Id,
    /// The secret that it was issued for. Deleting that ends the token.
    secret: Id,
    pub expires: Moment,
}

impl Token {
    pub const SECONDS: i64 = HOUR;

    pub fn new(secret: Id) -> Self {
        Self { id: Id::generate(), secret, expires: Moment::now().plus(Self::SECONDS) }
    }

    pub fn encode(&self, key: &hmac::Key) -> String {
        sign(key, &format!("{}.{}.{}", self.id, self.secret, self.expires.0))
    }

    pub fn decode(key: &hmac::Key, text: &str, now: Moment) -> Option<Self> {
        let [id, secret, expires] = verify(key, text)?.split('.').collect::<Vec<_>>()[..] else {
            return None;
        };
        let token = Self {
            id: id.parse().ok()?,
            secret: secret.parse().ok()?,
            expires: Moment(expires.parse().ok()?),
        };
        (token.expires > now).then_some(token)
    }

    pub fn is_valid_for(&self, account: &Account) -> bool {
        let Login::Service { secrets, revoked } = &account.login else { return false };
        secrets.iter().any(|secret| secret.id == self.secret) && !revoked.contains_key(&self.id)
    }
}

/// `text.SIGNATURE`.
pub(super) fn sign(key: &hmac::Key, text: &str) -> String {
    format!("{text}.{}", hex::encode(hmac::sign(key, text.as_bytes())))
}

pub(super) fn verify<'a>(key: &hmac::Key, signed: &'a str) -> Option<&'a str> {
    let (text, signature) = signed.rsplit_once('.')?;
    hmac::verify(key, text.as_bytes(), &hex::decode(signature).ok()?).ok().map(|()| text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_holds_unchanged_and_for_an_hour() {
        let key = hmac::Key::new(hmac::HMAC_SHA256, b"key");
        let token = Token::new(Id::generate());
        let text = token.encode(&key);
        let extended = text.replace(&token.expires.0.to_string(), "9999999999");
        assert_eq!(Token::decode(&key, &extended, Moment::now()), None);
        assert_eq!(Token::decode(&key, &text, token.expires), None);
        assert_eq!(Token::decode(&key, &text, Moment::now()), Some(token));
    }
}
