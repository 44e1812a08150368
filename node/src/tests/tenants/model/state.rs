//! What the replica set must contain, by the manual. Pure code.

use std::collections::{BTreeMap, BTreeSet};

/// The expected state of a replica set and its tenants.
#[derive(Debug, Default)]
pub(super) struct Model {
    /// By name. A name is never used twice.
    pub(super) tenants: BTreeMap<String, Tenant>,
    /// How many tenants have signed up, including those that a restore of the whole replica set has lost.
    pub(super) sign_ups: usize,
    /// The states that this replica set's backups can restore.
    pub(super) moments: Vec<Moment>,
    /// The number of the store that gets the backups. A new store has the next number.
    pub(super) store: usize,
    /// The earlier stores of this replica set that are not forgotten.
    pub(super) former_stores: Vec<usize>,
    /// Whether a member or a store has left the replica set since the last attestation.
    pub(super) has_unattested_places: bool,
    /// The snapshot that was taken since the last restore or recovery.
    pub(super) volume_snapshot: Option<VolumeSnapshot>,
}

/// A copy of one member's data directory.
#[derive(Clone, Copy, Debug)]
pub(super) struct VolumeSnapshot {
    pub(super) member: u64,
    /// The number of the store that got the backups when the snapshot was taken.
    pub(super) store: usize,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Tenant {
    pub(super) presence: Presence,
    pub(super) erasure: Erasure,
    pub(super) is_suspended: bool,
    pub(super) data: Data,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Presence {
    #[default]
    Present,
    /// The tenant's last state is in the backups in `store`.
    Removed { store: usize },
    /// The tenant is removed, and this replica set can't restore it.
    Gone,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Erasure {
    #[default]
    NotOrdered,
    Waiting,
    Done,
}

/// The content of a tenant's databases.
#[derive(Clone, Debug, Default)]
pub(super) struct Data {
    /// The `_id`s that must be there.
    pub(super) acknowledged: BTreeSet<i64>,
    /// The `_id`s that may be there: the acknowledged ones, and those of writes that have failed or were concurrent with a restore.
    pub(super) possible: BTreeSet<i64>,
    /// Whether the tenant has an index with `prepareUnique` over two equal values.
    pub(super) has_prepared_index: bool,
}

/// A restorable state of all tenants.
#[derive(Debug)]
pub(super) struct Moment {
    pub(super) log_index: u64,
    pub(super) store: usize,
    pub(super) tenants: BTreeMap<String, Tenant>,
}

impl Tenant {
    /// Whether the tenant has its databases, and is not going to be erased.
    pub(super) fn is_alive(&self) -> bool {
        self.presence == Presence::Present && self.erasure == Erasure::NotOrdered
    }

    pub(super) fn is_serving(&self) -> bool {
        self.is_alive() && !self.is_suspended
    }

    /// Whether `coffer tenant restore` can undo the tenant's removal.
    pub(super) fn can_return(&self) -> bool {
        matches!(self.presence, Presence::Removed { .. }) && self.erasure == Erasure::NotOrdered
    }
}

impl Data {
    /// Adds the documents of `writes`.
    pub(super) fn add(&mut self, writes: &Self) {
        self.acknowledged.extend(&writes.acknowledged);
        self.possible.extend(&writes.possible);
    }
}

impl Model {
    pub(super) fn tenant(&mut self, name: &str) -> &mut Tenant {
        self.tenants.get_mut(name).unwrap()
    }

    /// The names of the tenants for which `condition` holds.
    pub(super) fn names(&self, condition: impl Fn(&Tenant) -> bool) -> Vec<String> {
        self.tenants.iter().filter(|(_, tenant)| condition(tenant)).map(|(name, _)| name.clone()).collect()
    }

    /// Notes that the backups can restore the present state at `log_index`.
    pub(super) fn add_moment(&mut self, log_index: u64) {
        self.moments.push(Moment { log_index, store: self.store, tenants: self.tenants.clone() });
    }

    /// Forgets the oldest former store, and everything that only that store could restore. Returns the store's number.
    pub(super) fn forget_store(&mut self) -> usize {
        let store = self.former_stores.remove(0);
        self.moments.retain(|moment| moment.store != store);
        for tenant in
            self.tenants.values_mut().filter(|tenant| tenant.presence == Presence::Removed { store })
        {
            tenant.presence = Presence::Gone;
        }
        self.has_unattested_places = true;
        store
    }

    /// Takes all tenants back to the moment at `position`. Erasures stay as they are now, and the new replica set has no earlier backups.
    pub(super) fn restore_whole_set(&mut self, position: usize) {
        let mut restored = self.moments.swap_remove(position).tenants;
        for (name, now) in std::mem::take(&mut self.tenants) {
            let mut tenant = match restored.remove(&name) {
                _ if now.erasure == Erasure::Done => now,
                Some(then) => Tenant { erasure: now.erasure, ..then },
                None => continue,
            };
            if tenant.presence != Presence::Present {
                tenant.presence = Presence::Gone;
            }
            self.tenants.insert(name, tenant);
        }
        self.moments.clear();
        self.former_stores.clear();
        self.volume_snapshot = None;
        self.has_unattested_places = true;
    }
}
