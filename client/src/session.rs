//! Sessions, which make retries of writes safe.
//!
//! Invariants:
//! - A session has one write in progress at a time: it leaves the pool while the write runs.
//! - A session whose write has no answer is never reused: that write may still be in transit, and must not meet a later
//!   one of its session.

use std::sync::Arc;

use bytes::Bytes;
use coffer_proto::v1::RetryToken;
use parking_lot::Mutex;

/// Most idle sessions. Others are discarded after use.
const MAX_IDLE: usize = 64;

#[derive(Debug)]
struct Session {
    id: [u8; 16],
    next_sequence: u64,
}

/// The idle sessions.
#[derive(Clone, Debug, Default)]
pub(crate) struct SessionPool {
    idle: Arc<Mutex<Vec<Session>>>,
}

impl SessionPool {
    /// Takes an idle session for one write, or creates one.
    pub(crate) fn lease(&self) -> SessionLease {
        let idle = self.idle.lock().pop();
        let mut session = idle.unwrap_or_else(|| Session { id: rand::random(), next_sequence: 1 });
        let sequence = session.next_sequence;
        session.next_sequence += 1;
        let token = RetryToken { session_id: Bytes::copy_from_slice(&session.id), sequence };
        SessionLease { session, token, pool: self.clone() }
    }
}

/// A session in use by one write.
#[derive(Debug)]
pub(crate) struct SessionLease {
    session: Session,
    token: RetryToken,
    pool: SessionPool,
}

impl SessionLease {
    /// The retry token of this write.
    pub(crate) fn token(&self) -> RetryToken {
        self.token.clone()
    }

    /// A token with a higher sequence number than all before.
    pub(crate) fn next_token(&mut self) -> RetryToken {
        self.token.sequence = self.session.next_sequence;
        self.session.next_sequence += 1;
        self.token()
    }

    /// Returns the session to the pool, after a definite answer. A lease that is dropped discards its session.
    pub(crate) fn settle(self) {
        let mut idle = self.pool.idle.lock();
        if idle.len() < MAX_IDLE {
            idle.push(self.session);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_settled_session_goes_on_with_the_next_sequence() {
        let pool = SessionPool::default();
        let first = pool.lease();
        let one = first.token();
        assert_eq!(one, first.token());
        first.settle();
        let two = pool.lease().token();
        assert_eq!(two.session_id, one.session_id);
        assert_eq!((one.sequence, two.sequence), (1, 2));
    }

    #[test]
    fn concurrent_writes_have_a_session_each() {
        let pool = SessionPool::default();
        let a = pool.lease();
        let b = pool.lease();
        assert_ne!(a.token().session_id, b.token().session_id);
        assert_eq!(a.token().session_id.len(), 16);
    }

    #[test]
    fn an_unsettled_session_is_not_used_again() {
        let pool = SessionPool::default();
        let lost = pool.lease().token();
        assert_ne!(pool.lease().token().session_id, lost.session_id);
    }

    #[test]
    fn the_pool_is_bounded() {
        let pool = SessionPool::default();
        let many: Vec<_> = (0..MAX_IDLE + 10).map(|_| pool.lease()).collect();
        many.into_iter().for_each(SessionLease::settle);
        assert_eq!(pool.idle.lock().len(), MAX_IDLE);
    }
}
