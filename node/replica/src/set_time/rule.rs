//! Decides what time it is, and whether irreversible work may rely on that time. Pure: the caller passes in all clock readings.
//!
//! A member keeps the time as an offset from its *uptime*, a clock that nobody can set. The offset changes only to follow a time on which
//! the wall clocks of a majority agree, and only by small steps. A wrong minority therefore changes nothing, and a jump of all clocks is
//! noticed.

use coffer_proto::internal::v1::TimeTrust;

/// How far wall clocks may differ and still agree.
pub const MAX_DISAGREEMENT_MS: i64 = 60_000;

/// How far the majority's time may move against the uptime within `CORRECTION_PERIOD_MS`. Anything further is a jump.
pub const MAX_CORRECTION_MS: i64 = 5 * 60_000;

/// Corrections within one such period add up, so that a clock that runs far too fast counts as a jump too.
const CORRECTION_PERIOD_MS: i64 = HOUR_MS;

/// A replica set that was stopped for no longer than this trusts its clocks at once.
const SHORT_STOP_MS: i64 = HOUR_MS;

/// A replica set that seems to have been stopped for longer than this needs an operator's confirmation.
const LONG_STOP_MS: i64 = 30 * 24 * HOUR_MS;

/// After a stop that is neither short nor long, irreversible work waits this long. A time service can correct the clocks meanwhile.
const GRACE_MS: i64 = 15 * 60_000;

const HOUR_MS: i64 = 3_600_000;

/// What one member believes about the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Belief {
    /// The time in milliseconds since 1970; `None` until the member has learned the time.
    pub time_ms: Option<i64>,
    /// Whether irreversible work may rely on `time_ms`.
    pub trust: TimeTrust,
    /// The latest time that the member has trusted, in this run or an earlier one; `None` if it has never trusted any.
    pub last_trusted_ms: Option<i64>,
}

/// One member's knowledge of the time.
#[derive(Clone, Debug)]
pub struct TimeKeeper {
    /// The time minus the uptime; `None` until the time is known.
    offset_ms: Option<i64>,
    trust: TimeTrust,
    last_trusted_ms: Option<i64>,
    /// What a clock that the member's earlier run knew to be far ahead has last shown.
    wrong_reading_ms: Option<i64>,
    /// The uptime from which corrections or the grace period count.
    since_uptime_ms: i64,
    /// The majority's time minus the uptime, as it was at `since_uptime_ms`.
    reference_offset_ms: i64,
}

/// Whether irreversible work may rely on a time with this `trust`.
pub fn is_trusted(trust: TimeTrust) -> bool {
    matches!(trust, TimeTrust::Agreed | TimeTrust::Confirmed)
}

/// The time on which the wall clocks of a majority of `voters` agree; `None` if there is no such majority among the `readings`.
///
/// Of the clocks that agree, the result is the middle one, or the earlier of the two middle ones. So no minority can pull the time
/// beyond what a correct clock shows.
pub fn majority_time(mut readings: Vec<i64>, voters: usize) -> Option<i64> {
    readings.sort_unstable();
    let agreeing = |first: usize| {
        let end = readings
            .partition_point(|reading| reading.saturating_sub(readings[first]) <= MAX_DISAGREEMENT_MS);
        &readings[first..end]
    };
    let largest = (0..readings.len()).rev().map(agreeing).max_by_key(|group| group.len())?;
    (largest.len() > voters / 2).then(|| largest[(largest.len() - 1) / 2])
}

impl TimeKeeper {
    /// The keeper of a member that has just started. `last_trusted_ms` is what the member's earlier run has left.
    pub fn new(last_trusted_ms: Option<i64>) -> Self {
        Self {
            offset_ms: None,
            trust: TimeTrust::Unknown,
            last_trusted_ms,
            wrong_reading_ms: None,
            since_uptime_ms: 0,
            reference_offset_ms: 0,
        }
    }

    /// Adds what the earlier run has last read from a clock that it knew to be far ahead. A restart must not turn that error into a stop.
    #[must_use]
    pub fn after_wrong_reading(self, wrong_reading_ms: Option<i64>) -> Self {
        Self { wrong_reading_ms, ..self }
    }

