//! The public peer keys that a member has verified, and the rules for admitting peers and learning new keys. Pure code,
//! without I/O.

use std::collections::{BTreeMap, BTreeSet};

use coffer_proto::internal::v1::{PeerKeyRecord, PeerKeys, SeenMember};
use coffer_tls::PublicKey;

/// The limit on stored peer keys. A replica set has at most 15 members, so the remaining keys belong to removed
/// members.
const MAX_KEYS: usize = 64;

/// The limit on remembered current and former members. Beyond it, the members with the lowest log index are evicted.
const MAX_SEEN: usize = 256;

/// What one member knows about peer keys: its own key, the verified keys of its peers, whether keys are required, and
/// who has ever been a member.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct KnownKeys {
    /// This member's own key, or `None` until the member is unsealed.
    pub(super) own: Option<PeerKeyRecord>,
    /// The one accepted key of each peer, by member id.
    peers: BTreeMap<u64, PeerKeyRecord>,
    /// Whether a peer must prove its accepted key to exchange data.
    is_required: bool,
    /// For each current or former member's id, the log index of a committed membership that includes the member.
    seen: BTreeMap<u64, u64>,
}

impl KnownKeys {
    /// Builds the state of an unsealed member from its `own` key and what its log has `stored`. With encryption off,
    /// the stored keys and the requirement are ignored, because anybody with access to the disk could have written
    /// them.
    pub(super) fn new(own: PeerKeyRecord, stored: PeerKeys) -> Self {
        let mut known = Self { own: Some(own), ..Self::default() };
        known.note_seen(stored.seen);
        if known.verifies() {
            known.peers = stored.keys.into_iter().map(|key| (key.member_id, key)).collect();
            known.is_required = stored.required;
        }
        known
    }

    /// Whether this member verifies its peers' keys. That takes a customer key for the challenge, so the member must be
    /// encrypted and unsealed.
    pub fn verifies(&self) -> bool {
        self.own.as_ref().is_some_and(|own| own.master_version != 0)
    }

    /// Whether peers must prove a verified key to exchange data. If false, a member's certificate is enough.
    pub fn is_required(&self) -> bool {
        self.is_required
    }

    /// Whether this member has a verified key of `member`.
    pub fn knows(&self, member: u64) -> bool {
        self.peers.contains_key(&member)
    }

    /// Returns the record to store in the log, which has everything except this member's own key.
    pub fn stored(&self) -> PeerKeys {
        PeerKeys {
            keys: self.peers.values().cloned().collect(),
            required: self.is_required,
            seen: self.seen.iter().map(|(&member_id, &index)| SeenMember { member_id, index }).collect(),
        }
    }

    /// Whether `member` is known to have been in a membership before log index `index`. This distinguishes a removed
    /// member from a leader that joined while this member lagged: both are missing from the applied membership.
    pub(super) fn was_member_before(&self, member: u64, index: u64) -> bool {
        self.seen.get(&member).is_some_and(|seen| *seen < index)
    }

    /// Records current or former members, so that they are recognized after their removal. A member that is already
    /// recorded keeps its log index.
    pub(super) fn note_seen(&mut self, members: impl IntoIterator<Item = SeenMember>) {
        for SeenMember { member_id, index } in members.into_iter().take(MAX_SEEN) {
            self.seen.entry(member_id).or_insert(index);
        }
        while self.seen.len() > MAX_SEEN
            && let Some(oldest) = self.seen.iter().min_by_key(|(_, index)| **index).map(|(id, _)| *id)
        {
            self.seen.remove(&oldest);
        }
    }

    /// Returns the statement that this member signs and sends to its peers: the stored record plus its own key.
    pub(super) fn statement(&self) -> PeerKeys {
        let mut statement = self.stored();
        statement.keys.extend(self.own.clone());
        statement
    }

