//! Google Cloud KMS, with the machine's service account or a federated identity.

use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use coffer_keyring::Timestamp;
use coffer_keyring::kms::{
    Cause, GoogleKey, KeyDescription, KeyName, KeyState, KmsError, Service, Unwrapped, Wrapped,
};
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use zeroize::Zeroizing;

use crate::http::{Answer, Request, form};
use crate::network::Endpoint;
use crate::options::{GoogleOptions, given, tls};
use crate::session::{Login, Token, read_token};
use crate::{Key, PARTLY_DISABLED, Services};

const SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";
const IMPERSONATION_SCOPE: &str = "https://www.googleapis.com/auth/iam";

/// Reasons of `PERMISSION_DENIED` that are no decision of the key's owner.
const NOT_THE_OWNER: [&str; 7] = [
    "CONSUMER_SUSPENDED",
    "SERVICE_DISABLED",
    "BILLING_DISABLED",
    "SECURITY_POLICY_VIOLATED",
    "VPC_SERVICE_CONTROLS",
    "ACCESS_TOKEN_SCOPE_INSUFFICIENT",
    "USER_PROJECT_DENIED",
];

pub(crate) struct CloudKms<'a> {
    services: &'a Services,
    options: &'a GoogleOptions,
    name: &'a KeyName,
    key: &'a str,
    endpoint: Endpoint,
}

impl<'a> CloudKms<'a> {
    pub(crate) fn new(
        services: &'a Services,
        name: &'a KeyName,
        key: &'a GoogleKey,
    ) -> Result<Self, KmsError> {
        let options = &services.options.google;
        let endpoint = Endpoint::configured(
            &options.endpoint,
            "https://cloudkms.googleapis.com",
            tls(&options.ca, None),
        )?;
        Ok(Self { services, options, name, key: key.as_str(), endpoint })
    }

    /// `if_disabled`: what a disabled version means for this call.
    async fn call(&self, request: Request, if_disabled: Cause) -> Result<Answer, KmsError> {
        let answer = self.services.sessions.send(self, self.services.network, request).await?;
        if answer.status == 200 {
            return Ok(answer);
        }
        let words = answer.text("/error/message");
        let is_disabled =
            ["DISABLED", "DESTROY"].iter().any(|state| words.contains(&format!("state is: {state}")));
        let (cause, advice) = match answer.text("/error/status") {
            _ if is_not_the_owners(&answer) => {
                (Cause::RequestRefused, "check the project's API, billing and perimeter")
            }
            "FAILED_PRECONDITION" if is_disabled => (if_disabled, "enable or restore that version"),
            "FAILED_PRECONDITION" if words.contains("purpose") => (Cause::WrongKeyKind, SYMMETRIC),
            "PERMISSION_DENIED" => {
                (Cause::PermissionDenied, "grant cloudkms.cryptoKeyEncrypterDecrypter and cloudkms.viewer")
            }
            "NOT_FOUND" => (Cause::KeyNotFound, ""),
            "INVALID_ARGUMENT" if words.contains("Decryption failed") => (Cause::WrapInvalid, ""),
            "INVALID_ARGUMENT" => (Cause::RequestRefused, ""),
            "UNAUTHENTICATED" if is_account_disabled(&answer) => {
                (Cause::LoginRefused, "enable the service account")
            }
            "UNAUTHENTICATED" => (Cause::LoginFailed, ""),
            "FAILED_PRECONDITION" if has_detail(&answer, &["PERMISSION_DENIED", "NOT_FOUND"]) => {
                (Cause::UnexplainedRefusal, "the external key manager refuses the key")
            }
            // An external key manager that is down is a failed precondition too.
            _ => (Cause::ServiceFailed, ""),
        };
        Err(answer.error(cause, words, advice))
    }

