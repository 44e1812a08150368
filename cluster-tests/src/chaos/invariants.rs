//! The invariants of a whole run.

use crate::checkers::Invariant;

/// The replica set recovered after each round of faults, and no member exited without a reason.
pub const EACH_ROUND: Invariant = Invariant {
    subject: "cluster",
    name: "each-round",
    what: "only members affected by a fault exit, errors are the documented ones, and after each round of \
         faults all members serve, and all tenants, within the deadline",
    source: "docs/guarantees.md; docs/exit-status.md",
};

/// Clients completed their final reads.
pub const FINAL_READS: Invariant = Invariant {
    subject: "cluster",
    name: "final-reads",
    what: "after all faults, every client's call ends and everything that was written can be read",
    source: "docs/guarantees.md; the driver: calls end within their deadline",
};

/// The data on disk equals the data in memory.
pub const SAME_AFTER_RESTART: Invariant = Invariant {
    subject: "cluster",
    name: "same-after-restart",
    what: "after all members are killed and restarted, their data is unchanged",
    source: "Gray & Reuter 1993 (Transaction Processing), durability; docs/guarantees.md: acknowledged writes \
         are durable",
};

/// A tenant's key concerns only that tenant.
pub const OTHERS_UNDISTURBED: Invariant = Invariant {
    subject: "cluster",
    name: "others-undisturbed",
    what: "no call for a plain database, or for a tenant whose key works, is refused because of a key",
    source: "docs/tenants.md: all others go on",
};

/// The backups that were taken under faults are complete.
pub const BACKUPS_RESTORE: Invariant = Invariant {
    subject: "cluster",
    name: "backups-restore",
    what: "after a run with tenants, the newest backup and its log restore the data that the members have",
    source: "docs/backups.md",
};

/// Time destroys data only when the data is due.
pub const NOTHING_DELETED_EARLY: Invariant = Invariant {
    subject: "cluster",
    name: "nothing-deleted-early",
    what: "whatever the clock of one member shows, documents outlive the run under a TTL of 90 days, and so \
         does a tenant whose erasure waits for a week; expired documents are deleted",
    source: "docs/clocks.md",
};

/// A sick minority doesn't stall the replica set.
pub const MAJORITY_TAKES_WRITES: Invariant = Invariant {
    subject: "cluster",
    name: "majority-takes-writes",
    what: "while a majority of the voters is up, unsealed, connected and on working disks, a write is \
         acknowledged at least every 15 s",
    source: "Ongaro & Ousterhout 2014 (Raft), section 2: available while any majority is operational",
};

/// No disk delays a revocation.
pub const REVOCATION_HOLDS: Invariant = Invariant {
    subject: "cluster",
    name: "revocation-holds",
    what: "beside hung, slow and full disks, each member exits with 77 or locks the tenant in the time that its \
         options give, and returns no document once its denial is confirmed",
    source: "docs/guarantees.md: revoking the key stops the members",
};

/// All of them.
pub const ALL: [Invariant; 8] = [
    EACH_ROUND,
    FINAL_READS,
    SAME_AFTER_RESTART,
    OTHERS_UNDISTURBED,
    BACKUPS_RESTORE,
    NOTHING_DELETED_EARLY,
    MAJORITY_TAKES_WRITES,
    REVOCATION_HOLDS,
];
