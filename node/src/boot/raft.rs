//! Steps 15 to 17 of the boot: builds Raft, starts it, and initializes the replica set if that is new.

use std::sync::Arc;

use coffer_keyring::Keyring;
use coffer_replica::{
    Member, RaftTimes, Serving, elect_early, new_founding, raft_options, set_up_raft, watch_for_removal,
};
use coffer_storage::raft::Raft;
use coffer_storage::{Engine, LogStore};

use super::BootError;
use super::election_clock::ElectionClock;
use crate::config::{ClusterSection, RaftSection};

/// Derives Raft's timings from the `[raft]` section. The election timeouts depend on the member's `id`, so that members
/// don't start elections at the same time.
fn times(raft: &RaftSection, id: u64) -> RaftTimes {
    let clock = ElectionClock::new(raft.election_timeout.0, id);
    RaftTimes {
        heartbeat_ms: raft.heartbeat_interval.as_millis(),
        election_min_ms: clock.min,
        election_max_ms: clock.max,
        snapshot_ms: raft.snapshot_timeout.as_millis(),
    }
}

/// Builds the member's Raft on `log` and `engine`, without starting its tasks. [`run`] starts them.
///
/// # Errors
/// openraft rejects the options, or can't read its initial state from storage.
pub(crate) async fn build(
    member: &Arc<Member>,
    cluster: &ClusterSection,
    section: &RaftSection,
    log: LogStore,
    engine: Arc<Engine>,
) -> Result<Raft, BootError> {
    let id = member.identity().member_id.0;
    let options =
        raft_options(&cluster.id, &times(section, id)).map_err(|error| BootError::Raft(error.to_string()))?;
    set_up_raft(member.clone(), options, log, engine)
        .await
        .map_err(|error| BootError::Raft(error.to_string()))
}

/// Starts Raft's tasks and the jobs that accompany them, and then gives the member's services access to Raft and the
/// data. From then on the member answers the Raft calls of its peers and the requests of clients.
pub(crate) fn run(
    member: &Arc<Member>,
    section: &RaftSection,
    raft: &Raft,
    engine: Arc<Engine>,
    log: LogStore,
    keyring: Keyring,
) {
    raft.run();
    elect_early(member, raft);
    member.serve(
        Serving::new(member.clone(), raft.clone(), engine, log, keyring)
            .with_read_lease(section.read_lease())
            .with_priority(section.priority),
    );
    watch_for_removal(member);
}

/// Initializes a new replica set whose voters are the configured members. Does nothing if this member already belongs
/// to a replica set.
///
/// # Errors
/// The log has failed, or Raft has stopped.
pub(crate) async fn start_set(
    member: &Member,
    raft: &Raft,
    cluster: &ClusterSection,
) -> Result<(), BootError> {
    let members = cluster.addresses();
    let founding = new_founding(member.now_ms());
    // A leader can have called since Raft was started.
    if member.founding().is_some() || member.join_founding(founding)? != founding {
        return Ok(());
    }
    coffer_replica::start_set(raft, members).await.map_err(|error| BootError::Raft(error.to_string()))
}

#[cfg(test)]
mod tests {
    use coffer_replica::Span;

    use super::*;

    #[test]
    fn the_defaults_are_valid_and_safe() {
        let options = raft_options("", &times(&RaftSection::default(), 1)).unwrap();
        assert_eq!(options.enable_leader_restore, Some(false));
        assert_eq!(options.enable_pre_vote, Some(true));
        assert_eq!(options.snapshot_policy, openraft::SnapshotPolicy::Never);
        assert_eq!(options.heartbeat_interval, 100);
    }

    #[test]
    fn by_default_no_member_stands_during_a_pause_of_one_second() {
        for id in 1..=8 {
            let options = raft_options("", &times(&RaftSection::default(), id)).unwrap();
            // The pause can begin just before a heartbeat is due, and the first heartbeat after the pause needs time too.
            let longest_silence = 1000 + 2 * options.heartbeat_interval;
            assert!(options.election_timeout_max + options.election_timeout_min >= longest_silence);
            assert_eq!(options.quorum_loss_probe_interval, None);
        }
    }

    #[test]
    fn every_timeout_that_is_allowed_is_one_for_openraft() {
        for (heartbeat, timeout) in [(10, 40), (100, 400), (200, 800), (200, 60_000), (15_000, 60_000)] {
            let section = RaftSection {
                heartbeat_interval: Span::millis(heartbeat),
                election_timeout: Span::millis(timeout),
                lease_reads: true,
                ..RaftSection::default()
            };
            for id in 0..16 {
                let promise = raft_options("", &times(&section, id)).unwrap().election_timeout_max;
                assert!(2 * section.read_lease().as_millis() <= promise.into());
            }
        }
    }
}