    /// `field` and the context, with the checksums that protect them inside Google.
    fn post(&self, operation: &str, field: &str, data: &[u8], context: &[u8]) -> Request {
        let encoded = Zeroizing::new(STANDARD.encode(data));
        let body = json!({
            field: encoded.as_str(),
            format!("{field}Crc32c"): checksum(data),
            "additionalAuthenticatedData": STANDARD.encode(context),
            "additionalAuthenticatedDataCrc32c": checksum(context),
        });
        Request::post(&self.endpoint, format!("/v1/{}:{operation}", self.key), &body).secret(&encoded)
    }

    async fn get(&self, rest: &str) -> Result<Answer, KmsError> {
        self.call(Request::get(&self.endpoint, format!("/v1/{}{rest}", self.key)), Cause::KeyDisabled).await
    }

    async fn own_token(&self) -> Result<Token, KmsError> {
        let options = self.options;
        let network = self.services.network.public();
        let answer = match given(&options.token_file) {
            Some(file) => {
                let jwt = read_token(file).await?;
                let sts = Endpoint::configured(
                    &options.sts_endpoint,
                    "https://sts.googleapis.com",
                    tls(&options.ca, None),
                )?;
                let provider = options.identity_provider.trim_start_matches("//iam.googleapis.com/");
                let fields = [
                    ("grant_type", "urn:ietf:params:oauth:grant-type:token-exchange"),
                    ("audience", &format!("//iam.googleapis.com/{provider}")),
                    ("scope", if options.service_account.is_empty() { SCOPE } else { IMPERSONATION_SCOPE }),
                    ("requested_token_type", "urn:ietf:params:oauth:token-type:access_token"),
                    ("subject_token", &jwt),
                    ("subject_token_type", "urn:ietf:params:oauth:token-type:jwt"),
                ];
                Request::post_form(&sts, "/v1/token".to_owned(), &fields).secret(&jwt).send(network).await?
            }
            None => {
                let metadata = Endpoint::configured_metadata(
                    &options.metadata_endpoint,
                    "http://metadata.google.internal",
                )?;
                let path = "/computeMetadata/v1/instance/service-accounts/default/token".to_owned();
                Request::get(&metadata, path).header("metadata-flavor", "Google").send(network).await?
            }
        };
        let cause = match answer.text("/error") {
            _ if answer.status == 200 => {
                return Token::of(&answer, "/access_token", &answer.body["expires_in"]);
            }
            // The pool's condition rejects this member, or the pool is disabled.
            "unauthorized_client" | "invalid_target" => Cause::LoginRefused,
            _ => Cause::LoginFailed,
        };
        Err(answer.error(
            cause,
            answer.text("/error_description"),
            "check this member's identity in [encryption.google]",
        ))
    }

    async fn impersonate(&self, own: &Token) -> Result<Token, KmsError> {
        let GoogleOptions { iam_endpoint, service_account, ca, .. } = self.options;
        let iam = Endpoint::configured(iam_endpoint, "https://iamcredentials.googleapis.com", tls(ca, None))?;
        let path = format!("/v1/projects/-/serviceAccounts/{service_account}:generateAccessToken");
        let request =
            Request::post(&iam, path, &json!({ "scope": [SCOPE], "lifetime": "3600s" })).bearer(&own.text);
        let answer = request.send(self.services.network.public()).await?;
        let cause = match answer.text("/error/status") {
            _ if answer.status == 200 => return Token::of(&answer, "/accessToken", &Value::Null),
            _ if is_not_the_owners(&answer) => Cause::RequestRefused,
            _ if is_account_disabled(&answer) => Cause::LoginRefused,
            "PERMISSION_DENIED" | "NOT_FOUND" => Cause::LoginRefused,
            "FAILED_PRECONDITION" => Cause::UnexplainedRefusal,
            _ => Cause::LoginFailed,
        };
        let advice = format!("this member needs iam.serviceAccountTokenCreator on {service_account}");
        Err(answer.error(cause, answer.text("/error/message"), &advice))
    }
}

const SYMMETRIC: &str = "use a key whose purpose is symmetric encryption";

fn is_not_the_owners(answer: &Answer) -> bool {
    has_detail(answer, &NOT_THE_OWNER)
}

