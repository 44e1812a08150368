//! Shreds the replaced versions of tenants' records, which have former keys.
//!
//! The leader orders that by a system record, and deletes the order when all members are done. A member then shreds its log as
//! after a drop, and rewrites the admin database under a new key. Progress is only in memory: a restart repeats the rewrite.
//!
//! The member counts as done only when the former keys have left its memory too.

use std::sync::atomic::Ordering;

use coffer_keyring::KeyOwner;
use rocksdb::properties;

use super::StorageKeys;
use crate::{
    engine::records::{ADMIN, SHREDDING_ORDER, SystemKind, decode_system_record, last_tenant_change},
    error::StorageError,
    instance::{DatabaseInstance, Key},
    wipe::CloseNotice,
};

/// The rewrite of the admin database. Orders are named by their log indexes.
#[derive(Default)]
pub(super) struct AdminRewrite {
    /// The last order that was carried out.
    done: u64,
    step: Option<(u64, Step)>,
}

#[derive(Clone, Copy)]
enum Step {
    /// A compaction would keep the replaced values for snapshots from before this sequence number of RocksDB.
    AwaitReaders(u64),
    /// The database has its new key.
    AwaitOldKey,
    /// The files are rewritten. Running work may still hold tenants' records from before the change with this index.
    DropFromMemory(u64),
}

impl StorageKeys {
    /// This member has shredded all versions of tenants' records that were replaced up to this entry.
    pub fn shredded_records_index(&self) -> u64 {
        self.admin_rewrite.lock().done.min(self.databases.log().shredded_end().saturating_sub(1))
    }

    /// Whether this member has rewritten the admin database, and waits for former keys to leave its memory.
    pub fn awaits_former_keys_in_memory(&self) -> bool {
        matches!(self.admin_rewrite.lock().step, Some((_, Step::DropFromMemory(_))))
    }

    /// The log index of the leader's order to shred replaced records, while such an order is in force.
    pub fn shredding_order(&self) -> Option<u64> {
        let admin = self.databases.state(ADMIN).ok()?;
        let bytes = admin.get(&Key::system(SystemKind::TenantPolicy.number(), SHREDDING_ORDER)).ok()??;
        Some(decode_system_record(&admin.instance, &bytes).ok()?.revision)
    }

    /// One step of the rewrite. A later order waits until it is complete, so that frequent orders can't keep it from ending. Blocks.
    ///
    /// `drop_former_keys` is `Tenants::drop_former_keys`, which the last step repeats until it returns true.
    ///
    /// # Errors
    /// The keystore can't be replaced.
    pub(crate) fn shred_replaced_records(
        &self,
        drop_former_keys: impl FnOnce(u64) -> bool,
    ) -> Result<(), StorageError> {
        let AdminRewrite { done, step } = *self.admin_rewrite.lock();
        let has_one_key = || self.databases.keyring().versions(KeyOwner::Database(ADMIN)).len() <= 1;
        let Ok(admin) = self.databases.admin() else { return Ok(()) };
        let next = match step {
            None => {
                let order = self.shredding_order().filter(|order| *order > done);
                AdminRewrite {
                    done,
                    step: order.map(|order| (order, Step::AwaitReaders(admin.db().latest_sequence_number()))),
                }
            }
            Some((order, Step::AwaitReaders(sequence)))
                if has_one_key() && !has_reader_before(&admin, sequence) =>
            {
                let _structure = self.databases.structure();
                // A snapshot is being received, which has keys of its own.
                let Some(_staging) = self.staging.take() else { return Ok(()) };
                self.databases.keyring().add_database_key(ADMIN, 0)?;
                self.is_pending.store(true, Ordering::Release);
                AdminRewrite { done, step: Some((order, Step::AwaitOldKey)) }
            }
            Some((order, Step::AwaitOldKey)) if has_one_key() => {
                let last = self.databases.state(ADMIN).and_then(|admin| last_tenant_change(&admin));
                let Ok(last) = last else { return Ok(()) };
                AdminRewrite { done, step: Some((order, Step::DropFromMemory(last.log_index))) }
            }
            Some((order, Step::DropFromMemory(changed_at))) => {
                if !drop_former_keys(changed_at) {
                    return Ok(());
                }
                // Have the threads wipe their stacks, on which they have decoded the records.
                drop(CloseNotice);
                AdminRewrite { done: order, step: None }
            }
            Some(_) => return Ok(()),
        };
        *self.admin_rewrite.lock() = next;
        Ok(())
    }
}

/// One snapshot is always that of the published state, which has the order.
fn has_reader_before(admin: &DatabaseInstance, sequence: u64) -> bool {
    let snapshots = admin.db().property_int_value(properties::NUM_SNAPSHOTS).ok().flatten();
    let oldest = admin.db().property_int_value("rocksdb.oldest-snapshot-sequence").ok().flatten();
    snapshots.is_none_or(|count| count > 1) && oldest.is_none_or(|oldest| oldest < sequence)
}
