//! `[metrics]`: where metrics are served.

use serde::{Deserialize, Serialize};

use super::listen::ListenSection;
use super::problems::Problems;

/// Where metrics are served.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct MetricsSection {
    /// `host:port` of `/metrics`, `/livez` and `/readyz`; empty: they are not served.
    pub address: String,
    /// Whether totals are kept for `coffer queries`.
    pub query_shapes: bool,
}

impl Default for MetricsSection {
    fn default() -> Self {
        Self { address: String::new(), query_shapes: true }
    }
}

impl MetricsSection {
    /// Notes what is wrong.
    pub(super) fn check(&self, listen: &ListenSection, problems: &mut Problems) {
        if !self.address.is_empty() {
            listen.check_local("metrics.address", &self.address, problems);
        }
    }
}
