//! A cluster and its members as tables show them.

use std::sync::Arc;

use coffer_client::backups::BackupStatus;
use coffer_client::status::{EncryptionStatus, MemberState, RaftRole, RegionStatus};
use coffer_keyring::kms::{Region, Service};
use coffer_proto::check::{Check, Outcome};

use crate::alerts::{Condition, Inventory};
use crate::console::visit::Visit;
use crate::console::widgets::{State, choices, span};
use crate::fleet::{Health, MemberView, View, region_help};
use crate::model::{Cluster, Moment, Project};
use crate::problem::Result;

pub struct ClusterRow<'a> {
    pub cluster: &'a Cluster,
    pub view: Arc<View>,
    pub href: String,
    pub is_updating: bool,
    pub inventory: Option<Inventory>,
    /// Also from before a restart of `coffer-admin`.
    health: Health,
    /// The kinds of its open critical alerts.
    critical: Vec<String>,
    /// Encryption is on, but backups from before need no key.
    pub has_unencrypted_backups: bool,
}

pub struct MemberRow<'a> {
    pub member: &'a MemberView,
    view: &'a View,
}

pub struct RegionRow<'a> {
    pub name: &'a str,
    pub usage: &'static str,
    pub state: State,
    pub since: Option<String>,
    pub error: &'a str,
    pub help_code: &'a str,
    pub probes: String,
}

pub fn cluster_rows(v: &Visit) -> Result<Vec<ClusterRow<'_>>> {
    let project = v.scope.project()?;
    Ok(project.clusters.values().map(|cluster| ClusterRow::new(v, project, cluster)).collect())
}

pub fn cluster_choices(project: &Project) -> Vec<(String, String)> {
    choices(project.clusters.values().map(|cluster| &cluster.name))
}

impl<'a> ClusterRow<'a> {
    pub fn new(v: &Visit, project: &Project, cluster: &'a Cluster) -> Self {
        let app = &v.scope.app;
        let view = v.scope.app.fleet.view(cluster);
        let (critical, has_unencrypted_backups) = app.books.with(project.id, |book| {
            let own = book.open().filter(|alert| alert.cluster_id() == Some(cluster.id));
            let critical = own.filter(|alert| alert.condition.critical);
            (
                critical.map(|alert| alert.condition.kind.clone()).collect(),
                book.open_of(cluster.id, Condition::BACKUP_UNENCRYPTED).next().is_some(),
            )
        });
        Self {
            health: if app.denied_members(project, cluster).is_empty() {
                view.health()
            } else {
                Health::Denied
            },
            critical,
            has_unencrypted_backups,
            inventory: app.inventory(project, cluster),
            cluster,
            href: format!("{}/clusters/{}", v.base(), cluster.id),
            is_updating: view.is_updating(project, cluster),
            view,
        }
    }

    /// The state of the key on the member that is worst off.
    pub fn key_state(&self) -> State {
        State::of_key(self.health, self.view.key_check())
    }

    /// The worst of that state and its critical alerts, after a rank that grows with it.
    pub fn worst(&self) -> ((bool, Health), State) {
        let has = |is: fn(&str) -> bool| self.critical.iter().any(|kind| is(kind));
        let heard = self.view.heard();
        let health = match self.health {
            Health::Accessible if !heard.is_good() => Health::Unknown,
            Health::Accessible if self.has_unencrypted_backups => Health::NotEncrypted,
            health => health,
        };
        let state = match health {
            _ if health >= Health::Down => self.key_state(),
            _ if has(|kind| kind.starts_with("backup_")) => State::bad("Backups at risk"),
            _ if has(|kind| kind != "kms_unreachable") => State::bad("Critical alert"),
            Health::Unreachable if !self.critical.is_empty() => State::bad("KMS unreachable"),
            _ if !self.critical.is_empty() => State::bad("Critical alert"),
            Health::NotEncrypted if self.has_unencrypted_backups => State::warning("Unencrypted backups"),
            _ => State::of_key(health, self.view.key_check().and(heard)),
        };
        ((health >= Health::Down || !self.critical.is_empty(), health), state)
    }

    pub fn state(&self) -> State {
        self.worst().1
    }

    pub fn has_critical_alerts(&self) -> bool {
        !self.critical.is_empty()
    }

    pub fn backups(&self) -> State {
        self.backups_by(
            self.view.backups().filter(|_| self.view.leader().is_some()),
            self.view.backups_check(),
        )
    }

    /// The state of its backups in a word, by a `status` and its `check`.
    pub fn backups_by(&self, status: Option<&BackupStatus>, check: Check) -> State {
        match status {
            _ if self.critical.iter().any(|kind| kind.starts_with("backup_")) => State::bad("At risk"),
            None => State::UNKNOWN,
            Some(status) if status.store.is_none() => State::warning("Off"),
            Some(status) if status.policy.unwrap_or_default().paused() => State::warning("Paused"),
            Some(_) if check.outcome() == Outcome::Bad => State::bad("Failing"),
            Some(status) if status.newest.is_none() => State::neutral("Starting"),
            Some(_) if self.has_unencrypted_backups => State::warning("On, some unencrypted"),
            Some(_) => State::good("On", check).or(State::neutral("On, not confirmed")),
        }
    }

