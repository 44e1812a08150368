//! Step 12 of the boot: asks the peers what they remember of this member, before Raft starts. This module does the I/O
//! of the rollback check, and `rollback_check` judges the answers.
//!
//! A peer answers as soon as its log is open, and needs neither a leader nor a majority for that. So the members of a
//! replica set that all start at once don't wait for each other forever.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coffer_proto::internal::v1::recall_response::Answer;
use coffer_proto::internal::v1::{PeerStamp, Standing};
use coffer_replica::transport::PeerAnswer;
use coffer_replica::{Member, MemberState};
use coffer_storage::raft::wire;
use coffer_storage::{FEATURE, LogStore};
use futures::future::join_all;
use tokio::time::{Instant, sleep_until};

use super::BootError;
use super::rollback_check::{RollbackCheck, RollbackVerdict, StartSet};
use crate::config::ClusterSection;

/// The minimum interval between rounds of questions, which avoids a busy loop if peers refuse connections.
const MIN_ROUND: Duration = Duration::from_millis(200);

/// Runs the rollback check of a starting member against its peers.
pub(crate) struct Peers {
    member: Arc<Member>,
    /// The addresses of the peers to ask, by id.
    addresses: BTreeMap<u64, String>,
    /// The timeout of each call (`raft.recall_timeout`).
    limit: Duration,
    log: LogStore,
    rule: RollbackCheck,
    /// Whether the peers that have answered count this member as a member, by their ids.
    standings: BTreeMap<u64, Standing>,
    /// The earliest start of the next round of questions. `None` before the first round.
    next_round: Option<Instant>,
    /// Whether this member is empty and not among the configured members, and so waits to be added.
    is_joining: bool,
    /// Whether a member of a recovered replica set has answered that it has never seen this joining member. The configured members may be the
    /// lost ones, so no majority of them can be awaited.
    is_new_to_recovered_set: bool,
    /// What to do about each peer whose last answer has shown an unsupported release, by the peer's id.
    incompatible: BTreeMap<u64, String>,
}

impl Peers {
    /// Prepares the rollback check. The peers to ask are the other voters in the membership that `log` has stored, or
    /// the configured members if it has none. `incarnation` is the value before this start increments it, and `limit`
    /// is the timeout of each call.
    pub(crate) fn new(
        member: Arc<Member>,
        log: &LogStore,
        cluster: &ClusterSection,
        incarnation: u64,
        limit: Duration,
    ) -> Self {
        let own_id = member.identity().member_id.0;
        let mut addresses = voters(log);
        if addresses.is_empty() {
            addresses = cluster.addresses();
        }
        addresses.remove(&own_id);
        let own = PeerStamp {
            incarnation,
            vote: log.vote().as_ref().map(wire::vote_to_pb),
            flushed: log.last_log_id().as_ref().map(wire::log_id_to_pb),
            feature: FEATURE,
        };
        let rule = RollbackCheck::new(own, addresses.keys().copied().collect());
        Self {
            is_joining: member.founding().is_none() && cluster.own_address().is_none(),
            member,
            addresses,
            limit,
            log: log.clone(),
            rule,
            standings: BTreeMap::new(),
            next_round: None,
            is_new_to_recovered_set: false,
            incompatible: BTreeMap::new(),
        }
    }

    /// Asks the peers until those that have answered are a majority together with this member, and until no peer answers with an
    /// unsupported release. There is no time limit.
    ///
    /// # Errors
    /// [`BootError::RolledBack`] if a peer remembers a later state of this member than the data directory has.
    /// [`BootError::Expelled`] if this member was removed from the replica set.
    pub(crate) async fn ask_majority(&mut self) -> Result<(), BootError> {
        while let RollbackVerdict::Ask(silent) = self.rule.verdict()
            && !self.is_new_to_recovered_set
        {
            self.round(
                &silent,
                "the rollback check needs answers from a majority of the members, including this one. Start them. If they have moved, \
                 put their new addresses into cluster.members, and restart this member. If this member was removed, stop it",
            )
            .await?;
            self.member.check_standings(&self.standings)?;
        }
        // As the leader, this member would put the previous release in force, and so end the way back that such a peer holds.
        while !self.incompatible.is_empty() {
            let peers = Vec::from_iter(self.incompatible.keys().copied());
            self.round(&peers, "all members must run a supported release").await?;
        }
        Ok(())
    }

