//! What a member has for key work: its worker, what it remembers as leader, and whether it is to restart.

use std::collections::BTreeSet;
use std::sync::Arc;

use coffer_keyring::Keyring;
use coffer_proto::internal::v1::ShredState;
use coffer_replica::Member;
use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::sync::watch;

use super::log_key::LogKey;
use super::memory::Memory;
use super::worker::Worker;
use crate::Keys;

/// What a member has for key work.
pub struct Rotator {
    /// The member.
    pub member: Arc<Member>,
    /// Its keys.
    pub keys: Arc<Keys>,
    pub(super) worker: Worker,
    memory: Mutex<Memory>,
    /// What a person should know, as this member knew it last while it led.
    notices: RwLock<Vec<String>>,
    restart: watch::Sender<bool>,
    /// Whether this process has turned encryption off: from then on the customer's key is nothing to it.
    off: watch::Sender<bool>,
    /// The keys of a member that rebuilds its data before it serves.
    rebuilds: RwLock<Option<Keyring>>,
    /// Dropped databases that were not shredded at the last look.
    unshredded: Mutex<BTreeSet<u64>>,
    log_key: LogKey,
}

impl Rotator {
    /// Of a member with these keys.
    pub fn new(keys: Arc<Keys>) -> Arc<Self> {
        Arc::new(Self {
            member: keys.member.clone(),
            keys,
            worker: Worker::default(),
            memory: Mutex::default(),
            notices: RwLock::default(),
            restart: watch::channel(false).0,
            off: watch::channel(false).0,
            rebuilds: RwLock::default(),
            unshredded: Mutex::default(),
            log_key: LogKey::default(),
        })
    }

    /// Ends when this member is to stop in order and start again.
    pub async fn restart_asked(&self) {
        let mut asked = self.restart.subscribe();
        // The sender lives as long as this future.
        let _ = asked.wait_for(|asked| *asked).await;
    }

    /// This process has turned encryption off.
    pub fn turned_off(&self) {
        self.off.send_replace(true);
    }

    /// Ends when this process has turned encryption off.
    pub async fn is_off(&self) {
        let mut off = self.off.subscribe();
        // The sender lives as long as this future.
        let _ = off.wait_for(|off| *off).await;
    }

    /// What a person should know of the work; empty on a member that does not lead.
    pub fn notices(&self) -> Vec<String> {
        self.notices.read().clone()
    }

    /// From now on this member rebuilds its data, and doesn't serve.
    pub fn rebuilds(&self, keyring: &Keyring) {
        *self.rebuilds.write() = Some(keyring.clone());
    }

    /// The data are rebuilt.
    pub fn rebuilt(&self) {
        *self.rebuilds.write() = None;
    }

    /// The keys of a member that rebuilds its data.
    pub(super) fn rebuilding(&self) -> Option<Keyring> {
        self.rebuilds.read().clone()
    }

    /// Of the dropped databases those that were not shredded at the last look and are now, with the index of the drop.
    pub(super) fn newly_shredded(&self, states: &[ShredState]) -> Vec<(u64, u64)> {
        let mut unshredded = self.unshredded.lock();
        let before = std::mem::take(&mut *unshredded);
        unshredded.extend(states.iter().filter(|state| !state.shredded).map(|state| state.database_id));
        let newly = states.iter().filter(|state| state.shredded && before.contains(&state.database_id));
        newly.map(|state| (state.database_id, state.log_index)).collect()
    }

    pub(super) fn log_key(&self) -> &LogKey {
        &self.log_key
    }

    pub(super) fn ask_restart(&self) {
        self.restart.send_replace(true);
    }

    pub(super) fn show(&self, notices: Vec<String>) {
        *self.notices.write() = notices;
    }

    pub(super) fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock()
    }
}

#[cfg(test)]
mod tests {
    use coffer_keyring::{ClusterId, MemberId};
    use coffer_replica::{Limits, MemberIdentity};

    use crate::cmk::KeyAccess;

    use super::*;

    fn state(database_id: u64, shredded: bool) -> ShredState {
        ShredState { database_id, log_index: 10 * database_id, shredded }
    }

    #[test]
    fn a_database_is_newly_shredded_once() {
        let identity = MemberIdentity {
            cluster_id: ClusterId::generate(),
            member_id: MemberId(1),
            address: "127.0.0.1:27101".to_owned(),
        };
        let work = Rotator::new(Keys::new(Member::new(identity, Limits::default()), KeyAccess::off()));
        assert_eq!(
            work.newly_shredded(&[state(1, true), state(2, false)]),
            [],
            "1 was so before anybody looked"
        );
        assert_eq!(work.newly_shredded(&[state(1, true), state(2, true)]), [(2, 20)]);
        assert_eq!(work.newly_shredded(&[state(1, true), state(2, true)]), []);
    }
}
