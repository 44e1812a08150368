//! Acknowledging alerts, and choosing who is notified of them.

use futures::future::join_all;

use super::Scope;
use crate::alerts::{Acknowledgement, Alert};
use crate::fleet::Link;
use crate::model::{self, AlertConfig, Moment, Project, Right, Target, listed};
use crate::problem::{Problem, Result};

pub fn find(scope: &Scope, id: &str) -> Result<Alert> {
    let id = id.parse().ok();
    let found = scope
        .app
        .books
        .with(scope.project()?.id, |book| book.alerts.iter().find(|alert| Some(alert.id) == id).cloned());
    found.ok_or_else(|| Problem::not_found("ALERT_NOT_FOUND", "alert"))
}

/// Without a time in the future, it takes an acknowledgement back.
pub async fn acknowledge(scope: &mut Scope, id: &str, until: Option<Moment>, comment: &str) -> Result<()> {
    let alert = find(scope, id)?;
    let by = scope.account.to_string();
    let comment = model::text("A comment", comment, 200)?;
    let acknowledgement =
        until.filter(|until| *until > Moment::now()).map(|until| Acknowledgement { by, until, comment });
    let (kind, verb) = match acknowledgement {
        Some(_) => ("ALERT_ACKNOWLEDGED_AUDIT", "Acknowledged"),
        None => ("ALERT_UNACKNOWLEDGED_AUDIT", "Unacknowledged"),
    };
    scope
        .change(Right::Acknowledge, |_| {
            Ok((kind, format!("{verb} the alert {}: {}", alert.id, alert.condition.title())))
        })
        .await?;
    let app = &scope.app;
    let project = scope.project()?;
    app.books.with(project.id, |book| {
        for stored in book.alerts.iter_mut().filter(|stored| stored.id == alert.id) {
            (stored.acknowledgement, stored.updated) = (acknowledgement.clone(), Moment::now());
        }
        book.is_changed = true;
    });
    app.books.save(project.id).await;
    let cluster =
        alert.cluster_id().and_then(|id| project.clusters.get(&id)).filter(|_| alert.resolved.is_none());
    if let Some((cluster, seen)) = cluster.zip(acknowledgement) {
        // For `coffer alerts`. The cluster may well be down, and the acknowledgement holds here anyway.
        drop(notify_cluster(&app.fleet.link(cluster), &alert, &seen.by).await);
    }
    Ok(())
}

async fn notify_cluster(link: &Link, alert: &Alert, by: &str) -> Result<()> {
    let (keys, leader) = link.leader().await?;
    let mut own = keys.alerts(&leader, false).await?.alerts;
    own.retain(|own| own.kind == alert.condition.kind && own.id.ends_with(&alert.condition.subject));
    join_all(own.iter().map(|own| keys.acknowledge_alert(&leader, &own.id, by))).await;
    Ok(())
}

/// Adds or replaces an alert setting.
pub async fn put_config(scope: &mut Scope, config: &AlertConfig) -> Result<()> {
    scope.may_change(Right::OwnKey)?;
    config.check()?;
    if scope.app.mailer.is_none()
        && config.enabled
        && config.notifiers.iter().any(|one| matches!(one.target, Target::Email(_)))
    {
        return Err(Problem::bad(
            "UNSUPPORTED_NOTIFICATION_TYPE",
            "No email can be sent until an operator configures [smtp].",
        ));
    }
    let put = |project: &mut Project| {
        let old = project.put_alert_config(config);
        let kind = if old.is_some() { "ALERT_CONFIG_CHANGED_AUDIT" } else { "ALERT_CONFIG_ADDED_AUDIT" };
        Ok((kind, format!("{} {}", if config.enabled { "Saved" } else { "Disabled" }, describe(config))))
    };
    scope.change_project(Right::OwnKey, put).await
}

pub async fn delete_config(scope: &mut Scope, id: &str) -> Result<()> {
    let delete = |project: &mut Project| {
        let config = project.alert_config(id)?.clone();
        project.alert_configs.remove(&config.id);
        project.revisions.key_age += u64::from(config.days.is_some());
        Ok(("ALERT_CONFIG_DELETED_AUDIT", format!("Deleted {}", describe(&config))))
    };
    scope.change_project(Right::OwnKey, delete).await
}

fn describe(config: &AlertConfig) -> String {
    let days = config.days.map(|days| format!(" after {days} days")).unwrap_or_default();
    format!(
        "the alert setting “{}{days}” for {}",
        config.kind.label(),
        listed(config.notifiers.iter().map(|one| &one.target))
    )
}
