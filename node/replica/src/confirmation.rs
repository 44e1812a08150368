//! When a majority last confirmed a leader. The member's status, its health, its metrics and its waiting calls all go by this one fact.

use std::future::Future;
use std::pin::pin;
use std::time::Duration;

use coffer_storage::raft::Raft;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, timeout_at};

use crate::error::LeaderHint;
use crate::leadership::majority_silence;
use crate::serving::Serving;
use crate::time::Deadline;

/// A leader counts as confirmed for at least this long, so that an ordinary election raises no alarm.
const MIN_VALIDITY: Duration = Duration::from_secs(5);

/// How often a waiting call checks whether its leader has lost the majority.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// For how long a majority's confirmation of a leader counts: the time of two elections, and at least [`MIN_VALIDITY`].
fn validity(raft: &Raft) -> Duration {
    MIN_VALIDITY.max(Duration::from_millis(4 * raft.config().election_timeout_max))
}

impl Serving {
    /// Records that a majority confirmed its leader `age` ago, as that leader has reported.
    pub fn note_confirmed_leader(&self, age: Duration) {
        let mut confirmed_at = self.leader_confirmed_at.lock();
        *confirmed_at = Instant::now().checked_sub(age).map_or(*confirmed_at, |at| at.max(*confirmed_at));
    }

    /// Whether no majority has confirmed a leader lately, as far as this member knows. That is also the case if this member is cut off from
    /// a leader that the other members follow. False for the first seconds after the member's start.
    pub fn lacks_leader(&self) -> bool {
        if let Some(silence) = self.with_view(|view| view.majority_silence()) {
            self.note_confirmed_leader(silence);
        }
        self.leader_confirmed_at.lock().elapsed() > validity(&self.raft)
    }

    /// The leader to show to operators. Empty if the member [lacks a leader](Self::lacks_leader), although Raft still names the last one.
    pub fn confirmed_leader(&self) -> LeaderHint {
        if self.lacks_leader() { LeaderHint::default() } else { self.with_view(|view| view.leader()) }
    }
}

/// Why a call on a leader has stopped waiting.
pub(crate) enum GaveUp {
    /// The call's deadline has passed.
    Deadline,
    /// No majority has confirmed this leader lately.
    MajorityLost,
}

/// Awaits `answer` until the deadline, but only while a majority confirms this leader.
///
/// Raft fails its waiting calls when it learns of a successor, but only after it has stored its vote for that successor. A leader that is cut
/// off or whose disk hangs never gets that far, and would keep its clients from the successor until their deadlines.
pub(crate) async fn while_confirmed<T>(
    raft: &Raft,
    deadline: &Deadline,
    answer: impl Future<Output = T>,
) -> Result<T, GaveUp> {
    let mut answer = pin!(answer);
    loop {
        if let Ok(answer) = timeout_at(deadline.at().min(Instant::now() + CHECK_INTERVAL), &mut answer).await
        {
            return Ok(answer);
        }
        if deadline.is_over() {
            return Err(GaveUp::Deadline);
        }
        if majority_silence(&raft.metrics().borrow_watched()).is_some_and(|silence| silence > validity(raft))
        {
            return Err(GaveUp::MajorityLost);
        }
    }
}
