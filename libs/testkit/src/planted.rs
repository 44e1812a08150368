//! Known bugs, planted to test whether the chaos harness finds them.
//!
//! Each is planted at a realistic place, behind `coffer_keyring::planted!`. Without the feature `chaos` this is the constant
//! `false`. With it, `COFFER_PLANTED_BUG` activates one bug per process.
//!
//! Invariants:
//! - Checkers don't know this module.
//! - Unknown names are refused at startup ([`check`]), since a misspelt bug would look like one that was not found.

use std::sync::OnceLock;

/// A known bug, and where it is planted. Each was found in a real replicated store, or violates a rule of this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// `storage/src/log/raft_storage.rs`: an append is reported as durable when it is written, before it is synced.
    AcknowledgeBeforeSync,
    /// `storage/src/log/sync_thread.rs`: callbacks run before the sync is complete, and it counts as complete.
    FlushedBeforeSync,
    /// `storage/src/log/raft_storage.rs`: a vote is granted before it is synced.
    VoteBeforeSync,
    /// `storage/src/simulation/replica_set.rs`: a restarted leader continues to lead in its old term.
    LeaderRestored,
    /// `storage/src/state_machine.rs`: committed entries are applied before this member's log contains them.
    ApplyAheadOfLog,
    /// `storage/src/engine/recovery.rs`: after a restart, committed entries count as applied without being applied.
    ApplySkippedAfterRestart,
    /// `storage/src/engine/databases/checkpoint.rs`: a checkpoint is recorded before its data is flushed.
    CheckpointBeforeFlush,
    /// `storage/src/snapshot/copy/sender.rs`: a copy is labelled with the last applied entry, but lacks the latest
    /// writes.
    SnapshotLabelNewer,
    /// `storage/src/engine/evaluate/retry.rs`: the result of a write is not stored, so that a retry takes effect again.
    LostDedupe,
    /// `storage/src/engine/evaluate/update.rs`: each member generates the `_id` of an upserted document itself.
    OwnUpsertId,
    /// `storage/src/engine/evaluate/insert.rs`: the log contains a document.
    DocumentInLog,
    /// `storage/src/raft_types/chain.rs`: a proposal is appended although the one that it builds on was refused.
    SkippedProposal,
    /// `storage/src/engine/sequencer/mod.rs`: writes are evaluated on the pending effects of an earlier term.
    OverlaySurvivesTerm,
    /// `storage/src/engine/apply/mod.rs`: the changes of a transaction to its second database are not applied.
    SkippedSection,
    /// `node/commands/src/transactions/end.rs`: a new leader says that a transaction is unknown, without looking for its
    /// commit among all committed entries.
    UnknownWithoutReadIndex,
    /// `storage/src/engine/databases/publication.rs`: data is readable before its index is published.
    EarlyPublication,
    /// `storage/src/engine/streams/change_stream.rs`: a resumed change stream misses the event after its token.
    SkippedEvent,
    /// `storage/src/engine/streams/change_stream.rs`: a resumed change stream gets the event of its token again.
    RepeatedEvent,
    /// `storage/src/engine/evaluate/selection/mod.rs`: a write of many documents follows an index over several windows.
    KeyMovesBetweenWindows,
    /// `storage/src/engine/sequencer/commit.rs`: a serializable commit ignores that an index has got its first array.
    PlanOutsideReadSet,
    /// `storage/src/log/raft_storage.rs`, `storage/src/engine/sequencer/mod.rs`: an entry and its `$currentDate` have the
    /// time at which their call began.
    UnorderedLogTimes,
    /// `storage/src/engine/sequencer/mod.rs`: the drop of a database doesn't pass its sequencer.
    DropOutsideSequencer,
    /// `storage/src/engine/recovery.rs`: after a restart, snapshot reads don't know that a database was dropped.
    DropForgottenAtRestart,
    /// `node/replica/src/leadership.rs`: a member that believes to be the leader answers reads without confirmation by
    /// a majority.
    StaleRead,
    /// `node/src/boot/rollback_check.rs`: a member starts with a directory that is older than its peers remember.
    OldDirectoryAccepted,
    /// `node/replica/src/set_time/mod.rs`, `node/src/vitals/time.rs`: expiry and erasures go by the clock of the leader's
    /// machine, and a leader with a wrong clock doesn't hand over.
    ExpiryByMachineClock,
    /// `storage/src/log/disk_delay.rs`: the log reports no delay, so a leader whose disk hangs stays the leader.
    HungLeaderStays,
    /// `node/keys/src/monitor.rs`: the monitor of a customer key waits until its record of a denial is on the disk, and only then
    /// stops the member.
    MonitorWaitsForDisk,
    /// `keyring/src/keystore/file.rs`: the directory is not synced after the keystore was replaced.
    KeystoreRenameUnsynced,
    /// `keyring/verdict/src/machine.rs`: a denial in a Region causes a failover, as if it were an outage.
    FailoverOnDenied,
    /// `storage/src/engine/sequencer/tenants.rs`: the `cause` of a tenant's entry stays readable.
    TenantCauseUnsealed,
    /// `storage/src/engine/sequencer/tenants.rs`: a write to a dropped database reaches the log with its documents.
    TenantCommandUnsealed,
    /// `keyring/src/tenant_key.rs`: the key of a tenant's files is the member's half alone.
    TenantIgnoredInFileKey,
    /// `storage/src/instance/caches.rs`: cached records and blocks survive a lock.
    TenantCachesSurvive,
    /// `storage/src/instance/backlog.rs`: a checkpoint records a backlog that was not synced.
    TenantBacklogUnsynced,
    /// `storage/src/engine/databases/checkpoint.rs`: a lock closes a database without a flush, and its backlog begins.
    TenantLockWithoutFlush,
    /// `storage/src/engine/databases/checkpoint.rs`: a backlog is deleted before the database's files have it.
    TenantBacklogDeletedEarly,
    /// `storage/src/engine/tenants/mod.rs`: a database serves without its backlog.
    TenantServesBeforeBacklog,
    /// `storage/src/engine/tenants/mod.rs`: a database serves while its files may be ahead of the log.
    TenantServesWhileAhead,
    /// `storage/src/snapshot/images.rs`: an image lacks what the log has gained while its files were linked.
    TenantImageWithoutLog,
    /// `storage/src/engine/apply/catalog.rs`: a drop reads the database on each member.
    TenantDropReadsLocally,
    /// `storage/src/engine/sessions.rs`: log time ignores what is in backlogs.
    TenantTimeIgnoresBacklog,
    /// `storage/src/engine/streams/merge.rs`: a stream skips a locked database.
    TenantSkippedByStream,
    /// `keyring/verdict/src/tenant.rs`: a peer's confirmed denial is ignored.
    TenantPeerIgnored,
    /// `keyring/verdict/src/tenant.rs`: an outage counts as a denial.
    TenantOutageLocks,
    /// `storage/src/engine/databases/gate.rs`: a write or a commit that was admitted before its tenant was suspended or removed
    /// still reaches the log.
    WriteAfterRemoval,
    /// `node/backup/src/ledger/view.rs`: cleanups and receipts ignore the members and backups of a restored replica set's
    /// predecessor.
    ReceiptForgetsPredecessor,
    /// `node/src/restore/survivor/checks.rs`: a recovery ignores backups that it can't reach from the survivor's log.
    RecoveryIgnoresMovedStore,
    /// `node/backup/src/history.rs`: the id of a database in an abandoned history counts as an id of the running replica set.
    IdsAcrossForks,
    /// `node/backup/src/staging/indexes.rs`: a restore creates the indexes of a collection before it inserts the documents.
    RestoreIndexesFirst,
    /// `document/search/src/update.rs`: an update leaves the old vector and its code in the index.
    SearchKeepsOldVector,
    /// `document/search/src/vector/scan.rs`: the vectors that are in no block yet are not searched.
    SearchSkipsTail,
    /// `document/search/src/vector/query.rs`: the filter is applied to the closest documents, after the limit.
    SearchFiltersAfterLimit,
    /// `document/search/src/vector/block.rs`: codes are taken around zero instead of the mean of their block.
    SearchOmitsMean,
    /// `document/search/src/vector/partitions/write.rs`: an update leaves one of the two old codes in its partition.
    SearchKeepsOldCopy,
    /// `document/search/src/vector/partitions/write.rs`: a split doesn't note which codes it has moved.
    SearchSplitForgetsHomes,
    /// `document/search/src/vector/partitions/write.rs`: partitions stay, however few codes they have.
    SearchNeverMerges,
    /// `document/search/src/vector/partitions/bisection.rs`: a split of equal vectors leaves one half nearly empty.
    SearchSplitsUnevenly,
    /// `document/search/src/vector/partitions/search.rs`: a search doesn't read the patches of partitions.
    SearchSkipsPatches,
    /// `document/search/src/vector/partitions/search.rs`: a search reads a fixed number of partitions.
    SearchReadsFixedPartitions,
    /// `document/search/src/vector/partitions/search.rs`: candidates that fail the filter count when a search decides to stop.
    SearchFiltersAfterStop,
    /// `document/search/src/vector/scan.rs`: the blocks of vectors that are in no partition yet are not searched.
    SearchSkipsUnplaced,
    /// `document/search/src/vector/scan.rs`: a second scan scores the candidates of the first again, and returns them twice.
    SearchScoresTwice,
    /// `document/search/src/text/scorer.rs`: a word claims a lower bound on its scores than it has.
    SearchBoundTooLow,
    /// `storage/src/engine/evaluate/search_changes.rs`: a write enters a document that the build has yet to reach.
    SearchBuildCountsTwice,
    /// `storage/src/engine/evaluate/writer.rs`: a document that a unique index refuses enters the search indexes.
    SearchCountsRefused,
}

