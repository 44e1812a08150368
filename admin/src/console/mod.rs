//! The web console: pages made on the server, which work without scripts.
//!
//! A form posts to its own page, with the field `action`. On success the browser is redirected, and on failure the page
//! is shown again with the problem and what was typed.

mod banners;
mod charts;
mod entrance;
mod own_page;
mod pages;
mod prose;
mod provider;
mod revocation;
mod routes;
mod sessions;
mod tenant_view;
mod visit;
mod widgets;

use std::sync::Arc;
use std::time::Instant;

use askama::Template;
use http::{Method, StatusCode};
use subtle::ConstantTimeEq;

use self::routes::Page;
use self::sessions::{Session, Sessions};
use self::visit::{Done, Next, Visit};
use crate::actions::{Scope, sign_in};
use crate::app::App;
use crate::login::oidc::Provider;
use crate::model::Topic;
use crate::problem::{Problem, Result};
use crate::web::{Fields, Request, Response};

const STYLE: &str = include_str!("../../assets/console.css");
const ASSETS: [(&str, &str, &str); 4] = [
    ("/assets/console.css", "text/css; charset=utf-8", STYLE),
    ("/assets/console.js", "text/javascript; charset=utf-8", include_str!("../../assets/console.js")),
    ("/assets/controls.js", "text/javascript; charset=utf-8", include_str!("../../assets/controls.js")),
    ("/assets/icon.svg", "image/svg+xml", include_str!("../../assets/icon.svg")),
];

pub struct Console {
    app: Arc<App>,
    routes: matchit::Router<Page>,
    sessions: Sessions,
    provider: Option<Provider>,
}

#[derive(Template)]
#[template(path = "problem.html")]
struct ProblemPage<'a> {
    problem: &'a Problem,
    /// False for the holder of a tenant's link.
    has_account: bool,
}

impl Console {
    pub fn new(app: Arc<App>) -> Result<Self, String> {
        let mut routes = matchit::Router::new();
        routes::ROUTES
            .iter()
            .for_each(|(path, page)| routes.insert(*path, *page).expect("no two paths conflict"));
        let provider = app
            .config
            .oidc
            .as_ref()
            .map(|options| Provider::new(options, app.config.origin() + provider::CALLBACK))
            .transpose()?;
        Ok(Self { app, routes, sessions: Sessions::default(), provider })
    }

    pub async fn answer(&self, request: &Request) -> Response {
        self.route(request).await.unwrap_or_else(|problem| {
            failed(
                html(&ProblemPage { problem: &problem, has_account: !request.path().starts_with("/tenant") })
                    .unwrap_or_else(|_| Response::empty(problem.status)),
                &problem,
            )
        })
    }

    async fn route(&self, request: &Request) -> Result<Response> {
        let form = match request.method {
            Method::GET | Method::HEAD => None,
            Method::POST if self.is_own(request) => Some(request.form()?),
            Method::POST => {
                return Err(Problem::unauthorized(
                    "This form was sent from another website. Nothing was changed.",
                ));
            }
            _ => return Ok(Response::empty(StatusCode::METHOD_NOT_ALLOWED).with("allow", "GET, HEAD, POST")),
        };
        if let Some((_, content_type, content)) = ASSETS.iter().find(|(path, ..)| *path == request.path()) {
            return Ok(Response::new(StatusCode::OK, content_type, *content));
        }
        match request.path() {
            "/health" => Ok(Response::new(StatusCode::OK, "text/plain", "ok\n")),
            "/login" => entrance::login(self, request, form).await,
            "/login/code" => entrance::code(self, request, form).await,
            "/login/provider" => provider::leave(self, request).await,
            provider::CALLBACK => provider::come_back(self, request).await,
            "/join" => entrance::join(self, request, form).await,
            "/tenant" => own_page::page(self, request, form).await,
            "/tenant/receipt" => own_page::download_receipt(self, request).await,
            "/tenant.json" => Ok(own_page::feed(self, request).await),
            _ => self.visit(request, form).await,
        }
    }

    fn is_own(&self, request: &Request) -> bool {
        let origin = request.header("origin");
        origin == self.app.config.origin() || origin.strip_prefix("https://") == Some(request.header("host"))
    }

