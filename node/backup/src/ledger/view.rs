//! Derives the whole ledger from its stored records and from what a replica set uses now. Pure code.

use std::collections::{BTreeMap, BTreeSet};

use coffer_keyring::planted;
use coffer_proto::internal::v1::{BackupRecord, PlaceRecord, StoreRecord, TenantRecord};
use coffer_proto::v1::KeyPlaceKind;
use coffer_storage::raft::wire::FORMAT;

use crate::history::Recovery;

/// The limit on stored places. A tenant's record lists the places of its cleanup, and must fit into a system record.
pub(super) const MAX_PLACES: usize = 512;

/// What a replica set knows about its places besides the ledger's stored records.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The id of the replica set.
    pub replica_set: String,
    /// The ids of the present members.
    pub members: BTreeSet<u64>,
    /// The log index of the present membership. No former member has left after this entry.
    pub membership_index: u64,
    /// The term of the log entry with the present membership.
    pub membership_term: u64,
    /// The ids of present or former members that have left a trace. The traces reveal the members that a recovery from a survivor, or a release
    /// without a ledger, has removed.
    pub traced_members: BTreeSet<u64>,
    /// The record of the backups, which names the stores in use.
    pub backups: BackupRecord,
    /// The last applied log index. No former store has got a later entry.
    pub applied_index: u64,
    /// The id of the replica set from whose backups this replica set was restored, and the restored log
    /// index.
    pub origin: Option<(String, u64)>,
    /// The stores from which the first members were restored. Each may be a copy of a store of the predecessor, at another URL.
    pub origin_stores: Vec<StoreRecord>,
    /// How often the replica set was recovered from a survivor.
    pub recoveries: u32,
    /// The departure time for places that turn out to be no longer in use.
    pub now_ms: i64,
    /// The time by which the periods of soft delete end; `None` while the replica set's time is in doubt.
    pub trusted_now_ms: Option<i64>,
}

/// Every member and every store that has held tenants' keys, of one replica set and of its predecessors.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    replica_set: String,
    /// All places, stored or derived, by place id.
    places: BTreeMap<String, PlaceRecord>,
    /// The stored records with their revisions, by id.
    stored: BTreeMap<String, (PlaceRecord, u64)>,
    /// As in [`Facts`].
    trusted_now_ms: Option<i64>,
}

impl Ledger {
    /// Combines the `stored` records, each with its revision, with the `facts`.
    pub fn new(stored: impl IntoIterator<Item = (PlaceRecord, u64)>, facts: &Facts) -> Self {
        let stored = BTreeMap::from_iter(stored.into_iter().map(|record| (record.0.id.clone(), record)));
        let mut places =
            BTreeMap::from_iter(stored.iter().map(|(id, (place, _))| (id.clone(), place.clone())));
        let own = facts.replica_set.as_str();
        let traced = facts.traced_members.iter().map(|member_id| member_place(own, *member_id));
        // A survivor can't know the members and stores that were added after its own last entry.
        let lost = (facts.recoveries > 0).then(|| PlaceRecord {
            recovery_term: facts.membership_term,
            ..new_place(format!("{own}/unknown/{}", facts.recoveries), KeyPlaceKind::Unknown, own)
        });
        for place in traced.chain(lost) {
            if places.len() < MAX_PLACES {
                places.entry(place.id.clone()).or_insert(place);
            }
        }
        if let Some((predecessor, restored_index)) = &facts.origin
            && places.values().all(|place| place.replica_set != *predecessor)
        {
            // A release without a ledger has done the restore. The predecessor's backups are most likely in the present store.
            let store =
                facts.backups.stores.last().map(|store| store_place(predecessor, &facts.backups, store));
            for mut place in store.into_iter().chain([unknown_place(predecessor)]) {
                leave(&mut place, restored_index + 1, facts.now_ms);
                places.insert(place.id.clone(), place);
            }
        }
        for store in facts.origin_stores.iter().take(MAX_PLACES.saturating_sub(places.len())) {
            let Some((predecessor, restored_index)) = &facts.origin else { break };
            let mut place = store_place(predecessor, &BackupRecord::default(), store);
            let originals = places.values().filter(|place| place.replica_set == *predecessor);
            add_chain_keys(&mut place, originals.flat_map(|original| &original.chain_keys));
            leave(&mut place, restored_index + 1, facts.now_ms);
            places.entry(place.id.clone()).or_insert(place);
        }
        // Only the settings of its store show that a replica is no longer in use.
        for place in places.values_mut().filter(|place| is_in_use(place) && !is_replica(place)) {
            let is_store = place.kind() == KeyPlaceKind::Store;
            leave(
                place,
                if is_store { facts.applied_index + 1 } else { facts.membership_index },
                facts.now_ms,
            );
        }
        // A place in use replaces its stored record, so a store that is used again loses its attestation, but not what is known of its
        // soft delete.
        let members = facts.members.iter().map(|member_id| member_place(own, *member_id));
        let stores = facts.backups.stores.iter().map(|store| store_place(own, &facts.backups, store));
        for mut place in members.chain(stores) {
            if let Some(earlier) = places.get(&place.id) {
                add_chain_keys(&mut place, &earlier.chain_keys);
                place.soft_delete_ms = earlier.soft_delete_ms;
                place.recoverable_until_ms = earlier.recoverable_until_ms;
                place.lapsed_attestation =
                    earlier.attestation.clone().or_else(|| earlier.lapsed_attestation.clone());
            }
            places.insert(place.id.clone(), place);
        }
        Self { replica_set: facts.replica_set.clone(), places, stored, trusted_now_ms: facts.trusted_now_ms }
    }

