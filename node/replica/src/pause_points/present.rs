//! The pause points of test builds.

use tokio::sync::watch;

use super::PausePoint;

/// A test's controls over the pause points of a replica set.
///
/// All members share one value, so a pause catches whichever member leads when the step is due.
#[derive(Clone, Default)]
pub struct PausePoints(watch::Sender<State>);

#[derive(Clone, Debug, Default)]
enum State {
    /// No member stops anywhere.
    #[default]
    Running,
    /// Members may pass the `points` `passes` more times. The member that reaches one of the points after that stops there.
    Armed { points: Vec<PausePoint>, passes: usize },
    /// `member` has stopped at `point`. The member's other tasks stop at the next point that they reach.
    Paused { member: u64, point: PausePoint },
}

impl PausePoints {
    /// Lets members pass any of `points` `passes` times in total, and stops the member that reaches one of the points next.
    pub fn pause_at(&self, points: &[PausePoint], passes: usize) {
        self.0.send_replace(State::Armed { points: points.to_vec(), passes });
    }

    /// The member that has stopped and the point at which it waits; `None` if no member has stopped.
    pub fn paused(&self) -> Option<(u64, PausePoint)> {
        match *self.0.borrow() {
            State::Paused { member, point } => Some((member, point)),
            State::Running | State::Armed { .. } => None,
        }
    }

    /// Lets a stopped member continue, and cancels a pause that no member has reached.
    pub fn resume(&self) {
        self.0.send_replace(State::Running);
    }

    pub(crate) fn of_member(&self, member: u64) -> MemberPausePoints {
        MemberPausePoints { state: self.0.clone(), member }
    }
}

/// The pause points as one member reaches them.
pub struct MemberPausePoints {
    state: watch::Sender<State>,
    member: u64,
}

impl MemberPausePoints {
    /// Counts one pass of `point`, and waits for as long as this member is paused.
    pub(crate) async fn reach(&self, point: PausePoint) {
        self.state.send_modify(|state| match state {
            State::Armed { points, passes: 0 } if points.contains(&point) => {
                *state = State::Paused { member: self.member, point };
            }
            State::Armed { points, passes } if points.contains(&point) => *passes -= 1,
            _ => {}
        });
        let is_paused =
            |state: &State| matches!(state, State::Paused { member, .. } if *member == self.member);
        // The wait can't fail, because `self` holds a sender.
        drop(self.state.subscribe().wait_for(|state| !is_paused(state)).await);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt;

    use super::PausePoint::{DatabaseConverted, RestoreSaved};
    use super::*;

    #[test]
    fn only_the_member_that_reaches_the_chosen_pass_stops_until_it_is_resumed() {
        let points = PausePoints::default();
        let [leader, other] = [1, 2].map(|member| points.of_member(member));
        points.pause_at(&[RestoreSaved], 1);
        assert!(leader.reach(DatabaseConverted).now_or_never().is_some());
        assert!(leader.reach(RestoreSaved).now_or_never().is_some());
        assert_eq!(points.paused(), None);

        let mut stopped = pin!(leader.reach(RestoreSaved));
        assert!(stopped.as_mut().now_or_never().is_none());
        assert_eq!(points.paused(), Some((1, RestoreSaved)));
        assert!(leader.reach(DatabaseConverted).now_or_never().is_none());
        assert!(other.reach(RestoreSaved).now_or_never().is_some());

        points.resume();
        assert!(stopped.now_or_never().is_some());
    }
}
