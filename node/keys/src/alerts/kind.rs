//! The kinds of alerts.

use coffer_proto::help::HelpCode;

macro_rules! kinds {
    ($($(#[$doc:meta])* $variant:ident $name:literal $critical:literal $help:ident;)*) => {
        /// The condition that an alert reports. An alert may have a more precise help page than [`AlertKind::help`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum AlertKind {
            $($(#[$doc])* $variant,)*
        }

        impl AlertKind {
            /// Every kind.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// The kind's name in metrics, logs and clients.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// Whether a person must react at once. Other alerts can wait for working hours.
            pub const fn is_critical(self) -> bool {
                match self { $(Self::$variant => $critical,)* }
            }

            /// The help page for alerts of this kind that have no more precise page.
            pub const fn help(self) -> HelpCode {
                match self { $(Self::$variant => HelpCode::$help,)* }
            }
        }
    };
}

kinds! {
    /// A denial was seen and waits to be confirmed; subject: the Region.
    DenialPending "denial_pending" true DenialPending;
    /// The revocation is confirmed: the member shuts down; subject: the Region.
    Revoked "revoked" true Revoked;
    /// KMS gives no answer that says anything of the key; subject: the Region.
    KmsUnreachable "kms_unreachable" true KmsUnreachable;
    /// KMS is throttling requests; subject: the Region.
    KmsThrottled "kms_throttled" false Throttled;
    /// The key can't be used as configured; subject: the Region.
    KmsMisconfigured "kms_misconfigured" true WrapRefused;
    /// The key works, but its state cannot be read; subject: the Region.
    DescribeDenied "describe_denied" false AccessDenied;
    /// KMS is reached at a public address against the configuration; subject: the Region.
    PublicEndpoint "public_endpoint" true PublicEndpoint;
    /// The clock of this machine is off.
    Clock "clock" false ClockOff;
    /// Another Region than home is used; subject: that Region.
    FailedOver "failed_over" false KmsUnreachable;
    /// A configured Region cannot be failed over to; subject: the Region.
    ReplicaUnusable "replica_unusable" false NoReplica;
    /// Home is silent, and the member will shut down for it; subject: the Region.
    HomeSilent "home_silent" true HomeSilent;
    /// An operator chose another Region for this member; subject: the Region.
    Override "override" false Override;
    /// The customer's key is older than the owner wants; subject: the key's ARN.
    CmkAge "cmk_age" false CmkTooOld;
    /// A master key is older than the policy allows; subject: the member.
    RotationOverdue "rotation_overdue" false RotationOverdue;
    /// A replaced customer's key is still needed; subject: its ARN.
    OldCmkNeeded "old_cmk_needed" false OldCmkNeeded;
    /// Files still need an old key of a database; subject: the database's id.
    DatabaseRotationDelayed "database_rotation_delayed" false DatabaseRotationDelayed;
    /// A piece of key work fails again and again; subject: what.
    KeyWorkFailed "key_work_failed" false KeyWorkRefused;
    /// Members hold different data; subject: database and collection by id.
    StateHashDiffers "state_hash_differs" true StateHashDiffers;
    /// The audit log cannot be written, or does not verify.
    Audit "audit" true AuditInvalid;
    /// Keys could not be locked into memory.
    MemoryNotLocked "memory_not_locked" false MemoryNotLocked;
    /// Connections need no TLS or no login.
    Unprotected "unprotected" false Unprotected;
    /// A certificate in use expires soon; subject: the number of its file.
    CertificateExpiring "certificate_expiring" false CertificateExpiring;
    /// A replaced certificate file can't be used.
    CertificateRefused "certificate_refused" true CertificateRefused;
    /// Somebody was given control of the customer key; subject: the time.
    OwnerGranted "owner_granted" false OwnerGranted;
    /// The log can't be shipped, or a backup can't be taken or expired.
    BackupDelayed "backup_delayed" true BackupDelayed;
    /// A period can't be restored, because its log was lost.
    BackupGap "backup_gap" true BackupGap;
    /// An object of a backup is missing or corrupted, or a test failed.
    BackupDamaged "backup_damaged" true BackupDamaged;
    /// A customer key doesn't decrypt the backups that need it; subject: its ARN.
    BackupKeyUnusable "backup_key_unusable" true BackupKeyUnusable;
    /// Another replica set with the same id writes to the store.
    BackupDiverged "backup_diverged" true BackupDiverged;
    /// The replica set was restored, and documents don't expire yet.
    RestoreNotAccepted "restore_not_accepted" false RestoreNotAccepted;
    /// Delete markers or overwrites hide objects of backups.
    BackupHidden "backup_hidden" true BackupHidden;
    /// Encryption is on, but a store still has backups or log without a key.
    BackupUnencrypted "backup_unencrypted" false BackupUnencrypted;
    /// This member lacks the key of some tenants.
    TenantLocked "tenant_locked" false TenantLocked;
    /// A tenant's database doesn't open with its key, its key doesn't leave the memory, or its backlog is full; subject:
    /// the tenant.
    TenantStuck "tenant_stuck" true TenantStuck;
    /// A tenant's key is revoked; subject: the tenant.
    TenantRevoked "tenant_revoked" true TenantLocked;
    /// A tenant's key service refuses for an unknown reason; subject: the tenant.
    TenantKeyRefused "tenant_key_refused" true UnexplainedRefusal;
    /// The probes of a tenant's key fail without a denial; subject: the tenant.
    TenantKeyFailing "tenant_key_failing" false TenantKeyFailing;
    /// On a leader: a tenant's role in AWS doesn't require the tenant's external ID; subject: the tenant.
    TenantRoleUnprotected "tenant_role_unprotected" false TenantRoleUnprotected;
    /// This member's disk has only its reserve left.
    DiskReserve "disk_reserve" true DiskReserve;
    /// Background work has waited too long; subject: the kind of work.
    WorkOverdue "work_overdue" false WorkOverdue;
    /// A background job keeps failing, or is stuck in a step; subject: the job.
    JobFailing "job_failing" false JobFailing;
    /// On a leader: the copy of the data to a member makes no progress; subject: that member.
    CopyStalled "copy_stalled" false CopyStalled;
    /// On a leader: a standby doesn't answer, or lacks recent writes; subject: that member.
    StandbyBehind "standby_behind" false StandbyBehind;
    /// On a leader: the backups are paused, or were never set up.
    NoBackups "no_backups" false NoBackups;
    /// This member's configuration names a standby key or a Region that the key settings lack.
    KeyOptionIgnored "key_option_ignored" false KeyOptionIgnored;
    /// On a leader: a voter's disk hangs or is far slower than the others; subject: that member.
    DiskSlow "disk_slow" false DiskSlow;
    /// This member's copy of a database that belongs to no tenant is damaged.
    DatabaseDamaged "database_damaged" true DatabaseDamaged;
    /// A member of another founding of this replica set is running; subject: that member.
    OtherFounding "other_founding" true OtherFounding;
    /// This member's wall clock disagrees with the replica set's time.
    ClockDisagrees "clock_disagrees" false ClockDisagrees;
    /// On a leader: the time is in doubt, so work that deletes or erases waits.
    TimeUnconfirmed "time_unconfirmed" false TimeUnconfirmed;
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_kind_has_a_name_of_its_own() {
        let names: BTreeSet<_> = AlertKind::ALL.iter().map(|kind| kind.name()).collect();
        assert_eq!(names.len(), AlertKind::ALL.len());
        assert!(names.iter().all(|name| name.bytes().all(|c| c.is_ascii_lowercase() || c == b'_')));
    }

    #[test]
    fn the_page_lists_every_kind() {
        let page = include_str!("../../../../docs/alerts.md");
        let rows: Vec<_> = page.lines().filter(|line| line.starts_with("| `")).collect();
        assert_eq!(rows.len(), AlertKind::ALL.len());
        for (row, kind) in rows.iter().zip(AlertKind::ALL) {
            let severity = if kind.is_critical() { "critical" } else { "warning" };
            let code = kind.help();
            let begin = format!("| `{}` | {severity} | [{code}](help/{code}.md) | ", kind.name());
            assert!(row.starts_with(&begin), "{row} is not {begin}");
        }
    }
}
