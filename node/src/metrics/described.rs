//! The counters and histograms: what each says, and the bounds of the histograms.

use coffer_commands::maintenance::EXPIRED;
use coffer_commands::monitor::SLOW_OPERATIONS;
use coffer_commands::transactions::{TRANSACTION_CONFLICTS, TRANSACTIONS_ABORTED, TRANSACTIONS_COMMITTED};
use coffer_commands::{COMMAND_SECONDS, COMMANDS};
use coffer_front::grpc::{FORWARDED_CALLS, REQUEST_SECONDS, REQUESTS};
use coffer_keys::alerts::ALERTS_RAISED;
use coffer_keys::cmk::KMS_PROBES;
use coffer_keys::repair::{DATABASE_REPAIRS, SCRUBBED_BYTES, TENANT_REPAIRS};
use coffer_keys::tenants::TENANT_PROBES;
use coffer_replica::jobs::JOB_FAILURES;
use coffer_replica::transport::{SNAPSHOTS_RECEIVED, SNAPSHOTS_SENT};
use coffer_replica::{QUEUE_REFUSED, VALIDATION_WARNINGS, WRITE_PAUSES};
use coffer_storage::APPLY_STALLS;
use coffer_storage::write_stages::{
    LOG_APPENDED_BYTES, LOG_APPENDED_ENTRIES, LOG_SYNC_ENTRIES, WRITE_STAGE_SECONDS,
};

use super::{CHECKPOINTS, DISK_SYNCS, DISK_WRITTEN_BYTES, LOG_LINES_DROPPED};

/// Every counter and what it says.
pub(super) const COUNTERS: [(&str, &str); 28] = [
    (SLOW_OPERATIONS, "Operations that took at least log.slow_operation"),
    (REQUESTS, "Calls that were answered, by method and outcome"),
    (FORWARDED_CALLS, "Calls that this member has tried to forward to the leader, by outcome"),
    (COMMANDS, "MongoDB's commands that were run, by command and outcome"),
    (TRANSACTIONS_COMMITTED, "Transactions that were committed"),
    (TRANSACTIONS_ABORTED, "Transactions that were aborted, by reason"),
    (TRANSACTION_CONFLICTS, "Statements and commits of transactions that met another write, by outcome"),
    (EXPIRED, "Documents deleted by TTL indexes"),
    (VALIDATION_WARNINGS, "Documents written despite a validation warning"),
    (QUEUE_REFUSED, "Requests rejected because a queue was full"),
    (KMS_PROBES, "Probes of the customer key, by verdict"),
    (TENANT_PROBES, "Probes of the keys of tenants, by verdict"),
    (TENANT_REPAIRS, "Attempts to repair a tenant's database from other members, by outcome"),
    (DATABASE_REPAIRS, "Attempts to repair a database without a tenant from other members, by outcome"),
    (SCRUBBED_BYTES, "Bytes of files that the scrub has read"),
    (ALERTS_RAISED, "Alerts that were raised on this member, by kind"),
    (LOG_LINES_DROPPED, "Lines of the log that were dropped, because standard error did not take them"),
    (JOB_FAILURES, "Failed steps of background jobs, by job"),
    (CHECKPOINTS, "Checkpoints of the databases"),
    ("coffer_database_openings_total", "Openings of closed databases"),
    (SNAPSHOTS_SENT, "Snapshots sent to lagging members, by outcome"),
    (SNAPSHOTS_RECEIVED, "Snapshots received, by outcome"),
    (LOG_APPENDED_ENTRIES, "Entries written to the log"),
    (LOG_APPENDED_BYTES, "Bytes of the entries written to the log"),
    (DISK_SYNCS, "Syncs of files and directories"),
    (DISK_WRITTEN_BYTES, "Bytes written to the log, the databases and the keystore"),
    (WRITE_PAUSES, "On a leader: pauses of one database's writers, so that its compactions keep up"),
    (APPLY_STALLS, "Committed writes that waited in a stall of RocksDB, and held up all databases"),
];

/// Every histogram, what it says, and the upper bounds of its buckets.
pub(super) const HISTOGRAMS: [(&str, &str, &[f64]); 4] = [
    (COMMAND_SECONDS, "Seconds until one of MongoDB's commands was answered", &REQUEST_BOUNDS),
    (REQUEST_SECONDS, "Seconds until a call was answered", &REQUEST_BOUNDS),
    (WRITE_STAGE_SECONDS, "Seconds of a write, by stage", &STAGE_BOUNDS),
    (LOG_SYNC_ENTRIES, "Entries that a sync of the log released", &GROUP_BOUNDS),
];

/// Seconds: from a read out of memory to the default deadline.
const REQUEST_BOUNDS: [f64; 14] =
    [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 30.0];

/// Seconds: from a task that is woken at once to a disk that hardly answers. A sync takes 0.1 ms on a drive with a
/// capacitor, 1 to 10 ms on one without.
const STAGE_BOUNDS: [f64; 17] = [
    0.00005, 0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0,
    10.0,
];

/// Entries: from none (a vote) to more than the default limits let in at once.
const GROUP_BOUNDS: [f64; 11] = [0.0, 1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 1024.0];
