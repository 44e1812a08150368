//! Asks all peers for their vitals.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use coffer_front::own_vitals;
use coffer_keys::Keys;
use coffer_proto::internal::v1::Vitals;
use coffer_replica::{Member, PeerCall, Serving};
use futures::future::join_all;

/// How long a peer may take to answer. Half of this time is also the largest error in the reading of a peer's clock.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The answers of one round.
#[derive(Default)]
pub(super) struct Round {
    /// The voters of the replica set. Empty until this member belongs to one.
    pub(super) voters: BTreeSet<u64>,
    /// The vitals of this member and of the peers that have answered, by id. All times in them hold for the end of the round.
    pub(super) vitals: BTreeMap<u64, Vitals>,
}

/// Keeps a client for each peer between rounds.
#[derive(Default)]
pub(super) struct Poller {
    /// By the peer's id and address.
    calls: BTreeMap<(u64, String), Box<PeerCall>>,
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
        let asked = peers.into_iter().map(|peer| {
            let call = self.calls.remove(&peer);
            async move { (ask(member, peer.0, call).await, peer) }
        });
        let replies = join_all(asked).await;

        self.calls.clear();
        let mut round = Round { voters, ..Round::default() };
        for (reply, peer) in replies {
            // A peer gets a new client after a failure, because the peer may have a new key.
            if let Some(Reply { vitals, read_at, call }) = reply {
                round.vitals.insert(peer.0, aged(vitals, read_at.elapsed()));
                self.calls.insert(peer, call);
            }
        }
        round.vitals.insert(member.identity().member_id.0, own_vitals(keys, serving));
        round
    }
}

/// A peer's answer in one round.
struct Reply {
    /// The peer's vitals, as they were at `read_at`.
    vitals: Vitals,
    read_at: Instant,
    /// The client that has fetched the vitals.
    call: Box<PeerCall>,
}

/// Asks the peer `id`, with the client `call` from the last round if there is one. Returns `None` if the peer doesn't answer.
async fn ask(member: &Member, id: u64, call: Option<Box<PeerCall>>) -> Option<Reply> {
    let mut call = call.or_else(|| PeerCall::new(member, id, TIMEOUT).ok().map(Box::new))?;
    let asked = Instant::now();
    let vitals = call.report_vitals(Vec::new()).await.ok()?;
    // The peer has read its clocks about half-way through the call.
    Some(Reply { vitals, read_at: asked + asked.elapsed() / 2, call })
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
