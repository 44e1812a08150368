//! Members verify each other's keys; [`coffer_replica::PeerTrust`] keeps and applies the result.
//!
//! A key is verified once, by a challenge under the customer key (`challenges`, `exchange`). After that, its successors
//! and the keys of new members travel in signed statements, which need no KMS. Each member sends its statement to each
//! peer after its start and after each change, until that has succeeded.

mod challenges;
mod exchange;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coffer_replica::{KnownKeys, Member, MemberState};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep};

pub(crate) use challenges::Challenges;
use challenges::{Cause, Failure};

use crate::Access;

/// How often the members are looked up.
const INTERVAL: Duration = Duration::from_millis(250);

/// Pauses between attempts at one peer. A peer that starts introduces itself, so the longest delays only the end of an
/// outage of KMS.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

/// A peer that is unverified for longer is a warning.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Keeps this member and its peers acquainted, until it drains.
pub async fn verify_peers(access: Arc<Access>) {
    let member = access.member.clone();
    member.draining().run_until_cancelled(follow(access)).await;
}

async fn follow(access: Arc<Access>) {
    let member = &access.member;
    let trust = access.member.trust();
    // The sender lives as long as the member.
    drop(member.watch().wait_for(|condition| condition.state == MemberState::Serving).await);
    let mut known = trust.watch();
    let mut wraps = access.keys.access.changes();
    let mut tasks = JoinSet::new();
    let mut attended = BTreeMap::<(u64, String), AbortHandle>::new();
    let has_tls = access.settings.tls.is_some();
    wraps.mark_changed();
    loop {
        if wraps.has_changed().unwrap_or_default() {
            wraps.mark_unchanged();
            follow_master_key(member).await;
        }
        let peers = member.peers();
        if has_tls && is_member(member) && peers.keys().all(|peer| known.borrow().knows(*peer)) {
            trust.require();
        }
        if let Some(log) = member.log().filter(|_| has_tls) {
            trust.note_members(log);
        }
        let now = known.borrow_and_update().clone();
        store(member, &now).await;
        if !has_tls {
            return;
        }
        attended
            .extract_if(.., |(id, address), _| peers.get(id) != Some(address))
            .for_each(|(_, task)| task.abort());
        while tasks.try_join_next().is_some() {}
        for peer in peers.into_iter().filter(|_| trust.calls_with_tls()) {
            attended
                .entry(peer.clone())
                .or_insert_with(|| tasks.spawn(attend(access.clone(), peer, known.clone())));
        }
        tokio::select! {
            _ = known.changed() => {}
            _ = wraps.changed() => wraps.mark_changed(),
            () = sleep(INTERVAL) => {}
        }
    }
}

/// Whether its list of peers is the replica set's. That of a new member may lack one that runs an earlier version.
fn is_member(member: &Member) -> bool {
    let stored = member.log().and_then(|log| log.known_membership());
    stored.is_some_and(|stored| stored.membership().get_node(&member.identity().member_id.0).is_some())
}

async fn follow_master_key(member: &Member) {
    let Ok(keyring) = member.serving().map(|serving| serving.keyring.clone()) else { return };
    let trust = member.trust().clone();
    if let Ok(Err(error)) = spawn_blocking(move || trust.follow_master_key(&keyring)).await {
        tracing::error!(%error, "can't derive the key for peers: the earlier one stays in use");
    }
}

async fn store(member: &Member, known: &KnownKeys) {
    let keys = known.stored();
    if let Some(log) = member.log().filter(|log| log.peer_keys() != keys).cloned() {
        if keys.required && !log.peer_keys().required {
            tracing::info!("from now on, peers must show that they can use the customer key");
        }
        // A log that fails ends the member.
        drop(spawn_blocking(move || log.write_peer_keys(keys)).await);
    }
}

/// Sends one peer the keys that this member knows, whenever they change.
async fn attend(access: Arc<Access>, (peer, address): (u64, String), mut known: watch::Receiver<KnownKeys>) {
    let mut warning = Warning { member: access.member.clone(), text: None };
    loop {
        let since = Instant::now();
        let mut pause = FIRST_PAUSE;
        known.mark_unchanged();
        while let Err(failure) = access.meet(peer, &address).await {
            tracing::debug!(peer, reason = failure.reason, "can't exchange keys with a peer");
            let text = describe(peer, &known.borrow_and_update(), &failure);
            warning.set(text.filter(|_| since.elapsed() > TIMEOUT));
            // The peer may have introduced itself meanwhile.
            drop(tokio::time::timeout(pause, known.changed()).await);
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
        warning.set(None);
        if known.changed().await.is_err() {
            return;
        }
    }
}

/// What an operator should know of a failure. That a verified member is down is reported elsewhere.
fn describe(peer: u64, known: &KnownKeys, failure: &Failure) -> Option<String> {
    let Failure { reason, cause } = failure;
    if *cause == Cause::Silence && (known.knows(peer) || !known.verifies()) {
        return None;
    }
    let consequence = match known.verifies() && !known.is_required() {
        true => "until it is verified or removed, a member's certificate alone gives access to the data",
        false => "it exchanges no data with this member",
    };
    Some(format!("member {peer} is not verified, so {consequence} ({reason}); see docs/tls.md"))
}

/// A warning in the member's status, for as long as this lives.
struct Warning {
    member: Arc<Member>,
    text: Option<String>,
}

impl Warning {
    fn set(&mut self, text: Option<String>) {
        match (&self.text, &text) {
            (Some(earlier), _) => self.member.withdraw_warning(earlier),
            (None, Some(text)) => tracing::warn!("{text}"),
            (None, None) => {}
        }
        text.iter().for_each(|text| self.member.warn(text));
        self.text = text;
    }
}

impl Drop for Warning {
    fn drop(&mut self) {
        self.set(None);
    }
}
