//! OpenID Connect: the code flow with PKCE. The provider is asked only while somebody signs in by it.

use std::io;
use std::time::{Duration, Instant};

use coffer_outgoing::Connector;
use coffer_tls::ClientTls;
use futures::future::BoxFuture;
use http_body_util::{BodyExt, Limited};
use openidconnect::core::{CoreAuthenticationFlow, CoreClient, CoreProviderMetadata, CoreUserInfoClaims};
use openidconnect::{
    AsyncHttpClient, AuthorizationCode, ClientId, ClientSecret, CsrfToken, EndpointMaybeSet, EndpointNotSet,
    EndpointSet, HttpRequest, HttpResponse, IssuerUrl, Nonce, OAuth2TokenResponse, PkceCodeChallenge,
    PkceCodeVerifier, RedirectUrl, RequestTokenError, Scope, TokenResponse,
};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use url::Url;

use crate::USER_AGENT;
use crate::config::{OidcSection, read_line};
use crate::problem::{Problem, Result};

/// For one request to the provider, and for its answer.
const LIMIT: Duration = Duration::from_secs(5);
const MAX_BYTES: usize = 1 << 20;
/// Its endpoints and keys, or the failure to get them, are kept this long, so that strangers can't flood it through the console.
const DISCOVERY_LIFETIME: Duration = Duration::from_secs(10);

type Client = CoreClient<
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;

pub struct Provider {
    /// For people.
    pub name: String,
    issuer: IssuerUrl,
    id: ClientId,
    secret: ClientSecret,
    redirect: RedirectUrl,
    trusts_email: bool,
    tls: ClientTls,
    discovered: Mutex<Option<(Instant, Result<CoreProviderMetadata>)>>,
}

/// What the browser keeps between the two steps.
#[derive(Serialize, Deserialize)]
pub struct Attempt {
    state: CsrfToken,
    nonce: Nonce,
    verifier: PkceCodeVerifier,
}

/// Who the provider says it is.
pub struct Person {
    /// The issuer and the subject.
    pub identity: (String, String),
    pub email: String,
}

impl Provider {
    /// Contacts nobody.
    pub fn new(options: &OidcSection, redirect: String) -> Result<Self, String> {
        let issuer =
            IssuerUrl::new(options.issuer.clone()).ok().filter(|issuer| issuer.url().scheme() == "https");
        let issuer = issuer.ok_or("oidc.issuer must be a URL that starts with https://")?;
        Ok(Self {
            name: options
                .name
                .clone()
                .unwrap_or_else(|| issuer.url().host_str().unwrap_or_default().to_owned()),
            issuer,
            id: ClientId::new(options.client_id.clone()),
            secret: ClientSecret::new(read_line(&options.client_secret_file)?.trim().to_owned()),
            redirect: RedirectUrl::new(redirect).map_err(|error| error.to_string())?,
            trusts_email: options.trust_email,
            tls: ClientTls { ca: options.ca_file.clone(), certificate: None },
            discovered: Mutex::default(),
        })
    }

    /// Where the browser goes.
    pub async fn begin(&self) -> Result<(Url, Attempt)> {
        let client = self.client().await?;
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let request = client.authorize_url(
            CoreAuthenticationFlow::AuthorizationCode,
            CsrfToken::new_random,
            Nonce::new_random,
        );
        let (url, state, nonce) =
            request.add_scope(Scope::new("email".to_owned())).set_pkce_challenge(challenge).url();
        Ok((url, Attempt { state, nonce, verifier }))
    }

    /// Takes what the browser has brought back.
    pub async fn finish(&self, attempt: Attempt, state: &str, code: &str) -> Result<Person> {
        if attempt.state.secret() != state || code.is_empty() {
            return Err(self.refused("it has no code for this browser"));
        }
        let client = self.client().await?;
        let request = client
            .exchange_code(AuthorizationCode::new(code.to_owned()))
            .map_err(|error| self.unavailable(&error))?;
        let tokens = request.set_pkce_verifier(attempt.verifier).request_async(self).await.map_err(
            |error| match error {
                RequestTokenError::ServerResponse(response) => self.refused(response.error()),
                RequestTokenError::Request(error) => self.unavailable(&error),
                // The others can quote tokens.
                _ => self.refused("its answer has no tokens"),
            },
        )?;
        let token = tokens.id_token().ok_or_else(|| self.refused("its answer has no ID token"))?;
        let verifier = client.id_token_verifier().set_other_audience_verifier_fn(|_| true);
        let claims = token.claims(&verifier, &attempt.nonce).map_err(|error| self.refused(error))?;
        // Another audience has this token too. It must have been issued to this client, which the library doesn't check.
        let is_shared = claims.audiences().iter().any(|audience| audience.as_str() != self.id.as_str());
        if is_shared && claims.authorized_party() != Some(&self.id) {
            return Err(self.refused("its token has other audiences, and its azp is not this client"));
        }
        let mut email = claims.email().cloned();
        let mut is_verified = claims.email_verified();
        if email.is_none() || (is_verified.is_none() && !self.trusts_email) {
            let request = client
                .user_info(tokens.access_token().clone(), Some(claims.subject().clone()))
                .map_err(|error| self.refused(error))?;
            let more: CoreUserInfoClaims =
                request.request_async(self).await.map_err(|error| self.refused(error))?;
            (email, is_verified) = (more.email().cloned(), more.email_verified());
        }
        let email = email.filter(|_| is_verified.unwrap_or(self.trusts_email));
        let email = email.ok_or_else(|| {
            Problem::unauthorized(format!(
                "{} has not verified your email address. Verify it there first.",
                self.name
            ))
        })?;
        Ok(Person {
            identity: (self.issuer.to_string(), claims.subject().to_string()),
            email: email.to_ascii_lowercase(),
        })
    }