    /// The id of the replica set that keeps this ledger.
    pub fn replica_set(&self) -> &str {
        &self.replica_set
    }

    /// Whether `time_ms` has passed by a time that the replica set trusts. The time 0 has always passed.
    pub fn has_passed(&self, time_ms: i64) -> bool {
        time_ms <= self.trusted_now_ms.unwrap_or(0)
    }

    /// All places, sorted by id.
    pub fn places(&self) -> impl Iterator<Item = &PlaceRecord> {
        self.places.values()
    }

    /// The place with this id.
    pub fn place(&self, id: &str) -> Option<&PlaceRecord> {
        self.places.get(id)
    }

    /// The id that the place of this replica set's member `member_id` has.
    pub fn member_place_id(&self, member_id: u64) -> String {
        member_place_id(&self.replica_set, member_id)
    }

    /// Whether `place` belongs to a predecessor: a replica set from whose backups this replica set descends.
    pub fn is_of_predecessor(&self, place: &PlaceRecord) -> bool {
        place.replica_set != self.replica_set
    }

    /// Returns the places that may have held keys or data of `tenant`. Leaves out only the places that were
    /// left before the tenant had any keys or data.
    pub fn holders_of(&self, tenant: &TenantRecord) -> impl Iterator<Item = &PlaceRecord> + use<'_> {
        // The id of a database is the log index of its creation, and a converted database is older than its tenant.
        let before_databases = tenant.converted_databases.iter().map(|id| id.saturating_sub(1));
        let before_tenant = before_databases.fold(tenant.created_index, u64::min);
        let is_holder = move |place: &PlaceRecord| is_in_use(place) || place.left_index > before_tenant;
        self.places()
            // A replica has only what its source has had.
            .filter(move |place| is_holder(place) && self.place(&place.source_id).is_none_or(is_holder))
            .filter(move |place| !(self.is_of_predecessor(place) && planted!(ReceiptForgetsPredecessor)))
    }

    /// When an operator attested the last member of the predecessor `replica_set`; `None` while a member of the predecessor may still run.
    pub fn retirement_ms(&self, replica_set: &str) -> Option<i64> {
        self.members_of(replica_set)
            .try_fold(0, |latest_ms, place| Some(place.attestation.as_ref()?.at_ms.max(latest_ms)))
    }

    /// The places of the predecessor `replica_set` that must be attested before that replica set counts as retired.
    pub fn obstacles_to_retirement<'a>(
        &'a self,
        replica_set: &'a str,
    ) -> impl Iterator<Item = &'a PlaceRecord> {
        self.members_of(replica_set).filter(|place| place.attestation.is_none())
    }

    /// The known and the unknown members of `replica_set`.
    fn members_of<'a>(&'a self, replica_set: &'a str) -> impl Iterator<Item = &'a PlaceRecord> {
        self.places().filter(move |place| place.replica_set == replica_set && !has_backups(place))
    }

    /// The recoveries of `replica_set` from a survivor.
    pub fn recoveries_of(&self, replica_set: &str) -> Vec<Recovery> {
        let recoveries =
            self.places().filter(|place| place.replica_set == replica_set && place.recovery_term != 0);
        recoveries.map(|place| Recovery { term: place.recovery_term, log_index: place.left_index }).collect()
    }

    /// The stores of this ledger that the `earlier` ledger of a survivor lacks, as places that were left at `left_index`.
    pub fn stores_unknown_to(&self, earlier: &Self, left_index: u64, left_ms: i64) -> Vec<PlaceRecord> {
        let unknown = self.places().filter(|place| has_backups(place) && earlier.place(&place.id).is_none());
        let mut stores = Vec::from_iter(unknown.cloned());
        stores.iter_mut().for_each(|store| leave(store, left_index, left_ms));
        stores
    }

    /// A number that grows whenever a place is stored, such as by an attestation.
    pub fn revision(&self) -> u64 {
        self.stored.values().map(|(_, revision)| *revision).max().unwrap_or(0)
    }

    /// The records with which a replica set starts that is restored from this ledger's replica set, at the log index `restored_index`.
    ///
    /// `earlier` is the ledger of the restored state, and `self` is the ledger of the latest state in the backups. Every place counts as left.
    pub fn inherited(&self, earlier: &Self, restored_index: u64, restored_ms: i64) -> Vec<PlaceRecord> {
        let mut places = earlier.places.clone();
        places.extend(self.places.clone());
        for place in places.values_mut() {
            // The restored replica set uses the later log indexes again, for other entries.
            if is_in_use(place) || place.left_index > restored_index {
                leave(place, restored_index + 1, restored_ms);
            }
        }
        places.into_values().collect()
    }

    /// The id of the place that stands for the members and stores that this replica set gets after the state of this ledger.
    pub fn unknown_place_id(&self) -> String {
        unknown_place(&self.replica_set).id
    }

    /// Adds the places that this replica set may have got after the end of its backups: the store whose use `backups` announces, and
    /// one place for all other members and stores. The end of the backups never proves that nothing has followed, because the store may
    /// have failed.
    pub fn add_later_places(&mut self, backups: &BackupRecord) {
        let next_store = backups.next_store.clone().map(|location| {
            let store = StoreRecord {
                id: backups.stores.last().map_or(0, |store| store.id),
                location: Some(location),
                identity: backups.next_store_identity.clone(),
            };
            // The new store's chains most likely have the customer keys of the present store's chains.
            store_place(&self.replica_set, backups, &store)
        });
        for place in next_store.into_iter().chain([unknown_place(&self.replica_set)]) {
            self.places.insert(place.id.clone(), place);
        }
    }

    /// The places whose stored records are missing or outdated. A member or a store in use needs no record.
    pub(super) fn unsaved(&self) -> impl Iterator<Item = &PlaceRecord> {
        self.places().filter(|place| match self.stored.get(&place.id) {
            Some((stored, _)) => stored != *place,
            None => !is_in_use(place),
        })
    }

    /// The stored records with their revisions, by id.
    pub(super) fn stored(&self) -> &BTreeMap<String, (PlaceRecord, u64)> {
        &self.stored
    }
}

