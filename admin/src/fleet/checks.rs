//! What a view confirms. A last answer explains why a member has stopped, but its good news counts no longer.

use coffer_client::backups::{BackupCheck, BackupStatus, CheckOutcome};
use coffer_client::status::{EncryptionStatus, MemberState, StatusResponse};
use coffer_proto::check::Check;

use super::{Health, MemberView, View};
use crate::model::Moment;

/// Good news of what is read each second or each minute expires after this long.
const CURRENT_SECONDS: i64 = 5 * 60;

/// Unknown if it is good news from more than a few minutes ago.
pub fn current(check: Check) -> Check {
    check.since(Moment::now().plus(-CURRENT_SECONDS).millis())
}

/// The outcome of a check that the leader has reported; unknown if the leader has reported none.
pub fn reported(check: Option<&BackupCheck>) -> Check {
    match check.map(|check| (check.outcome(), check.checked_ms)) {
        Some((CheckOutcome::Good, checked_ms)) => Check::good(checked_ms),
        Some((CheckOutcome::Bad, checked_ms)) => Check::bad(checked_ms),
        Some((CheckOutcome::Unknown, _)) | None => Check::UNKNOWN,
    }
}

/// Whether backups are taken, and the store and all keys give them back, by a `status` that was `read` then.
pub fn backups_check(status: &BackupStatus, read: Moment) -> Check {
    let runs = status.store.is_some() && !status.policy.unwrap_or_default().paused();
    let works = runs && status.problems.is_empty() && status.test_failure.is_empty();
    let keys = status.keys.iter().map(|key| reported(key.check.as_ref()));
    let store = reported(status.store_check.as_ref().filter(|_| status.newest.is_some()));
    Check::all(keys.chain([store, current(Check::of(works, read.millis()))]))
}

impl MemberView {
    /// Whether something `holds` of its status. Unknown unless it answers.
    pub fn check(&self, holds: impl FnOnce(&StatusResponse) -> bool) -> Check {
        self.current().map_or(Check::UNKNOWN, |status| current(Check::of(holds(status), self.heard.millis())))
    }

    /// Good as of a probe `age_ms` before its answer.
    pub fn probed(&self, age_ms: u64) -> Check {
        self.check(|_| true).and(Check::good(self.heard.millis().saturating_sub_unsigned(age_ms)))
    }

    /// Whether it can use the key. An outage says nothing of that.
    pub fn key_check(&self) -> Check {
        match (self.health(), self.encryption()) {
            (Health::Accessible, Some(key)) => self.probed(key.last_probe_age_ms),
            (Health::NotEncrypted | Health::Misconfigured | Health::Denied, _) => {
                Check::bad(self.heard.millis())
            }
            _ => Check::UNKNOWN,
        }
    }
}

impl View {
    pub fn key_check(&self) -> Check {
        Check::all(self.members.iter().map(MemberView::key_check))
    }

    /// Whether something `holds` of the encryption of every member.
    pub fn encryption_check(&self, holds: impl Fn(&EncryptionStatus) -> bool) -> Check {
        let of = |member: &MemberView| match member.current().and_then(|status| status.encryption.as_ref()) {
            Some(key) => member.check(|_| holds(key)),
            None => Check::UNKNOWN,
        };
        Check::all(self.members.iter().map(of))
    }

    /// Good if every member and the leader say how they are, so that no alert can be missing.
    pub fn heard(&self) -> Check {
        let of = |member: &MemberView| match member.is(MemberState::Serving) {
            true => member.check(|_| true),
            false => Check::UNKNOWN,
        };
        let details = self.details.as_ref().filter(|_| self.leader().is_some());
        let of_leader = details.map_or(Check::UNKNOWN, |details| current(Check::good(details.read.millis())));
        Check::all(self.members.iter().map(of)).and(of_leader).and(self.encryption_check(|_| true))
    }

    pub fn backups_check(&self) -> Check {
        let details = self.details.as_ref().filter(|_| self.leader().is_some());
        let known = details.and_then(|details| Some(backups_check(details.backups.as_ref()?, details.read)));
        known.unwrap_or(Check::UNKNOWN)
    }
}

#[cfg(test)]
mod tests {
    use coffer_client::backups::BackupKeyCheck;
    use coffer_proto::check::Outcome::{Bad, Good, Unknown};

    use super::*;
    use crate::fleet::examples::{down, led, member, view};

    #[test]
    fn a_member_that_is_silent_or_was_heard_long_ago_confirms_nothing() {
        let fine = || member(1, "accessible");
        let outdated = MemberView { heard: Moment::now().plus(-CURRENT_SECONDS - 1), ..fine() };
        for (other, wanted) in [(fine(), Good), (down(fine()), Unknown), (outdated, Unknown)] {
            let view = view([fine(), other]);
            let checks = [view.key_check(), view.encryption_check(|key| key.enabled)];
            assert_eq!(checks.map(Check::outcome), [wanted; 2]);
        }
        assert_eq!(view([fine(), member(2, "unreachable")]).key_check().outcome(), Unknown);
        assert_eq!(view([fine(), down(member(2, "denied"))]).key_check().outcome(), Bad);
        assert_eq!(
            [led(), View { details: None, ..led() }].map(|view| view.heard().outcome()),
            [Good, Unknown]
        );
    }

    #[test]
    fn backups_are_good_only_if_their_store_and_all_their_keys_are() {
        let sent = |outcome: CheckOutcome| {
            Some(BackupCheck { outcome: outcome.into(), checked_ms: 1, ..BackupCheck::default() })
        };
        let good = || sent(CheckOutcome::Good);
        for (store_check, check, wanted) in [
            (good(), good(), Good),
            (good(), sent(CheckOutcome::Bad), Bad),
            (good(), sent(CheckOutcome::Unknown), Unknown),
            (None, None, Unknown),
        ] {
            let status = BackupStatus {
                store: Some(Default::default()),
                newest: Some(Default::default()),
                keys: vec![BackupKeyCheck { check, ..BackupKeyCheck::default() }],
                store_check,
                ..BackupStatus::default()
            };
            assert_eq!(backups_check(&status, Moment::now()).outcome(), wanted);
        }
    }
}