    async fn client(&self) -> Result<Client> {
        // Those who come meanwhile wait for this answer.
        let mut discovered = self.discovered.lock().await;
        let metadata = match discovered.as_ref().filter(|(at, _)| at.elapsed() < DISCOVERY_LIFETIME) {
            Some((_, known)) => known.clone()?,
            None => {
                let found = CoreProviderMetadata::discover_async(self.issuer.clone(), self).await;
                discovered
                    .insert((Instant::now(), found.map_err(|error| self.unavailable(&error))))
                    .1
                    .clone()?
            }
        };
        Ok(CoreClient::from_provider_metadata(metadata, self.id.clone(), Some(self.secret.clone()))
            .set_redirect_uri(self.redirect.clone()))
    }

    async fn fetch(&self, request: HttpRequest) -> io::Result<HttpResponse> {
        let url = Url::parse(&request.uri().to_string()).ok().filter(|url| url.scheme() == "https");
        let url = url.ok_or_else(|| io::Error::other("it names an endpoint without TLS"))?;
        let response = Connector::default().send(&url, &self.tls, USER_AGENT, request).await;
        let (head, body) = response.map_err(io::Error::other)?.into_parts();
        let body = Limited::new(body, MAX_BYTES).collect().await.map_err(io::Error::other)?;
        Ok(HttpResponse::from_parts(head, body.to_bytes().into()))
    }

    fn unavailable(&self, error: &dyn std::error::Error) -> Problem {
        tracing::warn!(%error, cause = error.source().map(ToString::to_string), "can't use the provider of OpenID Connect");
        Problem::unavailable(format!(
            "{} doesn't answer. Sign in with your password, or try again later.",
            self.name
        ))
    }

    fn refused(&self, why: impl ToString) -> Problem {
        let detail = format!("The sign-in with {} was not accepted. Try again.", self.name);
        Problem { cause: why.to_string(), ..Problem::unauthorized(detail) }
    }
}

impl<'a> AsyncHttpClient<'a> for Provider {
    type Error = io::Error;
    type Future = BoxFuture<'a, io::Result<HttpResponse>>;

    fn call(&'a self, request: HttpRequest) -> Self::Future {
        Box::pin(async { tokio::time::timeout(LIMIT, self.fetch(request)).await? })
    }
}

#[cfg(test)]
mod tests {
    use coffer_tls::{Authority, CA_FILE};
    use futures::future::join_all;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_provider_that_fails_is_asked_once_however_many_sign_in() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let folder = tempfile::tempdir().unwrap();
        let client_secret_file = folder.path().join("secret");
        let ca = folder.path().join("ca");
        std::fs::write(&client_secret_file, "secret").unwrap();
        Authority::create(&ca, "test").unwrap();
        let options = OidcSection {
            name: None,
            issuer: format!("https://{}", listener.local_addr().unwrap()),
            client_id: "coffer".to_owned(),
            client_secret_file,
            ca_file: Some(ca.join(CA_FILE)),
            trust_email: false,
        };
        let provider = Provider::new(&options, "https://localhost/login/callback".to_owned()).unwrap();
        let mut connections = 0;
        let hang_up = async {
            while listener.accept().await.is_ok() {
                connections += 1;
            }
        };
        let sign_in = async {
            for _ in 0..3 {
                assert!(join_all((0..5).map(|_| provider.begin())).await.iter().all(Result::is_err));
            }
        };
        tokio::select! { () = hang_up => {}, () = sign_in => {} }
        assert_eq!(connections, 1);
    }
}
