//! The users and roles of a `mongorestore`, which wait in the leader's memory, apart for each login.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

const LIFETIME: Duration = Duration::from_secs(600);

pub type Login = Option<[u8; 32]>;

/// What restores have inserted, and not merged yet.
#[derive(Default)]
pub struct StagedUsers(Mutex<Staged>);

/// A user or a role, with its database.
pub type Held = (String, Bytes);

#[derive(Default)]
pub struct Staged {
    pub collections: BTreeMap<(Login, String), (Instant, Vec<Held>)>,
    /// Who has begun a restore at this member. For others, a missing collection may have been lost with a leader.
    pub announced: BTreeSet<Login>,
}

impl StagedUsers {
    /// Those that have not expired.
    pub fn lock(&self) -> MutexGuard<'_, Staged> {
        let mut staged = self.0.lock();
        staged.collections.retain(|_, (since, _)| since.elapsed() < LIFETIME);
        staged
    }
}
