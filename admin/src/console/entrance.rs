//! The pages before a session: signing in, and accepting an invitation.

use std::time::Instant;

use askama::Template;
use http::StatusCode;

use super::sessions::{FirstStep, Session};
use super::widgets::Message;
use super::{Console, failed, html};
use crate::actions::{Scope, accounts, sign_in};
use crate::model::{AccountKind, Login, Topic};
use crate::problem::{Problem, Result};
use crate::web::{Fields, Request, Response};

#[derive(Default, Template)]
#[template(path = "login.html")]
struct LoginPage<'a> {
    message: Option<Message>,
    email: &'a str,
    next: &'a str,
    draft: &'a str,
    /// The name of the provider of OpenID Connect.
    provider: Option<&'a str>,
}

impl<'a> LoginPage<'a> {
    fn new(console: &'a Console, message: Option<Message>) -> Self {
        Self {
            message,
            provider: console.provider.as_ref().map(|provider| provider.name.as_str()),
            ..Self::default()
        }
    }
}

#[derive(Template)]
#[template(path = "code.html")]
struct CodePage {
    message: Option<Message>,
}

#[derive(Template)]
#[template(path = "join.html")]
struct JoinPage<'a> {
    message: Option<Message>,
    scope: &'a Scope,
}

/// Stands in for a page that needs a session. A form that was sent is kept, and shown again afterwards.
pub fn ask(console: &Console, request: &Request, form: Option<Fields>) -> Result<Response> {
    let mut draft = form.filter(|form| form.get("action") != "sign-out").unwrap_or_default();
    draft.0.retain(|(name, _)| !name.contains("password") && name != "token" && name != "code");
    let message = (!draft.0.is_empty())
        .then(|| Message::warning("Your session has ended. Sign in again: your form is kept."));
    html(&LoginPage { next: request.target(), draft: &draft.encode(), ..LoginPage::new(console, message) })
}

/// The page for signing in, with a message.
pub fn start(console: &Console, message: Message) -> Result<Response> {
    html(&LoginPage::new(console, Some(message)))
}

pub fn person(console: &Console, request: &Request, email: &str) -> Option<Scope> {
    let found = console
        .app
        .records
        .account(|account| account.kind() == AccountKind::Person && account.name == email)?;
    Some(Scope::new(&console.app, found, request.address))
}

pub async fn login(console: &Console, request: &Request, form: Option<Fields>) -> Result<Response> {
    let Some(form) = form else { return html(&LoginPage::new(console, None)) };
    let email = &form.get("email").trim().to_lowercase();
    let next = form.get("next");
    let draft = form.get("draft");
    let scope = person(console, request, email);
    let hash = scope.as_ref().and_then(|scope| scope.account.password());
    if let Err(problem) =
        console.app.passwords.check(request.address, email, hash, form.get("password")).await
    {
        scope.inspect(|scope| refused(scope, &problem));
        return Ok(failed(
            html(&LoginPage { email, next, draft, ..LoginPage::new(console, Some((&problem).into())) })?,
            &problem,
        ));
    }
    let scope = scope.ok_or_else(|| Problem::internal("a password was right without an account"))?;
    let way = "a password".to_owned();
    let draft = Fields::decode(draft.as_bytes());
    admit(console, scope, FirstStep { way, next: next.to_owned(), draft, identity: None }).await
}

/// The one way from a first proof to a session, so that none can pass by the second factor.
pub async fn admit(console: &Console, scope: Scope, first: FirstStep) -> Result<Response> {
    if scope.current_account().second_factor.is_none() {
        return open_session(console, scope, first).await;
    }
    let mut session = Session::new(scope.current_account(), Fields::default(), Instant::now());
    session.awaiting_code = Some(first);
    Ok(Response::redirect("/login/code").with("set-cookie", console.sessions.begin(session)))
}

pub async fn code(console: &Console, request: &Request, form: Option<Fields>) -> Result<Response> {
    let Some((mut scope, session)) = console.resume(request) else { return Ok(Response::redirect("/")) };
    let Some(first) = session.awaiting_code.clone() else { return Ok(Response::redirect("/")) };
    let Some(form) = form else { return html(&CodePage { message: None }) };
    match sign_in::check_code(&mut scope, form.get("code")).await {
        Ok(second) => {
            console.sessions.end(&session);
            open_session(console, scope, FirstStep { way: format!("{} and {second}", first.way), ..first })
                .await
        }
        Err(problem) => {
            refused(&scope, &problem);
            Ok(failed(html(&CodePage { message: Some((&problem).into()) })?, &problem))
        }
    }
}

async fn open_session(console: &Console, mut scope: Scope, first: FirstStep) -> Result<Response> {
    let FirstStep { way, next, draft, identity } = first;
    if let Some(identity) = identity
        && let Err(problem) = sign_in::link(&mut scope, &identity).await
    {
        refused(&scope, &problem);
        return Ok(failed(start(console, (&problem).into())?, &problem));
    }
    tracing::info!(account = %scope.account.id, address = %scope.address, "signed in");
    scope.note(Topic::SignIns, ("SIGNED_IN", format!("Signed in with {way}")));
    // Only a page of the console, never another website.
    let is_page = console.routes.at(next.split('?').next().unwrap_or_default()).is_ok();
    let cookie = console.sessions.begin(Session::new(scope.current_account(), draft, Instant::now()));
    Ok(Response::redirect(if is_page { &next } else { "/" }).with("set-cookie", cookie))
}

pub fn refused(scope: &Scope, problem: &Problem) {
    scope.note_refusal(("SIGN_IN_REFUSED", format!("Was refused a sign-in. {problem}")));
}

pub async fn join(console: &Console, request: &Request, form: Option<Fields>) -> Result<Response> {
    let query = request.query();
    let invited = console.app.records.account(|account| {
        matches!(&account.login, Login::Person { invitation: Some(invitation), .. } if invitation.accepts(query.get("token")))
    });
    let gone = || {
        Problem::new(
            StatusCode::GONE,
            "INVITATION_EXPIRED",
            "This link was used or has expired. Ask an owner for a new one.",
        )
    };
    let mut scope = Scope::new(&console.app, invited.ok_or_else(gone)?, request.address);
    let Some(form) = form else { return html(&JoinPage { message: None, scope: &scope }) };
    if let Err(problem) = set_password(&mut scope, &form).await {
        return Ok(failed(html(&JoinPage { message: Some((&problem).into()), scope: &scope })?, &problem));
    }
    let way = "an invitation".to_owned();
    admit(console, scope, FirstStep { way, next: String::new(), draft: Fields::default(), identity: None })
        .await
}

/// Takes the fields of `new_password.html`.
pub async fn set_password(scope: &mut Scope, form: &Fields) -> Result<()> {
    if form.get("new-password") != form.get("repeated-password") {
        return Err(Problem::invalid("The two new passwords differ."));
    }
    accounts::set_own_password(scope, form.get("new-password")).await
}
