//! Sets up the audit log in the stages of a member's start.

use std::path::PathBuf;
use std::sync::Arc;

use coffer_keyring::Keyring;
use coffer_keyring::audit::{AuditAction, AuditEvent};
use coffer_replica::Member;

use super::Audit;
use super::calls::verify_at_start;
use super::key_news::KeyEventAuditor;
use crate::cmk::KeyAccess;

/// Opens the audit log, subscribes to the events of the customer key, and logs the start. Call this once the data
/// directory is known to be this member's.
pub async fn begin(audit: &Audit, key: &Arc<KeyAccess>, dir: PathBuf) {
    let opened = audit.clone();
    if let Err(error) = tokio::task::spawn_blocking(move || opened.open(&dir)).await {
        tracing::error!(%error, "the task that opens the audit log failed");
    }
    key.observe(Arc::new(KeyEventAuditor::new(audit.clone(), key)));
    let version = env!("CARGO_PKG_VERSION").to_owned();
    audit.record(AuditEvent::new(AuditAction::Started { version }));
}

/// Sets the audit key, and connects the keyring's events to the audit log. Call this once the keyring is unsealed.
pub async fn listen(audit: &Audit, keyring: &Keyring) {
    let audit = audit.clone();
    let keyring = keyring.clone();
    // Both steps wait for the disk: `set_audit` writes the events that the keyring has collected so far.
    let connect = move || {
        audit.set_key(keyring.audit_key());
        keyring.set_audit(audit.sink());
    };
    if let Err(error) = tokio::task::spawn_blocking(connect).await {
        tracing::error!(%error, "failed to connect the keyring's events to the audit log");
    }
}

/// Starts to verify the audit log against the replica set's recorded heads. Call this once the member serves. Also sets
/// the audit key again, because a keystore of the first format gets that key only during the start.
pub fn serve(member: &Arc<Member>, audit: &Audit) {
    if let Ok(serving) = member.serving() {
        audit.set_key(serving.keyring.audit_key());
    }
    let member = member.clone();
    let audit = audit.clone();
    tokio::spawn(async move { verify_at_start(&member, &audit).await });
}
