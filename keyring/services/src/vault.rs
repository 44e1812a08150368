//! The transit engine of HashiCorp Vault and OpenBao. Vault's errors have no codes, so this module recognizes their texts.

use std::path::Path;
use std::time::Duration;

use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use coffer_keyring::Timestamp;
use coffer_keyring::kms::{
    Cause, KeyDescription, KeyName, KeyState, KmsError, Service, Unwrapped, VaultKey, Wrapped,
};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use crate::http::{Answer, Request};
use crate::network::Endpoint;
use crate::options::{VaultLogin, given, tls};
use crate::session::{Login, Token, TokenState, read_token};
use crate::{Key, Services};

/// Where Kubernetes puts the token of a pod's service account.
const POD_TOKEN: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";

/// The words of a login that Vault has checked and refused.
const LOGIN_REFUSALS: [&str; 12] = [
    "could not be found",
    "invalid role name",
    "invalid subject",
    "invalid audience",
    "invalid issuer",
    "does not match any associated bound claim",
    "no known key successfully validated",
    "error validating claims",
    "service account name not authorized",
    "namespace not authorized",
    "failed to match all constraints",
    "no chain matching all constraints",
];

/// The words of a login that Vault could not check, or whose credentials are out of date. Some of these answers contain the
/// words of a refusal too, so this list is consulted first.
const LOGIN_OUTAGES: [&str; 9] = [
    // Kubernetes's API is down, and the role selects namespaces by their labels.
    "failed to get namespace",
    // The OCSP responder is down.
    "additionally got errors",
    // The platform's public keys can't be fetched, or lag behind its new signing key.
    "fetching keys",
    "error configuring token validator",
    "failed to verify id token signature",
    // The member's token is old, or a clock is wrong.
    "(exp)",
    "(nbf)",
    "(iat)",
    "token is expired",
];

/// Vault's whole answer if the auth method or the caller's entity is disabled.
const BARE_DENIAL: &str = "permission denied";

const LOOKUP_SELF: &str = "auth/token/lookup-self";

const USE_AES: &str = "use a key of the type aes256-gcm96 or chacha20-poly1305 that is not derived";

pub(crate) struct Transit<'a> {
    services: &'a Services,
    name: &'a KeyName,
    key: &'a VaultKey,
    endpoint: Endpoint,
}

impl<'a> Transit<'a> {
    pub(crate) fn new(
        services: &'a Services,
        name: &'a KeyName,
        key: &'a VaultKey,
        address: Option<&str>,
    ) -> Result<Self, KmsError> {
        let options = &services.options.vault;
        let server = key.server();
        let mut allowed = options.servers.iter().filter_map(|url| Endpoint::parse(url).ok());
        let configured = match address {
            Some(url) => Endpoint::parse(url).ok(),
            None => allowed.find(|endpoint| endpoint.server == *server),
        };
        // A tenant's server needs no listing, because it gets only JWTs that are good for nothing else.
        let of_tenant = || services.signer.as_ref().map(|_| Endpoint::foreign(server.clone()));
        let endpoint = configured.or_else(of_tenant).ok_or_else(|| {
            Cause::LoginMisconfigured.error(format!(
                "this member may not log in to {server}: add \"https://{server}\" to encryption.vault.servers"
            ))
        })?;
        let endpoint = endpoint.with_tls(tls(&options.ca, Some(&options.certificate)));
        Ok(Self { services, name, key, endpoint })
    }

    fn request(&self, path: &str, body: Option<&Value>) -> Request {
        let request = match body {
            Some(body) => Request::post(&self.endpoint, format!("/v1/{path}"), body),
            None => Request::get(&self.endpoint, format!("/v1/{path}")),
        };
        let request = request.header("x-vault-request", "true");
        match self.key.namespace() {
            Some(namespace) => request.header("x-vault-namespace", namespace),
            None => request,
        }
    }

    async fn send(&self, request: Request) -> Result<Answer, KmsError> {
        self.services.sessions.send(self, self.services.network, request).await
    }

    async fn call(&self, operation: &str, body: Option<Value>, secret: &str) -> Result<Answer, KmsError> {
        let path = self.key.path(operation);
        let answer = self.send(self.request(&path, body.as_ref()).secret(secret)).await?;
        if answer.status == 200 {
            return Ok(answer);
        }
        let error = self.judge(&answer, &path);
        // An agent's token may only have expired, which older versions answer with the same words.
        if error.cause() == Some(Cause::PermissionDenied)
            && self.services.options.vault.login == VaultLogin::Agent
        {
            let own = self.send(self.request(LOOKUP_SELF, None)).await?;
            if own.status != 200 {
                let advice = "Vault doesn't accept the token in encryption.vault.token_file: check the agent";
                return Err(own
                    .error(Cause::LoginFailed, &words(&own).unwrap_or_default(), advice)
                    .of_credentials());
            }
        }
        Err(error)
    }

