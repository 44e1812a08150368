//! Records which keys decrypt the data of a cluster's tenants, for the report.

use std::time::{Duration, Instant};

use coffer_client::tenants::{Tenant, opening_keys};

use super::Place;
use crate::app::App;
use crate::fleet::Link;
use crate::model::{Held, Holdings};

/// A failed call is retried after this time, because lacking rights make every call fail.
const RETRY_PERIOD: Duration = Duration::from_secs(60);

/// The pause after a list is this many times as long as the list took, because thousands of tenants are costly to list.
const PAUSE_FACTOR: u32 = 50;

#[derive(Default)]
pub struct TenantKeyReader {
    /// The leader, and the length of its audit log, at the last list. Every change of a tenant adds a line to that log.
    listed_at: Option<(u64, u64)>,
}

impl TenantKeyReader {
    /// Lists the tenants if they may have changed. Returns the shortest pause before the next step.
    pub async fn step(&mut self, app: &App, place: Place, link: &Link) -> Duration {
        let view = link.view();
        let Some(leader) = view.leader() else { return Duration::ZERO };
        let lines = leader.current().and_then(|status| status.usage).map_or(0, |usage| usage.key_audit_lines);
        if self.listed_at == Some((leader.id, lines)) {
            return Duration::ZERO;
        }
        let Some(source) = place.source(app, leader.id) else { return Duration::ZERO };
        let began = Instant::now();
        match link.list_tenants().await {
            Ok(tenants) => {
                let holdings = holdings(&source.cluster_name, &tenants);
                app.activity.track(
                    place.organization,
                    Some(place.project),
                    Held::TenantKeys(place.cluster),
                    holdings,
                );
                self.listed_at = Some((leader.id, lines));
                (began.elapsed() * PAUSE_FACTOR).min(RETRY_PERIOD)
            }
            Err(error) => {
                tracing::debug!(cluster = %place.cluster, %error, "can't list the tenants");
                RETRY_PERIOD
            }
        }
    }
}

fn holdings(cluster: &str, tenants: &[Tenant]) -> Holdings {
    let mut all = Holdings::new();
    for tenant in tenants {
        for opening in opening_keys(tenant) {
            let part = if opening.before_ms.is_some() { "earlier backups" } else { "data" };
            let key = opening.key.unwrap_or_else(|| "The cluster's key alone".to_owned());
            all.entry(format!("{cluster}: {part} of the tenant {}", tenant.name)).or_default().push(key);
        }
    }
    all
}
