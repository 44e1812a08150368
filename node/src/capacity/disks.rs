//! Decides what full disks mean for the replica set. It takes more data for as long as a majority of its voters has room, so
//! one full disk stops no writes: a full follower lags, and a full leader hands over.

use std::sync::Arc;
use std::time::Duration;

use coffer_keys::Keys;
use coffer_keys::alerts::AlertKind;
use coffer_replica::Serving;
use coffer_replica::jobs::{Job, Jobs, Next, Step};
use coffer_storage::Room;
use tokio::task::spawn_blocking;

use super::Ballast;
use crate::config::Size;

const INTERVAL: Duration = Duration::from_millis(250);

/// The disks of the voters, as a leader knows them.
#[derive(Debug, Default, PartialEq, Eq)]
struct Voters {
    count: usize,
    /// The voters that answer, and have more than their reserve.
    with_room: Vec<u64>,
    /// The peers that have only their reserve left.
    short_peers: Vec<u64>,
}

impl Voters {
    /// Empty on a follower.
    fn of(serving: &Serving) -> Self {
        let has_room = serving.engine.databases().space().room() == Room::Enough;
        let mut voters = Self::default();
        serving.with_view(|raft| {
            for id in raft.membership().voter_ids().filter(|_| raft.is_leader()) {
                voters.count += 1;
                if id == raft.id() {
                    voters.with_room.extend(has_room.then_some(id));
                } else if serving.log.peer_memory().is_short_of_space(id) {
                    voters.short_peers.push(id);
                } else if raft.answers(id) {
                    voters.with_room.push(id);
                }
            }
        });
        voters
    }

    fn majority_has_room(&self) -> bool {
        self.with_room.len() > self.count / 2
    }

    /// The peers because of which the replica set must take no more data.
    fn blocking_peers(self) -> Vec<u64> {
        if self.majority_has_room() { Vec::new() } else { self.short_peers }
    }
}

/// Starts the job that keeps the alert, the ballast and the leader's view of its peers up to date.
pub(super) fn watch(jobs: &Jobs, keys: &Arc<Keys>, serving: &Arc<Serving>) {
    jobs.start(Job::new("disk_space"), (keys.clone(), serving.clone(), None), |(keys, serving, ballast)| {
        Box::pin(step(keys, serving, ballast))
    });
}

/// `ballast` is `None` before the first step, and while a blocking thread has the ballast.
async fn step(keys: &Keys, serving: &Serving, ballast: &mut Option<Ballast>) -> Step {
    let databases = serving.engine.databases();
    let space = databases.space();
    space.set_blocking_peers(Voters::of(serving).blocking_peers());
    let text = (space.room() != Room::Enough).then(|| {
        let reserve = Size::mib(space.reserve() >> 20);
        format!(
            "this member's disk has only its reserve of {reserve} left: enlarge the disk, or drop a database"
        )
    });
    keys.alerts.set(AlertKind::DiskReserve, "", text);
    let mut present = match ballast.take() {
        Some(present) => present,
        None => {
            let directory = databases.data_dir().to_owned();
            spawn_blocking(move || Ballast::in_dir(&directory)).await?
        }
    };
    if let Some(bytes) = present.wanted_size(space) {
        present = spawn_blocking(move || present.resize(bytes)).await?;
    }
    *ballast = Some(present);
    Ok(Next::After(INTERVAL))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_block_writes_only_if_no_majority_has_room() {
        let blocking = |count, with_room: &[u64], short_peers: &[u64]| {
            Voters { count, with_room: with_room.to_vec(), short_peers: short_peers.to_vec() }
                .blocking_peers()
        };
        assert_eq!(blocking(3, &[1, 2], &[3]), [0; 0]);
        assert_eq!(blocking(3, &[1], &[2, 3]), [2, 3]);
        assert_eq!(blocking(3, &[1], &[3]), [3], "the third member is down");
        assert_eq!(blocking(3, &[1], &[]), [0; 0], "no disk is to blame");
        assert_eq!(blocking(5, &[1, 2, 3], &[4, 5]), [0; 0]);
    }
}
