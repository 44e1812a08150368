//! What a tenant's link leads to: its own page, and the same as JSON. Nothing here shows another tenant, or the project.

mod advice;
mod aws;
mod setup;
mod vault;

use askama::Template;
use coffer_client::tenants::{
    MANAGED_KEY, Tenant, TenantErasure, detailed_summary, is_erased, receipt, remaining_keys, state_name,
};
use http::StatusCode;
use parking_lot::Mutex;
use serde_json::{Value, json};

use self::setup::Setup;
use super::prose::Prose;
use super::tenant_view::{TenantView, wanted_key};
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
    vendor: &'a str,
    name: &'a str,
    tenant: &'a Tenant,
    erasure: Option<TenantErasure>,
    is_erased: bool,
    is_managed: bool,
    /// Whether a key could be set, if the link were younger.
    wants_key: bool,
    receipt_key: &'a str,
    view: TenantView<'a>,
    message: Option<Message>,
    token: &'a str,
    setup: Option<Setup<'a>>,
    test: Option<Form<'a>>,
    found: Found,
    shows_older_events: bool,
    now: Moment,
}

pub async fn page(console: &Console, request: &Request, form: Option<Fields>) -> Result<Response> {
    let query = request.query();
    let mut holder = LinkHolder::admit(&console.app, query.get("token"), request.address).await?;
    let outcome = match &form {
        Some(form) => Some(act(&mut holder, form).await),
        None => None,
    };
    let sent = form.unwrap_or_default();
    let said = Mutex::default();
    let form = |action| Form {
        target: request.target(),
        token: "",
        sent: &sent,
        action,
        obstacle: None,
        said: &said,
    };
    let tenant = &holder.tenant;
    let setup =
        if holder.may_set_key() { Some(Setup::new(&holder, &query, form("set")).await) } else { None };
    let message = match &outcome {
        Some(outcome) => Some(outcome.clone().unwrap_or_else(|problem| (&problem).into())),
        // Before a first key, only the leader tries one, and the steps may be about another key by now.
        None if tenant.key_version == 0 => None,
        None => advice::of_problems(&holder.vendor, tenant.members.iter().map(|member| &member.problem)),
    };
    let is_managed = tenant.key == MANAGED_KEY;
    let has_test = !tenant.key.is_empty()
        && !is_managed
        && !tenant.is_removed
        && !setup.as_ref().is_some_and(Setup::has_test);
    let page = html(&OwnPage {
        vendor: &holder.vendor,
        name: holder.name(),
        tenant,
        erasure: holder.details.erasure,
        is_erased: is_erased(&holder.details),
        is_managed,
        wants_key: holder.wants_key(),
        receipt_key: &holder.receipt_key,
        view: TenantView { tenant, details: &holder.details, vendor: Some(&holder.vendor) },
        message,
        token: query.get("token"),
        setup,
        test: has_test.then(|| form("test")),
        found: holder.events(query.optional("start")?).await?,
        shows_older_events: query.find("start").is_some(),
        now: Moment::now(),
    })?;
    Ok(match outcome {
        Some(Err(problem)) => failed(page, &problem),
        _ => page,
    })
}

async fn act(holder: &mut LinkHolder, form: &Fields) -> Result<Message> {
    match form.get("action") {
        "set" => match holder.set_key(wanted_key(form)).await {
            // A key that replaces another is stored only if it works, so the error of its service is that of the change.
            Err(problem) if problem.detail.contains("KMS: ") => {
                return advice::of_problems(&holder.vendor, [&problem.detail]).ok_or(problem);
            }
            set => set?,
        },
        "test" => {}
        _ => return Err(Problem::invalid("This page has no such form.")),
    }
    let results = holder.test_key().await?;
    let vendor = &holder.vendor;
    Ok(advice::of_problems(vendor, results.iter().map(|result| &result.problem)).unwrap_or_else(|| {
        Message::success(format!("Your key works: every server of {vendor} has used it just now."))
    }))
}

/// The receipt for the tenant's erasure, as a file.
pub async fn download_receipt(console: &Console, request: &Request) -> Result<Response> {
    let holder = LinkHolder::admit(&console.app, request.query().get("token"), request.address).await?;
    let file = receipt::to_json(&holder.receipt().await?);
    let response = Response::new(StatusCode::OK, "application/json", format!("{file:#}\n"));
    Ok(response.with("content-disposition", "attachment; filename=\"erasure-receipt.json\""))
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
    let tenant = &holder.tenant;
    let found = holder.events(query.optional("start")?).await?;
    let members = tenant.members.iter().map(|member| {
        json!({
            "id": member.member_id, "state": state_name(member.state()), "since": Moment::if_set(member.since_ms),
            "probed": Moment::if_set(member.probed_ms), "problem": member.problem,
        })
    });
    let keys = remaining_keys(&holder.details).into_iter();
    let keys = keys.map(
        |one| json!({ "key": one.key, "opens": one.opens, "before": one.before_ms.map(Moment::of_millis) }),
    );
    let events = found.events.iter();
    let events = events.map(
        |one| json!({ "id": one.id, "created": one.created, "member": member(one), "text": detail(one) }),
    );
    Ok(json!({
        "name": holder.name(), "asOf": Moment::now(), "state": detailed_summary(&holder.details), "key": tenant.key,
        "receiptPublicKey": holder.receipt_key,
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