    /// Finds out whether this member must initialize a new replica set. Returns true when every peer has answered that
    /// none exists, and false as soon as one answer shows that it does. There is no time limit.
    ///
    /// # Errors
    /// [`BootError::RolledBack`] if a peer remembers a later state of this member than the data directory has.
    pub(crate) async fn ask_to_start_set(&mut self) -> Result<bool, BootError> {
        loop {
            match self.rule.may_start_set() {
                StartSet::Now => return Ok(true),
                StartSet::Exists { peer } => {
                    tracing::info!(peer, "the replica set already exists: waiting to be added to it");
                    return Ok(false);
                }
                StartSet::Ask(silent) => {
                    self.round(
                        &silent,
                        "a new replica set is initialized when all its members have responded",
                    )
                    .await?;
                }
            }
        }
    }

    /// Asks all peers in `silent` concurrently, once, and records their answers. The member's status shows whom it
    /// waits for, and `why`. A failed call is only logged; an answer that reveals a rollback is an error.
    async fn round(&mut self, silent: &[u64], why: &str) -> Result<(), BootError> {
        if let Some(next) = self.next_round {
            sleep_until(next).await;
        }
        self.next_round = Some(Instant::now() + MIN_ROUND);
        if let Some(advice) = self.incompatible.values().next() {
            let is_new_reason = self.member.enter(MemberState::Recovering, advice);
            if is_new_reason {
                tracing::error!("{advice}");
            }
        } else {
            let names: Vec<_> = silent.iter().map(|peer| self.name(*peer)).collect();
            self.member.enter(MemberState::Recovering, format!("waiting for {}: {why}", names.join(", ")));
        }
        let member = &self.member;
        let limit = self.limit;
        let asked = silent.iter().map(|peer| {
            let address = self.addresses.get(peer).map_or("", String::as_str);
            async move { (*peer, member.find_peer(*peer, address, limit).await) }
        });
        for (peer, answer) in join_all(asked).await {
            self.incompatible.remove(&peer);
            match answer {
                Ok(answer) if let Some(advice) = answer.incompatibility(peer) => {
                    self.incompatible.insert(peer, advice);
                }
                // A peer of another founding knows nothing of this member. One of the two stops.
                Ok(PeerAnswer { other_founding: Some(theirs), .. }) => {
                    self.member.meet_founding(peer, theirs)
                }
                Ok(PeerAnswer { record, feature, was_recovered, standing, .. }) => {
                    // Record the peer's feature version, so that the first leader of a new replica set knows which
                    // features all members support before it proposes its first command.
                    self.log.peer_memory().note_feature(peer, feature);
                    self.rule.heard(peer, &record)?;
                    self.standings.extend(standing.map(|standing| (peer, standing)));
                    self.is_new_to_recovered_set |=
                        self.is_joining && was_recovered && matches!(record, Answer::NeverSeen(_));
                }
                Err(error) => tracing::debug!(peer, %error, "a peer did not answer the rollback check"),
            }
        }
        Ok(())
    }

    /// Describes `peer` for the member's status, with the addresses at which this member looks for the peer.
    fn name(&self, peer: u64) -> String {
        match self.addresses.get(&peer) {
            Some(address) => {
                format!("member {peer} at {}", self.member.addresses_to_try(peer, address).join(" or "))
            }
            None => format!("member {peer}"),
        }
    }
}

/// The addresses of the voters, by id, in the last membership that `log` has stored. Empty if it has none.
fn voters(log: &LogStore) -> BTreeMap<u64, String> {
    let Some(stored) = log.known_membership() else { return BTreeMap::new() };
    let membership = stored.membership();
    membership
        .voter_ids()
        .filter_map(|id| membership.get_node(&id).map(|node| (id, node.addr.clone())))
        .collect()
}
