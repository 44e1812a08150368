//! A project: one key, one maintenance window and one set of alert settings for all its clusters.

use std::collections::BTreeMap;

use coffer_client::keys::{KmsAccessSettings, MaintenanceWindow};
use serde::{Deserialize, Serialize};

use super::backup_schedule::WrittenSchedule;
use super::{AlertConfig, AlertType, DAY, IamRole, Id, Moment, ProjectKey, Target, listed};
use crate::problem::{Problem, Result, within};

/// A change of the key is tested on all of them at once. Atlas has 25.
pub const MAX_CLUSTERS: usize = 100;
const MAX_TAGS: usize = 50;
const MAX_IAM_ROLES: usize = 100;
const MAX_ALERT_CONFIGS: usize = 100;
/// Older ones have long been sent, and stay in the activity log.
const MAX_ANNOUNCEMENTS: usize = 200;

/// Atlas's rule: twice, for a week each. That is also the members' default limit.
const MAX_DEFERRALS: u32 = 2;
const DEFERRAL: i64 = 7 * DAY;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Project {
    pub id: Id,
    pub name: String,
    pub created: Moment,
    pub key: Option<ProjectKey>,
    pub iam_roles: BTreeMap<Id, IamRole>,
    pub clusters: BTreeMap<Id, Cluster>,
    pub alert_configs: BTreeMap<Id, AlertConfig>,
    pub window: Option<Window>,
    pub deferred_until: Moment,
    deferrals: u32,
    pub revisions: Revisions,
    pub announcements: Vec<Announcement>,
    /// Those that were switched on or off.
    #[serde(default)]
    pub features: BTreeMap<Feature, bool>,
    #[serde(default)]
    pub tags: BTreeMap<String, String>,
}

/// Atlas's settings of a project. Coffer has the first three; the others are only stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Feature {
    #[serde(rename = "isCollectDatabaseSpecificsStatisticsEnabled")]
    Databases,
    #[serde(rename = "isPerformanceAdvisorEnabled")]
    Queries,
    #[serde(rename = "isRealtimePerformancePanelEnabled")]
    Charts,
    #[serde(rename = "isDataExplorerEnabled")]
    DataExplorer,
    #[serde(rename = "isExtendedStorageSizesEnabled")]
    ExtendedStorage,
    #[serde(rename = "isSchemaAdvisorEnabled")]
    SchemaAdvisor,
}

impl Feature {
    pub const ALL: [Self; 6] = [
        Self::Databases,
        Self::Queries,
        Self::Charts,
        Self::DataExplorer,
        Self::ExtendedStorage,
        Self::SchemaAdvisor,
    ];
}

/// Counts the changes of each setting. A cluster takes each change once, so what an operator changes there in an
/// emergency is reported, and not reverted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revisions {
    pub key: u64,
    pub window: u64,
    pub key_age: u64,
    pub deferral: u64,
}

/// An adopted replica set.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cluster {
    pub id: Id,
    pub name: String,
    pub created: Moment,
    /// The replica set's own id.
    pub set_id: String,
    /// By member id.
    pub endpoints: BTreeMap<u64, String>,
    /// A directory in `credentials_dir`; empty: no TLS.
    pub credentials: String,
    pub applied: Revisions,
    #[serde(default)]
    pub schedule: WrittenSchedule,
}

/// When scheduled rotations start, in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    /// 1 is Sunday, as in Atlas.
    pub day: u32,
    pub hour: u32,
}

/// A change of who controls the key, or can use the data.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Announcement {
    pub id: Id,
    pub text: String,
    /// These people are notified even though they may no longer be owners.
    pub former_owners: Vec<String>,
    pub until: Moment,
    #[serde(default)]
    pub is_of_data: bool,
}

impl Project {
    pub fn new(name: String) -> Self {
        Self {
            id: Id::generate(),
            name,
            created: Moment::now(),
            key: None,
            iam_roles: BTreeMap::new(),
            clusters: BTreeMap::new(),
            alert_configs: BTreeMap::new(),
            window: None,
            deferred_until: Moment::default(),
            deferrals: 0,
            revisions: Revisions::default(),
            announcements: Vec::new(),
            features: BTreeMap::new(),
            tags: BTreeMap::new(),
        }
    }

    pub fn not_found() -> Problem {
        Problem::not_found("GROUP_NOT_FOUND", "project")
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.features.get(&feature).copied().unwrap_or(feature <= Feature::Charts)
    }

    pub fn cluster(&self, name: &str) -> Result<&Cluster> {
        let found = self.clusters.values().find(|cluster| cluster.name == name);
        found.ok_or_else(|| Problem::not_found("CLUSTER_NOT_FOUND", "cluster"))
    }

