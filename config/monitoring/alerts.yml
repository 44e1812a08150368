# Alert rules for Coffer. They need the jobs and the labels of prometheus.yml; see docs/monitoring.md.
# Without a console, `coffer explain CODE` prints the page at the end of each runbook_url.
groups:
  - name: coffer-availability
    rules:
      - alert: CofferMemberGone
        expr: up{job="coffer"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A member doesn't answer
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0090"
      - alert: CofferMembersMissing
        expr: absent(up{job="coffer"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus knows no members
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0090"
      - alert: CofferMemberSealed
        expr: coffer_member_state{state="sealed"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A member waits for the customer key
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0030"
      - alert: CofferNoLeader
        expr: max by (cluster) (coffer_raft_role{role="leader"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A replica set has no leader
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0063"
      - alert: CofferDiskFilling
        expr: coffer_disk_free_bytes / coffer_disk_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Less than a tenth of a member's disk is free
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0055"

  - name: coffer-members
    rules:
      - alert: CofferDenialPending
        expr: coffer_alerts{kind="denial_pending"} > 0
        labels: {severity: critical}
        annotations:
          summary: KMS denied access to the key, and the denial is not confirmed yet
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0034"
      # A member ends before the next scrape, so its last answer counts for as long as it is gone.
      - alert: CofferRevoked
        expr: |
          max by (cluster, instance) (
            coffer_alerts{kind="revoked"} > 0
            or last_over_time(coffer_alerts{kind=~"revoked|denial_pending"}[1d]) > 0 and on (job, instance) up == 0
          )
        labels: {severity: critical}
        annotations:
          summary: The revocation is confirmed, and the member shuts down
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0031"
      - alert: CofferKmsUnreachable
        expr: coffer_alerts{kind="kms_unreachable"} > 0
        labels: {severity: critical}
        annotations:
          summary: KMS is unreachable
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0010"
      - alert: CofferKmsThrottled
        expr: coffer_alerts{kind="kms_throttled"} > 0
        labels: {severity: warning}
        annotations:
          summary: KMS is throttling requests
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0012"
      - alert: CofferKmsMisconfigured
        expr: coffer_alerts{kind="kms_misconfigured"} > 0
        labels: {severity: critical}
        annotations:
          summary: The key can't be used as configured
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0020"
      - alert: CofferDescribeDenied
        expr: coffer_alerts{kind="describe_denied"} > 0
        labels: {severity: warning}
        annotations:
          summary: The key works, but DescribeKey is denied
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0003"
      - alert: CofferPublicEndpoint
        expr: coffer_alerts{kind="public_endpoint"} > 0
        labels: {severity: critical}
        annotations:
          summary: KMS resolves to a public address, but a private network is required
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0026"
      - alert: CofferClock
        expr: coffer_alerts{kind="clock"} > 0
        labels: {severity: warning}
        annotations:
          summary: The machine's clock differs from that of KMS by more than 5 minutes
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0013"
      - alert: CofferFailedOver
        expr: coffer_alerts{kind="failed_over"} > 0
        labels: {severity: warning}
        annotations:
          summary: A Region other than the home Region is in use
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0010"
      - alert: CofferReplicaUnusable
        expr: coffer_alerts{kind="replica_unusable"} > 0
        labels: {severity: warning}
        annotations:
          summary: A configured Region can't be used for failover
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0024"
      - alert: CofferHomeSilent
        expr: coffer_alerts{kind="home_silent"} > 0
        labels: {severity: critical}
        annotations:
          summary: The home Region does not answer, and the member will shut down
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0032"
      - alert: CofferOverride
        expr: coffer_alerts{kind="override"} > 0
        labels: {severity: warning}
        annotations:
          summary: An operator has overridden the Region on this member
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0035"
      - alert: CofferCmkAge
        expr: coffer_alerts{kind="cmk_age"} > 0
        labels: {severity: warning}
        annotations:
          summary: The customer key is older than the alert period
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0042"
      - alert: CofferRotationOverdue
        expr: coffer_alerts{kind="rotation_overdue"} > 0
        labels: {severity: warning}
        annotations:
          summary: A master key is older than the policy allows
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0040"
      - alert: CofferOldCmkNeeded
        expr: coffer_alerts{kind="old_cmk_needed"} > 0
        labels: {severity: warning}
        annotations:
          summary: A replaced customer key is still needed
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0041"
      - alert: CofferDatabaseRotationDelayed
        expr: coffer_alerts{kind="database_rotation_delayed"} > 0
        labels: {severity: warning}
        annotations:
          summary: Files still use an old key of a database
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0048"
      - alert: CofferKeyWorkFailed
        expr: coffer_alerts{kind="key_work_failed"} > 0
        labels: {severity: warning}
        annotations:
          summary: A key operation fails repeatedly
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0047"
      - alert: CofferStateHashDiffers
        expr: coffer_alerts{kind="state_hash_differs"} > 0
        labels: {severity: critical}
        annotations:
          summary: Members have different data
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0052"
      - alert: CofferAudit
        expr: coffer_alerts{kind="audit"} > 0
        labels: {severity: critical}
        annotations:
          summary: The audit log is invalid or can't be written
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0053"
      - alert: CofferMemoryNotLocked
        expr: coffer_alerts{kind="memory_not_locked"} > 0
        labels: {severity: warning}
        annotations:
          summary: Keys can't be locked into memory
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0056"
      - alert: CofferUnprotected
        expr: coffer_alerts{kind="unprotected"} > 0
        labels: {severity: warning}
        annotations:
          summary: Connections need no TLS or no login
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0070"
      - alert: CofferCertificateExpiring
        expr: coffer_alerts{kind="certificate_expiring"} > 0
        labels: {severity: warning}
        annotations:
          summary: A certificate expires within 30 days
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0071"
      - alert: CofferCertificateRefused
        expr: coffer_alerts{kind="certificate_refused"} > 0
        labels: {severity: critical}
        annotations:
          summary: A certificate file can't be used
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0072"
      - alert: CofferOwnerGranted
        expr: coffer_alerts{kind="owner_granted"} > 0
        labels: {severity: warning}
        annotations:
          summary: Somebody was given control of the customer key
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0073"
      - alert: CofferBackupDelayed
        expr: coffer_alerts{kind="backup_delayed"} > 0
        labels: {severity: critical}
        annotations:
          summary: The log can't be shipped, or a backup can't be taken or expired
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0080"
      - alert: CofferBackupGap
        expr: coffer_alerts{kind="backup_gap"} > 0
        labels: {severity: critical}
        annotations:
          summary: A period can't be restored, because its log was lost
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0081"
      - alert: CofferBackupDamaged
        expr: coffer_alerts{kind="backup_damaged"} > 0
        labels: {severity: critical}
        annotations:
          summary: An object of a backup is missing or corrupted, or a test failed
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0082"
      - alert: CofferBackupKeyUnusable
        expr: coffer_alerts{kind="backup_key_unusable"} > 0
        labels: {severity: critical}
        annotations:
          summary: A customer key is disabled, denied or being deleted while backups need it
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0083"
      - alert: CofferBackupDiverged
        expr: coffer_alerts{kind="backup_diverged"} > 0
        labels: {severity: critical}
        annotations:
          summary: Another replica set with the same id writes to the store
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0084"
      - alert: CofferRestoreNotAccepted
        expr: coffer_alerts{kind="restore_not_accepted"} > 0
        labels: {severity: warning}
        annotations:
          summary: The replica set was restored, and documents don't expire yet
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0085"
      - alert: CofferBackupHidden
        expr: coffer_alerts{kind="backup_hidden"} > 0
        labels: {severity: critical}
        annotations:
          summary: Delete markers or overwrites hide objects of backups
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0087"
      - alert: CofferBackupUnencrypted
        expr: coffer_alerts{kind="backup_unencrypted"} > 0
        labels: {severity: warning}
        annotations:
          summary: Encryption is on, but the store has backups that need no key
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0088"
      - alert: CofferTenantLocked
        expr: coffer_alerts{kind="tenant_locked"} > 0
        labels: {severity: warning}
        annotations:
          summary: A member lacks the key of a tenant
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0096"
      - alert: CofferTenantStuck
        expr: coffer_alerts{kind="tenant_stuck"} > 0
        labels: {severity: critical}
        annotations:
          summary: A tenant's databases can't be locked, opened or written as they should
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0097"
      - alert: CofferTenantRevoked
        expr: coffer_alerts{kind="tenant_revoked"} > 0
        labels: {severity: critical}
        annotations:
          summary: A tenant's key is revoked
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0096"
      - alert: CofferTenantKeyRefused
        expr: coffer_alerts{kind="tenant_key_refused"} > 0
        labels: {severity: critical}
        annotations:
          summary: A tenant's key service refuses for an unknown reason
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0029"
      - alert: CofferTenantKeyFailing
        expr: coffer_alerts{kind="tenant_key_failing"} > 0
        labels: {severity: warning}
        annotations:
          summary: The probes of a tenant's key fail
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0098"
      - alert: CofferTenantRoleUnprotected
        expr: coffer_alerts{kind="tenant_role_unprotected"} > 0
        labels: {severity: warning}
        annotations:
          summary: A tenant's role in AWS doesn't require its external ID
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0099"
      - alert: CofferDiskReserve
        expr: coffer_alerts{kind="disk_reserve"} > 0
        labels: {severity: critical}
        annotations:
          summary: A member's disk has only its reserve left
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0100"
      - alert: CofferWorkOverdue
        expr: coffer_alerts{kind="work_overdue"} > 0
        labels: {severity: warning}
        annotations:
          summary: Background work, such as deleting expired documents, is overdue
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0101"
      - alert: CofferJobFailing
        expr: coffer_alerts{kind="job_failing"} > 0
        labels: {severity: warning}
        annotations:
          summary: A background job keeps failing or is stuck
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0105"
      - alert: CofferCopyStalled
        expr: coffer_alerts{kind="copy_stalled"} > 0
        labels: {severity: warning}
        annotations:
          summary: The copy of the data to a new or lagging member makes no progress
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0102"
      - alert: CofferStandbyBehind
        expr: coffer_alerts{kind="standby_behind"} > 0
        labels: {severity: warning}
        annotations:
          summary: A standby doesn't answer, or lacks recent writes
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0106"
      - alert: CofferNoBackups
        expr: coffer_alerts{kind="no_backups"} > 0
        labels: {severity: warning}
        annotations:
          summary: The replica set takes no backups
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0107"
      - alert: CofferKeyOptionIgnored
        expr: coffer_alerts{kind="key_option_ignored"} > 0
        labels: {severity: warning}
        annotations:
          summary: A member's configuration names a standby key or a Region that the key settings lack
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0108"
      - alert: CofferDiskSlow
        expr: coffer_alerts{kind="disk_slow"} > 0
        labels: {severity: warning}
        annotations:
          summary: A member's disk hangs or is far slower than the others
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0103"
      - alert: CofferDatabaseDamaged
        expr: coffer_alerts{kind="database_damaged"} > 0
        labels: {severity: critical}
        annotations:
          summary: A member's copy of a database is damaged
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0104"
      - alert: CofferOtherFounding
        expr: coffer_alerts{kind="other_founding"} > 0
        labels: {severity: critical}
        annotations:
          summary: Two replica sets with the same id are running
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0120"
      - alert: CofferClockDisagrees
        expr: coffer_alerts{kind="clock_disagrees"} > 0
        labels: {severity: warning}
        annotations:
          summary: A member's clock disagrees with the replica set's time
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0110"
      - alert: CofferTimeUnconfirmed
        expr: coffer_alerts{kind="time_unconfirmed"} > 0
        labels: {severity: warning}
        annotations:
          summary: The time is in doubt, so nothing expires and no erasure begins
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0111"

  - name: coffer-admin
    rules:
      - alert: CofferAdminGone
        expr: up{job="coffer-admin"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The console doesn't answer, or refuses Prometheus
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0095"
      - alert: CofferAdminReadOnly
        expr: coffer_admin_records_available == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The console can't reach its records
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0095"
      - alert: CofferAdminActivityFailing
        expr: coffer_admin_activity_writable == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The console can't write its activity
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0095"
      - alert: CofferAdminNoticesWaiting
        expr: coffer_admin_notices_waiting > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Notices are not delivered
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0095"
      - alert: CofferAdminSiemLagging
        expr: coffer_admin_alerts{kind="siem_lagging"} > 0
        labels: {severity: warning}
        annotations:
          summary: Audit events don't reach the SIEM
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0095"
      - alert: CofferAdminDenialPending
        expr: coffer_admin_alerts{kind="denial_pending"} > 0
        labels: {severity: critical}
        annotations:
          summary: The console has seen a denial of the key
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0034"
      - alert: CofferAdminMemberDown
        expr: coffer_admin_alerts{kind="member_down"} > 0
        labels: {severity: critical}
        annotations:
          summary: A member doesn't answer the console
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0090"
      - alert: CofferAdminMemberSealed
        expr: coffer_admin_alerts{kind="member_sealed"} > 0
        labels: {severity: critical}
        annotations:
          summary: The console sees sealed members
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0030"
      - alert: CofferAdminMemberHidden
        expr: coffer_admin_alerts{kind="member_hidden"} > 0
        labels: {severity: critical}
        annotations:
          summary: Members don't show their state to the console
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0091"
      - alert: CofferAdminCredentialsExpiring
        expr: coffer_admin_alerts{kind="credentials_expiring"} > 0
        labels: {severity: critical}
        annotations:
          summary: The console's certificate for a cluster expires within 30 days
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0071"
      - alert: CofferAdminSettingsRefused
        expr: coffer_admin_alerts{kind="settings_refused"} > 0
        labels: {severity: warning}
        annotations:
          summary: A cluster refuses the settings of its project
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0092"
      - alert: CofferAdminSettingsDiffer
        expr: coffer_admin_alerts{kind="settings_differ"} > 0
        labels: {severity: warning}
        annotations:
          summary: The key settings were changed on a cluster
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0092"
      - alert: CofferAdminRotationHeldUp
        expr: coffer_admin_alerts{kind="rotation_held_up"} > 0
        labels: {severity: warning}
        annotations:
          summary: A key operation is held up
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0093"
      - alert: CofferAdminOwnersChanged
        expr: coffer_admin_alerts{kind="owners_changed"} > 0
        labels: {severity: warning}
        annotations:
          summary: A project's owners have changed
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0073"
      - alert: CofferAdminDataAccessGranted
        expr: coffer_admin_alerts{kind="data_access_granted"} > 0
        labels: {severity: info}
        annotations:
          summary: An owner has given access to data
          runbook_url: "{{ $externalLabels.coffer_console }}/help/CK0094"
