//! Tokens, and when a member logs in again.
//!
//! Invariants:
//! - Each probe logs in, because a token stays valid after its role is deleted.
//! - While only the login fails to answer, the last token is used: a denial of the key must not stay hidden.
//! - A token that the service rejects is replaced once before the answer counts.
//! - A slow login delays only the call that renews the token. The probe's other calls use the last token meanwhile.
//! - After the service has refused a login, no call succeeds on the strength of the last token.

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

/// How long a call waits for a new token while the old token is valid. The rest of a probe's time is for the key.
const RENEWAL_TIMEOUT: Duration = Duration::from_millis(3500);

/// The service counts a token's life from an earlier moment than the member does, and in whole seconds.
const EXPIRY_MARGIN: Duration = Duration::from_secs(10);

/// The longest time for which a token is used, whatever the service says.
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
    let mut bytes = Zeroizing::new(Vec::new());
    let read =
        async { tokio::fs::File::open(path).await?.take(MAX_TOKEN).read_to_end(&mut bytes).await }.await;
    let unusable =
        |why: String| Cause::LoginFailed.error(format!("the token file {}: {why}", path.display()));
    read.map_err(|error| unusable(error.to_string()))?;
    // A byte order mark selects UTF-8 or UTF-16.
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
    match Zeroizing::new(text.into_owned()).trim() {
        _ if is_malformed => Err(unusable("it is not text".to_owned())),
        "" => Err(unusable("it is empty".to_owned())),
        token => Ok(token.to_owned().into()),
    }
}

/// What the service says about the token of a rejected request.
pub(crate) enum TokenState {
    /// The token is valid, so the rejection was about the key.
    Valid,
    /// The service knows the token, and lets its holder do nothing.
    Blocked,
    /// The token has expired, or the service doesn't say.
    Unknown,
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

    async fn inspect(&self, _token: &Token) -> TokenState {
        TokenState::Unknown
    }
}

#[derive(Default)]
pub(crate) struct Sessions(parking_lot::Mutex<HashMap<(Service, String), Arc<Session>>>);

#[derive(Default)]
struct Session {
    /// Held during a login, so that concurrent calls share it.
    login_turn: tokio::sync::Mutex<()>,
    token: parking_lot::Mutex<Option<Arc<Token>>>,
    /// The error of the last login, if that error was an unexplained refusal.
    refusal: parking_lot::Mutex<Option<KmsError>>,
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
            let refusal = session.refusal.lock().clone().filter(|_| answer.status == 200);
            return refusal.map_or(Ok(answer), |refusal| Err(refusal.of_credentials()));
        }
        let error = match session.renew_in_time(login, &token).await {
            Ok(new) => return request.bearer(&new.text).send(network).await,
            Err(error) if error.class == KmsErrorClass::Denied => return Err(error.of_credentials()),
            Err(error) => error,
        };
        match login.inspect(&token).await {
            TokenState::Valid => Ok(answer),
            // An outage behind the login would leave an unexpired token working.
            TokenState::Blocked
                if error.is_unexplained_refusal() && token.expires > Instant::now() + EXPIRY_MARGIN =>
            {
                let why = "the service refuses both a new login and this member's unexpired token: its identity is disabled";
                Err(Cause::LoginRefused.error(why).of_credentials())
            }
            TokenState::Blocked | TokenState::Unknown => Err(error.of_credentials()),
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
    fn unexpired_token(&self) -> Option<Arc<Token>> {
        self.token.lock().clone().filter(|token| token.expires > Instant::now())
    }

    async fn current(&self, login: &dyn Login) -> Result<Arc<Token>, KmsError> {
        let is_outdated = self.is_outdated.swap(false, Ordering::Relaxed) || self.refusal.lock().is_some();
        match self.unexpired_token() {
            None => self.renew(login, None).await,
            Some(token) if !is_outdated => Ok(token),
            Some(token) => match self.renew_in_time(login, &token).await {
                Err(error) if error.class != KmsErrorClass::Denied => Ok(token),
                renewed => renewed,
            },
        }
    }

    async fn renew_in_time(&self, login: &dyn Login, old: &Arc<Token>) -> Result<Arc<Token>, KmsError> {
        let renewed = timeout(RENEWAL_TIMEOUT, self.renew(login, Some(old))).await;
        renewed.unwrap_or_else(|_| Err(Cause::ConnectionFailed.error("the login took too long")))
    }

    /// Logs in, unless another call has replaced the `old` token meanwhile. The old token outlives a failure, but not a denial.
    async fn renew(&self, login: &dyn Login, old: Option<&Arc<Token>>) -> Result<Arc<Token>, KmsError> {
        let _turn = self.login_turn.lock().await;
        if let Some(newer) =
            self.unexpired_token().filter(|token| old.is_none_or(|old| !Arc::ptr_eq(token, old)))
        {
            return Ok(newer);
        }
        let result = login.log_in().await.map(Arc::new);
        match &result {
            Ok(new) => {
                *self.token.lock() = Some(new.clone());
                *self.refusal.lock() = None;
            }
            Err(error) if error.class == KmsErrorClass::Denied => *self.token.lock() = None,
            Err(error) if error.is_unexplained_refusal() => *self.refusal.lock() = Some(error.clone()),
            Err(_) => {}
        }
        result
    }
}
