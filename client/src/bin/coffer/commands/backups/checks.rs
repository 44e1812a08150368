//! Prints whether keys and stores are good, bad or unknown.

use coffer_client::backups::{BackupCheck, BackupKeyCheck, CheckOutcome};
use coffer_proto::check::{Check, Outcome};
use serde_json::{Value, json};

use super::show::time;

/// The outcome of a check that the leader has sent; unknown if the leader has sent none.
pub(super) fn check(sent: Option<&BackupCheck>) -> Check {
    match sent.map(|sent| (sent.outcome(), sent.checked_ms)) {
        Some((CheckOutcome::Good, time_ms)) => Check::good(time_ms),
        Some((CheckOutcome::Bad, time_ms)) => Check::bad(time_ms),
        Some((CheckOutcome::Unknown, _)) | None => Check::UNKNOWN,
    }
}

/// `good` is what is said if it is.
pub(super) fn text(sent: Option<&BackupCheck>, good: &str) -> String {
    let check = check(sent);
    let reason = sent.map_or("the leader doesn't check it", |sent| &sent.reason);
    let at = check.checked_ms().map(|time_ms| format!(" at {}", time(time_ms))).unwrap_or_default();
    match check.outcome() {
        Outcome::Good => format!("{good}{at}"),
        Outcome::Bad => format!("BAD{at}: {reason}"),
        Outcome::Unknown => format!("UNKNOWN: {reason}"),
    }
}

pub(super) fn keys_json(keys: &[BackupKeyCheck]) -> Vec<Value> {
    let one = |key: &BackupKeyCheck| {
        json!({
            "cmk_arn": key.cmk_arn, "kept_until": time(key.kept_until_ms), "check": check(key.check.as_ref()),
            "reason": key.check.as_ref().map(|check| &check.reason),
        })
    };
    keys.iter().map(one).collect()
}