    pub fn iam_role(&self, id: &str) -> Result<&IamRole> {
        let found = id.parse().ok().and_then(|id| self.iam_roles.get(&id));
        found.ok_or_else(|| Problem::not_found("CLOUD_PROVIDER_ACCESS_ROLE_NOT_FOUND", "role"))
    }

    pub fn alert_config(&self, id: &str) -> Result<&AlertConfig> {
        let found = id.parse().ok().and_then(|id| self.alert_configs.get(&id));
        found.ok_or_else(|| Problem::not_found("ALERT_CONFIG_NOT_FOUND", "alert setting"))
    }

    pub fn webhook(&self, fingerprint: Id) -> Option<&Target> {
        let mut all = self.alert_configs.values().flat_map(|config| &config.notifiers).map(|one| &one.target);
        all.find(|target| target.fingerprint() == Some(fingerprint))
    }

    /// Adds or replaces a setting, and returns the old one. A webhook's secret holds for all settings with its URL.
    pub fn put_alert_config(&mut self, config: &AlertConfig) -> Option<AlertConfig> {
        let old =
            self.alert_configs.insert(config.id, AlertConfig { updated: Moment::now(), ..config.clone() });
        self.revisions.key_age += u64::from(old.iter().chain([config]).any(|one| one.days.is_some()));
        for new in config.notifiers.iter().filter(|new| new.target.fingerprint().is_some()) {
            let all = self.alert_configs.values_mut().flat_map(|config| &mut config.notifiers);
            all.filter(|one| one.target.fingerprint() == new.target.fingerprint())
                .for_each(|one| one.target = new.target.clone());
        }
        old
    }

    pub fn uses(&self, role: &IamRole) -> bool {
        self.key.as_ref().is_some_and(|key| key.role == Some(role.id))
    }

    /// When members first assumed a role. Older records also have a time where no member had tried.
    pub fn authorized(&self, role: &IamRole) -> Option<Moment> {
        role.authorized.filter(|_| !self.clusters.is_empty())
    }

    /// Records that all members have used the key, and so its role.
    pub fn note_key_tested(&mut self) {
        let role = self.key.as_ref().and_then(|key| key.role).and_then(|id| self.iam_roles.get_mut(&id));
        if let Some(role) = role.filter(|_| !self.clusters.is_empty()) {
            role.authorized.get_or_insert_with(Moment::now);
        }
    }

    /// For the activity, after a change of the key.
    pub fn key_text(&self) -> String {
        let Some(access) = self.access() else { return "Removed the key".to_owned() };
        let network = if access.require_private_network { ", over private networks only" } else { "" };
        if self.key.as_ref().is_some_and(|key| key.aws_home().is_none()) {
            return format!("Set the key {}{network}", access.cmk_arn);
        }
        let role = match access.role_arn.as_str() {
            "" => "the members' own credentials".to_owned(),
            arn => format!("the role {arn}"),
        };
        format!("Set the key {} in {}, with {role}{network}", access.cmk_arn, listed(&access.regions))
    }

    /// The key as members take it.
    pub fn access(&self) -> Option<KmsAccessSettings> {
        let key = self.key.as_ref()?;
        let role = key.role.and_then(|id| self.iam_roles.get(&id));
        Some(KmsAccessSettings {
            cmk_arn: key.arn.clone(),
            regions: key.regions.clone(),
            role_arn: role.and_then(|role| role.arn.clone()).unwrap_or_default(),
            external_id: role.map(|role| role.external_id.0.clone()).unwrap_or_default(),
            require_private_network: key.private_network,
            azure_tenant_id: key.azure.tenant_id.clone(),
            azure_client_id: key.azure.client_id.clone(),
        })
    }

    pub fn with_key(&self, key: ProjectKey) -> Self {
        Self { key: Some(key), ..self.clone() }
    }

    /// Sets the key. The first one brings the alert about its age, as in Atlas.
    pub fn set_key(&mut self, key: ProjectKey, age_days: Option<u32>) {
        let has_alert = self.alert_configs.values().any(|config| config.kind == AlertType::KeyNeedsRotation);
        if self.key.is_none() && !has_alert && age_days.is_some() {
            let config = AlertConfig {
                days: age_days,
                ..AlertConfig::new(AlertType::KeyNeedsRotation, vec![Target::Owners])
            };
            self.alert_configs.insert(config.id, config);
            self.revisions.key_age += 1;
        }
        self.key = Some(key);
        self.revisions.key += 1;
    }

