//! The codes of the help pages (`docs/help`) that explain a member's decisions about its key.
//!
//! The codes for errors of the key service come from `KmsError::help_code`.

use super::Stop;
use coffer_keyring::health::{ProbeOutcome, Verdict};
use coffer_keyring::kms::help_codes;

/// The member is sealed and waits for KMS.
pub(super) const SEALED: &str = "CK0030";
/// The member has shut down, because its own probes confirmed a revocation.
pub(super) const REVOKED: &str = "CK0031";
/// The member shuts down if the home Region is unreachable for `health.max_unreachable`.
pub(super) const SILENT: &str = "CK0032";
/// A peer has reported a denial that this member can't check itself.
pub(super) const REPORTED: &str = "CK0033";
/// A denial is pending.
pub(super) const PENDING: &str = "CK0034";
/// An operator has overridden the Region of this member.
pub(super) const OVERRIDE: &str = "CK0035";

/// Returns the help code for a probe's error, or for the key state that caused a denial without an error. Empty after a
/// success.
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

/// Returns the help code that explains why a member shuts down.
pub fn stop_help(stop: &Stop) -> &'static str {
    match stop {
        Stop::Denied { .. } => REVOKED,
        Stop::Reported { .. } => REPORTED,
        Stop::Silent { .. } => SILENT,
    }
}

/// Returns the help code for a sealed member: `cause`, the help code of the failed attempt to unseal, or the general
/// code for sealed members if `cause` is empty.
pub fn sealed_help(cause: &'static str) -> &'static str {
    if cause.is_empty() { SEALED } else { cause }
}
