//! The file in which a tenant keeps the receipt for its erasure. Checking it needs no connection.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use coffer_tls::signature;
use serde_json::{Value, json};

use super::ErasureReceipt;
use crate::{Error, Result};

/// The content of the file.
pub fn to_json(receipt: &ErasureReceipt) -> Value {
    json!({ "statement": receipt.statement, "signature": STANDARD.encode(&receipt.signature), "public_key": receipt.public_key })
}

/// Checks the text of a file against the replica set's public key, which the caller must have got from elsewhere than that file. Returns
/// the statement; `None` if that key has not signed it.
///
/// # Errors
/// [`Error::Invalid`]: the text is no receipt, or the key is no Ed25519 key in PEM.
pub fn verify(text: &str, public_key: &str) -> Result<Option<Value>> {
    if signature::read_public_key(public_key).is_none() {
        return Err(Error::Invalid(
            "the public key is no Ed25519 key in PEM: it begins with -----BEGIN PUBLIC KEY-----".to_owned(),
        ));
    }
    let no_receipt =
        || Error::Invalid("this is no receipt: expected JSON with `statement` and `signature`".to_owned());
    let file: Value = serde_json::from_str(text).map_err(|_| no_receipt())?;
    let (statement, encoded) =
        file["statement"].as_str().zip(file["signature"].as_str()).ok_or_else(no_receipt)?;
    let is_signed = STANDARD
        .decode(encoded)
        .is_ok_and(|bytes| signature::verify(public_key, statement.as_bytes(), &bytes));
    is_signed.then(|| serde_json::from_str(statement).map_err(|_| no_receipt())).transpose()
}

#[cfg(test)]
mod tests {
    use coffer_proto::message;
    use coffer_tls::signature::SigningKey;

    use super::*;

    #[test]
    fn a_receipt_survives_reformatting_but_no_change_and_no_other_signer() {
        let [key, forger] = [1, 2].map(|byte| SigningKey::new(&[byte; 32]).unwrap());
        let file = |key: &SigningKey| {
            let statement = "{\n  \"complete\": false\n}".to_owned();
            to_json(&message!(ErasureReceipt {
                signature: key.sign(statement.as_bytes()).into(),
                public_key: key.public_key(),
                statement
            }))
        };
        let check = |text: String| verify(&text, &key.public_key()).unwrap();
        assert_eq!(
            check(format!("{:#}", file(&key)).replace('\n', "\r\n")),
            Some(json!({ "complete": false }))
        );
        assert_eq!(
            [check(file(&key).to_string().replace("false", "true")), check(file(&forger).to_string())],
            [None, None]
        );
        assert!(verify("{}", &key.public_key()).is_err() && verify(&file(&key).to_string(), "key").is_err());
    }
}