    /// Checks that `member` may send and receive data on a connection. `shown` has the keys that the member has proven
    /// on that connection.
    ///
    /// # Errors
    /// Why the member is refused, as a sentence without its subject.
    pub(super) fn admits(&self, member: u64, shown: &[PublicKey]) -> Result<(), &'static str> {
        match shown {
            // Also before keys are required.
            [] => Err("is sealed, or has only a member's certificate"),
            _ if !self.is_required || self.is_among(member, shown) => Ok(()),
            _ => Err("has not shown that it can use the customer key"),
        }
    }

    /// Whether `key` needs no further verification: it is its member's accepted key, or this member verifies nobody.
    pub(super) fn accepts(&self, key: &PeerKeyRecord) -> bool {
        !self.verifies()
            || self.peers.get(&key.member_id).is_some_and(|known| known.public_key == key.public_key)
    }

    /// Adopts the `statement` of member `from`, provided that the accepted key of `from` is among the statement's
    /// `signers`. This is how a replaced key confirms its successor, and a peer the key of a new member, without KMS.
    ///
    /// If `from` is not one of the current `members`, only its own key is adopted, so that a removed member can't
    /// introduce keys for others.
    pub(super) fn learn(
        &mut self,
        from: u64,
        statement: &PeerKeys,
        signers: &[PublicKey],
        members: &BTreeSet<u64>,
    ) {
        if !self.is_among(from, signers) {
            return;
        }
        // Only a newer key replaces a known key, so an outdated statement can't bring back a replaced key.
        let order = |key: &PeerKeyRecord| (key.incarnation, key.master_version);
        let is_member = members.contains(&from);
        for key in statement.keys.iter().filter(|key| is_member || key.member_id == from).take(MAX_KEYS + 1) {
            if self.peers.get(&key.member_id).is_none_or(|known| order(known) < order(key)) {
                self.pin(key, members);
            }
        }
        if is_member {
            self.is_required |= statement.required;
            self.note_seen(statement.seen.iter().copied());
        }
    }

    /// Makes `key` the only accepted key of its member. Does nothing for a key with this member's own id, or if this
    /// member verifies nobody. Beyond `MAX_KEYS`, evicts the key of a peer that is not among the current `members`.
    pub(super) fn pin(&mut self, key: &PeerKeyRecord, members: &BTreeSet<u64>) {
        if self.accepts(key) || self.own.as_ref().is_some_and(|own| own.member_id == key.member_id) {
            return;
        }
        self.peers.insert(key.member_id, key.clone());
        if self.peers.len() > MAX_KEYS {
            // Member ids are assigned in ascending order, so this finds the oldest removed member. If all keys belong
            // to current members, the new key is dropped instead.
            let removed = self.peers.keys().copied().find(|id| !members.contains(id));
            self.peers.remove(&removed.unwrap_or(key.member_id));
        }
    }

    /// Requires verified keys from now on, if this member can verify keys.
    pub(super) fn require(&mut self) {
        self.is_required = self.verifies();
    }

    /// Whether the accepted key of `member` is one of `keys`. False if no key of `member` is known.
    fn is_among(&self, member: u64, keys: &[PublicKey]) -> bool {
        self.peers.get(&member).is_some_and(|known| keys.iter().any(|key| known.public_key == key[..]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The key of `member` under its master key `version`.
    fn key(member: u8, version: u8) -> PeerKeyRecord {
        let public_key = public(member, version).to_vec().into();
        PeerKeyRecord { member_id: member.into(), public_key, incarnation: 1, master_version: version.into() }
    }

    fn public(member: u8, version: u8) -> PublicKey {
        std::array::from_fn(|place| if place == 0 { member } else { version })
    }

    fn keys(keys: &[PeerKeyRecord], required: bool) -> PeerKeys {
        PeerKeys { keys: keys.to_vec(), required, seen: Vec::new() }
    }

    #[test]
    fn once_keys_are_required_only_the_verified_one_of_that_member_counts() {
        let mut known = KnownKeys::new(key(1, 1), keys(&[key(2, 1), key(3, 1)], false));
        let admitted = |known: &KnownKeys| {
            let shown: [&[PublicKey]; 4] =
                [&[], &[public(2, 9)], &[public(3, 1)], &[public(2, 2), public(2, 1)]];
            shown.map(|shown| known.admits(2, shown).is_ok())
        };
        assert_eq!(admitted(&known), [false, true, true, true], "before keys are required");
        known.require();
        assert_eq!(admitted(&known), [false, false, false, true]);
        assert_eq!(KnownKeys::new(key(1, 1), known.stored()), known, "after a restart");
    }

    #[test]
    fn a_known_key_vouches_for_its_successor_and_a_member_for_others() {
        let mut known = KnownKeys::new(key(1, 1), keys(&[key(2, 1), key(9, 1)], false));
        let members = [2, 3].into();
        let before = known.clone();
        known.learn(2, &keys(&[key(2, 2), key(4, 1)], true), &[public(2, 2)], &members);
        known.learn(9, &keys(&[key(2, 2), key(4, 1)], true), &[public(9, 1)], &members);
        assert_eq!(known, before, "neither an unknown key nor a removed member is believed");
        known.learn(
            2,
            &keys(&[key(1, 5), key(2, 2), key(4, 3)], true),
            &[public(2, 2), public(2, 1)],
            &members,
        );
        assert_eq!(known.stored(), keys(&[key(2, 2), key(4, 3), key(9, 1)], true));
        known.learn(2, &keys(&[key(2, 1), key(4, 2)], false), &[public(2, 2)], &members);
        known.learn(2, &keys(&[key(2, 7)], true), &[public(2, 1)], &members);
        assert_eq!(
            known.stored(),
            keys(&[key(2, 2), key(4, 3), key(9, 1)], true),
            "replaced keys stay replaced"
        );
    }

    #[test]
    fn without_encryption_nothing_is_verified_or_kept() {
        let mut known = KnownKeys::new(key(1, 0), keys(&[key(2, 1)], true));
        known.pin(&key(3, 1), &[2, 3].into());
        known.require();
        assert_eq!(known.stored(), PeerKeys::default());
        assert!(known.accepts(&key(2, 9)) && known.admits(2, &[public(2, 9)]).is_ok());
    }

    #[test]
    fn former_members_are_remembered_and_told_but_only_members_are_believed() {
        let mut peer = KnownKeys::new(key(2, 1), PeerKeys::default());
        peer.note_seen([(3, 10), (3, 20), (4, 30)].map(|(member_id, index)| SeenMember { member_id, index }));
        let mut known = KnownKeys::new(key(1, 1), keys(&[key(2, 1)], true));
        known.learn(2, &peer.statement(), &[public(2, 1)], &[].into());
        assert!(!known.was_member_before(3, 20));
        known.learn(2, &peer.statement(), &[public(2, 1)], &[2].into());
        let mut known = KnownKeys::new(key(1, 1), known.stored());
        assert_eq!([3, 4, 5].map(|member| known.was_member_before(member, 20)), [true, false, false]);
        known.note_seen((100..400).map(|id| SeenMember { member_id: id, index: id }));
        assert!(known.seen.len() == MAX_SEEN && !known.was_member_before(3, 20));
    }

    #[test]
    fn keys_of_removed_members_make_room() {
        let mut known = KnownKeys::new(key(1, 1), PeerKeys::default());
        (2..200).for_each(|member| known.pin(&key(member, 1), &[2, u64::from(member)].into()));
        assert!(known.peers.len() == MAX_KEYS && known.knows(2) && known.knows(199) && !known.knows(3));
    }
}
