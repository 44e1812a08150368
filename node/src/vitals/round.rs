//! Asks all peers for their vitals.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use coffer_front::own_vitals;
use coffer_keys::Keys;
use coffer_proto::internal::v1::Vitals;
use coffer_replica::{PeerCall, PeerCallError, Serving};
use futures::future::join_all;
use tonic::Code;

/// How long a peer may take to answer. Half of this time is also the largest error in the reading of a peer's clock.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The answers of one round.
#[derive(Default)]
pub(super) struct Round {
    /// The voters of the replica set. Empty until this member belongs to one.
    pub(super) voters: BTreeSet<u64>,
    /// The vitals of this member and of the peers that have answered, by id. All times in them hold for the end of the round.
    pub(super) vitals: BTreeMap<u64, Vitals>,
    /// The peers that have answered that their release has no vitals.
    pub(super) older_peers: BTreeSet<u64>,
}

/// Keeps a client for each peer between rounds.
#[derive(Default)]
pub(super) struct Poller {
    /// By the peer's id and address.
    calls: BTreeMap<(u64, String), PeerCall>,
}

impl Poller {
    /// Asks all peers at once, and waits until each has answered or timed out.
    pub(super) async fn poll(&mut self, keys: &Keys, serving: &Serving) -> Round {
        let member = &keys.member;
        let (voters, peers): (BTreeSet<u64>, Vec<(u64, String)>) = serving.with_view(|view| {
            let peers = view.membership().nodes().filter(|(id, _)| **id != view.id());
            (
                view.membership().voter_ids().collect(),
                peers.map(|(id, node)| (*id, node.addr.clone())).collect(),
            )
        });
        let reuse_or_create = |peer: (u64, String)| {
            let call = self.calls.remove(&peer).or_else(|| PeerCall::new(member, peer.0, TIMEOUT).ok())?;
            Some((peer, call))
        };
        self.calls = peers.into_iter().filter_map(reuse_or_create).collect();
        let answers = join_all(self.calls.iter_mut().map(|((id, _), call)| async move {
            let asked = Instant::now();
            let answer = call.report_vitals().await;
            // The peer has read its clocks about half-way through the call.
            (*id, answer, asked + asked.elapsed() / 2)
        }))
        .await;

        let mut round = Round { voters, ..Round::default() };
        for (id, answer, read_at) in answers {
            match answer {
                Ok(vitals) => drop(round.vitals.insert(id, aged(vitals, read_at.elapsed()))),
                Err(PeerCallError::Refused(status)) if status.code() == Code::Unimplemented => {
                    round.older_peers.insert(id);
                }
                // Each call gets a new client after a failure, because the peer may have a new key or a new address.
                Err(_) => self.calls.retain(|(peer, _), _| *peer != id),
            }
        }
        round.vitals.insert(member.identity().member_id.0, own_vitals(keys, serving));
        round
    }
}

/// Advances the times in `vitals` by `age`.
fn aged(vitals: Vitals, age: Duration) -> Vitals {
    let age_ms = age.as_millis() as u64;
    Vitals {
        machine_ms: vitals.machine_ms.saturating_add_unsigned(age_ms),
        time_ms: vitals.time_ms.map(|time_ms| time_ms.saturating_add_unsigned(age_ms)),
        majority_silence_ms: vitals.majority_silence_ms.map(|silence_ms| silence_ms.saturating_add(age_ms)),
        ..vitals
    }
}
