//! The public keys that a member has verified, and the decisions that follow from them. Pure.

use std::collections::{BTreeMap, BTreeSet};

use coffer_proto::internal::v1::{PeerKeyRecord, PeerKeys, SeenMember};
use coffer_tls::PublicKey;

/// Keys that are kept. A replica set has at most 15 members; the rest belong to removed ones.
const MAX_KEYS: usize = 64;

/// Present and former members that are remembered; the oldest make room.
const MAX_SEEN: usize = 256;

/// What a member knows.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct KnownKeys {
    /// Its own key; `None` until it is unsealed.
    pub(super) own: Option<PeerKeyRecord>,
    peers: BTreeMap<u64, PeerKeyRecord>,
    is_required: bool,
    /// For each, the log index of a committed membership that has it.
    seen: BTreeMap<u64, u64>,
}

impl KnownKeys {
    /// What a member with encryption off has stored admits nobody: anybody could have written it.
    pub(super) fn new(own: PeerKeyRecord, stored: PeerKeys) -> Self {
        let mut known = Self { own: Some(own), ..Self::default() };
        known.note_seen(stored.seen);
        if known.verifies() {
            known.peers = stored.keys.into_iter().map(|key| (key.member_id, key)).collect();
            known.is_required = stored.required;
        }
        known
    }

    /// Whether this member has a customer key to test its peers with.
    pub fn verifies(&self) -> bool {
        self.own.as_ref().is_some_and(|own| own.master_version != 0)
    }

    /// Whether a certificate alone is refused.
    pub fn is_required(&self) -> bool {
        self.is_required
    }

    /// Whether a key of `member` was verified.
    pub fn knows(&self, member: u64) -> bool {
        self.peers.contains_key(&member)
    }

    /// What is kept in the log.
    pub fn stored(&self) -> PeerKeys {
        PeerKeys {
            keys: self.peers.values().cloned().collect(),
            required: self.is_required,
            seen: self.seen.iter().map(|(&member_id, &index)| SeenMember { member_id, index }).collect(),
        }
    }

    /// Whether `member` was one before the membership at `index`. A member that lags knows nothing of that for a leader
    /// that joined meanwhile.
    pub(super) fn was_member_before(&self, member: u64, index: u64) -> bool {
        self.seen.get(&member).is_some_and(|seen| *seen < index)
    }

    /// Remembers members beyond their removal.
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

    /// What peers are told.
    pub(super) fn statement(&self) -> PeerKeys {
        let mut statement = self.stored();
        statement.keys.extend(self.own.clone());
        statement
    }

    /// Whether `member` may send and get data on a connection on which it has proven the keys `shown`; `None` for a
    /// version without such keys. The error says what it lacks.
    pub(super) fn admits(&self, member: u64, shown: Option<&[PublicKey]>) -> Result<(), &'static str> {
        match shown {
            Some([]) => Err("is sealed, or has only a member's certificate"),
            Some(shown) if self.is_among(member, shown) => Ok(()),
            _ if !self.is_required => Ok(()),
            Some(_) => Err("has not shown that it can use the customer key"),
            None => Err("runs an earlier version, or has only a member's certificate"),
        }
    }

    /// Whether nothing is left to test about `key`.
    pub(super) fn accepts(&self, key: &PeerKeyRecord) -> bool {
        !self.verifies()
            || self.peers.get(&key.member_id).is_some_and(|known| known.public_key == key.public_key)
    }

    /// Takes in a `statement` of `from`, if a known key of it is among its `signers`. What it says of others counts only
    /// if it is one of the `members`.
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

    /// Makes `key` the only accepted one of its member.
    pub(super) fn pin(&mut self, key: &PeerKeyRecord, members: &BTreeSet<u64>) {
        if self.accepts(key) || self.own.as_ref().is_some_and(|own| own.member_id == key.member_id) {
            return;
        }
        self.peers.insert(key.member_id, key.clone());
        if self.peers.len() > MAX_KEYS {
            // Ids ascend, so this one has left first.
            let removed = self.peers.keys().copied().find(|id| !members.contains(id));
            self.peers.remove(&removed.unwrap_or(key.member_id));
        }
    }

    /// Refuses a certificate alone from now on.
    pub(super) fn require(&mut self) {
        self.is_required = self.verifies();
    }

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
            let shown: [Option<&[PublicKey]>; 5] = [
                None,
                Some(&[]),
                Some(&[public(2, 9)]),
                Some(&[public(3, 1)]),
                Some(&[public(2, 2), public(2, 1)]),
            ];
            shown.map(|shown| known.admits(2, shown).is_ok())
        };
        assert_eq!(admitted(&known), [true, false, true, true, true], "during an upgrade");
        known.require();
        assert_eq!(admitted(&known), [false, false, false, false, true]);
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
        assert!(known.accepts(&key(2, 9)) && known.admits(2, None).is_ok());
    }

    #[test]
    fn former_members_are_remembered_and_told_but_only_members_are_believed() {
        let mut reported = KnownKeys::new(key(2, 1), PeerKeys::default());
        reported
            .note_seen([(3, 10), (3, 20), (4, 30)].map(|(member_id, index)| SeenMember { member_id, index }));
        let mut known = KnownKeys::new(key(1, 1), keys(&[key(2, 1)], true));
        known.learn(2, &reported.statement(), &[public(2, 1)], &[].into());
        assert!(!known.was_member_before(3, 20));
        known.learn(2, &reported.statement(), &[public(2, 1)], &[2].into());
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
