//! Reports damage in a database that belongs to no tenant, and decides when the member restarts because of its admin database.
//! Any other database is repaired while the member serves.

use std::time::{Duration, Instant};

use coffer_keys::Keys;
use coffer_keys::alerts::AlertKind;
use coffer_proto::internal::v1::Vitals;
use coffer_replica::{Concern, Serving};
use coffer_storage::{DamagedDatabase, RepairStage};

use super::round::Round;

/// How long a member serves with a damaged admin database after a repair has failed, before it tries again.
const RETRY_AFTER: Duration = Duration::from_mins(10);

pub(super) struct DamageWatch {
    /// Why the repair at this start has failed.
    repair_failure: Option<String>,
    started: Instant,
}

impl DamageWatch {
    pub(super) fn new(repair_failure: Option<String>) -> Self {
        Self { repair_failure, started: Instant::now() }
    }

    /// Updates the member's status and alert. Returns whether the member should restart now.
    pub(super) fn take(&self, keys: &Keys, serving: &Serving, round: &Round) -> bool {
        let record = serving.engine.databases().damage_record();
        let Some(cause) = record.cause() else {
            let mut damaged = serving.engine.repairs().damaged();
            damaged.retain(|database| database.tenant.is_none());
            report(keys, describe_isolated(&damaged, !keys.member.peers().is_empty()));
            return false;
        };
        let obstacle = match &self.repair_failure {
            _ if keys.member.peers().is_empty() => {
                Some("there is no other member to repair it from".to_owned())
            }
            Some(why) if self.started.elapsed() < RETRY_AFTER => {
                Some(format!("its repair has failed ({why})"))
            }
            _ if !record.is_saved() => Some("the disk doesn't take the file damaged.json".to_owned()),
            _ if !can_be_spared(keys.member.identity().member_id.0, round) => {
                Some("its repair waits until a healthy majority can do without this member".to_owned())
            }
            _ => None,
        };
        let outlook = obstacle.as_deref().unwrap_or("this member restarts to repair it");
        report(keys, Some(format!("the admin database is damaged ({cause}), and {outlook}")));
        obstacle.is_none()
    }
}

/// Shows `text` in the member's status and in an alert. `None` ends both.
fn report(keys: &Keys, text: Option<String>) {
    keys.member.concern(Concern::Damage, text.clone());
    match text {
        Some(text) => keys.alerts.raise(AlertKind::DatabaseDamaged, "", text),
        None => keys.alerts.resolve(AlertKind::DatabaseDamaged, ""),
    }
}

/// The text about the first of the `damaged` databases, which are out of service; `None` if there are none.
fn describe_isolated(damaged: &[DamagedDatabase], has_peers: bool) -> Option<String> {
    let (DamagedDatabase { id, report, .. }, others) = damaged.split_first()?;
    let outlook = match report.stage {
        _ if !has_peers => "there is no other member to repair it from",
        RepairStage::Found | RepairStage::Isolated => "this member is repairing it from another member",
        RepairStage::Failed => "no other member has supplied a healthy copy",
    };
    let more = if others.is_empty() { String::new() } else { format!("; {} more are damaged", others.len()) };
    Some(format!("the database #{} is damaged ({}), and {outlook}{more}", id.0, report.cause))
}

/// Whether a majority remains while the member `own` is away. Members that must restart go in the order of their ids.
fn can_be_spared(own: u64, round: &Round) -> bool {
    let peers = || round.vitals.iter().filter(|(id, _)| **id != own);
    let stays = |id: &u64, vitals: &Vitals| {
        vitals.may_lead && (!vitals.has_damage || vitals.repairs_in_place || *id > own)
    };
    let staying = peers().filter(|(id, vitals)| round.voters.contains(id) && stays(id, vitals)).count();
    staying > round.voters.len() / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A round of three voters, in which the members in `answers` have answered, each with or without damage.
    fn round(answers: &[(u64, bool)]) -> Round {
        let vitals = |has_damage| Vitals { may_lead: true, has_damage, ..Vitals::default() };
        let vitals = answers.iter().map(|(id, has_damage)| (*id, vitals(*has_damage))).collect();
        Round { voters: [1, 2, 3].into(), vitals }
    }

    #[test]
    fn one_damaged_member_leaves_at_a_time_and_only_if_a_majority_stays() {
        assert!(can_be_spared(2, &round(&[(1, false), (2, true), (3, false)])));
        assert!(!can_be_spared(2, &round(&[(1, false), (2, true)])), "member 3 is down");
        let two_damaged = round(&[(1, true), (2, true), (3, false)]);
        assert_eq!([1, 2].map(|id| can_be_spared(id, &two_damaged)), [true, false]);
        let mut one_stays = two_damaged;
        one_stays.vitals.entry(1).and_modify(|vitals| vitals.repairs_in_place = true);
        assert!(can_be_spared(2, &one_stays));
    }
}
