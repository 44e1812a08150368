//! The list as people read it: in a terminal, a log and a mail.

use super::{BACKUPS, COPIES, KeyInventory, KeyReplica, KeyUse, MEMBERS};
use crate::check::{Outcome, time_text as time};

impl KeyUse {
    /// The data directories of these members.
    pub fn members(member_ids: Vec<u64>) -> Self {
        let ids: Vec<_> = member_ids.iter().map(u64::to_string).collect();
        let text = format!("the data of member{} {}", plural(ids.len() as u64), ids.join(", "));
        Self { kind: MEMBERS.to_owned(), text, member_ids, ..Self::default() }
    }

    /// Chains of backups in one store.
    pub fn backups(store: &str, former_store: bool, chains: u64, until_ms: i64) -> Self {
        let place = if former_store { "the former store " } else { "" };
        let mut text = format!("{chains} chain{} of backups in {place}{store}", plural(chains));
        if until_ms != 0 {
            text += &format!(", kept until {}", time(until_ms));
        }
        Self {
            kind: BACKUPS.to_owned(),
            text,
            store: store.to_owned(),
            former_store,
            chains,
            until_ms,
            ..Self::default()
        }
    }

    /// Says that these backups were moved to another key, but can still be decrypted with this one.
    #[must_use]
    pub fn rewrapped(self) -> Self {
        Self { text: self.text + " (rewrapped, but the old wrapped key is still in the store)", ..self }
    }

    pub(super) fn copies(until_ms: i64) -> Self {
        let text = format!("copies of disks or backups from before {}, if there are any", time(until_ms));
        Self { kind: COPIES.to_owned(), text, until_ms, ..Self::default() }
    }
}

/// The whole list. The last line is its [`summary`].
pub fn lines(inventory: &KeyInventory) -> Vec<String> {
    let mut lines =
        vec![format!("Keys that open data of this replica set, as of {}:", time(inventory.updated_ms))];
    for key in &inventory.keys {
        let role = match key {
            key if key.current => " (current)",
            key if key.standby => " (standby)",
            _ => "",
        };
        lines.push(format!("{}{role}", key.cmk_arn));
        lines.extend(key.opens.iter().map(|one| format!("  opens {}", one.text)));
        let has_configured = key.replicas.iter().any(|replica| replica.configured);
        for replica in &key.replicas {
            let unused =
                if has_configured && !replica.configured { " (not a configured Region)" } else { "" };
            let place = if replica.region.is_empty() { "its service" } else { &replica.region };
            lines.push(format!("  in {place}{unused}: {}", state(replica)));
        }
        if key.is_multi_region() && key.replicas_listed_ms == 0 {
            lines.push("  KMS has not listed its replicas, so there may be more".to_owned());
        }
    }
    if !inventory.unencrypted.is_empty() {
        lines.push("No key is needed for".to_owned());
        lines.extend(inventory.unencrypted.iter().map(|one| format!("  {}", one.text)));
    }
    lines.push(summary(inventory));
    // A store or a file can contain anything.
    lines.into_iter().map(|line| line.replace(char::is_control, " ")).collect()
}

/// What is left to disable, if nothing is to be readable.
pub fn summary(inventory: &KeyInventory) -> String {
    let all = || inventory.used_keys().flat_map(|key| &key.replicas);
    let having = |outcome: Outcome| -> Vec<_> {
        all().filter(|one| one.closed().outcome() == outcome).map(|one| one.arn.as_str()).collect()
    };
    let open = having(Outcome::Bad);
    let unknown = having(Outcome::Unknown);
    let count = all().count();
    let closed = inventory.closed();
    let mut sentences = Vec::new();
    if count == 0 {
        sentences.push("No key is in use.".to_owned());
    }
    if let Some(checked_ms) = closed.checked_ms().filter(|_| closed.is_good()) {
        sentences.push(format!("None of these keys and replicas could open data at {}.", time(checked_ms)));
    }
    if !open.is_empty() {
        let some = open.len();
        let arns = open.join(", ");
        sentences.push(format!("{some} of {count} keys and replicas can still open data: {arns}."));
    }
    if !unknown.is_empty() {
        let some = unknown.len();
        let arns = unknown.join(", ");
        sentences.push(format!(
            "{some} of {count} keys and replicas could not be checked, and may open data: {arns}."
        ));
    }
    if sentences.is_empty() {
        sentences.push("The listed keys and replicas don't open data.".to_owned());
    }
    if inventory.used_keys().any(|key| key.is_multi_region() && key.replicas_listed_ms == 0) {
        sentences.push("There may be more replicas.".to_owned());
    }
    if inventory.has_unencrypted_data() {
        sentences.push("Some data is not encrypted.".to_owned());
    }
    sentences.join(" ")
}

fn state(replica: &KeyReplica) -> String {
    let mut text = match replica.state.as_str() {
        "" => "state unknown".to_owned(),
        state => format!("{state} at {}", time(replica.state_ms)),
    };
    if !replica.error_code.is_empty() {
        text += &format!("; the last check failed: {}", replica.error_code);
    }
    text
}

fn plural(count: u64) -> &'static str {
    if count == 1 { "" } else { "s" }
}
