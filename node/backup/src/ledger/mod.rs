//! The ledger of places: every member, every store of backups and every replica of a store that has held tenants' keys.
//!
//! The places in use follow from the membership and from the record of backups. Any other place has a system record, which a restore of
//! the whole replica set and a recovery from a survivor both keep.
//!
//! Invariant: a place's record is committed before the replica set removes that member or forgets that store. So no change of the leader
//! loses a place.

mod kept_copies;
mod view;

use std::collections::{BTreeMap, BTreeSet};

use coffer_archive::store::Store;
use coffer_proto::internal::v1::{BackupRecord, PlaceRecord, StoreRecord};
use coffer_proto::v1::Attestation;
use coffer_replica::system_records::{self, Expect};
use coffer_replica::{Deadline, Member, Refusal, ServiceError, Serving, linearize};
use coffer_storage::raft::wire;
use coffer_storage::{Amendments, Engine, StorageError, SystemKind};
use prost::Message;

pub use self::kept_copies::recoverable_until_ms;
use self::view::MAX_PLACES;
pub(crate) use self::view::store_place_id;
pub use self::view::{Facts, Ledger, has_backups, is_in_use, is_replica, member_place_id, stable_hash};
use crate::backups::{Backups, RestoreOrigin};
use crate::error::{Result, blocking, refuse};
use crate::record::{self, RAFT_LIMIT};

/// The start of the ids of the [`SystemKind::TenantPolicy`] records that describe places.
const RECORD_PREFIX: &str = "place/";

/// Reads the ledger from this member's applied state, which can be behind the leader's.
///
/// # Errors
/// A record is unreadable.
pub fn read(backups: &Backups, serving: &Serving) -> Result<Ledger> {
    read_with_origin(&backups.member, serving, &backups.origin)
}

fn read_with_origin(member: &Member, serving: &Serving, origin: &RestoreOrigin) -> Result<Ledger> {
    // A removal that is not applied yet can still be undone, and an added member gets data before its addition is applied.
    let applied = serving.log.known_membership().unwrap_or_default();
    let mut members = BTreeSet::from_iter(applied.membership().nodes().map(|(id, _)| *id));
    serving.with_view(|view| members.extend(view.membership().nodes().map(|(id, _)| *id)));
    let mut traced_members = removed_during_cleanups(&serving.engine)?;
    traced_members.extend(serving.log.peer_memory().started_members());
    traced_members.extend(serving.log.peer_keys().seen.iter().map(|seen| seen.member_id));
    let facts = Facts {
        replica_set: member.identity().cluster_id.to_string(),
        members,
        membership_index: applied.log_id().map_or(0, |log_id| log_id.index),
        membership_term: applied.log_id().map_or(0, |log_id| *log_id.leader_id),
        traced_members,
        backups: record::read(&serving.engine)?,
        applied_index: serving.engine.databases().published_index(),
        origin: parse_origin(&origin.text),
        origin_stores: origin
            .store
            .iter()
            .chain(origin.stores_of_peers.get().into_iter().flatten())
            .cloned()
            .collect(),
        recoveries: serving.log.founding().recoveries,
        now_ms: serving.now_ms(),
        trusted_now_ms: serving.trusted_now_ms(),
    };
    Ok(Ledger::new(stored_places(&serving.engine)?, &facts))
}

/// The ledger that the backed-up `replica_set` had in the state of `engine`, whose last entry is dated `time_ms`.
///
/// # Errors
/// A record is unreadable.
pub fn read_restored(engine: &Engine, replica_set: &str, time_ms: i64) -> Result<Ledger> {
    let applied_index = engine.databases().published_index();
    let facts = Facts {
        replica_set: replica_set.to_owned(),
        members: engine.system().member_ids()?.into_iter().collect(),
        membership_index: applied_index,
        membership_term: 0,
        traced_members: removed_during_cleanups(engine)?,
        backups: record::read(engine)?,
        applied_index,
        origin: None,
        origin_stores: Vec::new(),
        recoveries: 0,
        now_ms: time_ms,
        trusted_now_ms: Some(time_ms),
    };
    Ok(Ledger::new(stored_places(engine)?, &facts))
}

/// Adds the record of `place` to `amendments`, so that the restored or recovered replica set has the place in its ledger.
pub fn put_restored(amendments: &mut Amendments, place: &PlaceRecord) {
    amendments.put_policy_record(record_id(&place.id), place.encode_to_vec());
}

/// Stores the places that the replica set has left since the last call, and returns the ledger.
///
/// # Errors
/// This member doesn't lead, or the ledger is full.
pub async fn update(backups: &Backups, serving: &Serving) -> Result<Ledger> {
    store_unsaved(serving, || read(backups, serving)).await
}

