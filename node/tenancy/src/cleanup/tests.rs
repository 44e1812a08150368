//! The state machine of cleanups, with ledgers that are made up.

use std::collections::BTreeMap;

use coffer_backup::former_keys::{Obstacle, SweptStore};
use coffer_backup::ledger::{Facts, Ledger};
use coffer_keys::tenants::store;
use coffer_proto::internal::v1::{
    BackupRecord, CleanupRecord, ConversionSecret, PlaceRecord, StoreRecord, TenantRecord,
};
use coffer_proto::message;
use coffer_proto::v1::{Attestation, BackupStore, KeyPlaceKind, MemberCleanup, TenantCleanup, TenantErasure};

use super::machine::{Event, Phase, pending_places, phase, reviewed, shredding_index, step};
use super::{PastTenant, inherit_cleanup};

pub(crate) const START: u64 = 10;

/// The replica set `name` with these members, and with one store.
pub(crate) fn facts(name: &str, members: &[u64]) -> Facts {
    let location = Some(BackupStore { url: "/backups".to_owned(), ..BackupStore::default() });
    Facts {
        replica_set: name.to_owned(),
        members: members.iter().copied().collect(),
        membership_index: 5,
        backups: BackupRecord {
            stores: vec![StoreRecord { id: 1, location, ..StoreRecord::default() }],
            ..BackupRecord::default()
        },
        now_ms: 1,
        ..Facts::default()
    }
}

/// The replica set `a` with member 1 and a store, which has removed member 2.
pub(crate) fn with_removed_member(is_attested: bool) -> Ledger {
    let facts = Facts { traced_members: [2].into(), ..facts("a", &[1]) };
    let mut removed = Ledger::new([], &facts).place("a/member/2").unwrap().clone();
    removed.attestation =
        is_attested.then(|| message!(Attestation { by: "Operations".to_owned(), at_ms: 300 }));
    Ledger::new([(removed, 1)], &facts)
}

/// A tenant whose erasure has dropped its databases and users, with its cleanup started.
pub(crate) fn erased(ledger: &Ledger) -> TenantRecord {
    let erasure = Some(message!(TenantErasure { begun_ms: 1, users_ms: 1 }));
    let mut tenant = TenantRecord { removed_ms: 1, erasure, ..TenantRecord::default() };
    store::begin_cleanup(&mut tenant, false, 1);
    step(&mut tenant, Event::Started { log_index: START, last_job: 0 }, ledger, 1);
    tenant
}

pub(crate) fn report_members(tenant: &mut TenantRecord, ledger: &Ledger, shredded: &[(u64, u64)]) {
    step(tenant, Event::MembersReported(&BTreeMap::from_iter(shredded.iter().copied())), ledger, 100);
}

/// Reports a sweep of the replica set's own store.
pub(crate) fn report_store(tenant: &mut TenantRecord, ledger: &Ledger, obstacle: Option<Obstacle>) {
    let is_own_store =
        |place: &&PlaceRecord| place.kind() == KeyPlaceKind::Store && !ledger.is_of_predecessor(place);
    let place = ledger.places().find(is_own_store).unwrap();
    let swept = SweptStore { place_id: place.id.clone(), obstacle, ..SweptStore::default() };
    step(tenant, Event::StoresSwept(&[swept]), ledger, 200);
}

/// The ids of the pending places, with stores' ids cut before their hashes.
fn pending(tenant: &TenantRecord, ledger: &Ledger) -> Vec<String> {
    let short = |id: &str| id.find("/store/").map_or(id, |at| &id[..at + "/store".len()]).to_owned();
    pending_places(&reviewed(tenant, ledger, 1), ledger).iter().map(|place| short(&place.id)).collect()
}

#[test]
fn a_cleanup_waits_for_each_member_and_each_store() {
    let ledger = Ledger::new([], &facts("a", &[1, 2]));
    let mut tenant = erased(&ledger);
    report_members(&mut tenant, &ledger, &[(1, START), (2, START - 1)]);
    report_store(&mut tenant, &ledger, Some(Obstacle::of("unreachable")));
    assert_eq!(pending(&tenant, &ledger), ["a/member/2", "a/store"]);
    assert_eq!(store::progress(&tenant).unwrap().backups_problem, "unreachable");

    // Member 1 has restarted, and reports no progress any more.
    report_members(&mut tenant, &ledger, &[(1, 0), (2, START)]);
    assert_eq!((phase(&tenant), shredding_index(&tenant)), (Phase::Destroying, None));
    report_store(&mut tenant, &ledger, None);
    let progress = store::progress(&tenant).unwrap();
    assert_eq!((phase(&tenant), progress.members_ms, progress.backups_ms), (Phase::Complete, 100, 200));
    assert_eq!(progress.backups_problem, "");
    assert!(
        pending(&tenant, &Ledger::new([], &facts("a", &[1, 2, 3]))).is_empty(),
        "a later member is pending"
    );
}

