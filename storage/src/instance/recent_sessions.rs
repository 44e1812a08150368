//! Caches the newest records of busy sessions. Every write reads its session's record, and RocksDB needs more time to
//! find the last of many versions than to write the next one.
//!
//! Invariant: the cache matches the instance with the commands that are about to be written to it.

use std::collections::BTreeMap;

use coffer_proto::internal::v1::RetryRecord;
use prost::Message;

/// Maximum number of cached sessions; the cache is cleared beyond it.
const MOST: usize = 4096;

/// Size limit of a cached record: a result can contain a whole document.
const MOST_BYTES: usize = 1024;

/// See the module.
#[derive(Default)]
pub struct RecentSessions(BTreeMap<Vec<u8>, RetryRecord>);

impl RecentSessions {
    /// The record of a session, if cached.
    pub fn get(&self, session: &[u8]) -> Option<RetryRecord> {
        self.0.get(session).cloned()
    }

    /// Updates the record of a session; `None` if it was deleted.
    pub fn wrote(&mut self, session: Vec<u8>, record: Option<RetryRecord>) {
        match record.filter(|record| record.encoded_len() <= MOST_BYTES) {
            Some(record) => {
                if self.0.len() >= MOST {
                    self.0.clear();
                }
                self.0.insert(session, record);
            }
            None => drop(self.0.remove(&session)),
        }
    }
}

#[cfg(test)]
mod tests {
    use coffer_proto::internal::v1::CommandResult;

    use super::*;

    fn record(sequence: u64, bytes: usize) -> RetryRecord {
        let first = CommandResult { document: vec![0; bytes].into(), ..CommandResult::default() };
        RetryRecord { sequence, first: Some(first), ..RetryRecord::default() }
    }

    #[test]
    fn it_holds_what_was_written_last_or_nothing() {
        let mut sessions = RecentSessions::default();
        sessions.wrote(b"a".to_vec(), Some(record(1, 0)));
        sessions.wrote(b"a".to_vec(), Some(record(2, 0)));
        assert_eq!(sessions.get(b"a"), Some(record(2, 0)));
        sessions.wrote(b"a".to_vec(), Some(record(3, MOST_BYTES)));
        assert_eq!(sessions.get(b"a"), None, "a large one is read from the instance");
        sessions.wrote(b"a".to_vec(), Some(record(4, 0)));
        sessions.wrote(b"a".to_vec(), None);
        assert_eq!(sessions.get(b"a"), None);
        for session in 0..=MOST {
            sessions.wrote(session.to_be_bytes().to_vec(), Some(record(1, 0)));
        }
        assert_eq!(sessions.0.len(), 1);
    }
}
