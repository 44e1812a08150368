//! What a tenant's link leads to: its own page, and the same as JSON. Nothing here shows another tenant, or the project.

use askama::Template;
use coffer_client::tenants::{Tenant, opening_keys, state_name, summary};
use http::StatusCode;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::prose::Prose;
use super::tenant_view::{TenantView, tested, wanted_key};
use super::widgets::{Form, Message};
use super::{Console, failed, html};
use crate::actions::tenant_link::LinkHolder;
use crate::activity::Found;
use crate::model::{Event, Moment};
use crate::problem::{Problem, Result};
use crate::web::{Fields, Request, Response};

#[derive(Template)]
#[template(path = "own_page.html")]
struct OwnPage<'a> {
    tenant: &'a Tenant,
    view: TenantView<'a>,
    message: Option<Message>,
    token: &'a str,
    setup: Option<Form<'a>>,
    test: Form<'a>,
    /// Who the members are in AWS, if the console's configuration says.
    principal: Option<String>,
    found: Found,
    now: Moment,
}

pub async fn page(console: &Console, request: &Request, form: Option<Fields>) -> Result<Response> {
    let (query, said) = (request.query(), Mutex::default());
    let mut holder = LinkHolder::admit(&console.app, query.get("token"), request.address).await?;
    let outcome = match &form {
        Some(form) => Some(act(&mut holder, form).await),
        None => None,
    };
    let sent = form.unwrap_or_default();
    let form = |action| Form {
        target: request.target(),
        token: "",
        sent: &sent,
        action,
        obstacle: None,
        said: &said,
    };
    let page = html(&OwnPage {
        tenant: &holder.tenant,
        view: TenantView { tenant: &holder.tenant },
        message: outcome.clone().map(|outcome| outcome.unwrap_or_else(|problem| (&problem).into())),
        token: query.get("token"),
        setup: holder.may_set_key().then(|| form("set")),
        test: form("test"),
        principal: console.app.config.aws_principal.as_ref().map(|principal| principal.0.to_string()),
        found: holder.events(query.optional("start")?).await?,
        now: Moment::now(),
    })?;
    Ok(match outcome {
        Some(Err(problem)) => failed(page, &problem),
        _ => page,
    })
}

async fn act(holder: &mut LinkHolder, form: &Fields) -> Result<Message> {
    match form.get("action") {
        "set" => holder.set_key(wanted_key(form)).await?,
        "test" => {}
        _ => return Err(Problem::invalid("This page has no such form.")),
    }
    Ok(tested(&holder.test_key().await?))
}

/// For programs, which can send the token as a bearer's so that it is in no URL.
pub async fn feed(console: &Console, request: &Request) -> Response {
    let (status, body) = match report(console, request).await {
        Ok(report) => (StatusCode::OK, report),
        Err(problem) => (problem.status, json!({ "errorCode": problem.code, "detail": problem.detail })),
    };
    Response::new(status, "application/json", format!("{body:#}\n"))
}

async fn report(console: &Console, request: &Request) -> Result<Value> {
    let query = request.query();
    let token = request.header("authorization").strip_prefix("Bearer ").unwrap_or(query.get("token"));
    let holder = LinkHolder::admit(&console.app, token, request.address).await?;
    let (tenant, found) = (&holder.tenant, holder.events(query.optional("start")?).await?);
    let members = tenant.members.iter().map(|member| {
        json!({
            "id": member.member_id, "state": state_name(member.state()), "since": Moment::if_set(member.since_ms),
            "probed": Moment::if_set(member.probed_ms), "problem": member.problem,
        })
    });
    let keys = opening_keys(tenant).into_iter();
    let keys = keys.map(
        |one| json!({ "key": one.key, "opens": one.opens, "before": one.before_ms.map(Moment::of_millis) }),
    );
    let events = found.events.iter();
    let events = events.map(
        |one| json!({ "id": one.id, "created": one.created, "member": member(one), "text": detail(one) }),
    );
    Ok(json!({
        "name": tenant.name, "asOf": Moment::now(), "state": summary(tenant), "key": tenant.key,
        "keyVersion": tenant.key_version, "keyCreated": Moment::if_set(tenant.key_created_ms), "databases": tenant.databases,
        "members": members.collect::<Vec<_>>(), "openingKeys": keys.collect::<Vec<_>>(),
        "events": events.collect::<Vec<_>>(), "next": found.next.map(|next| next.to_string()),
    }))
}

/// Its text without the tenant's name.
fn detail(event: &Event) -> &str {
    event.text.split_once(": ").map_or(&event.text, |(_, detail)| detail)
}

fn member(event: &Event) -> u64 {
    event.source.as_ref().map_or(0, |source| source.member)
}
