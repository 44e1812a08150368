//! Decides which peers may send and receive data: those that prove, on each connection, that they hold their *peer
//! key*. A member derives that key from its master key, so only an unsealed member has it.
//!
//! A member's certificate and its private key are readable on a stolen disk, so they show only who is calling.
//! `coffer_access` runs the exchange by which members verify each other's peer keys. This module keeps the result, and
//! checks connections against it.
//!
//! Invariants:
//! - Admitting a connection never needs KMS.
//! - A peer key becomes known only if its owner answers a challenge under the customer key, or if a known key signs it.
//! - A member that has applied the removal of a peer recognizes that peer as removed without a leader, and after a
//!   restart.
//! - Peer keys are required from the moment that all members had a verified key, and then for as long as this member is
//!   encrypted. Until then a peer needs no verified key, because the replica set may have a member of a release without
//!   peer keys. A peer whose release has peer keys must always prove some key.
//!
//! Terms:
//! - The *customer key* stays in a key service (KMS), and wraps each member's master key. A member is *sealed* until
//!   KMS has unwrapped its master key.
//! - A *challenge* is a secret encrypted with the customer key. A peer that answers it shows that it may use that key.
//! - A member's *incarnation* counts its starts.
//! - A member with encryption off has no master key. It makes a random peer key at each start, and verifies nobody.

mod known_keys;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use coffer_keyring::{Keyring, KeystoreError, PeerKey};
use coffer_proto::internal::v1::{Introduction, PeerKeyRecord, PeerKeys, SeenMember};
use coffer_storage::LogStore;
use coffer_tls::{MemberTls, Presented, PublicKey, Signer, ToPeer, signers};
use prost::Message;
use tokio::sync::watch;

pub use known_keys::KnownKeys;

use crate::member::MemberIdentity;

/// What a peer must prove in the TLS handshake before this member sends it a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Showing {
    /// Only the peer's certificate. For calls that carry no data, and that a sealed member answers too.
    Certificate,
    /// Any peer key, verified or not, which shows that the peer is unsealed and that its release has peer keys. For the
    /// exchange that verifies keys.
    AnyKey,
    /// Whatever [`PeerTrust::admits`] requires: the peer's verified key, once keys are required. For calls that carry
    /// data.
    VerifiedKey,
}

/// Holds this member's peer key and the verified keys of its peers, and decides from them which connections may carry
/// data.
pub struct PeerTrust {
    identity: MemberIdentity,
    /// The TLS configuration, and whether outgoing calls to peers use TLS. Unset if the member has no TLS.
    tls: OnceLock<(Arc<MemberTls>, bool)>,
    /// The known keys. Subscribers are notified of changes, so that they can store the keys and send them to peers.
    known: watch::Sender<KnownKeys>,
}

/// A peer's statement of its own key and of the keys that it has verified. The signature shows that the peer holds the
/// key that it presents as its own, but that key is not necessarily trusted yet.
pub struct Claim {
    /// The key that the sender presents as its own.
    pub key: PeerKeyRecord,
    statement: PeerKeys,
    /// All keys with a valid signature of the statement. Besides `key`, these can be the sender's earlier keys.
    signers: Vec<PublicKey>,
}

impl Claim {
    /// Whether the sender says that it refuses data to peers without a verified key. A new member, whose log is still
    /// empty, then calls [`PeerTrust::require`] even before it trusts the claim, because it has no data to lose by a
    /// lie.
    pub fn requires_keys(&self) -> bool {
        self.statement.required
    }
}

impl PeerTrust {
    /// Creates the state of a sealed member, which knows no keys until [`Self::start`].
    pub(crate) fn new(identity: MemberIdentity) -> Arc<Self> {
        Arc::new(Self { identity, tls: OnceLock::new(), known: watch::Sender::default() })
    }

    /// Sets the TLS configuration, and whether outgoing calls to peers use TLS. Only the first call has an effect. It
    /// must precede [`Self::start`], which gives the peer key to the TLS layer.
    pub fn set_tls(&self, tls: Arc<MemberTls>, calls_with_tls: bool) {
        // Set once, at the start, before the first peer is called.
        let _ = self.tls.set((tls, calls_with_tls));
    }

    /// Whether this member calls its peers with TLS. False without a TLS configuration, and in a TLS mode below
    /// `prefer`, where the member may accept TLS but still calls in plaintext.
    pub fn calls_with_tls(&self) -> bool {
        self.tls.get().is_some_and(|(_, calls)| *calls)
    }

