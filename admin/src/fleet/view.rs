//! What is known of one replica set, and what follows from it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coffer_client::backups::BackupStatus;
use coffer_client::inventory::KeyInventory;
use coffer_client::keys::{Alert, KeyTask, KeyWorkResponse, KmsAccessSettings, KmsSettings};
use coffer_client::status::{EncryptionStatus, MemberState, RaftRole, RegionStatus, StatusResponse};
use coffer_keyring::kms::KeyName;

use super::contents::Contents;
use crate::model::{Cluster, Moment, Project};

/// The id of the leader's alert about a replaced key, before that key's ARN.
const OLD_KEY_ALERT: &str = "0/old_cmk_needed/";

#[derive(Clone, Default)]
pub struct View {
    pub members: Vec<MemberView>,
    /// The last that a leader said.
    pub details: Option<Details>,
    pub contents: Option<Arc<Contents>>,
    /// Why it could not take the project's settings.
    pub refusal: Option<String>,
    /// When the certificate expires that it is called with.
    pub certificate_end: Option<Moment>,
    /// A switch of encryption that `details` don't show yet.
    pub switched_to: Option<bool>,
}

#[derive(Clone, Default)]
pub struct MemberView {
    pub id: u64,
    pub endpoint: String,
    /// Its last answer. It is kept, because it says why a member stopped.
    pub status: Option<StatusResponse>,
    pub heard: Moment,
    /// Why it doesn't answer now.
    pub silence: Option<String>,
}

#[derive(Clone, Default)]
pub struct Details {
    pub settings: KmsSettings,
    pub access: KmsAccessSettings,
    pub work: KeyWorkResponse,
    /// Those of the whole replica set.
    pub alerts: Vec<Alert>,
    /// `None` if the call for the state of the backups has failed.
    pub backups: Option<BackupStatus>,
    pub read: Moment,
}

/// The state of a member, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, schemars::JsonSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Health {
    Accessible,
    NotEncrypted,
    Unknown,
    Throttled,
    Unreachable,
    Down,
    Sealed,
    Misconfigured,
    Denied,
}

impl Health {
    pub fn of_verdict(verdict: &str) -> Self {
        match verdict {
            "accessible" => Self::Accessible,
            "throttled" => Self::Throttled,
            "unreachable" => Self::Unreachable,
            "misconfigured" => Self::Misconfigured,
            "denied" => Self::Denied,
            _ => Self::Unknown,
        }
    }
}

impl MemberView {
    /// Its status, if it answers.
    pub fn current(&self) -> Option<&StatusResponse> {
        self.status.as_ref().filter(|_| self.silence.is_none())
    }

    pub fn is(&self, state: MemberState) -> bool {
        self.current().is_some_and(|status| status.state() == state)
    }

    /// Why it doesn't answer or serve; empty if it does.
    pub fn reason(&self) -> &str {
        self.silence
            .as_ref()
            .or(self.status.as_ref().map(|status| &status.state_reason))
            .map_or("", String::as_str)
    }

    /// What it last said of the key, if it is encrypted.
    pub fn encryption(&self) -> Option<&EncryptionStatus> {
        self.status.as_ref()?.encryption.as_ref().filter(|encryption| encryption.enabled)
    }

    fn home(&self) -> Option<&RegionStatus> {
        self.encryption()?.regions.iter().find(|region| region.home)
    }

    /// Its home Region, if it last found that unreachable.
    pub fn lost_home(&self) -> Option<&str> {
        self.home().filter(|home| home.verdict == "unreachable").map(|home| home.region.as_str())
    }

    /// Whether it answers, but doesn't know yet how its key is in the home Region.
    pub fn awaits_first_probe(&self) -> bool {
        self.current().and(self.encryption()).is_some()
            && self.home().is_none_or(|home| home.verdict == "unknown")
    }

    /// Whether it last had a denial: its own, one from before its start, or one that a peer reported.
    pub fn was_denied(&self) -> bool {
        self.health() == Health::Denied || self.has_alert("denial_pending") || self.has_alert("revoked")
    }

    fn has_alert(&self, kind: &str) -> bool {
        self.status.iter().flat_map(|status| &status.alerts).any(|alert| alert.kind == kind)
    }

