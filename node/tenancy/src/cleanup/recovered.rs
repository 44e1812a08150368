//! What becomes of a tenant's cleanup when the replica set is recovered from a survivor. Pure code.
//!
//! A survivor's directory can be an old copy, such as a volume snapshot. The log from the backups then says that the survivor has shredded
//! former keys, although that work was done only in the lost directory. The order to shred is withdrawn in the same log, so the survivor would
//! never do the work by itself.

use coffer_backup::ledger::member_place_id;
use coffer_keys::tenants::store;
use coffer_proto::internal::v1::TenantRecord;

/// Returns a log index below which a member has carried out all cleanups. `tenants` are the member's own records with their revisions, as
/// of the member's last applied entry `applied_index`.
pub fn first_unfinished_cleanup<'a>(
    tenants: impl Iterator<Item = &'a (TenantRecord, u64)>,
    applied_index: u64,
) -> u64 {
    let unfinished = tenants.filter(|(tenant, _)| store::awaits_members(tenant));
    // A cleanup that has not started will get the record's revision as its index, or a later revision.
    let index_of = |(tenant, revision): &(TenantRecord, u64)| {
        tenant
            .cleanup
            .as_ref()
            .map(|cleanup| cleanup.log_index)
            .filter(|index| *index != 0)
            .unwrap_or(*revision)
    };
    unfinished.map(index_of).fold(applied_index + 1, u64::min)
}

/// Makes the cleanup of `tenant` wait for the member `survivor` of `replica_set` again, unless the cleanup is older than `first_unfinished`,
/// which is the result of [`first_unfinished_cleanup`]. The other places stay verified.
///
/// The cleanup then also waits for the attestation of the recovery's unknown place, which stands for the copy that the survivor was made from.
pub fn reopen_cleanup(tenant: &mut TenantRecord, first_unfinished: u64, replica_set: &str, survivor: u64) {
    let Some(cleanup) = tenant.cleanup.as_mut().filter(|cleanup| cleanup.log_index >= first_unfinished)
    else {
        return;
    };
    let place_id = member_place_id(replica_set, survivor);
    cleanup.settled.retain(|settled| settled.place_id != place_id);
    cleanup.are_present_members_done = false;
    if let Some(progress) = &mut cleanup.progress {
        progress.members_ms = 0;
        progress.members.retain(|member| member.member_id != survivor);
    }
}

#[cfg(test)]
mod tests {
    use coffer_backup::ledger::{Facts, Ledger};

    use super::*;
    use crate::cleanup::machine::{Phase, pending_places, phase, shredding_index};
    use crate::cleanup::tests::{START, erased, facts, report_members, report_store};

    /// A tenant whose cleanup is complete on the members 1 and 2 of the replica set `a`.
    fn complete() -> TenantRecord {
        let ledger = Ledger::new([], &facts("a", &[1, 2]));
        let mut tenant = erased(&ledger);
        report_members(&mut tenant, &ledger, &[(1, START), (2, START)]);
        report_store(&mut tenant, &ledger, None);
        assert_eq!(phase(&tenant), Phase::Complete);
        tenant
    }

    #[test]
    fn only_cleanups_that_wait_for_present_members_are_unfinished() {
        let started = erased(&Ledger::new([], &facts("a", &[1, 2])));
        let mut ordered = TenantRecord::default();
        store::begin_cleanup(&mut ordered, false, 1);
        let first = |tenant: TenantRecord| first_unfinished_cleanup([(tenant, 30)].iter(), 50);
        assert_eq!([first(complete()), first(started), first(ordered)], [51, START, 30]);
    }

    #[test]
    fn a_reopened_cleanup_waits_for_the_survivor_and_for_its_copies() {
        let mut tenant = complete();
        reopen_cleanup(&mut tenant, START + 1, "a", 1);
        assert!(tenant == complete(), "the survivor has done this cleanup itself");

        reopen_cleanup(&mut tenant, START, "a", 1);
        let recovered = Facts { traced_members: [2].into(), recoveries: 1, ..facts("a", &[1]) };
        let ledger = Ledger::new([], &recovered);
        let pending = Vec::from_iter(pending_places(&tenant, &ledger).iter().map(|place| place.id.clone()));
        assert_eq!(pending, ["a/member/1", "a/unknown/1"]);
        assert_eq!((phase(&tenant), shredding_index(&tenant)), (Phase::Destroying, Some(START)));
    }
}