/// Contains the name of the bug, in kebab case.
pub const VARIABLE: &str = "COFFER_PLANTED_BUG";

/// Their names.
const NAMES: &[(&str, Bug)] = &[
    ("acknowledge-before-sync", Bug::AcknowledgeBeforeSync),
    ("flushed-before-sync", Bug::FlushedBeforeSync),
    ("vote-before-sync", Bug::VoteBeforeSync),
    ("leader-restored", Bug::LeaderRestored),
    ("apply-ahead-of-log", Bug::ApplyAheadOfLog),
    ("apply-skipped-after-restart", Bug::ApplySkippedAfterRestart),
    ("checkpoint-before-flush", Bug::CheckpointBeforeFlush),
    ("snapshot-label-newer", Bug::SnapshotLabelNewer),
    ("lost-dedupe", Bug::LostDedupe),
    ("own-upsert-id", Bug::OwnUpsertId),
    ("document-in-log", Bug::DocumentInLog),
    ("skipped-proposal", Bug::SkippedProposal),
    ("overlay-survives-term", Bug::OverlaySurvivesTerm),
    ("skipped-section", Bug::SkippedSection),
    ("unknown-without-read-index", Bug::UnknownWithoutReadIndex),
    ("early-publication", Bug::EarlyPublication),
    ("skipped-event", Bug::SkippedEvent),
    ("repeated-event", Bug::RepeatedEvent),
    ("key-moves-between-windows", Bug::KeyMovesBetweenWindows),
    ("plan-outside-read-set", Bug::PlanOutsideReadSet),
    ("unordered-log-times", Bug::UnorderedLogTimes),
    ("drop-outside-sequencer", Bug::DropOutsideSequencer),
    ("drop-forgotten-at-restart", Bug::DropForgottenAtRestart),
    ("stale-read", Bug::StaleRead),
    ("old-directory-accepted", Bug::OldDirectoryAccepted),
    ("expiry-by-machine-clock", Bug::ExpiryByMachineClock),
    ("hung-leader-stays", Bug::HungLeaderStays),
    ("monitor-waits-for-disk", Bug::MonitorWaitsForDisk),
    ("keystore-rename-unsynced", Bug::KeystoreRenameUnsynced),
    ("failover-on-denied", Bug::FailoverOnDenied),
    ("tenant-cause-unsealed", Bug::TenantCauseUnsealed),
    ("tenant-command-unsealed", Bug::TenantCommandUnsealed),
    ("tenant-ignored-in-file-key", Bug::TenantIgnoredInFileKey),
    ("tenant-caches-survive", Bug::TenantCachesSurvive),
    ("tenant-backlog-unsynced", Bug::TenantBacklogUnsynced),
    ("tenant-lock-without-flush", Bug::TenantLockWithoutFlush),
    ("tenant-backlog-deleted-early", Bug::TenantBacklogDeletedEarly),
    ("tenant-serves-before-backlog", Bug::TenantServesBeforeBacklog),
    ("tenant-serves-while-ahead", Bug::TenantServesWhileAhead),
    ("tenant-image-without-log", Bug::TenantImageWithoutLog),
    ("tenant-drop-reads-locally", Bug::TenantDropReadsLocally),
    ("tenant-time-ignores-backlog", Bug::TenantTimeIgnoresBacklog),
    ("tenant-skipped-by-stream", Bug::TenantSkippedByStream),
    ("tenant-peer-ignored", Bug::TenantPeerIgnored),
    ("tenant-outage-locks", Bug::TenantOutageLocks),
    ("write-after-removal", Bug::WriteAfterRemoval),
    ("receipt-forgets-predecessor", Bug::ReceiptForgetsPredecessor),
    ("recovery-ignores-moved-store", Bug::RecoveryIgnoresMovedStore),
    ("ids-across-forks", Bug::IdsAcrossForks),
    ("restore-indexes-first", Bug::RestoreIndexesFirst),
    ("search-keeps-old-vector", Bug::SearchKeepsOldVector),
    ("search-skips-tail", Bug::SearchSkipsTail),
    ("search-filters-after-limit", Bug::SearchFiltersAfterLimit),
    ("search-omits-mean", Bug::SearchOmitsMean),
    ("search-keeps-old-copy", Bug::SearchKeepsOldCopy),
    ("search-split-forgets-homes", Bug::SearchSplitForgetsHomes),
    ("search-never-merges", Bug::SearchNeverMerges),
    ("search-splits-unevenly", Bug::SearchSplitsUnevenly),
    ("search-skips-patches", Bug::SearchSkipsPatches),
    ("search-reads-fixed-partitions", Bug::SearchReadsFixedPartitions),
    ("search-filters-after-stop", Bug::SearchFiltersAfterStop),
    ("search-skips-unplaced", Bug::SearchSkipsUnplaced),
    ("search-scores-twice", Bug::SearchScoresTwice),
    ("search-bound-too-low", Bug::SearchBoundTooLow),
    ("search-build-counts-twice", Bug::SearchBuildCountsTwice),
    ("search-counts-refused", Bug::SearchCountsRefused),
];