    /// Loads the known keys from the log, and derives this member's own peer key, which it proves on new connections
    /// from now on. Call this after the incarnation was incremented, because peers order a member's keys by
    /// incarnation, and before Raft runs. Blocks.
    ///
    /// # Errors
    /// The system has no memory or randomness for a key.
    pub fn start(&self, keyring: &Keyring, log: &LogStore) -> Result<(), KeystoreError> {
        self.known.send_replace(KnownKeys::new(self.show(keyring)?, log.peer_keys()));
        Ok(())
    }

    /// Derives a new peer key if the master key's version has changed, and proves that key on new connections. Does
    /// nothing before [`Self::start`]. Blocks.
    ///
    /// The background task in `coffer_access` that verifies peers calls this whenever the wrap of the master key may
    /// have changed, as after a rotation.
    ///
    /// # Errors
    /// The system has no memory or randomness for a key.
    pub fn follow_master_key(&self, keyring: &Keyring) -> Result<(), KeystoreError> {
        let version = keyring.wrap_info().map_or(0, |wrap| wrap.version.0);
        if self.own().is_some_and(|own| own.master_version != version) {
            let own = self.show(keyring)?;
            self.change(|known| known.own = Some(own));
        }
        Ok(())
    }

    /// Subscribes to the known keys and their changes.
    pub fn watch(&self) -> watch::Receiver<KnownKeys> {
        self.known.subscribe()
    }

    /// Returns this member's public peer key, or `None` before [`Self::start`].
    pub fn own(&self) -> Option<PeerKeyRecord> {
        self.known.borrow().own.clone()
    }

