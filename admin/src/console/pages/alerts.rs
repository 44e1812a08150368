//! Alerts, who is notified of them, and notices that wait.

use std::collections::BTreeMap;

use askama::Template;

use crate::actions::alerting;
use crate::alerts::{Alert, Book, Condition, Recipient};
use crate::console::html;
use crate::console::visit::{Done, Visit};
use crate::console::widgets::{State, choices};
use crate::model::{
    self, AlertConfig, AlertType, DEFAULT_KEY_AGE_DAYS, HOUR, Moment, Project, Right, Target,
};
use crate::problem::{Problem, Result};
use crate::web::Response;

/// The API lists the rest.
const CLOSED_SHOWN: usize = 50;

#[derive(Template)]
#[template(path = "alerts.html")]
struct AlertsPage<'a> {
    v: &'a Visit,
    project: &'a Project,
    alerts: Vec<Alert>,
    /// The clusters whose alerts may be missing.
    unheard: Vec<&'a str>,
    /// By recipient: how many notices wait, and why.
    waiting: BTreeMap<String, (usize, String)>,
    undelivered: u64,
    types: Vec<(String, String)>,
    days: u32,
}

#[derive(Template)]
#[template(path = "alert.html")]
struct AlertPage<'a> {
    v: &'a Visit,
    alert: Alert,
}

fn state(alert: &Alert) -> State {
    match (
        alert.resolved,
        alert.condition.critical,
        alert.acknowledgement.as_ref().is_some_and(|seen| seen.until > Moment::now()),
    ) {
        (Some(_), ..) => State::neutral("Closed"),
        _ if alert.condition.kind == Condition::DATA_GRANT => State::neutral("Notice"),
        (None, true, false) => State::bad("Critical"),
        (None, true, true) => State::bad("Critical, acknowledged"),
        (None, false, false) => State::warning("Warning"),
        (None, false, true) => State::warning("Warning, acknowledged"),
    }
}

pub fn show(v: &Visit) -> Result<Response> {
    let project = v.scope.project()?;
    let (mut alerts, waiting, undelivered): (Vec<_>, _, _) = v.scope.app.books.with(project.id, |book| {
        let closed = book.alerts.iter().rev().filter(|alert| alert.resolved.is_some()).take(CLOSED_SHOWN);
        (book.open().chain(closed).cloned().collect(), waiting(project, book), book.undelivered)
    });
    alerts.sort_by_key(|alert| {
        std::cmp::Reverse((alert.resolved.is_none().then_some(alert.condition.critical), alert.id))
    });
    let types = choices(AlertType::ALL.map(AlertType::label));
    let days = project.key_age_days().unwrap_or(DEFAULT_KEY_AGE_DAYS);
    let views = v.scope.views(project).into_iter();
    let unheard =
        views.filter(|(_, view)| !view.heard().is_good()).map(|(one, _)| one.name.as_str()).collect();
    html(&AlertsPage { v, project, alerts, unheard, waiting, undelivered, types, days })
}

fn waiting(project: &Project, book: &Book) -> BTreeMap<String, (usize, String)> {
    let mut waiting = BTreeMap::new();
    for failed in book.outbox.iter().filter(|notice| !notice.failure.is_empty()) {
        let name = match &failed.to {
            Recipient::Email(address) => address.clone(),
            Recipient::Webhook(id) => project.webhook(*id).map(Target::to_string).unwrap_or_default(),
        };
        waiting.insert(
            name,
            (book.outbox.iter().filter(|notice| notice.to == failed.to).count(), failed.failure.clone()),
        );
    }
    waiting
}

pub fn show_one(v: &Visit) -> Result<Response> {
    html(&AlertPage { v, alert: alerting::find(&v.scope, v.path.get("alert"))? })
}

pub async fn act(v: &mut Visit) -> Result<Done> {
    match v.form.get("action") {
        "acknowledge" => {
            let hours: u16 = v.form.required("hours")?;
            let until = Moment::now().plus(i64::from(hours) * HOUR);
            alerting::acknowledge(&mut v.scope, v.path.get("alert"), Some(until), v.form.get("comment"))
                .await?;
            Ok(Done::new(if hours == 0 {
                "The alert is no longer acknowledged."
            } else {
                "The alert was acknowledged."
            }))
        }
        "age" => set_key_age(v).await,
        "add" => add_recipient(v).await,
        "delete" => alerting::delete_config(&mut v.scope, v.form.get("config"))
            .await
            .map(|()| Done::new("The setting was deleted.")),
        _ => Done::unknown(),
    }
}

/// Members have one threshold, so all settings get it.
async fn set_key_age(v: &mut Visit) -> Result<Done> {
    let days = Some(v.form.required("days")?);
    let mut configs: Vec<_> = v
        .scope
        .project()?
        .alert_configs
        .values()
        .filter(|config| config.enabled && config.days.is_some())
        .cloned()
        .collect();
    if configs.is_empty() {
        configs.push(AlertConfig::new(AlertType::KeyNeedsRotation, vec![Target::Owners]));
    }
    for config in configs {
        alerting::put_config(&mut v.scope, &AlertConfig { days, ..config }).await?;
    }
    Ok(Done::new("The period was saved."))
}

async fn add_recipient(v: &mut Visit) -> Result<Done> {
    let kind = AlertType::ALL
        .into_iter()
        .find(|kind| kind.label() == v.form.get("type"))
        .ok_or_else(|| Problem::missing("an alert"))?;
    let to = v.form.get("to");
    let target = if to.contains("://") {
        Target::webhook(v.scope.project()?, to, "")?
    } else {
        Target::Email(model::email(to)?)
    };
    let project = v.scope.project()?;
    let is_new = target.fingerprint().and_then(|id| project.webhook(id)).is_none();
    let mut config = AlertConfig::new(kind, vec![target.clone()]);
    config.days = config.days.and(project.key_age_days()).or(config.days);
    alerting::put_config(&mut v.scope, &config).await?;
    Ok(match target {
        Target::Webhook { secret, .. } if is_new => {
            Done::new("The webhook was added.").with_value("Signing secret", secret.0)
        }
        _ => Done::new("The recipient was added."),
    })
}