    /// What the member believes when its uptime is `uptime_ms`.
    pub fn belief(&self, uptime_ms: i64) -> Belief {
        let time_ms = self.offset_ms.map(|offset| uptime_ms + offset);
        Belief { time_ms, trust: self.trust, last_trusted_ms: self.last_trusted_ms }
    }

    /// Takes in one round of readings, all of which hold for the moment `uptime_ms`: the majority's time, and the peers' beliefs.
    pub fn observe(&mut self, uptime_ms: i64, majority_ms: Option<i64>, peers: &[Belief]) {
        if !self.has_trusted_offset() {
            self.learn_from(uptime_ms, peers);
        }
        if let Some(majority_ms) = majority_ms {
            let confirms = |peer: &Belief| {
                peer.trust == TimeTrust::Confirmed
                    && peer.time_ms.is_some_and(|time_ms| {
                        time_ms.abs_diff(majority_ms) <= MAX_CORRECTION_MS.unsigned_abs()
                    })
            };
            if self.has_trusted_offset() {
                self.follow(uptime_ms, majority_ms);
            } else {
                self.judge_stop(uptime_ms, majority_ms);
            }
            if !is_trusted(self.trust) && peers.iter().any(confirms) {
                self.confirm(uptime_ms, majority_ms);
            }
        }
        if is_trusted(self.trust) {
            self.last_trusted_ms = self.belief(uptime_ms).time_ms;
        }
    }

    /// Trusts `time_ms`, which an operator has confirmed for the moment `uptime_ms`.
    pub fn confirm(&mut self, uptime_ms: i64, time_ms: i64) {
        self.start_over(uptime_ms, time_ms, TimeTrust::Confirmed);
        self.last_trusted_ms = Some(time_ms);
    }

    /// The least time that can have been right before the doubt arose, for the moment `uptime_ms`. Times that were written down before the
    /// doubt can be behind by the difference between this time and the real one.
    pub fn earliest_time(&self, uptime_ms: i64) -> Option<i64> {
        match self.trust {
            TimeTrust::Doubted => self.last_trusted_ms,
            _ => self.belief(uptime_ms).time_ms,
        }
    }

    /// Whether the offset was trusted at some time in this run. Since then, the uptime has kept the time.
    fn has_trusted_offset(&self) -> bool {
        is_trusted(self.trust) || self.trust == TimeTrust::Jumped
    }

    /// Takes over the time of a peer that has kept it while this member was down.
    fn learn_from(&mut self, uptime_ms: i64, peers: &[Belief]) {
        self.last_trusted_ms =
            peers.iter().map(|peer| peer.last_trusted_ms).fold(self.last_trusted_ms, Ord::max);
        let keepers = peers.iter().filter(|peer| is_trusted(peer.trust) || peer.trust == TimeTrust::Jumped);
        // A peer that has missed a confirmation is overruled by a peer that trusts its time.
        let best = keepers
            .filter_map(|peer| Some((peer.trust, peer.time_ms?)))
            .max_by_key(|(trust, _)| is_trusted(*trust));
        if let Some((trust, time_ms)) = best {
            self.start_over(uptime_ms, time_ms, trust);
        }
    }

    /// Follows a small correction of the majority's clocks. After a jump, keeps the time by the uptime until the clocks return.
    fn follow(&mut self, uptime_ms: i64, majority_ms: i64) {
        if self.has_jumped(uptime_ms, majority_ms) {
            self.trust = TimeTrust::Jumped;
        } else if self.trust == TimeTrust::Jumped {
            self.start_over(uptime_ms, majority_ms, TimeTrust::Agreed);
        } else if uptime_ms - self.since_uptime_ms >= CORRECTION_PERIOD_MS {
            self.start_over(uptime_ms, majority_ms, self.trust);
        } else {
            self.offset_ms = Some(majority_ms - uptime_ms);
        }
    }

