//! The state of a tenant on this member. It follows from what the member holds, never from what a probe has found.

use std::collections::BTreeSet;

use coffer_keyring::{DatabaseId, TenantId};
use coffer_proto::v1::TenantState;

use super::Tenants;
use crate::{
    engine::databases::{flush_for_quota, tenant_bytes},
    error::StorageError,
};

/// A tenant on this member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantStatus {
    /// The state of its key alone: `Opening`, `Open`, `Locking`, `Revoked` or `Unavailable`.
    pub key_state: TenantState,
    /// The version of its key that encrypts; `None` without the key.
    pub key_version: Option<u32>,
    /// How many of its databases are locked.
    pub locked: usize,
    /// How many of its databases still have files or log entries that can be read without its key.
    pub converting: usize,
    /// The size of their backlogs.
    pub backlog_bytes: u64,
    /// What is wrong with the files of one of its databases.
    pub damage: Option<String>,
}

impl TenantStatus {
    /// The state that people see. A tenant is `Revoked` only if this member can read nothing of it.
    pub fn state(&self) -> TenantState {
        match self.key_state {
            TenantState::Open if self.damage.is_some() => TenantState::Damaged,
            TenantState::Open if self.locked > 0 => TenantState::Opening,
            TenantState::Open | TenantState::Revoked if self.converting > 0 => TenantState::Converting,
            state => state,
        }
    }

    /// Whether nothing is in progress, so that the status stays as it is until the tenant is listed in [`Tenants::changed`].
    pub fn is_settled(&self) -> bool {
        let is_final =
            matches!(self.state(), TenantState::Open | TenantState::Revoked | TenantState::Unavailable);
        is_final && self.backlog_bytes == 0 && self.damage.is_none()
    }
}

impl Tenants {
    /// The state of a tenant on this member.
    pub fn status(&self, tenant: TenantId) -> TenantStatus {
        let (key_state, key_version) = self.databases.key_state(tenant).state_and_version();
        let mut status = TenantStatus { key_state, key_version, ..TenantStatus::default() };
        let slots = self.slots(tenant);
        let shredded_end = self.databases.log().shredded_end();
        let conversions =
            slots.iter().filter_map(|slot| self.databases.keyring().tenant_of(slot.id())?.conversion);
        status.converting =
            conversions.filter(|one| one.has_earlier_files || one.log_index >= shredded_end).count();
        for slot in &slots {
            let Some(lock) = slot.lock().filter(|lock| lock.is_locked()) else { continue };
            status.locked += 1;
            // The deferred writes of an idle tenant wait for a request, and not for the key.
            let is_idle = lock.key_state.last_wanted().is_none() && !slot.has_work() && !slot.is_refused();
            status.backlog_bytes += if is_idle { 0 } else { slot.backlog().bytes() };
            status.damage = status.damage.or_else(|| Some(lock.damage.report()?.cause));
        }
        status
    }

    /// The tenants whose key this member holds, and of which it has an undamaged database. Idle tenants are not among them.
    pub fn served(&self) -> BTreeSet<TenantId> {
        let slots = self.databases.slots();
        let locks = slots.iter().filter_map(|slot| slot.lock()).filter(|lock| !lock.damage.is_found());
        let open = locks.filter(|lock| lock.key_state.state_and_version().0 == TenantState::Open);
        open.map(|lock| lock.key_state.id()).collect()
    }

    /// Has the key of a tenant fetched if the tenant is idle, because this member may become the leader. Doesn't wait for the key.
    ///
    /// Returns `Open` if this member could serve the tenant now, `Opening` while the key is being fetched, and otherwise the obstacle. A
    /// tenant without databases on this member is `Open`.
    pub fn prepare_to_serve(&self, tenant: TenantId) -> TenantState {
        let slots = self.slots(tenant);
        let mut locks = slots.iter().filter_map(|slot| slot.lock());
        if locks.clone().any(|lock| lock.damage.is_found()) {
            return TenantState::Damaged;
        }
        let Some(lock) = locks.next() else { return TenantState::Open };
        lock.key_state.want_for_backlog();
        lock.key_state.state_and_version().0
    }

    /// About how many bytes a tenant's documents, indexes and events take on this member. Opens no database.
    pub fn stored_bytes(&self, tenant: TenantId) -> u64 {
        tenant_bytes(&self.databases, tenant)
    }

    /// Makes room in a tenant's quota by flushing `database`, whose unflushed writes count uncompressed. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub fn flush_for_quota(&self, database: DatabaseId) -> Result<(), StorageError> {
        flush_for_quota(&self.databases, database)
    }

    /// The databases of a tenant that were no tenant's at first.
    pub fn converted(&self, tenant: TenantId) -> Vec<DatabaseId> {
        let is_converted = |id: &DatabaseId| {
            self.databases.keyring().tenant_of(*id).is_some_and(|mark| mark.conversion.is_some())
        };
        self.slots(tenant).iter().map(|slot| slot.id()).filter(is_converted).collect()
    }

    /// Whether this member has files of a tenant's database from before its conversion, which need no tenant key.
    pub fn has_earlier_files(&self, tenant: TenantId) -> bool {
        let conversion_of = |id| self.databases.keyring().tenant_of(id)?.conversion;
        self.slots(tenant).iter().filter_map(|slot| conversion_of(slot.id())).any(|one| one.has_earlier_files)
    }
}

#[cfg(test)]
mod tests {
    use TenantState::{Converting, Damaged, Locking, Open, Opening, Revoked, Unavailable};

    use super::*;

    #[test]
    fn a_tenant_is_shown_as_revoked_only_if_nothing_of_it_can_be_read() {
        for (key_state, locked, converting, is_damaged, expected, is_settled) in [
            (Open, 0, 0, false, Open, true),
            (Open, 1, 1, false, Opening, false),
            (Open, 0, 1, false, Converting, false),
            (Open, 1, 0, true, Damaged, false),
            (Locking, 1, 0, false, Locking, false),
            (Revoked, 1, 0, false, Revoked, true),
            (Revoked, 1, 1, false, Converting, false),
            (Revoked, 1, 0, true, Revoked, false),
            (Unavailable, 1, 0, false, Unavailable, true),
        ] {
            let damage = is_damaged.then(String::new);
            let status = TenantStatus { key_state, locked, converting, damage, ..TenantStatus::default() };
            assert_eq!((status.state(), status.is_settled()), (expected, is_settled), "{status:?}");
        }
    }
}
