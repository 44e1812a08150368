//! Stops the writes of a command that an operator has killed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use coffer_document::ErrorCode;
use coffer_proto::internal::v1::command::Action;

use crate::refusal::Refusal;

/// Records whether `killOp` or `killSessions` has interrupted a command. Clones share the flag.
#[derive(Clone, Default)]
pub struct Interruption(Arc<AtomicBool>);

impl Interruption {
    /// Refuses the command's further writes of documents. The writes that were already proposed take effect.
    pub fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Checks that the command may go on with `action`. Actions on collections pass, so that an interrupted command can clean up.
    ///
    /// # Errors
    /// `Interrupted`.
    pub fn check(&self, action: &Action) -> Result<(), Refusal> {
        match matches!(action, Action::Insert(_) | Action::Update(_) | Action::Delete(_))
            && self.0.load(Ordering::Relaxed)
        {
            true => Err(Self::refusal()),
            false => Ok(()),
        }
    }

    /// The error of an interrupted command.
    pub fn refusal() -> Refusal {
        Refusal::new(ErrorCode::Interrupted, "operation was interrupted")
    }
}