    fn judge(&self, answer: &Answer, path: &str) -> KmsError {
        let Some(words) = words(answer) else { return answer.error(Cause::ServiceFailed, "", "") };
        let says = |part| words.contains(part);
        let (cause, advice) = match answer.status {
            _ if is_namespace_closed(answer, &words) => (Cause::PermissionDenied, String::new()),
            // The engine is mounted, but has failed to load.
            404 if says("backend is nil") => (Cause::ServiceFailed, String::new()),
            400 if says("soft-deleted key") => (Cause::KeyDisabled, "restore the key".to_owned()),
            403 if says("permission denied") => {
                (Cause::PermissionDenied, format!("the policy of the login must allow {path}"))
            }
            404 if says("no handler for route") => {
                (Cause::KeyNotFound, format!("no transit engine is mounted at {}", self.key.mount()))
            }
            404 if words.is_empty() => {
                (Cause::KeyNotFound, format!("{} does not exist", self.key.path("keys")))
            }
            404 if says("unsupported path") => (
                Cause::WrongKeyKind,
                format!("the engine at {} is not of the type transit", self.key.mount()),
            ),
            400 if says("encryption key not found") => (Cause::KeyNotFound, String::new()),
            400 if says("too old") => {
                (Cause::WrapRetired, "lower the key's min_decryption_version".to_owned())
            }
            400 if says("message authentication failed") || says("version is too new") => {
                (Cause::WrapRetired, "the key was made again, or the wrap was changed".to_owned())
            }
            400 if says("invalid ciphertext") => (Cause::WrapInvalid, String::new()),
            400 if says("non-AEAD") || says("key derivation") => (Cause::WrongKeyKind, USE_AES.to_owned()),
            400 | 403 | 404 => (Cause::UnexplainedRefusal, String::new()),
            _ => (Cause::ServiceFailed, String::new()),
        };
        answer.error(cause, &words, &advice)
    }

    fn judge_login(&self, answer: &Answer, words: &str) -> Cause {
        let says_any = |parts: &[&str]| parts.iter().any(|part| words.contains(part));
        match answer.status {
            _ if is_namespace_closed(answer, words) => Cause::LoginRefused,
            // A tenant's public key never changes, so Vault's copy of that key can't be out of date.
            400 if self.services.signer.is_some() && words.contains("signature") => Cause::LoginRefused,
            400 | 403 if says_any(&LOGIN_OUTAGES) => Cause::LoginFailed,
            400 | 403 if says_any(&LOGIN_REFUSALS) => Cause::LoginRefused,
            // The Kubernetes method gives the same answer while it can't reach Kubernetes.
            403 if words == BARE_DENIAL && self.services.options.vault.login != VaultLogin::Kubernetes => {
                Cause::LoginRefused
            }
            400 | 403 => Cause::UnexplainedRefusal,
            _ => Cause::ServiceFailed,
        }
    }

    /// Whether no auth method is enabled at the login `path`. An enabled Kubernetes method answers a login without a role with "missing
    /// role", before it asks Kubernetes. So the answer doesn't depend on an outage of Kubernetes.
    async fn is_login_disabled(&self, path: &str) -> bool {
        let answer = self.request(path, Some(&json!({}))).send(self.services.network).await;
        answer.is_ok_and(|answer| is_bare_denial(&answer))
    }
}

fn is_bare_denial(answer: &Answer) -> bool {
    answer.status == 403 && words(answer).as_deref() == Some(BARE_DENIAL)
}

/// Whether the key's namespace was deleted or locked.
fn is_namespace_closed(answer: &Answer, words: &str) -> bool {
    (answer.status == 404 && words.contains("namespace not found"))
        || (answer.status == 503 && words.contains("locked by an administrator"))
}

/// The errors in an answer; `None` if the answer is not in Vault's form.
fn words(answer: &Answer) -> Option<String> {
    Some(answer.body["errors"].as_array()?.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" "))
}

