//! OAuth 2.0 for service accounts: client credentials (RFC 6749, 4.4) and revocation (RFC 7009).

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use http::StatusCode;
use serde_json::json;

use super::JSON;
use super::authentication::credentials;
use crate::actions::{Scope, accounts};
use crate::app::App;
use crate::login::Token;
use crate::model::{Account, Id, Moment};
use crate::web::{Fields, Request, Response};

pub fn token(app: &Arc<App>, request: &Request) -> Response {
    let form = request.form().unwrap_or_default();
    let Some((_, secret)) = client(app, request, &form) else { return invalid_client() };
    if form.get("grant_type") != "client_credentials" {
        return error(
            StatusCode::BAD_REQUEST,
            "unsupported_grant_type",
            "Send grant_type=client_credentials.",
        );
    }
    let token = Token::new(secret).encode(&app.key.tokens);
    Response::new(
        StatusCode::OK,
        JSON,
        json!({ "access_token": token, "expires_in": Token::SECONDS, "token_type": "Bearer" }).to_string(),
    )
}

pub async fn revoke(app: &Arc<App>, request: &Request) -> Response {
    let form = request.form().unwrap_or_default();
    let Some((mut scope, _)) = client(app, request, &form) else { return invalid_client() };
    let Some(token) = form.find("token") else {
        return error(StatusCode::BAD_REQUEST, "invalid_request", "Send the token.");
    };
    if let Some(token) = Token::decode(&app.key.tokens, token, Moment::now())
        .filter(|token| token.is_valid_for(&scope.account))
        && let Err(problem) = accounts::revoke_own_token(&mut scope, &token).await
    {
        return error(StatusCode::SERVICE_UNAVAILABLE, "temporarily_unavailable", &problem.detail);
    }
    Response::new(StatusCode::OK, JSON, "{}")
}

/// The service account, and the secret that it has shown.
fn client(app: &Arc<App>, request: &Request, form: &Fields) -> Option<(Scope, Id)> {
    let basic = credentials(request, "basic")
        .and_then(|encoded| String::from_utf8(BASE64_STANDARD.decode(encoded).ok()?).ok());
    let (id, secret) = basic
        .as_deref()
        .and_then(|basic| basic.split_once(':'))
        .unwrap_or((form.get("client_id"), form.get("client_secret")));
    let id: Id = id.strip_prefix(Account::CLIENT_ID_PREFIX)?.parse().ok()?;
    let scope = Scope::new(app, app.records.account(|account| account.id == id)?, request.address);
    let secret = scope.account.secrets().iter().find(|known| known.accepts(secret)).map(|known| known.id);
    if secret.is_none() {
        scope
            .note_refusal(("SIGN_IN_REFUSED", "Was refused: the secret is wrong, or has expired".to_owned()));
    }
    Some((scope, secret?))
}

fn invalid_client() -> Response {
    error(StatusCode::UNAUTHORIZED, "invalid_client", "The client ID or secret is wrong, or has expired.")
        .with("www-authenticate", r#"Basic realm="coffer-admin""#)
}

fn error(status: StatusCode, error: &str, description: &str) -> Response {
    Response::new(status, JSON, json!({ "error": error, "error_description": description }).to_string())
}
