//! The REST API: the part of the Atlas Administration API that manages customer keys, and Coffer's additions.

mod authentication;
mod call;
mod oauth;
mod openapi;
mod operation;
mod resources;
mod version;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::{Method, StatusCode};
use serde_json::{Value, json};

use self::call::Call;
use self::operation::{ApiError, Operation};
use self::version::Prefix;
use crate::app::App;
use crate::login::digest::Nonces;
use crate::login::{Buckets, origin};
use crate::model::{Right, Topic, listed};
use crate::problem::{Problem, Result};
use crate::web::{Fields, Request, Response};

const JSON: &str = "application/json";

/// The operations of one path.
type Route = (Prefix, Vec<Arc<Operation>>);

/// The headers of a response, which are collected on the way to it.
type Headers = Vec<(&'static str, String)>;

pub struct Api {
    app: Arc<App>,
    routes: matchit::Router<Route>,
    description: bytes::Bytes,
    nonces: Nonces,
    buckets: Buckets,
    /// Has each account's use of the API from an address recorded once an hour.
    uses: Buckets,
}

impl Api {
    pub fn new(app: Arc<App>) -> Self {
        let mut paths = BTreeMap::<String, Route>::new();
        for operation in resources::all().into_iter().map(Arc::new) {
            for prefix in operation.prefixes {
                paths
                    .entry(format!("{}{}", prefix.path(), operation.path))
                    .or_insert((*prefix, Vec::new()))
                    .1
                    .push(operation.clone());
            }
        }
        let mut routes = matchit::Router::new();
        paths
            .into_iter()
            .for_each(|(path, route)| routes.insert(path, route).expect("no two paths conflict"));
        let limit = app.config.requests_per_minute.get();
        let buckets = Buckets::new(limit, Duration::from_secs(60) / limit);
        let description = openapi::description(&app.config.origin()).to_string().into();
        Self {
            app,
            routes,
            description,
            nonces: Nonces::default(),
            buckets,
            uses: Buckets::new(1, Duration::from_secs(3600)),
        }
    }

    pub async fn answer(&self, request: &Request) -> Response {
        match (&request.method, request.path()) {
            (&Method::GET, "/api/openapi.json") => {
                return Response::new(StatusCode::OK, JSON, self.description.clone());
            }
            (&Method::GET, "/metrics") => return self.metrics(request),
            (&Method::POST, "/api/oauth/token") => return oauth::token(&self.app, request),
            (&Method::POST, "/api/oauth/revoke") => return oauth::revoke(&self.app, request).await,
            _ => {}
        }
        let mut headers = Headers::new();
        let (status, body) = self.run(request, &mut headers).await.unwrap_or_else(|problem| {
            headers.extend(
                (problem.status == StatusCode::SERVICE_UNAVAILABLE).then(|| ("retry-after", "5".to_owned())),
            );
            (problem.status, json!(ApiError::from(problem)))
        });
        let wants = |flag| request.query().get(flag).eq_ignore_ascii_case("true");
        // A challenge inside an envelope would never be answered.
        let is_challenge = headers.iter().any(|(name, _)| *name == "www-authenticate");
        let (status, body) = if wants("envelope") && !is_challenge {
            (StatusCode::OK, envelope(status, body))
        } else {
            (status, body)
        };
        let response = match status {
            StatusCode::NO_CONTENT => Response::empty(status),
            _ => Response::new(
                status,
                JSON,
                if wants("pretty") { format!("{body:#}\n") } else { body.to_string() },
            ),
        };
        headers.into_iter().fold(response, |response, (name, value)| response.with(name, value))
    }

    fn metrics(&self, request: &Request) -> Response {
        let mut headers = Headers::new();
        let (status, text) = match authentication::identify(&self.app, &self.nonces, request, &mut headers) {
            Ok(scope) => (StatusCode::OK, crate::metrics::page(&scope)),
            Err(problem) => (problem.status, problem.detail + "\n"),
        };
        let response = Response::new(status, "text/plain; version=0.0.4; charset=utf-8", text);
        headers.into_iter().fold(response, |response, (name, value)| response.with(name, value))
    }

    async fn run(&self, request: &Request, headers: &mut Headers) -> Result<(StatusCode, Value)> {
        let found = self
            .routes
            .at(request.path())
            .map_err(|_| Problem::not_found("RESOURCE_NOT_FOUND", "endpoint"))?;
        let (prefix, operations) = found.value;
        let path = Fields::of_path(&found.params);
        let Some(operation) = operations.iter().find(|operation| operation.method == request.method) else {
            headers.push(("allow", listed(operations.iter().map(|operation| &operation.method))));
            return Err(Problem::new(
                StatusCode::METHOD_NOT_ALLOWED,
                "METHOD_NOT_ALLOWED",
                "This endpoint has other methods: see the header Allow.",
            ));
        };
        let mut scope = authentication::identify(&self.app, &self.nonces, request, headers)?;
        if self.uses.take((scope.account.id, origin(scope.address)), Instant::now()).is_ok() {
            scope
                .note(Topic::SignIns, ("API_USED", "Used the API; this is recorded once an hour".to_owned()));
        }
        if path.find("orgId").is_some_and(|id| id.parse() != Ok(scope.organization.id)) {
            return Err(Problem::not_found("ORG_NOT_FOUND", "organization"));
        }
        path.find("groupId")
            .map(|project| scope.enter(project))
            .transpose()
            .inspect_err(|problem| scope.note_problem(operation.summary, problem))?;
        // Owners have their own bucket, so that a reader can't lock them out.
        let bucket = (
            scope.project_id.unwrap_or(scope.organization.id),
            operation.group,
            scope.require(Right::ManageProject).is_ok(),
        );
        self.limit_rate(bucket, headers)?;
        let version = prefix.version(request.header("accept"), operation.versions)?;
        let url = format!("{}{}", self.app.config.origin(), request.path());
        let body = operation
            .run(Call { scope: scope.clone(), path, query: request.query(), url, version }, request)
            .await
            .inspect_err(|problem| scope.note_problem(operation.summary, problem))?;
        headers.push(("content-type", prefix.media_type(version)));
        Ok((operation.status, body))
    }

    fn limit_rate(&self, bucket: impl std::hash::Hash, headers: &mut Headers) -> Result<()> {
        let taken = self.buckets.take(bucket, Instant::now());
        headers.push(("ratelimit-limit", self.buckets.capacity.to_string()));
        headers.push(("ratelimit-remaining", taken.unwrap_or(0).to_string()));
        taken.map(drop).map_err(|seconds| {
            headers.push(("retry-after", seconds.to_string()));
            Problem::new(
                StatusCode::TOO_MANY_REQUESTS,
                "RATE_LIMITED_TOKEN_BUCKET",
                format!("Too many requests. Try again in {seconds} s."),
            )
        })
    }
}

fn envelope(status: StatusCode, mut body: Value) -> Value {
    if body.get("results").is_none() {
        return json!({ "status": status.as_u16(), "content": body });
    }
    body["status"] = status.as_u16().into();
    body
}