    /// Checks that the other end of an incoming or outgoing connection may send and receive data. It needs a member's
    /// certificate, and the rest depends on `peer.keys`, the peer keys that it has proven on this connection:
    /// - An empty list: always refused. The peer is sealed, or has only a member's certificate.
    /// - A list with the peer's verified key: always admitted.
    /// - Only other keys: admitted until keys are required.
    ///
    /// This doesn't check whether the peer is still a member: see [`Self::was_removed`].
    ///
    /// # Errors
    /// Why the peer is refused, as a sentence without its subject, such as "is not a member".
    pub fn admits(&self, peer: &Presented) -> Result<(), &'static str> {
        self.known.borrow().admits(peer.member.ok_or("is not a member")?, &peer.keys)
    }

    /// Records the members of the last applied membership, so that [`Self::was_removed`] can recognize them after their
    /// removal. A member that is already recorded keeps its earlier log index. On a member with TLS, the task that
    /// verifies peers calls this several times a second.
    pub fn note_members(&self, log: &LogStore) {
        if let Some((index, members)) = applied_members(log) {
            let seen = members.into_iter().map(|member_id| SeenMember { member_id, index });
            self.change(|known| known.note_seen(seen));
        }
    }

    /// Whether `member` is known to be removed: it was in an earlier membership, and the last applied membership lacks
    /// it. False for a member that this member has never heard of, which may have joined recently.
    ///
    /// `coffer_access` uses this to refuse the calls of a removed peer, even while this member lags or has no leader.
    pub fn was_removed(&self, member: u64, log: &LogStore) -> bool {
        applied_members(log).is_some_and(|(index, members)| {
            if members.contains(&member) {
                return false;
            }
            let known = self.known.borrow();
            match known.own {
                Some(_) => known.was_member_before(member, index),
                // Before `start`, which waits for the rollback check, only the log knows the former members.
                None => {
                    log.peer_keys().seen.iter().any(|seen| seen.member_id == member && seen.index < index)
                }
            }
        })
    }

    /// Builds the message that introduces this member to a peer: its own key and the keys that it has verified, signed
    /// with its current key and its last few earlier keys. Returns `None` without TLS, or before [`Self::start`].
    ///
    /// A peer that knows an earlier key can thus trust the current one. Earlier keys are only in memory, so a restart
    /// forgets them. The caller fills in the other fields: whether it accepts the peer's key, a challenge, an answer or
    /// a failure.
    pub fn introduction(&self) -> Option<Introduction> {
        let (tls, _) = self.tls.get()?;
        let own = self.own()?;
        let statement = self.known.borrow().statement().encode_to_vec();
        let proof = tls.prove(&self.signed(own.member_id, &statement));
        Some(Introduction { statement: statement.into(), proof: proof.into(), ..Introduction::default() })
    }

    /// Decodes the `introduction` of member `from` and verifies its signatures. Returns `None` if the introduction is
    /// malformed, has no key of `from`, or is not signed by that key. This doesn't make the key trusted: see
    /// [`Self::learn`] and [`Self::verified`].
    pub fn read(&self, from: u64, introduction: &Introduction) -> Option<Claim> {
        let statement = PeerKeys::decode(&introduction.statement[..]).ok()?;
        let signers = signers(&self.signed(from, &introduction.statement), &introduction.proof);
        let key = statement.keys.iter().find(|key| key.member_id == from)?.clone();
        signers.iter().any(|signer| key.public_key == signer[..]).then_some(Claim { key, statement, signers })
    }

    /// Adopts the keys in `claim` if an already known key of the sender has signed the claim. `members` are the ids of
    /// the other current members: a sender that is not among them is believed only about its own key.
    ///
    /// Returns whether the sender's key is now accepted. If not, the sender must answer a challenge.
    pub fn learn(&self, claim: &Claim, members: &BTreeSet<u64>) -> bool {
        self.change(|known| known.learn(claim.key.member_id, &claim.statement, &claim.signers, members));
        self.known.borrow().accepts(&claim.key)
    }

    /// Makes the sender's own key in `claim` its only accepted key, replacing any other, even a newer one. The caller
    /// must have checked the sender's answer to a challenge under the customer key. Does nothing if this member is not
    /// encrypted.
    ///
    /// At most 64 keys are kept. `members` are the ids of the other current members, whose keys are never evicted to
    /// make room.
    pub fn verified(&self, claim: &Claim, members: &BTreeSet<u64>) {
        self.change(|known| known.pin(&claim.key, members));
    }

    /// From now on, refuses data to peers that don't prove a verified key. Has no effect if this member is not
    /// encrypted.
    ///
    /// Called once this member has a verified key of every peer, and on a new member when a peer says that it requires
    /// keys (see [`Claim::requires_keys`]).
    pub fn require(&self) {
        self.change(KnownKeys::require);
    }

    /// Returns the TLS connector for calls to `peer`, which fails the connection unless the peer proves what `showing`
    /// demands. Returns `None` if peers are called without TLS.
    pub(crate) fn dial(self: &Arc<Self>, peer: u64, showing: Showing) -> Option<ToPeer> {
        let dial = self.tls.get().filter(|(_, calls)| *calls)?.0.to_peer(peer);
        let trust = self.clone();
        Some(dial.requiring(move |peer| match showing {
            Showing::Certificate => Ok(()),
            Showing::AnyKey if !peer.keys.is_empty() => Ok(()),
            Showing::AnyKey => Err("is sealed"),
            Showing::VerifiedKey => trust.admits(peer),
        }))
    }

    /// Derives this member's peer key, has the TLS layer prove the key on new connections, and returns the key's public
    /// record. The record's `master_version` is 0 with encryption off.
    fn show(&self, keyring: &Keyring) -> Result<PeerKeyRecord, KeystoreError> {
        let (key, version) = keyring.peer_key()?;
        let public_key = Bytes::copy_from_slice(&key.public_key());
        if let Some((tls, _)) = self.tls.get() {
            tls.show_key(Arc::new(OwnKey(key)));
        }
        Ok(PeerKeyRecord {
            member_id: self.identity.member_id.0,
            public_key,
            incarnation: keyring.incarnation().0,
            master_version: version.map_or(0, |version| version.0),
        })
    }

    /// Returns the bytes that member `from` signs for an encoded `statement`. The prefix differs from that of
    /// everything else that peer keys sign, and the ids of the replica set and the sender are included, so a signature
    /// can't be reused in another context.
    fn signed(&self, from: u64, statement: &[u8]) -> Vec<u8> {
        let cluster = self.identity.cluster_id.as_str().as_bytes();
        [b"coffer statement v1", cluster, &from.to_be_bytes(), statement].concat()
    }

    /// Applies `change` to the known keys, and notifies subscribers only if something has changed.
    fn change(&self, change: impl FnOnce(&mut KnownKeys)) {
        self.known.send_if_modified(|known| {
            let before = known.clone();
            change(known);
            *known != before
        });
    }
}

/// Returns the log index and the member ids of the last applied membership, or `None` if there is none yet.
fn applied_members(log: &LogStore) -> Option<(u64, Vec<u64>)> {
    let stored = log.known_membership()?;
    Some((stored.log_id().as_ref()?.index(), stored.membership().nodes().map(|(id, _)| *id).collect()))
}

/// Lets the TLS layer sign with this member's peer key.
#[derive(Debug)]
struct OwnKey(PeerKey);

impl Signer for OwnKey {
    fn public_key(&self) -> PublicKey {
        self.0.public_key()
    }

    fn sign(&self, message: &[u8]) -> [u8; 64] {
        self.0.sign(message)
    }
}