/// Whether `place` is a bucket or a container to which a storage service replicates a store.
pub fn is_replica(place: &PlaceRecord) -> bool {
    place.kind() == KeyPlaceKind::Replica
}

/// Whether `place` is a store of backups, or the replica of a store.
pub fn has_backups(place: &PlaceRecord) -> bool {
    place.kind() == KeyPlaceKind::Store || is_replica(place)
}

/// Whether the replica set still uses `place`, as a member or as a store that the record of backups names. A replica is in use while the
/// storage service copies new objects there.
pub fn is_in_use(place: &PlaceRecord) -> bool {
    place.left_index == 0
}

/// A hash of `bytes` that is the same in all releases: 64-bit FNV-1a. The hash is no protection against forgery.
pub fn stable_hash(bytes: impl IntoIterator<Item = u8>) -> u64 {
    bytes
        .into_iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
}

/// The id of the place of the member `member_id` of `replica_set`.
pub fn member_place_id(replica_set: &str, member_id: u64) -> String {
    format!("{replica_set}/member/{member_id}")
}

/// The id of the place with the backups of `replica_set` in `store`. Tenants see the id in receipts, so the id must not show the URL.
pub(crate) fn store_place_id(replica_set: &str, store: &StoreRecord) -> String {
    let location = store.location.clone().unwrap_or_default();
    let address = location.url.bytes().chain([0]).chain(location.endpoint.bytes());
    let hash = stable_hash(address.chain(store.identity.bytes()));
    format!("{replica_set}/store/{hash:016x}")
}

