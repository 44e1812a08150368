//! The list of every key that can decrypt anything of a replica set: how lists are combined, and how one reads. Pure
//! code.
//!
//! Invariants:
//! - A key that could decrypt something stays in the list, since it still decrypts the copies that were made until then.
//! - A replica stays in the list too: Regions can disagree on the replicas, and only its own can say that it is gone.
//! - A replica counts as able to open data unless KMS has said otherwise at its last check.

#[cfg(test)]
mod tests;
mod text;

pub use text::{lines, summary};

use crate::check::Check;
pub use crate::v1::{InventoryKey, KeyInventory, KeyReplica, KeyUse};

/// Where a member keeps its list, in its data directory.
pub const FILE: &str = "keyring/inventory.json";

/// Largest such file that is read.
pub const MAX_FILE_BYTES: u64 = 1 << 20;

/// The [`KeyUse::kind`] of members' data directories.
pub const MEMBERS: &str = "members";

/// The kind of backups.
pub const BACKUPS: &str = "backups";

/// The kind of copies that the replica set knows nothing of.
pub const COPIES: &str = "copies";

/// The [`KeyReplica::state`] of a key that KMS doesn't have.
pub const DELETED: &str = "Deleted";

/// Most keys that decrypt nothing but copies: eight years of a new key each quarter.
const MAX_FORMER_KEYS: usize = 32;

/// The newest of several members' lists, with what the others know besides.
pub fn merge<'a>(lists: impl IntoIterator<Item = &'a KeyInventory>) -> Option<KeyInventory> {
    let mut lists: Vec<_> = lists.into_iter().collect();
    lists.sort_by_key(|list| (list.log_index, list.updated_ms));
    let mut newest = lists.pop()?.clone();
    lists.into_iter().rev().for_each(|older| newest.inherit(older));
    Some(newest)
}

impl KeyInventory {
    /// Whether no key and no replica decrypts anything, and nothing is readable without one.
    pub fn closed(&self) -> Check {
        let replicas = self.used_keys().flat_map(|key| &key.replicas).map(KeyReplica::closed);
        let listings = self.used_keys().filter(|key| key.is_multi_region());
        let unencrypted = self.has_unencrypted_data().then(|| Check::bad(self.updated_ms));
        Check::all(replicas.chain(listings.map(|key| Check::good(key.replicas_listed_ms))).chain(unencrypted))
    }

    fn used_keys(&self) -> impl Iterator<Item = &InventoryKey> {
        self.keys.iter().filter(|key| !key.opens.is_empty())
    }

    fn has_unencrypted_data(&self) -> bool {
        self.unencrypted.iter().any(|one| one.kind != COPIES)
    }

    /// The uses of a key, which is added if it is new. The empty ARN stands for no key.
    pub fn uses_mut(&mut self, cmk_arn: &str) -> &mut Vec<KeyUse> {
        if cmk_arn.is_empty() { &mut self.unencrypted } else { &mut self.key_mut(cmk_arn).opens }
    }

    /// The key of which `arn` is a replica. It is added if it is new.
    pub fn key_mut(&mut self, arn: &str) -> &mut InventoryKey {
        let at = self.keys.iter().position(|key| key.has(arn)).unwrap_or_else(|| {
            let mut key = InventoryKey { cmk_arn: arn.to_owned(), ..InventoryKey::default() };
            key.replica_mut(arn);
            self.keys.push(key);
            self.keys.len() - 1
        });
        &mut self.keys[at]
    }

    /// Takes from a list that is not newer: what KMS has said more recently, and the keys that are no longer in use.
    pub fn inherit(&mut self, older: &Self) {
        let now_ms = self.updated_ms;
        inherit_copies(&mut self.unencrypted, &older.unencrypted, now_ms);
        for old in &older.keys {
            let key = self.key_mut(&old.cmk_arn);
            inherit_copies(&mut key.opens, &old.opens, now_ms);
            key.inherit_replicas(old);
        }
        self.keys.retain(|key| key.current || !key.opens.is_empty());
        let given_up_ms = |key: &InventoryKey| key.opens.iter().map(|one| one.until_ms).max();
        self.keys.sort_by_key(|key| {
            (!key.current, key.is_former(), key.is_former().then(|| std::cmp::Reverse(given_up_ms(key))))
        });
        self.keys.truncate(self.keys.iter().filter(|key| !key.is_former()).count() + MAX_FORMER_KEYS);
    }
}