/// Stores the places that a removal of a member or a recovery has left. Their departure is dated by the present membership, so this must
/// come before the next change of the members. After a failure, the leader's next [`update`] stores those places.
pub async fn try_noting_departures(member: &Member, serving: &Serving) {
    drop(store_unsaved(serving, || read_with_origin(member, serving, &RestoreOrigin::default())).await);
}

async fn store_unsaved(serving: &Serving, read: impl Fn() -> Result<Ledger>) -> Result<Ledger> {
    loop {
        let ledger = read()?;
        if ledger.unsaved().next().is_none() {
            return Ok(ledger);
        }
        // A new leader may not have applied the last changes of the ledger yet.
        linearize(&serving.raft, &Deadline::after(RAFT_LIMIT)).await?;
        let ledger = read()?;
        let unsaved = ledger.unsaved().next().cloned();
        if let Some(place) = unsaved {
            put(serving, &ledger, &place).await?;
        }
    }
}

/// Stores the place of the member `member_id`, which is about to be removed. Does nothing if the replica set has no such member.
///
/// # Errors
/// This member doesn't lead, or the ledger is full.
pub async fn note_leaving_member(
    member: &Member,
    serving: &Serving,
    member_id: u64,
    deadline: &Deadline,
) -> Result<(), ServiceError> {
    linearize(&serving.raft, deadline).await?;
    let ledger = read_with_origin(member, serving, &RestoreOrigin::default())?;
    Ok(note_leaving(serving, &ledger, &ledger.member_place_id(member_id)).await?)
}

/// Stores the place of the backups in `store`, so that the ledger still lists that place when the record of backups no longer does.
pub(crate) async fn note_leaving_store(
    backups: &Backups,
    serving: &Serving,
    store: &StoreRecord,
) -> Result<()> {
    let ledger = read(backups, serving)?;
    note_leaving(serving, &ledger, &store_place_id(ledger.replica_set(), store)).await
}

async fn note_leaving(serving: &Serving, ledger: &Ledger, place_id: &str) -> Result<()> {
    match ledger.place(place_id).filter(|place| is_in_use(place)) {
        Some(place) => put(serving, ledger, place).await,
        None => Ok(()),
    }
}

/// Asks the service of `store`, which is the place `place_id`, whether it keeps deleted objects, and stores the answer in the ledger. Returns the settings that
/// could not be read, as a text for the operator, which is empty if all were read.
///
/// # Errors
/// The store has an outage, this member doesn't lead, or the ledger is full.
pub(crate) async fn read_store_settings(
    backups: &Backups,
    serving: &Serving,
    place_id: &str,
    store: Store,
) -> Result<String> {
    let settings = blocking(move || Ok(store.deletion_settings()?)).await?;
    // A new leader may not have applied the last changes of the ledger yet.
    linearize(&serving.raft, &Deadline::after(RAFT_LIMIT)).await?;
    loop {
        let ledger = read(backups, serving)?;
        let Some(place) = ledger.place(place_id) else { break };
        let next_index = serving.engine.databases().published_index() + 1;
        let Some(changed) = ledger.changed_by_settings(place, &settings, next_index, serving.now_ms()).pop()
        else {
            break;
        };
        put(serving, &ledger, &changed).await?;
    }
    Ok(record::short(&settings.unreadable.join("; ")))
}

/// Runs [`read_store_settings`] for each store in use, and returns the results by the ids of the stores' places.
pub(crate) async fn read_settings_of_stores_in_use(
    backups: &Backups,
    serving: &Serving,
) -> Result<BTreeMap<String, Result<String>>> {
    let record = record::read(&serving.engine)?;
    let mut results = BTreeMap::new();
    for store in &record.stores {
        let result = read_settings_of_recorded_store(backups, serving, &record, store).await;
        results.insert(recorded_place_id(backups, store), result);
    }
    Ok(results)
}

/// Runs [`read_store_settings`] for one `store` of `record`.
pub(crate) async fn read_settings_of_recorded_store(
    backups: &Backups,
    serving: &Serving,
    record: &BackupRecord,
    store: &StoreRecord,
) -> Result<String> {
    let client = backups.store(record, store.id)?;
    read_store_settings(backups, serving, &recorded_place_id(backups, store), client).await
}

fn recorded_place_id(backups: &Backups, store: &StoreRecord) -> String {
    let replica_set = backups.member.identity().cluster_id.to_string();
    store_place_id(&replica_set, store)
}