    /// The age of the key at which members raise an alert.
    pub fn key_age_days(&self) -> Option<u32> {
        self.alert_configs.values().filter(|config| config.enabled).filter_map(|config| config.days).min()
    }

    /// Whether a cluster has changes to take. Members keep no settings without a key.
    pub fn is_ahead_of(&self, cluster: &Cluster) -> bool {
        self.key.is_some() && cluster.applied != self.revisions
    }

    pub fn deferrals(&self, now: Moment) -> u32 {
        if self.deferred_until > now { self.deferrals } else { 0 }
    }

    pub fn defer(&mut self, now: Moment) -> Result<()> {
        if self.deferrals(now) >= MAX_DEFERRALS {
            let detail =
                format!("Rotations were already deferred twice, until {}.", self.deferred_until.readable());
            return Err(Problem::bad("ATLAS_NUM_MAINTENANCE_DEFERRALS_EXCEEDED", detail));
        }
        self.deferrals = self.deferrals(now) + 1;
        self.deferred_until = self.deferred_until.max(now).plus(DEFERRAL);
        self.revisions.deferral += 1;
        Ok(())
    }

    pub fn announce(&mut self, text: String, former_owners: Vec<String>, until: Moment, is_of_data: bool) {
        self.announcements.retain(|old| old.until > Moment::now());
        self.announcements.push(Announcement { id: Id::generate(), text, former_owners, until, is_of_data });
        self.announcements.drain(..self.announcements.len().saturating_sub(MAX_ANNOUNCEMENTS));
    }

    pub(super) fn check(&self) -> Result<()> {
        within(self.clusters.len(), MAX_CLUSTERS, "clusters in a project")?;
        within(self.tags.len(), MAX_TAGS, "tags of a project")?;
        within(self.iam_roles.len(), MAX_IAM_ROLES, "IAM roles in a project")?;
        within(self.alert_configs.len(), MAX_ALERT_CONFIGS, "alert settings in a project")
    }
}

impl Cluster {
    pub fn new(name: String, set_id: String, endpoints: BTreeMap<u64, String>, credentials: String) -> Self {
        Self {
            id: Id::generate(),
            name,
            created: Moment::now(),
            set_id,
            endpoints,
            credentials,
            applied: Revisions::default(),
            schedule: WrittenSchedule::default(),
        }
    }

    pub fn connection_string(&self) -> String {
        let hosts = self.endpoints.values().cloned().collect::<Vec<_>>().join(",");
        format!("mongodb://{hosts}/?tls={}", !self.credentials.is_empty())
    }
}

impl Window {
    pub const DAYS: [&str; 7] =
        ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];

    /// Long enough to outlast an election or a restart.
    const MINUTES: u32 = 120;

    pub fn new(day: u32, hour: u32) -> Result<Self> {
        if !(1..=7).contains(&day) || hour > 23 {
            return Err(Problem::invalid(
                "The day must be 1 (Sunday) to 7 (Saturday), and the hour 0 to 23.",
            ));
        }
        Ok(Self { day, hour })
    }
}

impl std::fmt::Display for Window {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}s at {:02}:00 UTC", Self::DAYS[self.day as usize - 1], self.hour)
    }
}

impl From<Window> for MaintenanceWindow {
    fn from(Window { day, hour }: Window) -> Self {
        // Members count from Monday.
        Self { weekdays: vec![(day + 5) % 7 + 1], start_minute: hour * 60, duration_minutes: Window::MINUTES }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_week_starts_on_sunday_here_and_on_monday_for_members() {
        let days = (1..=7).flat_map(|day| MaintenanceWindow::from(Window::new(day, 0).unwrap()).weekdays);
        assert_eq!(days.collect::<Vec<_>>(), [7, 1, 2, 3, 4, 5, 6]);
        assert!([(0, 0), (8, 0), (1, 24)].iter().all(|(day, hour)| Window::new(*day, *hour).is_err()));
    }

    #[test]
    fn two_deferrals_add_up_and_a_third_waits_for_their_end() {
        let mut project = Project::new("shop".to_owned());
        let now = Moment(1_900_000_000);
        project.defer(now).unwrap();
        project.defer(now.plus(DAY)).unwrap();
        assert_eq!(project.deferred_until, now.plus(14 * DAY));
        assert_eq!(
            project.defer(now.plus(13 * DAY)).unwrap_err().code,
            "ATLAS_NUM_MAINTENANCE_DEFERRALS_EXCEEDED"
        );
        assert_eq!(project.defer(now.plus(14 * DAY)), Ok(()));
    }
}
