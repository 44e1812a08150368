//! An alert as the API and webhooks show it.

use schemars::JsonSchema;
use serde::Serialize;

use super::{Alert, InventoryView};
use crate::model::{AlertType, Id, Moment, Project};

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AlertView {
    id: Id,
    group_id: Id,
    /// Alerts that no setting names have a stable id that can't be read.
    alert_config_id: Id,
    event_type_name: AlertType,
    /// `OPEN` or `CLOSED`.
    pub status: &'static str,
    /// `WARNING` or `CRITICAL`.
    severity: &'static str,
    created: Moment,
    updated: Moment,
    resolved: Option<Moment>,
    cluster_name: Option<String>,
    acknowledged_until: Option<Moment>,
    acknowledgement_comment: Option<String>,
    acknowledging_username: Option<String>,
    human_readable: String,
    /// Coffer's own, more precise kind.
    kind: String,
    members: Vec<u64>,
    help_code: String,
    /// What to do first.
    advice: String,
    /// While a revocation lasts: every key and replica that can decrypt anything of the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_inventory: Option<InventoryView>,
}

impl AlertView {
    pub fn new(project: &Project, alert: &Alert) -> Self {
        let condition = &alert.condition;
        let acknowledgement = alert.acknowledgement.as_ref();
        let kind = condition.alert_type();
        let config = project.alert_configs.values().find(|config| config.kind == kind);
        Self {
            id: alert.id,
            group_id: project.id,
            alert_config_id: config.map_or_else(|| project.id.derive(&condition.kind), |config| config.id),
            event_type_name: kind,
            status: if alert.resolved.is_some() { "CLOSED" } else { "OPEN" },
            severity: if condition.critical { "CRITICAL" } else { "WARNING" },
            created: alert.created,
            updated: alert.updated,
            resolved: alert.resolved,
            cluster_name: alert.cluster.clone().map(|(_, name)| name),
            acknowledged_until: acknowledgement.map(|seen| seen.until),
            acknowledgement_comment: acknowledgement.map(|seen| seen.comment.clone()),
            acknowledging_username: acknowledgement.map(|seen| seen.by.clone()),
            human_readable: format!("{}. {}", condition.title(), condition.text),
            kind: condition.kind.clone(),
            members: condition.members(),
            help_code: condition.help_code.clone(),
            advice: condition.advice(),
            key_inventory: alert.keys.as_ref().map(InventoryView::from),
        }
    }
}