    /// Judges the majority's time when no member has kept the time, by how long the replica set seems to have been stopped.
    fn judge_stop(&mut self, uptime_ms: i64, majority_ms: i64) {
        if self.trust != TimeTrust::Unknown && !self.has_jumped(uptime_ms, majority_ms) {
            if self.trust == TimeTrust::Grace && uptime_ms - self.since_uptime_ms >= GRACE_MS {
                self.start_over(uptime_ms, majority_ms, TimeTrust::Agreed);
            }
            return;
        }
        let last_ms = self.last_trusted_ms.unwrap_or(majority_ms);
        let stop_ms = majority_ms.saturating_sub(last_ms);
        // A time before the wrong reading shows that the clocks were set right meanwhile.
        let may_still_be_wrong = self
            .wrong_reading_ms
            .is_some_and(|wrong_ms| majority_ms >= wrong_ms.saturating_sub(MAX_DISAGREEMENT_MS));
        let trust = match stop_ms {
            _ if may_still_be_wrong => TimeTrust::Doubted,
            _ if (-MAX_CORRECTION_MS..=SHORT_STOP_MS).contains(&stop_ms) => TimeTrust::Agreed,
            0..=LONG_STOP_MS => TimeTrust::Grace,
            _ => TimeTrust::Doubted,
        };
        self.start_over(uptime_ms, majority_ms, trust);
        if stop_ms < -MAX_CORRECTION_MS {
            // The clocks are certainly behind what was already written down, so the time continues from there.
            self.offset_ms = Some(last_ms - uptime_ms);
        }
    }

    fn has_jumped(&self, uptime_ms: i64, majority_ms: i64) -> bool {
        (majority_ms - uptime_ms).abs_diff(self.reference_offset_ms) > MAX_CORRECTION_MS.unsigned_abs()
    }

    fn start_over(&mut self, uptime_ms: i64, time_ms: i64, trust: TimeTrust) {
        self.offset_ms = Some(time_ms - uptime_ms);
        self.reference_offset_ms = time_ms - uptime_ms;
        self.since_uptime_ms = uptime_ms;
        self.trust = trust;
    }
}

#[cfg(test)]
mod tests {
    use TimeTrust::{Agreed, Confirmed, Doubted, Grace, Jumped, Unknown};

    use super::*;

    const NOW: i64 = 1_800_000_000_000;
    const DAY: i64 = 24 * HOUR_MS;
    const YEAR: i64 = 365 * DAY;

    /// Observes the majority's time `NOW + ahead` at the uptime `uptime`, and returns how far the member's time is from `NOW`.
    fn see(keeper: &mut TimeKeeper, uptime: i64, ahead: i64, peers: &[Belief]) -> (i64, TimeTrust) {
        keeper.observe(uptime, Some(NOW + ahead), peers);
        let belief = keeper.belief(uptime);
        (belief.time_ms.unwrap() - NOW, belief.trust)
    }

    fn running() -> TimeKeeper {
        let mut keeper = TimeKeeper::new(None);
        assert_eq!(see(&mut keeper, 0, 0, &[]), (0, Agreed));
        keeper
    }

    #[test]
    fn only_clocks_that_agree_make_a_majority() {
        for (readings, voters, expected) in [
            (vec![0], 1, Some(0)),
            (vec![YEAR, 5, 0], 3, Some(0)),
            (vec![-YEAR, 5, 0], 3, Some(0)),
            (vec![50_000, 5, 0], 3, Some(5)),
            (vec![50_000, 0], 3, Some(0)),
            (vec![YEAR, 0], 3, None),
            (vec![YEAR, DAY, 0], 3, None),
            (vec![0], 3, None),
            (vec![0, 1, YEAR, YEAR], 4, None),
            (vec![i64::MIN, i64::MAX, 1, 2, 3], 5, Some(2)),
            (vec![], 0, None),
        ] {
            assert_eq!(majority_time(readings.clone(), voters), expected, "{readings:?} of {voters}");
        }
    }

    #[test]
    fn a_jump_of_all_clocks_is_not_followed_and_ends_when_they_return() {
        for jump in [YEAR, -YEAR, MAX_CORRECTION_MS + 1] {
            let mut keeper = running();
            assert_eq!(see(&mut keeper, 1000, 1000 + jump, &[]), (1000, Jumped));
            assert_eq!(see(&mut keeper, DAY, DAY + jump, &[]), (DAY, Jumped));
            assert_eq!(keeper.belief(DAY).last_trusted_ms, Some(NOW), "a restart must not end the doubt");
            assert_eq!(see(&mut keeper, DAY + 1, DAY + 1, &[]), (DAY + 1, Agreed));
        }
    }