/// What a key no longer decrypts may have been copied.
fn inherit_copies(uses: &mut Vec<KeyUse>, older: &[KeyUse], now_ms: i64) {
    let has = |kind: &str| uses.iter().any(|one| one.kind == kind);
    if has(MEMBERS) {
        return;
    }
    let ended = older.iter().filter(|old| old.kind == COPIES || !has(&old.kind));
    let Some(until_ms) = ended
        .map(|old| match (old.kind.as_str(), uses.iter().find(|one| one.kind == COPIES)) {
            (COPIES, _) => old.until_ms,
            // A member that lags has just not seen the end yet.
            (_, Some(known)) => known.until_ms,
            (_, None) => now_ms,
        })
        .chain(uses.iter().filter(|one| one.kind == COPIES).map(|one| one.until_ms))
        .max()
    else {
        return;
    };
    uses.retain(|one| one.kind != COPIES);
    uses.push(KeyUse::copies(until_ms));
}

impl InventoryKey {
    /// Whether `arn` names this key or a replica of it.
    pub fn has(&self, arn: &str) -> bool {
        let without_region = |arn| parts(arn).enumerate().filter(|(at, _)| *at != 3);
        self.cmk_arn == arn
            || (self.is_multi_region() && without_region(self.cmk_arn.as_str()).eq(without_region(arn)))
    }

    /// Whether it can have replicas.
    pub fn is_multi_region(&self) -> bool {
        self.cmk_arn.contains(":key/mrk-")
    }

    /// Whether the replica set has nothing left under it.
    pub fn is_former(&self) -> bool {
        !self.current && self.opens.iter().all(|one| one.kind == COPIES)
    }

    /// The replica `arn`, which is added if it is new.
    pub fn replica_mut(&mut self, arn: &str) -> &mut KeyReplica {
        let at = self.replicas.binary_search_by(|one| one.arn.as_str().cmp(arn)).unwrap_or_else(|at| {
            // Only ARNs have one.
            let region = parts(arn).nth(3).filter(|_| arn.starts_with("arn:")).unwrap_or_default().to_owned();
            self.replicas.insert(
                at,
                KeyReplica { arn: arn.to_owned(), region, can_open: true, ..KeyReplica::default() },
            );
            at
        });
        &mut self.replicas[at]
    }

    /// KMS has listed these replicas. Those that are known besides stay.
    pub fn set_replicas(&mut self, arns: &[String], listed_ms: i64) {
        arns.iter().for_each(|arn| _ = self.replica_mut(arn));
        self.replicas_listed_ms = self.replicas_listed_ms.max(listed_ms);
    }

    fn inherit_replicas(&mut self, older: &Self) {
        self.replicas_listed_ms = self.replicas_listed_ms.max(older.replicas_listed_ms);
        for old in &older.replicas {
            let own = self.replica_mut(&old.arn);
            // A failed check keeps the time of the state before it.
            if old.state_ms > own.state_ms || (old.state_ms == own.state_ms && own.error_code.is_empty()) {
                *own = KeyReplica { configured: own.configured, ..old.clone() };
            }
        }
    }
}

impl KeyReplica {
    /// Whether it decrypts nothing. After a failed check that is unknown: it may have been enabled since.
    pub fn closed(&self) -> Check {
        match self.state.is_empty() || !self.error_code.is_empty() {
            true => Check::UNKNOWN,
            false => Check::of(!self.can_open, self.state_ms),
        }
    }
}

fn parts(arn: &str) -> impl Iterator<Item = &str> {
    arn.split(':')
}
