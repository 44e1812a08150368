//! Asks all peers for their vitals.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use coffer_front::own_vitals;
use coffer_keys::Keys;
use coffer_proto::internal::v1::Vitals;
use coffer_proto::internal::v1::recall_response::Answer;
use coffer_replica::transport::ask_peer_record;
use coffer_replica::{Member, PeerCall, Serving};
use coffer_storage::{Feature, Features};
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
    /// The unsealed peers that have answered, but whose release has no vitals.
    pub(super) older_peers: BTreeSet<u64>,
}

/// Keeps a client for each peer between rounds.
#[derive(Default)]
pub(super) struct Poller {
    /// By the peer's id and address. Only peers whose release has vitals have a client.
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
            async move { (ask(member, serving, &peer, call).await, peer) }
        });
        let replies = join_all(asked).await;

        self.calls.clear();
        let mut round = Round { voters, ..Round::default() };
        for (reply, peer) in replies {
            match reply {
                Some(Reply::Vitals { vitals, read_at, call }) => {
                    round.vitals.insert(peer.0, aged(vitals, read_at.elapsed()));
                    self.calls.insert(peer, call);
                }
                Some(Reply::OlderRelease) => drop(round.older_peers.insert(peer.0)),
                // A peer gets a new client after a failure, because the peer may have a new key or another release.
                None => {}
            }
        }
        round.vitals.insert(member.identity().member_id.0, own_vitals(keys, serving));
        round
    }
}

/// A peer's answer in one round.
enum Reply {
    /// The peer's vitals, as they were at `read_at`, and the client that has fetched them.
    Vitals { vitals: Vitals, read_at: Instant, call: Box<PeerCall> },
    /// The peer runs, but its release has no vitals.
    OlderRelease,
}

/// Asks one peer, with the client `call` from the last round if there is one. Returns `None` if the peer doesn't answer.
///
/// With logins on, an older release refuses an unknown call as it refuses an intruder, and notes that in its audit log. So a peer that may run
/// an older release is first asked for its version.
async fn ask(
    member: &Member,
    serving: &Serving,
    (id, address): &(u64, String),
    call: Option<Box<PeerCall>>,
) -> Option<Reply> {
    let has_vitals = |version| Features::of(version).has(Feature::Vitals);
    if call.is_none() && !has_vitals(serving.log.peer_memory().feature(*id)) {
        let answer = ask_peer_record(member, *id, member.dialled(*id, address), TIMEOUT).await.ok()?;
        if !has_vitals(answer.program_feature) {
            let is_running =
                answer.other_founding.is_none() && !matches!(answer.record, Answer::StillSealed(_));
            return is_running.then_some(Reply::OlderRelease);
        }
    }
    let mut call = call.or_else(|| PeerCall::new(member, *id, TIMEOUT).ok().map(Box::new))?;
    let asked = Instant::now();
    let vitals = call.report_vitals(Vec::new()).await.ok()?;
    // The peer has read its clocks about half-way through the call.
    Some(Reply::Vitals { vitals, read_at: asked + asked.elapsed() / 2, call })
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
