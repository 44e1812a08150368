//! The pause points of shipped programs, which hold no state and never wait.

use super::PausePoint;

/// Stands in for the controls that tests have over pause points.
#[derive(Clone, Default)]
pub struct PausePoints {}

impl PausePoints {
    pub(crate) fn of_member(&self, _member: u64) -> MemberPausePoints {
        MemberPausePoints
    }
}

/// Stands in for the pause points of one member.
pub struct MemberPausePoints;

impl MemberPausePoints {
    pub(crate) async fn reach(&self, _point: PausePoint) {}
}