fn is_account_disabled(answer: &Answer) -> bool {
    has_detail(answer, &["ACCOUNT_STATE_INVALID"])
}

/// Whether the details of an error name one of these reasons or violations.
fn has_detail(answer: &Answer, names: &[&str]) -> bool {
    let details = answer.body["error"]["details"].to_string();
    names.iter().any(|name| details.contains(name))
}

/// As JSON has 64-bit integers.
fn checksum(data: &[u8]) -> String {
    crc32c::crc32c(data).to_string()
}

/// The bytes of `field`, if they have the checksum that Google sent.
fn checked(answer: &Answer, field: &str) -> Result<Zeroizing<Vec<u8>>, KmsError> {
    let bytes = answer.bytes(&format!("/{field}"), &STANDARD)?;
    let pointer = format!("/{field}Crc32c");
    if answer.text(&pointer) == checksum(&bytes) { Ok(bytes) } else { Err(answer.lacks(&pointer)) }
}

/// The number at the end of a version's name.
fn version(name: &str) -> Option<String> {
    Some(name.rsplit_once("/cryptoKeyVersions/")?.1.parse::<u64>().ok()?.to_string())
}

#[async_trait]
impl Login for CloudKms<'_> {
    fn scope(&self) -> (Service, String) {
        (Service::Google, String::new())
    }

    async fn log_in(&self) -> Result<Token, KmsError> {
        let own = self.own_token().await?;
        if self.options.service_account.is_empty() { Ok(own) } else { self.impersonate(&own).await }
    }
}

#[async_trait]
impl Key for CloudKms<'_> {
    async fn wrap(&self, plaintext: &[u8], context: &[u8]) -> Result<Wrapped, KmsError> {
        let answer =
            self.call(self.post("encrypt", "plaintext", plaintext, context), Cause::KeyDisabled).await?;
        for field in ["verifiedPlaintextCrc32c", "verifiedAdditionalAuthenticatedDataCrc32c"] {
            if answer.body[field] != true {
                return Err(answer.lacks(field));
            }
        }
        Ok(Wrapped {
            ciphertext: checked(&answer, "ciphertext")?.to_vec(),
            key_id: self.name.to_string(),
            key_material_id: version(answer.text("/name")),
            request_id: None,
        })
    }

    async fn unwrap(&self, ciphertext: &[u8], context: &[u8]) -> Result<Unwrapped, KmsError> {
        let answer =
            self.call(self.post("decrypt", "ciphertext", ciphertext, context), Cause::WrapRetired).await?;
        Ok(Unwrapped { plaintext: checked(&answer, "plaintext")?, key_material_id: None, request_id: None })
    }

    async fn describe(&self) -> Result<KeyDescription, KmsError> {
        let answer = self.get("").await?;
        match answer.text("/purpose") {
            "ENCRYPT_DECRYPT" => {}
            "" => return Err(answer.lacks("/purpose")),
            _ => return Err(Cause::WrongKeyKind.error(SYMMETRIC)),
        }
        let state = if answer.text("/primary/state") == "ENABLED" {
            KeyState::Enabled
        } else {
            let query = form(&[("pageSize", "1"), ("filter", "state=ENABLED")]);
            let enabled = self.get(&format!("/cryptoKeyVersions?{query}")).await?;
            match enabled.body.as_object().ok_or_else(|| enabled.lacks("/cryptoKeyVersions"))? {
                found
                    if found.contains_key("nextPageToken")
                        || found.get("cryptoKeyVersions").is_some_and(|all| !all[0].is_null()) =>
                {
                    KeyState::Other(PARTLY_DISABLED.to_owned())
                }
                _ => KeyState::Disabled,
            }
        };
        let created = OffsetDateTime::parse(answer.text("/primary/createTime"), &Rfc3339).ok();
        Ok(KeyDescription {
            current_key_material_id: version(answer.text("/primary/name")),
            created: created.and_then(|created| Timestamp::from_unix(created.unix_timestamp())),
            ..KeyDescription::new(self.name, state)
        })
    }
}