static CHOSEN: OnceLock<Result<Option<Bug>, String>> = OnceLock::new();

/// Whether this process has `bug`.
///
/// # Panics
/// If the variable contains an unknown name: programs must first call [`check`], which reports it.
pub fn is(bug: Bug) -> bool {
    match chosen() {
        Ok(chosen) => *chosen == Some(bug),
        Err(refused) => panic!("{refused}"),
    }
}

/// The name of this process's bug, if any.
///
/// # Errors
/// If the variable contains an unknown name; lists the valid ones.
pub fn check() -> Result<Option<&'static str>, String> {
    let bug = chosen().as_ref().map_err(Clone::clone)?;
    Ok(NAMES.iter().find(|(_, known)| Some(*known) == *bug).map(|(name, _)| *name))
}

/// Runs the `test` of this test program with `bug`, and checks that it fails.
///
/// # Panics
/// If it passes, or there is no such test.
pub fn assert_found(bug: Bug, test: &str) {
    let (name, _) = NAMES.iter().find(|(_, known)| *known == bug).expect("each bug has a name");
    let mut program = std::process::Command::new(std::env::current_exe().expect("this program has a path"));
    let output = program.arg(test).env(VARIABLE, name).output().expect("this program starts");
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains("0 passed; 1 failed"), "{test} does not find {name}:\n{report}");
}

fn chosen() -> &'static Result<Option<Bug>, String> {
    CHOSEN.get_or_init(|| match std::env::var_os(VARIABLE) {
        Some(name) if !name.is_empty() => parse(&name.to_string_lossy()).map(Some),
        _ => Ok(None),
    })
}

fn parse(name: &str) -> Result<Bug, String> {
    let found = NAMES.iter().find(|(known, _)| *known == name).map(|(_, bug)| *bug);
    found.ok_or_else(|| {
        let known: Vec<&str> = NAMES.iter().map(|(name, _)| *name).collect();
        format!("unknown planted bug {VARIABLE}={name}; use one of {}", known.join(", "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_is_found_and_no_other() {
        for (name, bug) in NAMES {
            assert_eq!(parse(name), Ok(*bug));
        }
        let refused = parse("aplly-ahead-of-log").unwrap_err();
        assert!(refused.contains("apply-ahead-of-log"), "{refused}");
    }
}