    pub fn encryption(&self) -> State {
        match (self.view.is_encrypted(), self.is_updating) {
            _ if self.health == Health::Denied => State::bad("On, key denied"),
            (None, _) => State::UNKNOWN,
            (Some(true), false) if self.has_unencrypted_backups => {
                State::warning("On, except for old backups")
            }
            (Some(true), false) => State::good("On", self.view.encryption_check(|key| key.enabled))
                .or(State::neutral("On, not confirmed")),
            (Some(true), true) => State::warning("On, updating"),
            (Some(false), false) => State::neutral("Off"),
            (Some(false), true) => State::warning("Off, updating"),
        }
    }

    pub fn private_network(&self) -> State {
        match self.view.is_private() {
            Some(false) => State::neutral("Inactive"),
            _ => State::good("Active", self.view.encryption_check(|key| key.private_network == "active")),
        }
    }

    pub fn serving(&self) -> String {
        let members = &self.view.members;
        if members.iter().any(|member| member.status.is_none() && member.silence.is_none()) {
            return "Unknown".to_owned();
        }
        format!(
            "{} of {}",
            members.iter().filter(|member| member.is(MemberState::Serving)).count(),
            members.len()
        )
    }

    pub fn members(&self) -> Vec<MemberRow<'_>> {
        self.view.members.iter().map(|member| MemberRow { member, view: &self.view }).collect()
    }
}

impl<'a> MemberRow<'a> {
    pub fn state(&self) -> State {
        let heard = self.member.check(|_| true);
        match self.member.current().map(|status| (status.state(), status.role())) {
            None if self.member.silence.is_some() => State::bad("Down"),
            None | Some((MemberState::Unspecified, _)) => State::UNKNOWN,
            Some((MemberState::Serving, RaftRole::Leader)) => State::good("Leader", heard),
            Some((MemberState::Serving, RaftRole::Follower)) => State::good("Follower", heard),
            Some((MemberState::Serving, RaftRole::Learner)) => State::good("Learner", heard),
            Some((MemberState::Serving, _)) => State::warning("Electing"),
            Some((MemberState::Sealed, _)) => State::bad("Sealed"),
            Some((MemberState::Starting | MemberState::Recovering, _)) => State::warning("Starting"),
            Some((MemberState::Stopping, _)) => State::warning("Stopping"),
        }
    }

    pub fn health(&self) -> State {
        State::of_key(self.member.health(), self.member.key_check())
    }

    pub fn lag(&self) -> String {
        self.view.lag(self.member).map_or("Unknown".to_owned(), |entries| entries.to_string())
    }

    pub fn version(&self) -> &str {
        self.member.status.as_ref().map_or("Unknown", |status| &status.version)
    }

    /// The release by whose rules the replica set works; empty if the member doesn't say.
    pub fn release_in_force(&self) -> &str {
        self.member.status.as_ref().map_or("", |status| &status.release_in_force)
    }

    /// Why it doesn't serve, or when it will stop.
    pub fn note(&self) -> String {
        match self.member.encryption().filter(|key| key.shutdown_in_ms > 0 && self.member.silence.is_none()) {
            Some(key) => {
                format!("Stops in {} unless its home Region answers", span(seconds(key.shutdown_in_ms)))
            }
            None => self.member.reason().to_owned(),
        }
    }

    pub fn regions(&self) -> Vec<RegionRow<'a>> {
        let Some(key) = self.member.encryption() else { return Vec::new() };
        key.regions.iter().map(|region| self.region(key, region)).collect()
    }

    fn region(&self, key: &'a EncryptionStatus, region: &'a RegionStatus) -> RegionRow<'a> {
        let is_main = region.region == key.region;
        let answers = self.member.silence.is_none();
        let ago = |ms| span(Moment::now().0 - self.member.heard.0 + seconds(ms));
        let health = Health::of_verdict(&region.verdict);
        let last = if health == Health::Unknown {
            "Not checked yet".to_owned()
        } else {
            format!("Checked {} ago", ago(region.last_probe_age_ms))
        };
        RegionRow {
            name: &region.region,
            usage: match (region.home, region.active) {
                _ if key.override_region == region.region => "chosen by hand",
                (_, true) if region.region == Region::standby().as_str() => "key, in use",
                _ if region.region == Region::standby().as_str() => "key",
                _ if Service::of_name(&key.cmk_arn) != Service::Aws => "",
                (true, true) => "home, in use",
                (true, false) => "home",
                (false, true) => "fallback, in use",
                (false, false) => "fallback",
            },
            state: State::of_key(health, self.member.probed(region.last_probe_age_ms)),
            since: (is_main && answers).then(|| ago(key.verdict_age_ms)),
            error: &region.last_error_code,
            help_code: region_help(key, region),
            probes: if is_main && answers {
                format!("{last}, next in {}", span(seconds(key.next_probe_ms)))
            } else {
                last
            },
        }
    }
}

fn seconds(milliseconds: u64) -> i64 {
    (milliseconds / 1000) as i64
}
