//! One event of the audit log.

use serde::Serialize;

use super::{AuditAction, MAX_TEXT};
use crate::kms::{KeyName, Region};

/// An event for the log, which adds the line number, the time and the hash chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct AuditEvent {
    /// Who requested it: `member` for the member itself; else a user, a peer or a policy, if known.
    pub who: String,
    /// What it was.
    #[serde(rename = "event")]
    pub action: AuditAction,
    /// How it ended.
    pub outcome: AuditOutcome,
    /// The KMS requests for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kms: Option<KmsTrace>,
}

/// How an event ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum AuditOutcome {
    /// Completed, and on stable storage.
    Done,
    /// It failed, and why.
    Failed(String),
}

/// KMS requests, to find them in CloudTrail.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct KmsTrace {
    /// The CMK.
    pub cmk: KeyName,
    /// The Region of the requests.
    pub region: Region,
    /// The ids of the requests, if AWS returned them.
    pub request_ids: Vec<String>,
}

impl AuditEvent {
    /// An action of the member itself.
    pub fn new(action: AuditAction) -> Self {
        Self { who: "member".to_owned(), action, outcome: AuditOutcome::Done, kms: None }
    }

    /// Sets who requested the event.
    #[must_use]
    pub fn by(self, who: impl Into<String>) -> Self {
        Self { who: who.into(), ..self }
    }

    /// Marks it as failed, with the reason.
    #[must_use]
    pub fn failed(self, why: &dyn std::fmt::Display) -> Self {
        Self { outcome: AuditOutcome::Failed(why.to_string()), ..self }
    }

    /// The same, with the KMS request.
    #[must_use]
    pub fn asking(self, kms: KmsTrace) -> Self {
        Self { kms: Some(kms), ..self }
    }

    /// Truncates external texts to the maximum length in a line.
    pub(super) fn limited(mut self) -> Self {
        limit(&mut self.who);
        if let AuditOutcome::Failed(why) = &mut self.outcome {
            limit(why);
        }
        if let Some(kms) = &mut self.kms {
            // A rotation has two requests.
            kms.request_ids.truncate(4);
            kms.request_ids.iter_mut().for_each(limit);
        }
        self.action = self.action.limited();
        self
    }
}

/// Truncates a text to [`MAX_TEXT`] characters.
pub(super) fn limit(text: &mut String) {
    if let Some((cut, _)) = text.char_indices().nth(MAX_TEXT) {
        text.truncate(cut);
        text.push('…');
    }
}

/// Receives key events, such as [`super::AuditLog`].
///
/// Calls may wait for a disk. They must not call the keyring, which waits for them.
pub trait AuditSink: Send + Sync {
    /// Receives events in order, after they are durable or have failed. The sink itself reports events that it can't
    /// write, since the change has already happened.
    fn record(&self, events: Vec<AuditEvent>);
}
