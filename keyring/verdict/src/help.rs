//! Help codes of a member's decisions.
//!
//! `KmsError::help_code` has those of errors.

use super::Stop;
use coffer_keyring::health::{ProbeOutcome, Verdict};
use coffer_keyring::kms::help_codes;

/// Sealed, waiting for KMS.
pub(super) const SEALED: &str = "CK0030";
/// Revoked, shut down.
pub(super) const REVOKED: &str = "CK0031";
/// The home Region was unreachable for the configured time.
pub(super) const SILENT: &str = "CK0032";
/// Reported by a peer.
pub(super) const REPORTED: &str = "CK0033";
/// A denial is pending.
pub(super) const PENDING: &str = "CK0034";
/// An operator's override is active.
pub(super) const OVERRIDE: &str = "CK0035";

/// The help code for a probe's outcome; empty after a success.
pub fn outcome_help(outcome: &ProbeOutcome) -> &'static str {
    if let Some(error) = &outcome.error {
        return error.help_code();
    }
    match (outcome.verdict, &outcome.key_state) {
        (Verdict::Denied, Some(coffer_keyring::kms::KeyState::Disabled)) => help_codes::KEY_DISABLED,
        (Verdict::Denied, _) => help_codes::KEY_PENDING,
        _ => "",
    }
}

/// The help code for a member's shutdown.
pub fn stop_help(stop: &Stop) -> &'static str {
    match stop {
        Stop::Denied { .. } => REVOKED,
        Stop::Reported { .. } => REPORTED,
        Stop::Silent { .. } => SILENT,
    }
}

/// The help code for a sealed member: that of the reason, if known.
pub fn sealed_help(cause: &'static str) -> &'static str {
    if cause.is_empty() { SEALED } else { cause }
}
