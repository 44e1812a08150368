//! Which peers may send and get data: those that prove, on each connection, a key that only the customer key unseals.
//!
//! A member's certificate is readable on its disk, so it shows only who is calling. `coffer_access` has the exchange by
//! which members verify each other's keys; here is its result.
//!
//! Invariants:
//! - Admitting a connection never needs KMS.
//! - A key becomes known only by a challenge under the customer key, or by the signature of a known key.
//! - A member that has applied a removal knows of it without a leader, and after a restart.
//! - Keys are required from the moment that all members had one, and then for as long as this member is encrypted.
//!   Before that, a member of an earlier version may be in the replica set.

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

/// What a peer must show before it is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Showing {
    /// Its certificate: the call contains no data, and a sealed member answers it.
    Certificate,
    /// Any key: it is unsealed, and of a version that has keys.
    AnyKey,
    /// All that it needs to get data.
    VerifiedKey,
}

/// Which peers may send and get data: those that prove, on each connection, a key that only the customer key unseals.
pub struct PeerTrust {
    identity: MemberIdentity,
    /// The certificates, and whether peers are called with them.
    tls: OnceLock<(Arc<MemberTls>, bool)>,
    known: watch::Sender<KnownKeys>,
}

/// A statement whose sender holds the key that it calls its own.
pub struct Claim {
    /// That key.
    pub key: PeerKeyRecord,
    statement: PeerKeys,
    signers: Vec<PublicKey>,
}

impl Claim {
    /// Whether the sender requires keys.
    pub fn requires_keys(&self) -> bool {
        self.statement.required
    }
}

impl PeerTrust {
    pub(crate) fn new(identity: MemberIdentity) -> Arc<Self> {
        Arc::new(Self { identity, tls: OnceLock::new(), known: watch::Sender::default() })
    }

    /// Sets the certificates, and whether peers are called with them.
    pub fn set_tls(&self, tls: Arc<MemberTls>, calls_with_tls: bool) {
        // Set once, at the start, before the first peer is called.
        let _ = self.tls.set((tls, calls_with_tls));
    }

    /// Whether peers are called with TLS.
    pub fn calls_with_tls(&self) -> bool {
        self.tls.get().is_some_and(|(_, calls)| *calls)
    }

    /// Loads the known keys and shows this member's own. Call it after the start is counted, and before Raft runs.
    /// Blocks.
    ///
    /// # Errors
    /// The system has no memory for a key.
    pub fn start(&self, keyring: &Keyring, log: &LogStore) -> Result<(), KeystoreError> {
        self.known.send_replace(KnownKeys::new(self.show(keyring)?, log.peer_keys()));
        Ok(())
    }

    /// Shows the key of a new master key, if there is one. Blocks.
    ///
    /// # Errors
    /// The system has no memory for a key.
    pub fn follow_master_key(&self, keyring: &Keyring) -> Result<(), KeystoreError> {
        let version = keyring.wrap_info().map_or(0, |wrap| wrap.version.0);
        if self.own().is_some_and(|own| own.master_version != version) {
            let own = self.show(keyring)?;
            self.change(|known| known.own = Some(own));
        }
        Ok(())
    }

    /// Follows what this member knows.
    pub fn watch(&self) -> watch::Receiver<KnownKeys> {
        self.known.subscribe()
    }

    /// This member's key; `None` until [`Self::start`].
    pub fn own(&self) -> Option<PeerKeyRecord> {
        self.known.borrow().own.clone()
    }

    /// Whether the other end of a connection may send and get data.
    ///
    /// # Errors
    /// What it lacks, as a predicate.
    pub fn admits(&self, peer: &Presented) -> Result<(), &'static str> {
        self.known.borrow().admits(peer.member.ok_or("is not a member")?, peer.keys.as_deref())
    }

    /// Remembers the members that `log` has applied.
    pub fn note_members(&self, log: &LogStore) {
        if let Some((index, members)) = applied_members(log) {
            let seen = members.into_iter().map(|member_id| SeenMember { member_id, index });
            self.change(|known| known.note_seen(seen));
        }
    }

    /// Whether `log` has applied the removal of `member`.
    pub fn was_removed(&self, member: u64, log: &LogStore) -> bool {
        applied_members(log).is_some_and(|(index, members)| {
            !members.contains(&member) && self.known.borrow().was_member_before(member, index)
        })
    }

    /// This member's signed statement; `None` without TLS, or until [`Self::start`].
    pub fn introduction(&self) -> Option<Introduction> {
        let (tls, _) = self.tls.get()?;
        let own = self.own()?;
        let statement = self.known.borrow().statement().encode_to_vec();
        let proof = tls.prove(&self.signed(own.member_id, &statement));
        Some(Introduction { statement: statement.into(), proof: proof.into(), ..Introduction::default() })
    }

    /// What `from` says in `introduction`; `None` if it is malformed, or not signed by the key that it introduces.
    pub fn read(&self, from: u64, introduction: &Introduction) -> Option<Claim> {
        let statement = PeerKeys::decode(&introduction.statement[..]).ok()?;
        let signers = signers(&self.signed(from, &introduction.statement), &introduction.proof);
        let key = statement.keys.iter().find(|key| key.member_id == from)?.clone();
        signers.iter().any(|signer| key.public_key == signer[..]).then_some(Claim { key, statement, signers })
    }

    /// Takes in a claim, as far as a known key has signed it. `members` are the other members. Returns whether its key
    /// is accepted now.
    pub fn learn(&self, claim: &Claim, members: &BTreeSet<u64>) -> bool {
        self.change(|known| known.learn(claim.key.member_id, &claim.statement, &claim.signers, members));
        self.known.borrow().accepts(&claim.key)
    }

    /// Accepts the key of a claim whose sender has answered a challenge.
    pub fn verified(&self, claim: &Claim, members: &BTreeSet<u64>) {
        self.change(|known| known.pin(&claim.key, members));
    }

    /// Refuses a certificate alone from now on, if this member is encrypted.
    pub fn require(&self) {
        self.change(KnownKeys::require);
    }

    /// How to connect to `peer`; `None` without TLS.
    pub(crate) fn dial(self: &Arc<Self>, peer: u64, showing: Showing) -> Option<ToPeer> {
        let dial = self.tls.get().filter(|(_, calls)| *calls)?.0.to_peer(peer);
        let trust = self.clone();
        Some(dial.requiring(move |peer| match showing {
            Showing::Certificate => Ok(()),
            Showing::AnyKey if peer.keys.as_ref().is_some_and(|keys| !keys.is_empty()) => Ok(()),
            Showing::AnyKey => Err("is sealed, or runs an earlier version"),
            Showing::VerifiedKey => trust.admits(peer),
        }))
    }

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

    /// Its start differs from that of anything else that these keys sign.
    fn signed(&self, from: u64, statement: &[u8]) -> Vec<u8> {
        let cluster = self.identity.cluster_id.as_str().as_bytes();
        [b"coffer statement v1", cluster, &from.to_be_bytes(), statement].concat()
    }

    fn change(&self, change: impl FnOnce(&mut KnownKeys)) {
        self.known.send_if_modified(|known| {
            let before = known.clone();
            change(known);
            *known != before
        });
    }
}

/// The last applied membership: its log index, and its members.
fn applied_members(log: &LogStore) -> Option<(u64, Vec<u64>)> {
    let stored = log.known_membership()?;
    Some((stored.log_id().as_ref()?.index(), stored.membership().nodes().map(|(id, _)| *id).collect()))
}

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