/// Records that an operator attests the destruction of the place `place_id`, and returns the place. Replaces an earlier attestation.
///
/// # Errors
/// This member doesn't lead, there is no such place, or the replica set still uses the place as a member or a store.
pub async fn attest(
    backups: &Backups,
    serving: &Serving,
    place_id: &str,
    attestation: Attestation,
) -> Result<PlaceRecord> {
    linearize(&serving.raft, &Deadline::after(RAFT_LIMIT)).await?;
    let ledger = update(backups, serving).await?;
    let Some(place) = ledger.place(place_id) else {
        let why = "the ledger has no place with this id: `coffer tenant places` lists the ids";
        return Err(ServiceError::from(Refusal::argument(why)).into());
    };
    if is_in_use(place) && !is_replica(place) {
        return Err(refuse(
            "the replica set still uses this place, and verifies it by itself. If the place is gone for good, first run \
             `coffer member remove` or `coffer backup forget`",
        ));
    }
    let attested = PlaceRecord { attestation: Some(attestation), ..place.clone() };
    put(serving, &ledger, &attested).await?;
    Ok(attested)
}

/// Stores `place`, unless its record has changed since `ledger` was read. A full ledger first drops its oldest attested place.
async fn put(serving: &Serving, ledger: &Ledger, place: &PlaceRecord) -> Result<()> {
    let kind = SystemKind::TenantPolicy.number();
    let stored = ledger.stored();
    let expect = stored.get(&place.id).map_or(Expect::Absent, |(_, revision)| Expect::Revision(*revision));
    if expect == Expect::Absent && stored.len() >= MAX_PLACES {
        // The attestation of a replica covers only the objects that its store no longer had, so the store must have been attested before.
        let is_final = |other: &PlaceRecord, at_ms| {
            ledger.place(&other.source_id).is_none_or(|source| {
                source.attestation.as_ref().is_some_and(|attestation| attestation.at_ms <= at_ms)
            })
        };
        let attested = stored.values().filter(|(other, _)| {
            other.attestation.as_ref().is_some_and(|attestation| is_final(other, attestation.at_ms))
        });
        let Some((oldest, revision)) = attested.min_by_key(|(other, _)| other.left_index) else {
            return Err(refuse(format!(
                "the ledger has {MAX_PLACES} former members and stores, which is the limit: attest the wiped ones with \
                 `coffer tenant attest`"
            )));
        };
        let id = record_id(&oldest.id);
        let removed =
            system_records::remove(&serving.raft, kind, &id, Expect::Revision(*revision), RAFT_LIMIT);
        removed.await.map_err(ServiceError::from)?;
    }
    let id = record_id(&place.id);
    let written = system_records::put(&serving.raft, kind, &id, expect, place.encode_to_vec(), RAFT_LIMIT);
    Ok(written.await.map(drop).map_err(ServiceError::from)?)
}

fn record_id(place_id: &str) -> String {
    format!("{RECORD_PREFIX}{place_id}")
}

/// The stored places, each with the revision of its record.
fn stored_places(engine: &Engine) -> Result<Vec<(PlaceRecord, u64)>> {
    let mut places = Vec::new();
    for (id, record) in engine.system().records(SystemKind::TenantPolicy)? {
        if id.starts_with(RECORD_PREFIX) {
            let place =
                wire::decode("the record of a place", &record.value, |place: &PlaceRecord| place.format);
            let place =
                place.map_err(|source| StorageError::Record { instance: "admin".to_owned(), source })?;
            places.push((place, record.revision));
        }
    }
    Ok(places)
}

/// The members that cleanups of release 0.3.0 list as removed. That release kept no other record of them.
fn removed_during_cleanups(engine: &Engine) -> Result<BTreeSet<u64>> {
    let tenants = engine.system().tenants()?;
    let cleanups = tenants.with_history().filter_map(|(tenant, _)| tenant.cleanup.as_ref());
    let unreviewed =
        cleanups.filter(|cleanup| !cleanup.is_reviewed).filter_map(|cleanup| cleanup.progress.as_ref());
    let members = unreviewed.flat_map(|progress| &progress.members);
    Ok(members.filter(|member| member.was_removed).map(|member| member.member_id).collect())
}

/// Reads the predecessor's id and the restored log index from the text that `cofferd restore` leaves in a data directory.
fn parse_origin(origin: &str) -> Option<(String, u64)> {
    let (replica_set, rest) = origin.strip_prefix("replica set ")?.split_once(" at log index ")?;
    Some((replica_set.to_owned(), rest.split(' ').next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_origin_of_a_restored_directory_names_the_predecessor() {
        let origin =
            "replica set 6db8 at log index 71 of term 2, for members {1, 2, 3}, without databases []";
        assert_eq!([parse_origin(origin), parse_origin("")], [Some(("6db8".to_owned(), 71)), None]);
    }
}
