//! Remembers the cursors that the member has closed, with the reason for their owners.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::time::Duration;

/// How many are remembered.
const REMEMBERED: usize = 16 * 1024;

/// Why the member has ended a cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Why {
    /// Idle for too long.
    Idle(Duration),
    /// All cursors together were too many.
    TooMany(usize),
    /// Those of its session or connection were too many.
    TooManyOfOwner(usize),
    /// All cursors together held too much memory.
    TooLarge(usize),
    /// Its session was ended.
    Session,
    /// Its transaction has ended.
    Transaction,
    /// Its database was dropped, locked, restored, or replaced by a snapshot.
    Database,
}

impl fmt::Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Idle(time) => {
                write!(f, "it was idle for {time:?} (limits.cursor_timeout)")
            }
            Self::TooMany(most) => write!(
                f,
                "this member reached its limit of {most} open cursors (limits.max_open_cursors), and this \
                 was the least recently used"
            ),
            Self::TooManyOfOwner(most) => write!(
                f,
                "its session or connection reached the limit of {most} open cursors \
                 (limits.max_client_cursors), and this was the least recently used"
            ),
            Self::TooLarge(most) => write!(
                f,
                "the queries and results of idle cursors exceeded {most} bytes of memory, and this was the least \
                 recently used of the client with the most"
            ),
            Self::Session => f.write_str("its session has ended"),
            Self::Transaction => f.write_str("its transaction has ended"),
            Self::Database => f.write_str(
                "its database was dropped, restored or replaced by a snapshot, or its tenant was locked",
            ),
        }
    }
}

/// Remembers the cursors that the member has closed, with the reason for their owners. The oldest are forgotten first.
#[derive(Default)]
pub struct Ended {
    why: HashMap<i64, Why>,
    order: VecDeque<i64>,
}

impl Ended {
    /// Remembers a cursor.
    pub fn add(&mut self, id: i64, why: Why) {
        if self.order.len() == REMEMBERED
            && let Some(oldest) = self.order.pop_front()
        {
            self.why.remove(&oldest);
        }
        self.order.push_back(id);
        self.why.insert(id, why);
    }

    /// Why a cursor was ended, if it was and that is still known.
    pub fn why(&self, id: i64) -> Option<Why> {
        self.why.get(&id).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_are_forgotten() {
        let mut ended = Ended::default();
        (0..=REMEMBERED).for_each(|id| ended.add(i64::try_from(id).unwrap(), Why::Session));
        assert_eq!((ended.why(0), ended.why(1)), (None, Some(Why::Session)));
        assert_eq!(ended.why.len(), REMEMBERED);
    }
}