pub(super) fn leave(place: &mut PlaceRecord, left_index: u64, left_ms: i64) {
    place.left_index = left_index.max(1);
    place.left_ms = left_ms.max(1);
}

fn add_chain_keys<'a>(place: &mut PlaceRecord, keys: impl IntoIterator<Item = &'a String>) {
    place.chain_keys.extend(keys.into_iter().cloned());
    place.chain_keys.sort_unstable();
    place.chain_keys.dedup();
}

pub(super) fn new_place(id: String, kind: KeyPlaceKind, replica_set: &str) -> PlaceRecord {
    PlaceRecord {
        format: FORMAT,
        id,
        kind: kind.into(),
        replica_set: replica_set.to_owned(),
        ..Default::default()
    }
}

fn member_place(replica_set: &str, member_id: u64) -> PlaceRecord {
    let id = member_place_id(replica_set, member_id);
    PlaceRecord { member_id, ..new_place(id, KeyPlaceKind::Member, replica_set) }
}

fn unknown_place(replica_set: &str) -> PlaceRecord {
    new_place(format!("{replica_set}/unknown"), KeyPlaceKind::Unknown, replica_set)
}

fn store_place(replica_set: &str, backups: &BackupRecord, store: &StoreRecord) -> PlaceRecord {
    let mut place = new_place(store_place_id(replica_set, store), KeyPlaceKind::Store, replica_set);
    place.store.clone_from(&store.location);
    place.store_identity.clone_from(&store.identity);
    let chains = backups.chains.iter().filter(|chain| chain.store == store.id);
    add_chain_keys(&mut place, chains.map(|chain| &chain.cmk_arn));
    place
}

#[cfg(test)]
mod tests {
    use coffer_proto::message;
    use coffer_proto::v1::{Attestation, BackupStore};

    use super::*;

    fn facts(replica_set: &str, members: &[u64], urls: &[&str]) -> Facts {
        let store = |url: &&str| StoreRecord {
            id: 1,
            location: Some(BackupStore { url: (*url).to_owned(), ..BackupStore::default() }),
            identity: String::new(),
        };
        Facts {
            replica_set: replica_set.to_owned(),
            members: members.iter().copied().collect(),
            membership_index: 50,
            backups: BackupRecord { stores: urls.iter().map(store).collect(), ..BackupRecord::default() },
            applied_index: 60,
            now_ms: 7,
            ..Facts::default()
        }
    }

    fn saved(places: impl IntoIterator<Item = PlaceRecord>) -> Vec<(PlaceRecord, u64)> {
        places.into_iter().map(|place| (place, 1)).collect()
    }

    fn holders(ledger: &Ledger, created_index: u64, converted_databases: &[u64]) -> Vec<String> {
        let tenant = TenantRecord {
            created_index,
            converted_databases: converted_databases.to_vec(),
            ..Default::default()
        };
        ledger.holders_of(&tenant).map(|place| place.id.clone()).collect()
    }