    async fn visit(&self, request: &Request, form: Option<Fields>) -> Result<Response> {
        let found =
            self.routes.at(request.path()).map_err(|_| Problem::not_found("RESOURCE_NOT_FOUND", "page"))?;
        let page = *found.value;
        let path = Fields::of_path(&found.params);
        let Some((mut scope, mut session)) =
            self.resume(request).filter(|(_, session)| session.awaiting_code.is_none())
        else {
            return entrance::ask(self, request, form);
        };
        if sign_in::duty(&scope).is_some() && !matches!(page, Page::Profile) {
            return Ok(Response::redirect("/profile"));
        }
        let what = format!("the page {page:?}");
        path.find("project")
            .map(|project| scope.enter(project))
            .transpose()
            .inspect_err(|problem| scope.note_problem(&what, problem))?;
        let seconds_left = session.left(Instant::now()).as_secs();
        let is_post = form.is_some();
        let mut visit = Visit {
            scope,
            page,
            path,
            query: request.query(),
            here: request.path().to_owned(),
            form: form.unwrap_or_else(|| std::mem::take(&mut session.draft)),
            message: session.message.take(),
            token: session.form_token.0.clone(),
            new_factor: session.new_factor.clone(),
            seconds_left,
            is_refresh: !request.header("x-refresh").is_empty(),
            obstacles: Default::default(),
        };
        let response =
            if is_post { self.submit(&mut visit, &session).await } else { pages::show(&visit).await };
        Ok(response
            .inspect_err(|problem| visit.scope.note_problem(&what, problem))?
            .with("x-session-seconds", seconds_left))
    }

    fn resume(&self, request: &Request) -> Option<(Scope, Session)> {
        // A page that refreshes itself is no sign that anybody is there.
        let session = self.sessions.resume(
            request.header("cookie"),
            request.header("x-refresh").is_empty(),
            Instant::now(),
        )?;
        let found = self.app.records.account(|account| session.is_of(account))?;
        Some((Scope::new(&self.app, found, request.address), session))
    }

    async fn submit(&self, visit: &mut Visit, session: &Session) -> Result<Response> {
        let done = match bool::from(visit.form.get("token").as_bytes().ct_eq(visit.token.as_bytes())) {
            true => pages::act(visit).await.inspect_err(|problem| {
                visit.scope.note_problem(&format!("a form of the page {:?}", visit.page), problem)
            }),
            false => Err(Problem::unauthorized(
                "This form is from an earlier session. Check it, and send it again.",
            )),
        };
        match done {
            Ok(Done { message, next: Next::Go(path) }) => {
                self.sessions.leave_message(session, message);
                Ok(Response::redirect(path.as_ref().unwrap_or(&visit.here)))
            }
            Ok(Done { message, next: Next::Stay }) => {
                visit.message = Some(message);
                pages::show(visit).await
            }
            Ok(Done { message, next: Next::NewSession }) => {
                let mut new = Session::new(visit.scope.current_account(), Fields::default(), Instant::now());
                new.message = Some(message);
                self.sessions.end(session);
                Ok(Response::redirect(&visit.here).with("set-cookie", self.sessions.begin(new)))
            }
            Ok(Done { message, next: Next::SignOut }) => {
                visit.scope.note(Topic::SignIns, ("SIGNED_OUT", "Signed out".to_owned()));
                Ok(entrance::start(self, message)?.with("set-cookie", self.sessions.end(session)))
            }
            Err(problem) => {
                visit.message = Some((&problem).into());
                Ok(failed(pages::show(visit).await?, &problem))
            }
        }
    }
}

fn html(page: &impl Template) -> Result<Response> {
    Ok(Response::new(StatusCode::OK, "text/html; charset=utf-8", page.render().map_err(Problem::internal)?))
}

fn failed(mut page: Response, problem: &Problem) -> Response {
    // 401 is Atlas's status for a missing role. To a browser, it means a missing password.
    *page.0.status_mut() =
        if problem.status == StatusCode::UNAUTHORIZED { StatusCode::FORBIDDEN } else { problem.status };
    page
}
