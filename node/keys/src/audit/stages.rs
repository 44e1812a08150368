//! The audit log in the life of a member.

use std::path::PathBuf;
use std::sync::Arc;

use coffer_keyring::Keyring;
use coffer_keyring::audit::{AuditAction, AuditEvent};
use coffer_replica::Member;

use super::Audit;
use super::calls::verify_at_start;
use super::key_news::KeyNews;
use crate::cmk::KeyAccess;

/// The data directory is this member's: the log is opened, and the start is its first event.
pub async fn begin(audit: &Audit, key: &Arc<KeyAccess>, dir: PathBuf) {
    let opened = audit.clone();
    if let Err(error) = tokio::task::spawn_blocking(move || opened.open(&dir)).await {
        tracing::error!(%error, "the task that opens the audit log failed");
    }
    key.observe(Arc::new(KeyNews::new(audit.clone(), key)));
    let version = env!("CARGO_PKG_VERSION").to_owned();
    audit.record(AuditEvent::new(AuditAction::Started { version }));
}

/// The keys are available: log their events too.
pub async fn listen(audit: &Audit, keyring: &Keyring) {
    let audit = audit.clone();
    let keyring = keyring.clone();
    audit.set_key(keyring.audit_key());
    // Events from before there was a listener are written immediately.
    if let Err(error) = tokio::task::spawn_blocking(move || keyring.set_audit(audit.sink())).await {
        tracing::error!(%error, "failed to connect the keyring's events to the audit log");
    }
}

/// The member serves: a keystore of the first format has its audit key by now, and the log is compared with what the
/// replica set remembers of it.
pub fn serve(member: &Arc<Member>, audit: &Audit) {
    if let Ok(serving) = member.serving() {
        audit.set_key(serving.keyring.audit_key());
    }
    let member = member.clone();
    let audit = audit.clone();
    tokio::spawn(async move { verify_at_start(&member, &audit).await });
}
