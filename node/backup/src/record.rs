//! Reads and changes the *backup record*: the replicated system record with the backup stores, the policy,
//! the chains and the current job.

use std::time::Duration;

use coffer_keys::rotation::read_backups;
use coffer_proto::internal::v1::{BackupRecord, ChainRecord, DeletionRecord, OpenChain, StandbyChains};
use coffer_replica::system_records::{PutError, put};
use coffer_replica::{Deadline, LeaderHint, ServiceError, Serving, Uncertainty, linearize};
use coffer_storage::raft::wire::FORMAT;
use coffer_storage::{Engine, SystemKind};
use prost::Message;

use crate::error::{Result, refuse};
use crate::policy::Policy;

/// The most attempts of [`edit`]. An attempt is retried only if a concurrent change of the record has
/// succeeded.
const TRIES: u32 = 20;

/// How long a leader may take to confirm its leadership, and how long to write the backup record.
pub(crate) const RAFT_LIMIT: Duration = Duration::from_secs(10);

/// The maximum length of a message in the backup record, in bytes.
const MAX_TEXT: usize = 600;

/// Reads the backup record from this member's applied state, which can be behind the leader's.
pub(crate) fn read(engine: &Engine) -> Result<BackupRecord> {
    Ok(read_backups(engine)?.0)
}

/// Reads the backup record with all acknowledged changes. Fails unless this member is the leader.
pub(crate) async fn latest(serving: &Serving) -> Result<BackupRecord> {
    linearize(&serving.raft, &Deadline::after(RAFT_LIMIT)).await?;
    read(&serving.engine)
}

/// Changes the backup record by compare-and-set, and returns the new record with the result of `change`.
/// `change` runs again after each conflict.
pub(crate) async fn edit<T>(
    serving: &Serving,
    change: impl Fn(&mut BackupRecord) -> Result<T>,
) -> Result<(BackupRecord, T)> {
    for _ in 0..TRIES {
        linearize(&serving.raft, &Deadline::after(RAFT_LIMIT)).await?;
        let (before, seen) = read_backups(&serving.engine)?;
        let mut record = before.clone();
        let answer = change(&mut record)?;
        if record == before {
            return Ok((record, answer));
        }
        record.format = FORMAT;
        match put(&serving.raft, SystemKind::Backup.number(), "", seen, record.encode_to_vec(), RAFT_LIMIT)
            .await
        {
            Ok(_) => return Ok((record, answer)),
            Err(PutError::Conflict { .. }) => {}
            Err(error) => return Err(ServiceError::from(error).into()),
        }
    }
    Err(ServiceError::OutcomeUnknown(Uncertainty::Interrupted(LeaderHint::default())).into())
}

pub(crate) fn policy(record: &BackupRecord) -> Policy {
    Policy::default().with(record.policy)
}

/// Refuses if backups were never set up.
pub(crate) fn require_store(record: &BackupRecord) -> Result<()> {
    if record.stores.is_empty() {
        return Err(refuse("backups are not set up: use `coffer backup set --to URL`"));
    }
    Ok(())
}

/// The chains that the log is shipped to.
pub(crate) fn open_chains(
    record: &BackupRecord,
) -> impl DoubleEndedIterator<Item = (&ChainRecord, &OpenChain)> {
    record.chains.iter().filter_map(|chain| Some((chain, chain.open.as_ref()?)))
}

/// The chains whose backups and log need no key.
pub(crate) fn plain_chains(record: &BackupRecord) -> impl Iterator<Item = &ChainRecord> {
    record.chains.iter().filter(|chain| chain.cmk_arn.is_empty())
}

/// Returns the record's entry for the standby key that decrypts `chain`; `None` if the chain has no standby
/// key.
pub(crate) fn standby_of(record: &BackupRecord, chain: u64) -> Option<&StandbyChains> {
    record.standbys.iter().find(|standby| standby.chains.contains(&chain))
}

/// The deletions that have not ended.
pub(crate) fn pending_deletions(record: &BackupRecord) -> impl Iterator<Item = &DeletionRecord> {
    record.deletions.iter().filter(|deletion| deletion.ended_ms == 0)
}

/// Removes the former stores that have no chains.
pub(crate) fn drop_empty_stores(record: &mut BackupRecord) {
    let current = record.stores.last().map(|store| store.id);
    record.stores.retain(|store| {
        Some(store.id) == current || record.chains.iter().any(|chain| chain.store == store.id)
    });
}

/// Allocates an id for a job, a chain, a deletion or a restore. The id is `now_ms`, or the last id plus 1 if
/// that is higher, so ids increase even if the clock is set back.
pub(crate) fn next_id(record: &mut BackupRecord, now_ms: i64) -> u64 {
    record.last_id = (record.last_id + 1).max(now_ms.unsigned_abs());
    record.last_id
}

/// Truncates `text` to [`MAX_TEXT`] bytes, so that a long error message can't make a system record too large.
pub(crate) fn short(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_TEXT)].to_owned()
}
