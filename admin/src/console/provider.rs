//! The way to the provider of OpenID Connect, and back. The browser carries the attempt in an encrypted cookie, so
//! strangers cost no memory.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};

use super::sessions::{ATTRIBUTES, FirstStep};
use super::{Console, entrance, failed};
use crate::actions::sign_in;
use crate::login::oidc::{Attempt, Person, Provider};
use crate::model::{Author, Event, Moment};
use crate::problem::{Problem, Result};
use crate::web::{Fields, Request, Response};

pub const CALLBACK: &str = "/login/callback";
const COOKIE: &str = "__Host-attempt";
const SECONDS: i64 = 15 * 60;
/// Browsers keep 4 KiB.
const MAX_PATH_BYTES: usize = 1024;

pub async fn leave(console: &Console, request: &Request) -> Result<Response> {
    let (url, attempt) = match provider(console)?.begin().await {
        Ok(begun) => begun,
        Err(problem) => return back_to_start(console, &problem),
    };
    let next = Some(request.query().get("next").to_owned())
        .filter(|next| next.len() <= MAX_PATH_BYTES)
        .unwrap_or_default();
    let encrypted =
        BASE64_URL_SAFE_NO_PAD.encode(console.app.key.seal(COOKIE, &(attempt, next, Moment::now())));
    Ok(Response::redirect(url.as_str())
        .with("set-cookie", format!("{COOKIE}={encrypted}; Max-Age={SECONDS}; {ATTRIBUTES}")))
}

pub async fn come_back(console: &Console, request: &Request) -> Result<Response> {
    let provider = provider(console)?;
    let (Person { identity, email }, next) = match identify(console, request, provider).await {
        Ok(found) => found,
        Err(problem) => return turn_away(console, request, &problem),
    };
    let Some(scope) = entrance::person(console, request, &email) else {
        return turn_away(
            console,
            request,
            &Problem::unauthorized("Your email address has no account here. Ask an owner to invite you."),
        );
    };
    if let Err(problem) = sign_in::recognize(&scope, &identity) {
        entrance::refused(&scope, &problem);
        return back_to_start(console, &problem);
    }
    let first =
        FirstStep { way: provider.name.clone(), next, draft: Fields::default(), identity: Some(identity) };
    entrance::admit(console, scope, first).await
}

async fn identify(console: &Console, request: &Request, provider: &Provider) -> Result<(Person, String)> {
    let encrypted = request.cookie(COOKIE).and_then(|text| BASE64_URL_SAFE_NO_PAD.decode(text).ok());
    let begun: Option<(Attempt, String, Moment)> =
        encrypted.and_then(|encrypted| console.app.key.open(COOKIE, &encrypted).ok());
    let (attempt, next, _) = begun.filter(|(.., at)| at.plus(SECONDS) > Moment::now()).ok_or_else(|| {
        Problem::unauthorized("This sign-in was not begun in this browser, or took too long. Try again.")
    })?;
    console.app.passwords.limit_address(request.address)?;
    let query = request.query();
    Ok((provider.finish(attempt, query.get("state"), query.get("code")).await?, next))
}

/// Nobody knows whose organization it was meant for, so all organizations are notified.
fn turn_away(console: &Console, request: &Request, problem: &Problem) -> Result<Response> {
    tracing::warn!(address = %request.address, %problem, problem.cause, "a sign-in by OpenID Connect failed");
    let author = Author { name: "Somebody".to_owned(), address: Some(request.address) };
    for organization in console.app.records.all() {
        console.app.activity.record_refusal(
            organization.id,
            Event::new(&author, None, "SIGN_IN_REFUSED", format!("Was refused a sign-in. {problem}")),
        );
    }
    back_to_start(console, problem)
}

fn back_to_start(console: &Console, problem: &Problem) -> Result<Response> {
    Ok(failed(entrance::start(console, problem.into())?, problem))
}

fn provider(console: &Console) -> Result<&Provider> {
    console.provider.as_ref().ok_or_else(|| Problem::not_found("RESOURCE_NOT_FOUND", "page"))
}
