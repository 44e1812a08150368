//! Alerts and their settings.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::actions::alerting;
use crate::alerts::AlertView;
use crate::api::call::{Call, Page};
use crate::api::operation::{Operation, operation};
use crate::api::version::FIRST;
use crate::model::{self, AlertConfig, AlertType, Id, Moment, Notifier, Project, Right, Target};
use crate::problem::{Problem, Result};

pub fn operations() -> Vec<Operation> {
    vec![
        operation("GET G/alerts", "List alerts, newest first", list).filters(&["status"]),
        operation("GET G/alerts/{alertId}", "Get an alert", get),
        operation("PATCH G/alerts/{alertId}", "Acknowledge an alert", acknowledge)
            .versions(&[FIRST, "2024-05-30"]),
        operation("GET G/alertConfigs", "List alert settings", list_configs),
        operation("POST G/alertConfigs", "Add an alert setting", put_config).status(201),
        operation("GET G/alertConfigs/{alertConfigId}", "Get an alert setting", get_config),
        operation("PUT G/alertConfigs/{alertConfigId}", "Replace an alert setting", put_config),
        operation(
            "PATCH G/alertConfigs/{alertConfigId}",
            "Enable or disable an alert setting",
            toggle_config,
        ),
        operation("DELETE G/alertConfigs/{alertConfigId}", "Delete an alert setting", delete_config),
    ]
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct Acknowledgement {
    acknowledged_until: Option<Moment>,
    acknowledgement_comment: Option<String>,
    unacknowledge_alert: Option<bool>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct AlertSetting {
    event_type_name: AlertType,
    enabled: Option<bool>,
    notifications: Vec<Notification>,
    #[serde(skip_serializing_if = "Option::is_none")]
    threshold: Option<Threshold>,
    /// Must be empty.
    matchers: Option<Vec<Value>>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct AlertSettingView {
    id: Id,
    group_id: Id,
    created: Moment,
    updated: Moment,
    #[serde(flatten)]
    setting: AlertSetting,
}

/// The age of the key: `GREATER_THAN` so many `DAYS`.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Threshold {
    operator: Option<String>,
    threshold: serde_json::Number,
    units: Option<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct Notification {
    /// `GROUP` (the project's owners), `EMAIL` or `WEBHOOK`.
    type_name: String,
    /// With it, a masked or missing URL keeps its value.
    notifier_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    email_address: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    webhook_url: Option<String>,
    /// If left out for a new URL, one is generated, and shown in this response only.
    #[serde(skip_serializing_if = "Option::is_none")]
    webhook_secret: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
struct Toggle {
    enabled: bool,
}

impl Threshold {
    fn days(&self) -> Result<u32> {
        let is = |sent: &Option<String>, only| sent.as_deref().is_none_or(|sent| sent == only);
        let days = self.threshold.as_f64().filter(|days| {
            days.fract() == 0.0 && is(&self.operator, "GREATER_THAN") && is(&self.units, "DAYS")
        });
        days.map(|days| days as u32)
            .ok_or_else(|| Problem::invalid("The threshold must be GREATER_THAN a whole number of DAYS."))
    }
}

impl Notification {
    fn of(notifier: &Notifier, shows_secret: bool) -> Self {
        let of_type = |name: &str| Self {
            type_name: name.to_owned(),
            notifier_id: Some(notifier.id.to_string()),
            ..Self::default()
        };
        match &notifier.target {
            Target::Owners => of_type("GROUP"),
            Target::Email(address) => Self { email_address: Some(address.clone()), ..of_type("EMAIL") },
            Target::Webhook { secret, .. } => Self {
                webhook_url: Some(notifier.target.to_string()),
                webhook_secret: Some(if shows_secret { &secret.0 } else { Target::MASK }.to_owned()),
                ..of_type("WEBHOOK")
            },
        }
    }

    /// Takes the notifier that it replaces out of `old`.
    fn into_notifier(self, project: &Project, old: &mut Vec<Notifier>) -> Result<Notifier> {
        let old = old.extract_if(.., |old| Some(old.id.to_string()) == self.notifier_id).next();
        let url = match (self.webhook_url, old.as_ref().map(|old| &old.target)) {
            (sent, Some(old @ Target::Webhook { url, .. }))
                if sent.as_ref().is_none_or(|sent| *sent == old.to_string()) =>
            {
                url.0.clone()
            }
            (sent, _) => sent.filter(|sent| !sent.ends_with(Target::MASK)).unwrap_or_default(),
        };
        let secret = self.webhook_secret.filter(|sent| sent != Target::MASK).unwrap_or_default();
        let target = match self.type_name.as_str() {
            "GROUP" => Target::Owners,
            "EMAIL" => Target::Email(model::email(&self.email_address.unwrap_or_default())?),
            "WEBHOOK" => Target::webhook(project, &url, &secret)?,
            _ => {
                return Err(Problem::bad(
                    "UNSUPPORTED_NOTIFICATION_TYPE",
                    "The typeName must be GROUP, EMAIL or WEBHOOK.",
                ));
            }
        };
        Ok(Notifier { id: old.map_or_else(Id::generate, |old| old.id), target })
    }
}

async fn list(call: Call, (): ()) -> Result<Page<AlertView>> {
    let project = call.scope.project()?;
    let status = call.query.find("status");
    if !matches!(status, None | Some("OPEN" | "CLOSED" | "TRACKING" | "CANCELLED")) {
        return Err(Problem::invalid("The status must be OPEN or CLOSED."));
    }
    let alerts = call.scope.app.books.with(project.id, |book| book.alerts.clone());
    call.page(
        alerts
            .iter()
            .rev()
            .map(|alert| AlertView::new(project, alert))
            .filter(|alert| status.is_none_or(|status| alert.status == status)),
    )
}

async fn get(call: Call, (): ()) -> Result<AlertView> {
    Ok(AlertView::new(call.scope.project()?, &alerting::find(&call.scope, call.path.get("alertId"))?))
}

async fn acknowledge(mut call: Call, body: Acknowledgement) -> Result<AlertView> {
    let until = match (body.unacknowledge_alert, body.acknowledged_until) {
        (Some(true), _) => None,
        (_, None) if call.version != FIRST => {
            return Err(Problem::missing("acknowledgedUntil or unacknowledgeAlert"));
        }
        (_, until) => until,
    };
    alerting::acknowledge(
        &mut call.scope,
        call.path.get("alertId"),
        until,
        &body.acknowledgement_comment.unwrap_or_default(),
    )
    .await?;
    get(call, ()).await
}

/// Shows the secrets of the webhooks that the call's project doesn't have yet.
fn view(call: &Call, config: &AlertConfig) -> Result<AlertSettingView> {
    let project = call.scope.project()?;
    let threshold = |days: u32| Threshold {
        operator: Some("GREATER_THAN".to_owned()),
        threshold: days.into(),
        units: Some("DAYS".to_owned()),
    };
    let setting = AlertSetting {
        event_type_name: config.kind,
        enabled: Some(config.enabled),
        notifications: config
            .notifiers
            .iter()
            .map(|one| {
                Notification::of(
                    one,
                    one.target.fingerprint().is_some_and(|id| project.webhook(id).is_none()),
                )
            })
            .collect(),
        threshold: config.days.map(threshold),
        matchers: Some(Vec::new()),
    };
    Ok(AlertSettingView {
        id: config.id,
        group_id: project.id,
        created: config.created,
        updated: config.updated,
        setting,
    })
}

async fn list_configs(call: Call, (): ()) -> Result<Page<AlertSettingView>> {
    call.page(
        call.scope
            .project()?
            .alert_configs
            .values()
            .map(|config| view(&call, config))
            .collect::<Result<Vec<_>>>()?,
    )
}

async fn get_config(call: Call, (): ()) -> Result<AlertSettingView> {
    view(&call, call.scope.project()?.alert_config(call.path.get("alertConfigId"))?)
}

async fn put_config(mut call: Call, setting: AlertSetting) -> Result<AlertSettingView> {
    call.scope.may_change(Right::OwnKey)?;
    if setting.matchers.is_some_and(|matchers| !matchers.is_empty()) {
        return Err(Problem::invalid(
            "Matchers are not supported: a setting applies to all clusters of the project.",
        ));
    }
    let mut config = AlertConfig::new(setting.event_type_name, Vec::new());
    let mut old_notifiers = Vec::new();
    if let Some(id) = call.path.find("alertConfigId") {
        let old = call.scope.project()?.alert_config(id)?;
        (config.id, config.created, old_notifiers) = (old.id, old.created, old.notifiers.clone());
    }
    config.enabled = setting.enabled.unwrap_or(true);
    config.days = setting.threshold.as_ref().map(Threshold::days).transpose()?.or(config.days);
    config.notifiers = setting
        .notifications
        .into_iter()
        .map(|one| one.into_notifier(call.scope.project()?, &mut old_notifiers))
        .collect::<Result<_>>()?;
    let answer = view(&call, &config)?;
    alerting::put_config(&mut call.scope, &config).await.map(|()| answer)
}

async fn toggle_config(mut call: Call, Toggle { enabled }: Toggle) -> Result<AlertSettingView> {
    let config = AlertConfig {
        enabled,
        ..call.scope.project()?.alert_config(call.path.get("alertConfigId"))?.clone()
    };
    alerting::put_config(&mut call.scope, &config).await?;
    get_config(call, ()).await
}

async fn delete_config(mut call: Call, (): ()) -> Result<()> {
    alerting::delete_config(&mut call.scope, call.path.get("alertConfigId")).await
}
