//! The table of codes.

/// Calls the macro `$reader` with a row for each help code: its variant, code, slug, title and remedy.
#[macro_export]
#[rustfmt::skip]
macro_rules! help_table { ($reader:ident) => { $reader! {
    // Denials: the owner of the key revoked access.
    KeyDisabled "CK0001" "key-disabled" "the customer key is disabled"
        "enable the key in KMS, in the Region named in the message";
    KeyPendingDeletion "CK0002" "key-pending-deletion" "the customer key is pending deletion or import"
        "cancel the deletion (or import the key material), then enable the key";
    AccessDenied "CK0003" "access-denied" "KMS denies this member access to the customer key"
        "allow kms:Encrypt, kms:Decrypt and kms:DescribeKey on the key's ARN; `coffer kms policy` prints the policies";
    RoleDenied "CK0004" "role-denied" "the IAM role can't be assumed"
        "allow this member's identity and the configured external ID in the role's trust policy";
    CredentialsRevoked "CK0005" "credentials-revoked" "the credentials of this member are invalid"
        "configure valid credentials or a role for this member";
    KeyNotFound "CK0006" "key-not-found" "the customer key does not exist"
        "check the ARN, its account and its Region; a deleted key can't be restored";
    ServiceDenies "CK0007" "service-denies" "the key service denies access to the customer key"
        "restore the key, the permission or the login that the message names; `coffer kms policy` prints what members need";
    WrapRetired "CK0008" "wrap-retired" "the customer key no longer opens what it wrapped"
        "make the key's earlier version usable again, or restore the key that was replaced";
    // Outages: running members continue.
    KmsUnreachable "CK0010" "kms-unreachable" "KMS is unreachable"
        "check the network between this member and KMS; running members are not affected";
    NoCredentials "CK0011" "no-credentials" "credentials are missing, or expired and can't be renewed"
        "check the credential source: instance role, environment variables, profile, STS";
    Throttled "CK0012" "throttled" "KMS is throttling requests"
        "raise the account's KMS request quota, or find the client that uses it up";
    ClockOff "CK0013" "clock-off" "the clock of this machine is wrong"
        "correct the clock and keep it synchronized with NTP";
    KeyStoreUnavailable "CK0014" "key-store-unavailable" "the custom key store of the customer key is unavailable"
        "reconnect the custom key store, and check its CloudHSM cluster or proxy";
    UnknownKmsError "CK0015" "unknown-kms-error" "KMS returned an unknown error"
        "look up the error code; Coffer treats it as an outage";
    ServiceUnavailable "CK0016" "service-unavailable" "the key service, or the login to it, is unavailable"
        "check the network, the CA, the service and this member's credentials; running members are not affected";
    // Misconfigurations.
    WrapRefused "CK0020" "wrap-refused" "KMS can't decrypt the master key: wrong encryption context, wrong key, or corrupted"
        "restore this member's own keystore, or replace the member under a new id";
    WrongKeyKind "CK0021" "wrong-key-kind" "the customer key is not a symmetric encryption key"
        "create a key with the spec SYMMETRIC_DEFAULT for ENCRYPT_DECRYPT, and use that";
    SingleRegionKey "CK0022" "single-region-key" "a single-Region key can't be used in another Region"
        "configure only the key's own Region, or switch to a multi-Region key (mrk-) with `coffer kms set-cmk`";
    NotAnArn "CK0023" "not-an-arn" "the customer key is not specified by its full ARN"
        "use the full ARN: arn:aws:kms:REGION:ACCOUNT:key/ID";
    NoReplica "CK0024" "no-replica" "a configured Region has no usable replica of the customer key"
        "create the replica and its key policy in that Region, or remove the Region from the settings";
    KeystoreUnderOtherKey "CK0025" "keystore-under-other-key" "the keystore is encrypted under another key than the configured one"
        "set encryption.cmk_arn to the cluster's key; if the keystore's key is correct, confirm it with `coffer kms trust --cmk ARN --member ID`";
    PublicEndpoint "CK0026" "public-endpoint" "KMS resolves to a public address, but a private network is required"
        "create an interface endpoint for KMS (and STS) in this network, or set encryption.require_private_network = false";
    BadSetting "CK0027" "bad-setting" "a setting has an invalid value"
        "correct the value; the message lists the allowed ones";
    ServiceMisconfigured "CK0028" "service-misconfigured" "the key service can't be used as configured"
        "correct the option, the kind of key or the network rule that the message names";
    UnexplainedRefusal "CK0029" "unexplained-refusal" "the key service refuses for a reason that Coffer doesn't know"
        "read the service's words in the alert; to revoke for certain, remove the members' permission to use the key";
    // Reactions of members.
    Sealed "CK0030" "sealed" "this member is sealed: it waits for the customer key"
        "check the verdict in `coffer status`, and its help page";
    Revoked "CK0031" "revoked" "access to the customer key was revoked, and this member shut down"
        "restore access if the revocation was a mistake, then start the member";
    HomeSilent "CK0032" "home-silent" "the home Region was unreachable for health.max_unreachable"
        "make KMS in the home Region reachable before the time limit ends";
    ToldByPeer "CK0033" "told-by-peer" "another member reports that the customer key is disabled or being deleted"
        "check the key in KMS, in the Region named in the message";
    DenialPending "CK0034" "denial-pending" "the change was refused because a denial is pending"
        "restore access in that Region, wait for the next probe, then try again";
    Override "CK0035" "override" "this member overrides the cluster's Region"
        "set the Region for the cluster with `coffer kms set-region REGION`, or clear the override";
    // Rotation, settings, roles.
    RotationOverdue "CK0040" "rotation-overdue" "the master key is older than the policy allows"
        "see what the rotation waits for with `coffer keys progress`, or rotate now with `coffer keys rotate-master`";
    OldCmkNeeded "CK0041" "old-cmk-needed" "a replaced customer key is still needed"
        "keep the old key enabled until `coffer status` no longer lists members that depend on it";
    CmkTooOld "CK0042" "cmk-too-old" "the customer key is older than the alert period"
        "rotate the key in KMS, replace it with `coffer kms set-cmk`, or change the period";
    MemberAbsent "CK0043" "member-absent" "a member did not answer, so the settings were not tested there"
        "bring the member back, or allow its absence with `--allow-absent`";
    SettingsChanged "CK0044" "settings-changed" "the settings were changed concurrently"
        "read them again with `coffer kms show`, and repeat the change if it is still needed";
    RoleRequired "CK0045" "role-required" "a role can't be removed"
        "set another role with `coffer kms set-role`";
    EncryptionOffRefused "CK0046" "encryption-off-refused" "encryption can't be turned off"
        "if you are sure, remove all tenants, and allow it in the configuration of every member";
    KeyWorkRefused "CK0047" "key-work-refused" "a key operation was refused"
        "wait for the running operation (`coffer keys progress`), or send the request to the leader";
    DatabaseRotationDelayed "CK0048" "database-rotation-delayed" "files still use the old key of a database"
        "end long reads and let slow members catch up: open snapshots keep old files";
    // Disks and directories.
    KeystoreUnusable "CK0050" "keystore-unusable" "the keystore is missing, corrupted, or belongs to another member"
        "restore this member's newest keystore, or replace the member under a new id with an empty directory";
    WentBack "CK0051" "went-back" "this member's data was rolled back"
        "replace the member under a new id with an empty directory";
    StateHashDiffers "CK0052" "state-hash-differs" "members have different data"
        "find the member that differs with `coffer hash`, and replace it under a new id";
    AuditInvalid "CK0053" "audit-invalid" "the audit log is invalid or can't be written"
        "check the file and line in the message; copy the log first";
    DirectoryMismatch "CK0054" "directory-mismatch" "the data directory belongs to another member"
        "correct storage.data_dir or cluster.member_id";
    DiskFailure "CK0055" "disk-failure" "the disk failed or is full"
        "check the disk and the system log; restart the member when the disk works";
    // The machine, the configuration, the replica set.
    MemoryNotLocked "CK0056" "memory-not-locked" "keys can't be locked into memory"
        "increase RLIMIT_MEMLOCK (LimitMEMLOCK= in a systemd unit), or disable swap";
    ConfigInvalid "CK0060" "config-invalid" "invalid arguments or configuration"
        "correct the option in the message; check the file with `cofferd --config FILE --check`";
    AddressInUse "CK0061" "address-in-use" "can't listen on an address"
        "stop the process that uses it, or configure an address of this machine";
    InternalError "CK0062" "internal-error" "internal error: a bug in cofferd"
        "keep the log and report the error; restart the member";
    NoLeader "CK0063" "no-leader" "no leader: writes are not possible"
        "restart members until a majority is running, and check that they can reach each other";
    MemberSilent "CK0064" "member-silent" "a member does not answer the leader"
        "check that it is running, and that the leader can reach its address";
    AddressDiffers "CK0065" "address-differs" "the replica set has another address for this member"
        "restore the member's old address, or store the new one with `coffer member set-address`";
    SetNotStarted "CK0066" "set-not-started" "the replica set is not initialized, or this member has not been added"
        "start all initial members; add later ones with `coffer member add`";
    EncryptionOff "CK0067" "encryption-off" "encryption is off: all data is readable on disk"
        "turn it on with `coffer encryption enable`";
    LocalProvider "CK0068" "local-provider" "the customer key is a local file, which protects nothing"
        "use it for development only, and a key service in production";
    NewerVersion "CK0069" "newer-version" "the data was written by a newer version of cofferd"
        "run the newest version that any member of the replica set has run";

    // TLS, logins, roles.
    Unprotected "CK0070" "unprotected" "connections need no TLS or no login"
        "set tls.mode and identity.mode to require, in the steps of docs/tls.md";
    CertificateExpiring "CK0071" "certificate-expiring" "a certificate expires within 30 days"
        "renew it with `coffer certs renew`, or at your CA, and replace the file";
    CertificateRefused "CK0072" "certificate-refused" "a certificate file can't be used"
        "correct the file that the message names";
    OwnerGranted "CK0073" "owner-granted" "somebody was given control of the customer key"
        "check that it was intended; otherwise revoke the role projectOwner";

    // Backups.
    BackupDelayed "CK0080" "backup-delayed" "backups are delayed"
        "remove the cause in `coffer backup progress`; the members keep the log meanwhile";
    BackupGap "CK0081" "backup-gap" "a period can't be restored, because its log was lost"
        "check that a new backup is complete; raise backup.hold_log for longer outages";
    BackupDamaged "CK0082" "backup-damaged" "a backup is damaged, or failed its test"
        "run `coffer backup verify` after the next backup, and find out who changed the store";
    BackupKeyUnusable "CK0083" "backup-key-unusable" "a customer key doesn't open the backups that need it"
        "enable the key or cancel its deletion, and keep it until `coffer backup keys` no longer lists it";
    BackupDiverged "CK0084" "backup-diverged" "another replica set with the same id writes to the backup store"
        "stop the copy, or give one of the two another store";
    RestoreNotAccepted "CK0085" "restore-not-accepted" "the replica set was restored, and documents don't expire yet"
        "check the data, set up backups, and run `coffer restore accept`";
    RestoreIncomplete "CK0086" "restore-incomplete" "a restore or a recovery was interrupted, or restores differ between members"
        "run `cofferd restore` again, with the same --at on every machine";
    BackupHidden "CK0087" "backup-hidden" "somebody has deleted or overwritten objects of backups"
        "find out who it was, and run `cofferd backup undelete URL --config FILE`";
    BackupUnencrypted "CK0088" "backup-unencrypted" "encryption is on, but the store has backups that need no key"
        "delete them with `coffer backup delete --unencrypted`";

    // The console and monitoring.
    MemberDown "CK0090" "member-down" "a member is down"
        "check that the member runs and can be reached. If it ended with status 77, restore access to the key and start it";
    MemberHidden "CK0091" "member-hidden" "members don't show their state to the console"
        "run `coffer-admin enroll` for this cluster, and list CN=coffer-admin in its identity.consoles";
    SettingsNotApplied "CK0092" "settings-not-applied" "a cluster doesn't have the key settings of its project"
        "remove the cause that the alert names, or save the key in the console again";
    KeyWorkHeldUp "CK0093" "key-work-held-up" "a key operation is held up"
        "keep all keys enabled, and remove the cause. The work then continues by itself";
    DataAccessGranted "CK0094" "data-access-granted" "somebody was given access to data"
        "check that it was intended; otherwise delete the database user";
    ConsoleImpaired "CK0095" "console-impaired" "coffer-admin is down, read-only, or can't record or send news"
        "read the log of coffer-admin, and check its disk and the replica set with its records";

    // Tenants.
    TenantLocked "CK0096" "tenant-locked" "a member doesn't have the key of a tenant"
        "run `coffer tenant list`; only the owner of a revoked key can give it back";
    TenantStuck "CK0097" "tenant-stuck" "a tenant's databases can't be locked, opened or written as they should"
        "run `coffer tenant show NAME`, which says what is wrong on each member";
    TenantKeyFailing "CK0098" "tenant-key-failing" "a member's probes of a tenant's key fail"
        "run `coffer tenant test NAME`, and restart no member until the key works";
    TenantRoleUnprotected "CK0099" "tenant-role-unprotected" "a tenant's role in AWS doesn't require its external ID"
        "send the tenant the trust policy from `coffer tenant policy NAME`";

    // Capacity.
    DiskReserve "CK0100" "disk-reserve" "a member's disk has only its reserve left"
        "enlarge the disk, or drop data. Writes then resume without a restart";
    WorkOverdue "CK0101" "work-overdue" "background work is overdue"
        "check the member's load, and the key services of its tenants";
    CopyStalled "CK0102" "copy-stalled" "the copy of the data to a member makes no progress"
        "run `coffer status`, and check that member's disk and its link to the leader";
    DiskSlow "CK0103" "disk-slow" "a member's disk hangs or is far slower than the others"
        "check the disk that the alert names; another member leads meanwhile";
    DatabaseDamaged "CK0104" "database-damaged" "a member's copy of a database is damaged"
        "check the member's disk; the member fetches a healthy copy from another by itself";
    JobFailing "CK0105" "job-failing" "a background job keeps failing or is stuck"
        "run `coffer status --jobs`, and remove the cause of the job's last error";
    StandbyBehind "CK0106" "standby-behind" "a standby doesn't answer, or lacks recent writes"
        "start the standby, and check its link to the leader";
    NoBackups "CK0107" "no-backups" "the replica set takes no backups"
        "run `coffer backup set --to URL`, or `coffer backup resume` if the backups are paused";
    KeyOptionIgnored "CK0108" "key-option-ignored" "a member's configuration names a standby key or a Region that the key settings lack"
        "run `coffer kms set-standby` or `coffer kms set-region`, or remove the option";

    // Clocks.
    ClockDisagrees "CK0110" "clock-disagrees" "a member's clock disagrees with the replica set's time"
        "set that member's clock right; the replica set ignores the clock meanwhile";
    TimeUnconfirmed "CK0111" "time-unconfirmed" "the time is in doubt, so nothing expires and no erasure begins"
        "set the members' clocks right, or run `coffer member confirm-time` if they are right";

    // Foundings.
    OtherFounding "CK0120" "other-founding" "two replica sets have the same id"
        "give the member that has stopped its real data directory back, or replace that member";
    MemberRemoved "CK0121" "member-removed" "this member was removed from the replica set"
        "take the member out of its supervisor, revoke its certificate, and wipe its disk";
}}}
