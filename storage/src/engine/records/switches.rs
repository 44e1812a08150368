//! The [`SystemKind::Backup`] records that the last step of a restore, its *switch*, writes to the admin database.

use coffer_keyring::TenantId;
use coffer_proto::internal::v1::{Section, SystemRecord};
use prost::Message;

use super::{ADMIN, SystemKind};
use crate::{engine::state::Changes, instance::Key, raft_types::wire};

/// The id of the record of the last switch of any tenant.
pub const TENANT_SWITCH: &str = "tenant-switch";

/// The id of the record of the last switch of a single database or collection.
pub const DATABASE_SWITCH: &str = "database-switch";

/// Begins the id of one record for each tenant that was restored in place. The record's revision is the log index of that switch.
const LAST_RESTORE_PREFIX: &str = "tenant-restored/";

/// The id of the record of the last restore in place of `tenant`.
pub fn last_restore_id(tenant: TenantId) -> String {
    format!("{LAST_RESTORE_PREFIX}{:016x}", tenant.0)
}

/// The key of the record [`last_restore_id`].
pub fn last_restore_key(tenant: TenantId) -> Vec<u8> {
    Key::system(SystemKind::Backup.number(), &last_restore_id(tenant))
}

/// Whether `section` is the last section of an entry that switches a tenant's databases.
pub fn is_tenant_switch(section: &Section) -> bool {
    let key = || Key::system(SystemKind::Backup.number(), TENANT_SWITCH);
    section.database_id == ADMIN.0 && section.changes.iter().any(|change| change.key == key())
}

/// Sets the revision of each record of a last restore in `changes` to `index`. The leader writes the record before the log index of its
/// entry is known.
///
/// # Errors
/// Such a record can't be decoded.
pub fn date_last_restores(changes: &mut Changes, index: u64) -> Result<(), wire::WireError> {
    for value in changes.values_mut(&Key::system(SystemKind::Backup.number(), LAST_RESTORE_PREFIX)) {
        let record = wire::decode("system record", value, |record: &SystemRecord| record.format)?;
        *value = SystemRecord { revision: index, ..record }.encode_to_vec().into();
    }
    Ok(())
}