    pub fn health(&self) -> Health {
        let of_key = match self.status.as_ref().and_then(|status| status.encryption.as_ref()) {
            None => Health::Unknown,
            Some(key) if !key.enabled => Health::NotEncrypted,
            // Also in a Region that it has failed over from.
            Some(key) if key.denied_in_a_row > 0 => Health::Denied,
            // An outage doesn't end a denial from before its start.
            Some(_) if self.is(MemberState::Sealed) && self.has_alert("denial_pending") => Health::Denied,
            Some(key) => Health::of_verdict(&key.verdict),
        };
        match (self.silence.is_some(), self.is(MemberState::Sealed)) {
            (true, _) => of_key.max(Health::Down),
            (_, true) => of_key.max(Health::Sealed),
            _ => of_key,
        }
    }
}

impl View {
    pub fn leader(&self) -> Option<&MemberView> {
        let leads =
            |member: &&MemberView| member.current().is_some_and(|status| status.role() == RaftRole::Leader);
        self.members.iter().filter(leads).max_by_key(|member| member.current().map(|status| status.term))
    }

    pub fn health(&self) -> Health {
        self.members.iter().map(MemberView::health).max().unwrap_or(Health::Unknown)
    }

    /// How many committed entries a serving member has not applied.
    pub fn lag(&self, member: &MemberView) -> Option<u64> {
        let own = member.current().filter(|_| member.is(MemberState::Serving))?;
        Some(self.leader()?.current()?.committed_index.saturating_sub(own.applied_index))
    }

    pub fn endpoints(&self) -> BTreeMap<u64, String> {
        self.members.iter().map(|member| (member.id, member.endpoint.clone())).collect()
    }

    /// What can open its data, from the last answers of all members.
    pub fn inventories(&self) -> impl Iterator<Item = &KeyInventory> {
        self.members.iter().filter_map(|member| member.status.as_ref()?.key_inventory.as_ref())
    }

    pub fn backups(&self) -> Option<&BackupStatus> {
        self.details.as_ref()?.backups.as_ref()
    }

    pub fn has_backups(&self) -> bool {
        self.backups()
            .is_some_and(|status| status.store.is_some() && !status.policy.unwrap_or_default().paused())
    }

    /// What the leader says of replaced keys besides those in `known`: only backups need them.
    pub fn old_key_notices<'a>(
        &'a self,
        known: &'a BTreeMap<String, BTreeSet<u64>>,
    ) -> impl Iterator<Item = &'a str> {
        let is_other = |alert: &&Alert| {
            alert
                .id
                .strip_prefix(OLD_KEY_ALERT)
                .is_some_and(|old| !known.keys().any(|key| is_same_key(key, old)))
        };
        self.details
            .iter()
            .flat_map(|details| &details.alerts)
            .filter(is_other)
            .map(|alert| alert.text.as_str())
    }

    /// The key operations under way.
    pub fn tasks(&self) -> impl Iterator<Item = &KeyTask> {
        self.details.iter().flat_map(|details| &details.work.tasks).filter(|task| !task.pending.is_empty())
    }

    /// Whether it is encrypted, or on its way there; `None` if no member has said so.
    pub fn is_encrypted(&self) -> Option<bool> {
        // Also when it is done: the members' own answers may be a moment older.
        let mut tasks = self.details.iter().flat_map(|details| &details.work.tasks);
        let ordered = tasks.find(|task| task.kind == "encryption").map(|task| task.subject == "on");
        let reported = self
            .members
            .iter()
            .filter_map(|member| Some(member.status.as_ref()?.encryption.as_ref()?.enabled));
        self.switched_to.or(ordered).or(reported.max())
    }

    /// Also if that is not known yet: owners delete an old key when this is false.
    pub fn is_updating(&self, project: &Project, cluster: &Cluster) -> bool {
        project.is_ahead_of(cluster)
            || self.switched_to.is_some()
            || self.tasks().any(|task| task.kind != "shred")
            || (self.details.is_none() && self.leader().is_some())
            || !self.old_keys(project, cluster).is_empty()
    }

    /// Whether all members refuse public addresses of KMS; `None` if one has not said so.
    pub fn is_private(&self) -> Option<bool> {
        let of = |member: &MemberView| {
            Some(member.status.as_ref()?.encryption.as_ref()?.private_network == "active")
        };
        self.members.iter().map(of).min().flatten()
    }

    /// The replaced keys that must be kept, with the members that need each. A member that is down needs what it last had.
    pub fn old_keys(&self, project: &Project, cluster: &Cluster) -> BTreeMap<String, BTreeSet<u64>> {
        let own = self
            .details
            .as_ref()
            .filter(|_| !project.is_ahead_of(cluster))
            .map(|details| &details.access.cmk_arn);
        let Some(target) = own.or(project.key.as_ref().map(|key| &key.arn)) else { return BTreeMap::new() };
        let mut needed = BTreeMap::<String, BTreeSet<_>>::new();
        for member in &self.members {
            let mut reports = self.details.iter().flat_map(|details| &details.work.members);
            let reported = reports.find(|report| report.member_id == member.id && report.encryption_enabled);
            let keys = member
                .encryption()
                .map(|key| &key.cmk_arn)
                .into_iter()
                .chain(reported.map(|report| &report.cmk_arn));
            for old in keys.filter(|key| !key.is_empty() && !is_same_key(key, target)) {
                let known = needed.keys().find(|known| is_same_key(known, old)).unwrap_or(old).clone();
                needed.entry(known).or_default().insert(member.id);
            }
        }
        // The leader also counts keys that a member may have moved to before it fell silent.
        if let Some(task) = self.tasks().find(|task| task.kind == "cmk") {
            let alerts = self.details.iter().flat_map(|details| &details.alerts);
            for old in alerts.filter_map(|alert| alert.id.strip_prefix(OLD_KEY_ALERT)) {
                if !needed.keys().any(|known| is_same_key(known, old)) {
                    needed.entry(old.to_owned()).or_default().extend(&task.pending);
                }
            }
            if needed.is_empty() {
                needed.entry("the previous key".to_owned()).or_default().extend(&task.pending);
            }
        }
        needed
    }
}

