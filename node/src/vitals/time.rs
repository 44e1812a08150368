//! Feeds each round of vitals into the replica set's time, and raises the alerts about clocks.

use std::time::{Duration, Instant};

use coffer_keyring::planted;
use coffer_keys::Keys;
use coffer_keys::alerts::AlertKind;
use coffer_proto::internal::v1::{TimeTrust, Vitals};
use coffer_replica::Serving;
use coffer_replica::set_time::{Belief, MAX_CORRECTION_MS, MAX_DISAGREEMENT_MS, is_trusted, majority_time};
use tokio::sync::watch;

use super::clock_file::StoredTimes;
use super::round::Round;
use crate::process::suspended_time;

/// How often the last trusted time is stored. A start may take the replica set to have been stopped for this much longer than it was.
const STORE_INTERVAL: Duration = Duration::from_secs(60);

/// The state that the comparison of clocks keeps between rounds.
pub(super) struct TimeWatch {
    /// The times that `clock.json` should have.
    file: watch::Sender<Option<StoredTimes>>,
    /// When the file's last write was requested, and the times in that write.
    last_write: Option<(Instant, StoredTimes)>,
    /// How long the machine had been suspended before this member started.
    suspended_before: Duration,
}

impl TimeWatch {
    pub(super) fn new(file: watch::Sender<Option<StoredTimes>>) -> Self {
        Self { file, last_write: None, suspended_before: suspended_time() }
    }

    /// Updates the member's time and its alerts from one round.
    pub(super) fn take(&mut self, keys: &Keys, serving: &Serving, round: &Round) {
        let own_id = keys.member.identity().member_id.0;
        let time = keys.member.time();
        let readings = round.vitals.iter().filter(|(id, _)| round.voters.contains(id));
        let readings = Vec::from_iter(readings.map(|(_, vitals)| vitals.machine_ms));
        let has_answers_of_majority = readings.len() > round.voters.len() / 2;
        let majority_ms = majority_time(readings, round.voters.len());
        let peers = round.vitals.iter().filter(|(id, _)| **id != own_id).map(|(_, vitals)| Belief {
            time_ms: vitals.time_ms,
            trust: vitals.time_trust(),
            last_trusted_ms: vitals.last_trusted_ms,
        });
        let suspended_ms = suspended_time().saturating_sub(self.suspended_before).as_millis() as i64;
        time.observe(majority_ms, &Vec::from_iter(peers), suspended_ms);

        // Without a majority, the time that the uptime has kept still shows whose clock is wrong.
        // After a jump of the majority's clocks, nobody knows which clocks are right, and `time_unconfirmed` says so.
        let belief = time.belief();
        let has_jumped = belief.trust == TimeTrust::Jumped;
        let own = &round.vitals[&own_id];
        let error_ms =
            clock_error_ms(own, majority_ms.or_else(|| time.trusted_now_ms()).filter(|_| !has_jumped));
        let text = error_ms.map(|error_ms| {
            let direction = if error_ms > 0 { "ahead of" } else { "behind" };
            format!(
                "this member's clock is more than a minute {direction} the replica set's time: set it right"
            )
        });
        keys.alerts.set(AlertKind::ClockDisagrees, "", text);
        if serving.is_leader() {
            keys.alerts
                .set_of_set(AlertKind::TimeUnconfirmed, doubt(time.belief().trust, has_answers_of_majority));
        }
        if let Some((kept_ms, trusted_ms)) = belief.time_ms.zip(belief.last_trusted_ms)
            && (has_jumped || is_trusted(belief.trust))
        {
            let is_far_ahead = |reading_ms: &i64| reading_ms.saturating_sub(kept_ms) > MAX_CORRECTION_MS;
            let wrong_reading_ms = majority_ms.into_iter().chain([own.machine_ms]).filter(is_far_ahead).min();
            self.store(StoredTimes { trusted_ms, wrong_reading_ms });
        }
    }

    /// Has the file written if that is due, without waiting for the disk. A jump, its end and its confirmation each make the write due at
    /// once.
    fn store(&mut self, times: StoredTimes) {
        let is_due = |(began, stored): &(Instant, StoredTimes)| {
            let moved = Duration::from_millis(times.trusted_ms.abs_diff(stored.trusted_ms));
            let is_news = stored.wrong_reading_ms.is_some() != times.wrong_reading_ms.is_some();
            is_news || began.elapsed().max(moved) >= STORE_INTERVAL
        };
        if self.last_write.as_ref().is_none_or(is_due) {
            self.file.send_replace(Some(times));
            self.last_write = Some((Instant::now(), times));
        }
    }
}

/// How far a member's wall clock is ahead of `time_ms`, if the two disagree; negative if the clock is behind.
pub(super) fn clock_error_ms(vitals: &Vitals, time_ms: Option<i64>) -> Option<i64> {
    // Planted: no clock counts as wrong, so a leader with a wrong clock doesn't hand over.
    if planted!(ExpiryByMachineClock) {
        return None;
    }
    Some(vitals.machine_ms.saturating_sub(time_ms?))
        .filter(|error_ms| error_ms.saturating_abs() > MAX_DISAGREEMENT_MS)
}

/// The text of the alert `time_unconfirmed`; `None` if the time is trusted, or if too few members have answered to judge.
fn doubt(trust: TimeTrust, has_answers_of_majority: bool) -> Option<String> {
    const CONFIRM: &str = "set the clocks right, or run `coffer member confirm-time` if they are right";
    let (cause, remedy) = match trust {
        TimeTrust::Agreed | TimeTrust::Confirmed => return None,
        TimeTrust::Unknown if !has_answers_of_majority => return None,
        TimeTrust::Unknown => ("the clocks of the members disagree", "set them right"),
        TimeTrust::Grace => {
            ("the replica set was stopped for over an hour", "that work resumes 15 minutes after the start")
        }
        TimeTrust::Doubted => ("the clocks are far from the time at which the replica set last ran", CONFIRM),
        TimeTrust::Jumped => ("the clocks of a majority have jumped", CONFIRM),
    };
    Some(format!("{cause}, so nothing expires and no erasure begins: {remedy}"))
}
