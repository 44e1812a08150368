//! Finds the API key or service account of a request. Cookies mean nothing here.

use std::sync::Arc;

use http::StatusCode;

use super::Headers;
use crate::actions::Scope;
use crate::app::App;
use crate::login::Token;
use crate::login::digest::{Nonces, Proof, Refusal};
use crate::model::{AccountKind, Login, Moment};
use crate::problem::{Problem, Result};
use crate::web::Request;

pub fn identify(app: &Arc<App>, nonces: &Nonces, request: &Request, headers: &mut Headers) -> Result<Scope> {
    // A browser that was once given a key would send it for any other site's form.
    if !matches!(request.header("sec-fetch-site"), "" | "none" | "same-origin") {
        return Err(Problem::unsupported("The API can't be called from other websites."));
    }
    let mut refuse = |refusal| {
        headers.push(("www-authenticate", nonces.challenge(refusal == Refusal::Stale)));
        let detail = "You are not authorized for this resource. Use an API key with Digest authentication, or a service account's token.";
        Problem::new(StatusCode::UNAUTHORIZED, "UNEXPECTED_ERROR", detail)
    };
    let found = if let Some(token) = credentials(request, "bearer") {
        let token = Token::decode(&app.key.tokens, token, Moment::now());
        token
            .and_then(|token| app.records.account(|account| token.is_valid_for(account)))
            .ok_or_else(|| refuse(Refusal::Wrong))?
    } else {
        let proof = Proof::parse(request.header("authorization")).ok_or_else(|| refuse(Refusal::Wrong))?;
        let found = app.records.account(|account| {
            account.kind() == AccountKind::ApiKey && account.name == proof.get("username")
        });
        let found = found.ok_or_else(|| refuse(Refusal::Wrong))?;
        let Login::ApiKey { digest, .. } = &found.1.login else { return Err(refuse(Refusal::Wrong)) };
        if digest.0.is_empty() {
            return Err(Problem::unavailable(
                "API keys can't be checked until the records are available. Use the console or a service account.",
            ));
        }
        nonces
            .check(&proof, digest, request.method.as_str(), request.target(), Moment::now())
            .inspect_err(|refusal| {
                if *refusal != Refusal::Stale {
                    Scope::new(app, found.clone(), request.address).note_refusal((
                        "SIGN_IN_REFUSED",
                        "Was refused: the private key is wrong".to_owned(),
                    ));
                }
            })
            .map_err(refuse)?;
        found
    };
    if !found.1.admits(request.address) {
        let detail = format!("The address {} is not on this account's access list.", request.address);
        Scope::new(app, found, request.address)
            .note_refusal(("SIGN_IN_REFUSED", format!("Was refused. {detail}")));
        return Err(Problem::new(StatusCode::FORBIDDEN, "IP_ADDRESS_NOT_ON_ACCESS_LIST", detail));
    }
    Ok(Scope::new(app, found, request.address))
}

/// What follows `scheme` in the header `Authorization`.
pub fn credentials<'a>(request: &'a Request, scheme: &str) -> Option<&'a str> {
    let (sent, rest) = request.header("authorization").split_once(' ')?;
    sent.eq_ignore_ascii_case(scheme).then(|| rest.trim())
}
