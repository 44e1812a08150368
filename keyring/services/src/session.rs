//! Tokens, and when a member logs in again.
//!
//! Invariants:
//! - Each probe logs in, because a token outlives the role that it was given for.
//! - While only the login fails to answer, the last token is used: a denial of the key must not stay hidden.
//! - A token that the service rejects is replaced once before the answer counts.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use coffer_keyring::kms::{Cause, KmsError, KmsErrorClass, Service};
use serde_json::Value;
use tokio::io::AsyncReadExt;
use tokio::time::{Instant, timeout};
use zeroize::Zeroizing;

use crate::http::{Answer, Request};
use crate::network::Network;

/// How long a probe waits for a new token while it has a valid one. The rest of its time is for the key.
const RENEWAL_LIMIT: Duration = Duration::from_secs(2);

/// Tokens are used for no longer, whatever the service says.
const MAX_LIFE: Duration = Duration::from_secs(3600);

/// Most logins whose tokens are kept.
const MAX_SESSIONS: usize = 64;

/// Longest file with a token.
const MAX_TOKEN: u64 = 64 << 10;

pub(crate) struct Token {
    pub(crate) text: Zeroizing<String>,
    expires: Instant,
}

impl Token {
    /// The token at a JSON pointer, with its life in seconds, which some services send as text.
    pub(crate) fn of(answer: &Answer, pointer: &str, seconds: &Value) -> Result<Self, KmsError> {
        let seconds =
            seconds.as_u64().or_else(|| seconds.as_str()?.parse().ok()).filter(|seconds| *seconds > 0);
        match answer.text(pointer) {
            "" => Err(answer.lacks(pointer)),
            text => Ok(Self::new(text.to_owned().into(), seconds.map_or(MAX_LIFE, Duration::from_secs))),
        }
    }

    pub(crate) fn new(text: Zeroizing<String>, life: Duration) -> Self {
        Self { text, expires: Instant::now() + life.min(MAX_LIFE) }
    }
}

/// Reads a token that the platform renews in a file.
pub(crate) async fn read_token(path: &Path) -> Result<Zeroizing<String>, KmsError> {
    let mut text = Zeroizing::new(String::new());
    let read =
        async { tokio::fs::File::open(path).await?.take(MAX_TOKEN).read_to_string(&mut text).await }.await;
    let unusable =
        |why: String| Cause::LoginFailed.error(format!("the token file {}: {why}", path.display()));
    read.map_err(|error| unusable(error.to_string()))?;
    match text.trim_start_matches('\u{feff}').trim() {
        "" => Err(unusable("it is empty".to_owned())),
        token => Ok(token.to_owned().into()),
    }
}

/// How to get a token for one service.
#[async_trait]
pub(crate) trait Login: Sync {
    /// Logins with the same scope share their token.
    fn scope(&self) -> (Service, String);

    /// The status with which the service answers an expired token.
    fn rejection(&self) -> u16 {
        401
    }

    async fn log_in(&self) -> Result<Token, KmsError>;

    /// Whether the service confirms that a token with which it rejected a request is valid.
    async fn is_valid(&self, _token: &Token) -> bool {
        false
    }
}

#[derive(Default)]
pub(crate) struct Sessions(parking_lot::Mutex<HashMap<(Service, String), Arc<Session>>>);

#[derive(Default)]
struct Session {
    /// Held during a login, so that concurrent calls share it.
    token: tokio::sync::Mutex<Option<Arc<Token>>>,
    is_outdated: AtomicBool,
}

impl Sessions {
    /// Makes the next call to `service` log in.
    pub(crate) fn outdate(&self, service: Service) {
        for (_, session) in self.0.lock().iter().filter(|((of, _), _)| *of == service) {
            session.is_outdated.store(true, Ordering::Relaxed);
        }
    }

    /// Sends `request` with a token of `login`.
    pub(crate) async fn send(
        &self,
        login: &dyn Login,
        network: Network,
        request: Request,
    ) -> Result<Answer, KmsError> {
        let session = self.session(login);
        let token = session.current(login).await.map_err(KmsError::of_credentials)?;
        let answer = request.clone().bearer(&token.text).send(network).await?;
        if answer.status != login.rejection() {
            return Ok(answer);
        }
        match session.replace(login, &token).await {
            Ok(new) => request.bearer(&new.text).send(network).await,
            Err(error) if error.class != KmsErrorClass::Denied && login.is_valid(&token).await => Ok(answer),
            Err(error) => Err(error.of_credentials()),
        }
    }

    fn session(&self, login: &dyn Login) -> Arc<Session> {
        let mut sessions = self.0.lock();
        if sessions.len() > MAX_SESSIONS {
            sessions.clear();
        }
        sessions.entry(login.scope()).or_default().clone()
    }
}

impl Session {
    async fn current(&self, login: &dyn Login) -> Result<Arc<Token>, KmsError> {
        let mut token = self.token.lock().await;
        let is_outdated = self.is_outdated.swap(false, Ordering::Relaxed);
        match token.clone().filter(|token| token.expires > Instant::now()) {
            None => renew(&mut token, login).await,
            Some(valid) if !is_outdated => Ok(valid),
            Some(valid) => match timeout(RENEWAL_LIMIT, renew(&mut token, login)).await {
                Ok(Err(error)) if error.class == KmsErrorClass::Denied => Err(error),
                Ok(Ok(new)) => Ok(new),
                Ok(Err(_)) | Err(_) => Ok(valid),
            },
        }
    }

    async fn replace(&self, login: &dyn Login, rejected: &Arc<Token>) -> Result<Arc<Token>, KmsError> {
        let mut token = self.token.lock().await;
        match token.clone().filter(|token| !Arc::ptr_eq(token, rejected)) {
            Some(newer) => Ok(newer),
            None => renew(&mut token, login).await,
        }
    }
}

/// Logs in. The old token outlives a failure, but not a denial.
async fn renew(token: &mut Option<Arc<Token>>, login: &dyn Login) -> Result<Arc<Token>, KmsError> {
    let new = login.log_in().await.inspect_err(|error| {
        token.take_if(|_| error.class == KmsErrorClass::Denied);
    })?;
    Ok(token.insert(Arc::new(new)).clone())
}