pub fn is_same_key(one: &str, other: &str) -> bool {
    one == other
        || KeyName::parse(one)
            .is_ok_and(|one| KeyName::parse(other).is_ok_and(|other| one.is_same_key(&other)))
}

#[cfg(test)]
pub mod examples {
    use super::*;
    use crate::model::examples::KEY;

    /// A serving member with this verdict.
    pub fn member(id: u64, verdict: &str) -> MemberView {
        let key = EncryptionStatus {
            enabled: true,
            cmk_arn: KEY.to_owned(),
            verdict: verdict.to_owned(),
            ..Default::default()
        };
        let status = StatusResponse {
            state: MemberState::Serving.into(),
            encryption: Some(key),
            ..Default::default()
        };
        MemberView { id, status: Some(status), heard: Moment::now(), ..MemberView::default() }
    }

    /// A healthy leader that has given its details.
    pub fn led() -> View {
        let mut leader = member(1, "accessible");
        leader.status.as_mut().unwrap().set_role(RaftRole::Leader);
        let access = KmsAccessSettings { cmk_arn: KEY.to_owned(), ..Default::default() };
        View {
            details: Some(Details { access, read: Moment::now(), ..Details::default() }),
            ..view([leader])
        }
    }

    pub fn down(member: MemberView) -> MemberView {
        MemberView { silence: Some("connection refused".to_owned()), ..member }
    }

    pub fn view(members: impl Into<Vec<MemberView>>) -> View {
        View { members: members.into(), ..View::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::examples::{down, led, member, view};
    use super::*;
    use crate::model::ProjectKey;
    use crate::model::examples::{KEY, cluster, project};

    #[test]
    fn a_member_that_stopped_after_a_denial_stays_denied() {
        assert_eq!(down(member(1, "denied")).health(), Health::Denied);
        assert_eq!(down(member(1, "accessible")).health(), Health::Down);
    }

    #[test]
    fn a_cluster_is_idle_only_when_its_leader_has_said_so() {
        assert!(!led().is_updating(&project(), &cluster()));
        assert!(View { details: None, ..led() }.is_updating(&project(), &cluster()));
    }

    #[test]
    fn unknown_is_not_off() {
        let view = view([MemberView::default()]);
        assert_eq!((view.health(), view.is_encrypted(), view.is_private()), (Health::Unknown, None, None));
    }

    #[test]
    fn the_old_key_is_needed_from_the_moment_of_the_change_also_by_members_that_are_down() {
        let view = view([member(1, "accessible"), down(member(2, "accessible"))]);
        let needed = |arn: String| {
            let mut project = project();
            project.set_key(ProjectKey { arn, ..ProjectKey::default() }, None);
            view.old_keys(&project, &cluster())
        };
        assert_eq!(needed(KEY.replace("mrk-0", "mrk-f")), [(KEY.to_owned(), [1, 2].into())].into());
        assert!(needed(KEY.replace("us-east-1", "eu-west-1")).is_empty(), "a replica is the same key");
    }
}