    #[test]
    fn a_former_member_holds_the_tenants_and_the_converted_databases_that_are_older_than_its_removal() {
        let ledger = Ledger::new([], &Facts { traced_members: [1, 2].into(), ..facts("a", &[2], &[]) });
        assert_eq!(Vec::from_iter(ledger.unsaved().map(|place| place.id.as_str())), ["a/member/1"]);
        assert_eq!(holders(&ledger, 49, &[]), ["a/member/1", "a/member/2"]);
        assert_eq!(holders(&ledger, 50, &[]), ["a/member/2"]);
        assert_eq!(holders(&ledger, 50, &[49]), ["a/member/1", "a/member/2"]);
    }

    #[test]
    fn a_forgotten_store_stays_and_loses_its_attestation_when_it_is_used_again() {
        let in_use = Ledger::new([], &facts("a", &[], &["/one"]));
        assert_eq!(in_use.unsaved().count(), 0);
        let forgotten = Ledger::new(saved(in_use.places().cloned()), &facts("a", &[], &[]));
        let mut place = forgotten.unsaved().next().unwrap().clone();
        assert_eq!((place.left_index, place.left_ms), (61, 7));

        place.attestation = Some(Attestation::default());
        let used_again = Ledger::new(saved([place]), &facts("a", &[], &["/one"]));
        let place = used_again.unsaved().next().unwrap();
        assert!(
            is_in_use(place) && place.attestation.is_none() && place.lapsed_attestation.is_some(),
            "{place:?}"
        );
    }

    #[test]
    fn a_restored_replica_set_inherits_the_places_of_the_restored_and_of_the_latest_state() {
        let earlier = Ledger::new([], &facts("a", &[1], &[]));
        let latest = Ledger::new([], &facts("a", &[2], &[]));
        let mut inherited = latest.inherited(&earlier, 20, 5);
        let successor = Facts { origin: Some(("a".to_owned(), 20)), ..facts("b", &[1], &[]) };
        let ledger = Ledger::new(saved(inherited.clone()), &successor);
        assert_eq!(holders(&ledger, 20, &[]), ["a/member/1", "a/member/2", "b/member/1"]);
        assert_eq!(holders(&ledger, 21, &[]), ["b/member/1"]);

        inherited[0].attestation = Some(message!(Attestation { at_ms: 9 }));
        assert_eq!(Ledger::new(saved(inherited.clone()), &successor).retirement_ms("a"), None);
        inherited[1].attestation = Some(message!(Attestation { at_ms: 8 }));
        assert_eq!(Ledger::new(saved(inherited), &successor).retirement_ms("a"), Some(9));
    }

    #[test]
    fn each_copy_of_a_store_from_which_a_member_was_restored_is_a_place() {
        let inherited = Ledger::new([], &facts("a", &[1], &["/one"])).inherited(&Ledger::default(), 20, 5);
        let origin_stores = facts("a", &[], &["/one", "/two", "/three"]).backups.stores;
        let successor = Facts { origin: Some(("a".to_owned(), 20)), origin_stores, ..facts("b", &[1], &[]) };
        let ledger = Ledger::new(saved(inherited), &successor);
        assert_eq!(ledger.places().filter(|place| has_backups(place)).count(), 3);
    }

    #[test]
    fn each_recovery_leaves_a_place_for_what_the_survivor_has_not_heard_of() {
        let recovered =
            |stored, recoveries| Ledger::new(stored, &Facts { recoveries, ..facts("a", &[1], &[]) });
        let twice = recovered(saved(recovered(Vec::new(), 1).unsaved().cloned()), 2);
        assert_eq!(holders(&twice, 49, &[]), ["a/member/1", "a/unknown/1", "a/unknown/2"]);
        assert_eq!(holders(&twice, 50, &[]), ["a/member/1"]);
    }

    #[test]
    fn a_restore_by_a_release_without_a_ledger_leaves_a_predecessor_of_unknown_members() {
        let facts = Facts { origin: Some(("a".to_owned(), 20)), ..facts("b", &[1], &["/one"]) };
        let ledger = Ledger::new([], &facts);
        let found = Vec::from_iter(ledger.unsaved().map(|place| (place.replica_set.as_str(), place.kind())));
        assert_eq!(found, [("a", KeyPlaceKind::Store), ("a", KeyPlaceKind::Unknown)]);
        assert_eq!(ledger.retirement_ms("a"), None);
    }
}