#[async_trait]
impl Login for Transit<'_> {
    fn scope(&self) -> (Service, String) {
        (Service::Vault, format!("{}/{}", self.endpoint.server, self.key.namespace().unwrap_or_default()))
    }

    fn rejection(&self) -> u16 {
        403
    }

    async fn inspect(&self, token: &Token) -> TokenState {
        match self.request(LOOKUP_SELF, None).bearer(&token.text).send(self.services.network).await {
            Ok(answer) if answer.status == 200 && answer.body["data"].is_object() => TokenState::Valid,
            Ok(answer) if is_bare_denial(&answer) => TokenState::Blocked,
            _ => TokenState::Unknown,
        }
    }

    async fn log_in(&self) -> Result<Token, KmsError> {
        let options = &self.services.options.vault;
        if self.services.signer.is_none()
            && let Some((option, why)) = options.login_problems().first()
        {
            return Err(Cause::LoginMisconfigured.error(format!("encryption.{option} is {why}")));
        }
        let file = given(&options.token_file).unwrap_or(Path::new(POD_TOKEN));
        let role = &options.role;
        let (method, jwt) = match options.login {
            VaultLogin::Agent => return Ok(Token::new(read_token(file).await?, Duration::MAX)),
            VaultLogin::Cert => ("cert", Zeroizing::default()),
            VaultLogin::Kubernetes => ("kubernetes", read_token(file).await?),
            VaultLogin::Jwt => match &self.services.signer {
                Some(signer) => ("jwt", signer.jwt()),
                None => ("jwt", read_token(file).await?),
            },
        };
        let body = if jwt.is_empty() {
            json!({ "name": role })
        } else {
            json!({ "role": role, "jwt": jwt.as_str() })
        };
        let mount = Some(options.login_mount.trim_matches('/')).filter(|mount| !mount.is_empty());
        let path = format!("auth/{}/login", mount.unwrap_or(method));
        let answer = self.request(&path, Some(&body)).secret(&jwt).send(self.services.network).await?;
        if answer.status == 200 {
            return Token::of(&answer, "/auth/client_token", &answer.body["auth"]["lease_duration"]);
        }
        let Some(words) = words(&answer) else { return Err(answer.error(Cause::ServiceFailed, "", "")) };
        let cause = match self.judge_login(&answer, &words) {
            Cause::UnexplainedRefusal if is_bare_denial(&answer) && self.is_login_disabled(&path).await => {
                Cause::LoginRefused
            }
            cause => cause,
        };
        let advice = match cause {
            Cause::LoginRefused => format!("the role \"{role}\" of {path} must accept this member"),
            Cause::ServiceFailed => String::new(),
            _ => format!("check this member's credentials, and that {path} can check them"),
        };
        Err(answer.error(cause, &words, &advice))
    }
}

#[async_trait]
impl Key for Transit<'_> {
    async fn wrap(&self, plaintext: &[u8], context: &[u8]) -> Result<Wrapped, KmsError> {
        let plaintext = Zeroizing::new(STANDARD.encode(plaintext));
        let body = json!({ "plaintext": plaintext.as_str(), "associated_data": STANDARD.encode(context) });
        let answer = match self.call("encrypt", Some(body), &plaintext).await {
            // Encrypting with a missing key would create the key, which the policy forbids.
            Err(error) if error.cause() == Some(Cause::PermissionDenied) => {
                return Err(self.describe().await.err().filter(KmsError::is_not_found).unwrap_or(error));
            }
            answer => answer?,
        };
        if answer.body["warnings"].to_string().contains("associated_data") {
            return Err(
                Cause::WrongKeyKind.error("this server ignores associated_data: use Vault 1.13 or later")
            );
        }
        let ciphertext = answer.text("/data/ciphertext");
        let version =
            ciphertext.split(':').nth(1).filter(|version| version.len() <= 12 && ciphertext.len() <= 1024);
        Ok(Wrapped {
            key_material_id: Some(version.ok_or_else(|| answer.lacks("/data/ciphertext"))?.to_owned()),
            ciphertext: ciphertext.into(),
            key_id: self.name.to_string(),
            request_id: answer.request_id.clone(),
        })
    }

    async fn unwrap(&self, ciphertext: &[u8], context: &[u8]) -> Result<Unwrapped, KmsError> {
        let body = json!({ "ciphertext": String::from_utf8_lossy(ciphertext), "associated_data": STANDARD.encode(context) });
        let answer = self.call("decrypt", Some(body), "").await?;
        let plaintext = answer.bytes("/data/plaintext", &STANDARD)?;
        Ok(Unwrapped { plaintext, key_material_id: None, request_id: answer.request_id })
    }

    async fn describe(&self) -> Result<KeyDescription, KmsError> {
        let answer = self.call("keys", None, "").await?;
        let key = &answer.body["data"];
        let version = key["latest_version"].as_u64().ok_or_else(|| answer.lacks("/data/latest_version"))?;
        let is_aead = matches!(
            answer.text("/data/type"),
            "aes128-gcm96" | "aes256-gcm96" | "chacha20-poly1305" | "xchacha20-poly1305"
        );
        if !is_aead || key["derived"] == true {
            return Err(Cause::WrongKeyKind.error(USE_AES));
        }
        Ok(KeyDescription {
            current_key_material_id: Some(format!("v{version}")),
            created: key["keys"][version.to_string()].as_i64().and_then(Timestamp::from_unix),
            request_id: answer.request_id.clone(),
            ..KeyDescription::new(self.name, KeyState::Enabled)
        })
    }
}