#[test]
fn a_removed_member_is_pending_until_it_is_attested_and_holds_up_no_present_member() {
    let ledger = with_removed_member(false);
    let mut tenant = erased(&ledger);
    report_members(&mut tenant, &ledger, &[(1, START)]);
    report_store(&mut tenant, &ledger, None);
    assert_eq!(pending(&tenant, &ledger), ["a/member/2"]);
    assert_eq!((phase(&tenant), shredding_index(&tenant)), (Phase::Destroying, None));

    let tenant = reviewed(&tenant, &with_removed_member(true), 400);
    let members = store::progress(&tenant).unwrap().members.iter();
    assert_eq!(
        Vec::from_iter(members.map(|one| (one.done_ms, one.was_removed))),
        [(100, false), (300, true)]
    );
    assert_eq!(phase(&tenant), Phase::Complete);
}

#[test]
fn an_erasure_drops_the_users_before_its_cleanup_starts() {
    let ledger = Ledger::new([], &facts("a", &[1]));
    let erasure = Some(message!(TenantErasure { begun_ms: 1 }));
    let mut tenant = TenantRecord { removed_ms: 1, erasure, ..TenantRecord::default() };
    store::begin_cleanup(&mut tenant, false, 1);
    step(&mut tenant, Event::Started { log_index: START, last_job: 0 }, &ledger, 1);
    report_members(&mut tenant, &ledger, &[(1, START)]);
    report_store(&mut tenant, &ledger, None);
    assert_eq!((phase(&tenant), pending(&tenant, &ledger).len()), (Phase::DroppingUsers, 2));
}

#[test]
fn a_conversion_seals_the_keys_in_the_stores_and_then_has_a_second_cleanup() {
    let ledger = Ledger::new([], &facts("a", &[1]));
    let conversion_secret = Some(ConversionSecret::default());
    let mut tenant = TenantRecord { is_converting: true, conversion_secret, ..TenantRecord::default() };
    let mut phases = vec![phase(&tenant)];
    tenant.is_converting = false;
    phases.push(phase(&tenant));
    step(&mut tenant, Event::ConversionEnded { last_chain: 1 }, &ledger, 1);
    for log_index in [START, 2 * START] {
        phases.push(phase(&tenant));
        step(&mut tenant, Event::Started { log_index, last_job: 0 }, &ledger, 1);
        report_members(&mut tenant, &ledger, &[(1, log_index)]);
        report_store(&mut tenant, &ledger, Some(Obstacle::of("the chain is open")));
        phases.push(phase(&tenant));
        report_store(&mut tenant, &ledger, None);
    }
    use Phase::{Converted, Converting, Destroying, Ordered, Sealing};
    assert_eq!(phases, [Converting, Converted, Ordered, Sealing, Ordered, Destroying]);
    assert_eq!(phase(&tenant), Phase::Complete);
}

#[test]
fn a_cleanup_that_release_0_3_0_has_completed_reopens_only_for_places_that_it_has_missed() {
    let members = vec![message!(MemberCleanup { member_id: 1, done_ms: 5 })];
    let progress = Some(message!(TenantCleanup { members, members_ms: 5, backups_ms: 6 }));
    let cleanup =
        Some(CleanupRecord { progress: progress.clone(), log_index: START, ..CleanupRecord::default() });
    let tenant = TenantRecord { cleanup, ..TenantRecord::default() };

    let unchanged = reviewed(&tenant, &Ledger::new([], &facts("a", &[1])), 900);
    assert_eq!((phase(&unchanged), store::progress(&unchanged)), (Phase::Complete, progress.as_ref()));
    assert_eq!(pending(&tenant, &with_removed_member(false)), ["a/member/2"]);
}

#[test]
fn a_restore_keeps_what_was_verified_and_completes_nothing() {
    let ledger = Ledger::new([], &facts("a", &[1, 2]));
    let serving = TenantRecord { key_version: 1, login_seed: vec![1].into(), ..TenantRecord::default() };
    let mut latest = erased(&ledger);
    report_members(&mut latest, &ledger, &[(1, START)]);
    let inherited = ledger.inherited(&ledger, 3, 1).into_iter().map(|place| (place, 1));
    let successor = Ledger::new(inherited, &Facts { backups: BackupRecord::default(), ..facts("b", &[1]) });

    for restored in [&serving, &latest] {
        let past = |record| Some(PastTenant { record, ledger: &ledger });
        let mut tenant = latest.clone();
        inherit_cleanup(&mut tenant, past(restored), past(&latest), 1);
        assert_eq!(phase(&tenant), Phase::Ordered);
        assert_eq!(pending(&tenant, &successor), ["a/member/2", "a/store", "b/member/1"]);
    }
}

#[test]
fn a_restore_to_before_a_change_of_the_key_needs_a_cleanup_and_an_unchanged_tenant_needs_none() {
    let ledger = Ledger::new([], &facts("a", &[1]));
    let restored = TenantRecord { key: "managed".to_owned(), key_version: 1, ..TenantRecord::default() };
    let after_restore = |key: &str| {
        let mut tenant = TenantRecord { key: key.to_owned(), ..restored.clone() };
        inherit_cleanup(&mut tenant, Some(PastTenant { record: &restored, ledger: &ledger }), None, 1);
        store::progress(&tenant).map(|progress| progress.has_managed_key)
    };
    assert_eq!([after_restore("managed"), after_restore("own")], [None, Some(true)]);
}