    #[test]
    fn a_restart_does_not_turn_a_known_jump_into_a_stop() {
        for jump in [HOUR_MS / 2, 20 * DAY] {
            let mut keeper = TimeKeeper::new(Some(NOW)).after_wrong_reading(Some(NOW + jump));
            assert_eq!(see(&mut keeper, 0, jump + 5000, &[]).1, Doubted);
            assert_eq!(
                see(&mut keeper, HOUR_MS / 2, jump + HOUR_MS / 2, &[]).1,
                Doubted,
                "no grace period ends this"
            );
            let mut keeper = TimeKeeper::new(Some(NOW)).after_wrong_reading(Some(NOW + jump));
            assert_eq!(see(&mut keeper, 0, 5000, &[]).1, Agreed, "the clocks were set right during the stop");
        }
    }

    #[test]
    fn small_corrections_are_followed_unless_they_add_up_quickly() {
        let mut keeper = running();
        for hour in 1..=10 {
            let ahead = hour * (HOUR_MS + 200_000);
            assert_eq!(see(&mut keeper, hour * HOUR_MS, ahead, &[]), (ahead, Agreed));
        }
        let mut keeper = running();
        assert_eq!(see(&mut keeper, 1, 200_000, &[]), (200_000, Agreed));
        assert_eq!(see(&mut keeper, 2, 400_000, &[]), (200_001, Jumped));
    }

    #[test]
    fn the_uptime_keeps_a_trusted_time_without_a_majority() {
        let mut keeper = running();
        keeper.observe(DAY, None, &[]);
        assert_eq!((keeper.belief(DAY).time_ms, keeper.belief(DAY).trust), (Some(NOW + DAY), Agreed));
        let mut started = TimeKeeper::new(Some(NOW));
        started.observe(0, None, &[]);
        assert_eq!((started.belief(0).time_ms, started.belief(0).trust), (None, Unknown));
    }

    #[test]
    fn a_start_is_judged_by_the_length_of_the_stop() {
        for (stop, expected, after_grace) in [
            (60_000, (60_000, Agreed), Agreed),
            (3 * DAY, (3 * DAY, Grace), Agreed),
            (YEAR, (YEAR, Doubted), Doubted),
            (-DAY, (0, Doubted), Doubted),
        ] {
            let mut keeper = TimeKeeper::new(Some(NOW));
            assert_eq!(see(&mut keeper, 0, stop, &[]), expected, "{stop}");
            assert_eq!(see(&mut keeper, GRACE_MS - 1, stop + GRACE_MS - 1, &[]).1, expected.1, "{stop}");
            assert_eq!(see(&mut keeper, GRACE_MS, stop + GRACE_MS, &[]).1, after_grace, "{stop}");
        }
    }

    #[test]
    fn clocks_that_are_corrected_after_a_start_end_the_doubt() {
        for wrong in [YEAR, 3 * DAY, -YEAR] {
            let mut keeper = TimeKeeper::new(Some(NOW));
            assert!(!is_trusted(see(&mut keeper, 0, wrong, &[]).1));
            assert_eq!(see(&mut keeper, 1000, 5000, &[]), (5000, Agreed), "{wrong}");
        }
    }

    #[test]
    fn a_starting_member_shares_the_knowledge_of_its_peers() {
        let mut peer = running();
        assert_eq!(see(&mut TimeKeeper::new(Some(NOW - YEAR)), 0, 0, &[peer.belief(0)]), (0, Agreed));
        see(&mut peer, 0, YEAR, &[]);
        assert_eq!(see(&mut TimeKeeper::new(None), 0, YEAR, &[peer.belief(0)]), (0, Jumped));
        let starting = TimeKeeper::new(Some(NOW)).belief(0);
        assert_eq!(see(&mut TimeKeeper::new(None), 0, YEAR, &[starting]), (YEAR, Doubted));
    }

    #[test]
    fn a_confirmation_spreads_but_covers_no_later_jump() {
        let [mut leader, mut follower] = [running(), running()];
        assert_eq!(see(&mut follower, 0, YEAR, &[leader.belief(0)]), (0, Jumped));
        leader.confirm(0, NOW + YEAR);
        assert_eq!(see(&mut follower, 0, YEAR, &[leader.belief(0)]), (YEAR, Confirmed));
        assert_eq!(see(&mut follower, 0, 2 * YEAR, &[leader.belief(0)]), (YEAR, Jumped));
    }
}
