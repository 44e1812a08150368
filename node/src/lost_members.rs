//! The members that a recovery from a survivor has left behind. The survivor's log names them, and a system record passes them on, so that
//! the search for them outlives the survivor.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coffer_proto::internal::v1::FoundingRecord;
use coffer_replica::Serving;
use coffer_replica::jobs::{Job, Jobs, Next, Step};
use coffer_replica::system_records::{Expect, put};
use coffer_storage::SystemKind;
use prost::Message;

/// The id of the record. Its kind is that of backups, because a restored replica set must not inherit the record.
const RECORD: &str = "lostMembers";

/// The timeout for writing the record, and the pause after a failure.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The last addresses of the lost members, by id. Blocks.
pub(crate) fn read(serving: &Serving) -> BTreeMap<u64, String> {
    let (mut lost, _) = stored(serving);
    lost.extend(serving.log.lost_members());
    lost
}

/// Starts the leader's job that adds the lost members that this member's log names to the record.
pub(crate) fn publish(jobs: &Jobs, serving: &Arc<Serving>) {
    jobs.start(Job::new("lost_members").retry_after(TIMEOUT), serving.clone(), |serving| {
        Box::pin(step(serving))
    });
}

async fn step(serving: &Serving) -> Step {
    if serving.log.lost_members().is_empty() {
        return Ok(Next::Finished);
    }
    let (known, expected) = stored(serving);
    let lost = read(serving);
    if lost != known {
        let record = FoundingRecord { lost_members: lost.into_iter().collect(), ..FoundingRecord::default() };
        put(&serving.raft, SystemKind::Backup.number(), RECORD, expected, record.encode_to_vec(), TIMEOUT)
            .await?;
    }
    Ok(Next::Finished)
}

/// The content of the record, and the condition for replacing it. An unreadable record counts as empty.
fn stored(serving: &Serving) -> (BTreeMap<u64, String>, Expect) {
    let Ok(Some(record)) = serving.engine.system().record(SystemKind::Backup, RECORD) else {
        return (BTreeMap::new(), Expect::Absent);
    };
    let lost = FoundingRecord::decode(&record.value[..]).unwrap_or_default().lost_members;
    (lost.into_iter().collect(), Expect::Revision(record.revision))
}
