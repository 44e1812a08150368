//! The tests beside this one fail when a rule of tenants is broken on purpose.

use coffer_testkit::planted::{Bug, assert_found};

#[test]
fn each_planted_bug_fails_its_test() {
    for (bug, test) in [
        (Bug::TenantCauseUnsealed, "neither_the_log_nor_the_members_own_key"),
        (Bug::TenantCommandUnsealed, "neither_the_log_nor_the_members_own_key"),
        (Bug::TenantIgnoredInFileKey, "neither_the_log_nor_the_members_own_key"),
        (Bug::TenantCachesSurvive, "a_lock_leaves_nothing_in_the_caches"),
        (Bug::TenantBacklogUnsynced, "a_power_failure_at_any_sync_loses_no_section"),
        (Bug::TenantLockWithoutFlush, "a_lock_refuses_only_its_tenant"),
        (Bug::TenantBacklogDeletedEarly, "a_database_passes_through_members"),
        (Bug::TenantServesBeforeBacklog, "a_snapshot_from_before_a_backlog"),
        (Bug::TenantServesWhileAhead, "files_that_may_be_ahead"),
        (Bug::TenantImageWithoutLog, "an_image_has_the_entries_that_came_after"),
        (Bug::TenantDropReadsLocally, "log_time_and_a_drop_are_the_same"),
        (Bug::TenantTimeIgnoresBacklog, "log_time_and_a_drop_are_the_same"),
        (Bug::TenantSkippedByStream, "a_lock_leaves_nothing_in_the_caches"),
    ] {
        assert_found(bug, test);
    }
}
