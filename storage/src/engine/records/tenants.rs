//! The tenants in the admin database, and which names are theirs.
//!
//! A pattern is a name, or a prefix with `*`. It ignores the case of ASCII letters, as the check of new names does.

use coffer_proto::internal::v1::TenantRecord;

use super::{SystemKind, decode_system_record};
use crate::{
    engine::state::State,
    error::StorageError,
    instance::Key,
    raft_types::wire::{self, WireError},
};

/// All tenants with the revisions of their records, sorted by name.
#[derive(Default)]
pub struct TenantRecords(Vec<(TenantRecord, u64)>);

impl TenantRecords {
    /// Those in a state of the admin database.
    ///
    /// # Errors
    /// A record is unreadable.
    pub(crate) fn of(admin: &State) -> Result<Self, StorageError> {
        let mut tenants = Vec::new();
        for item in admin.with_prefix(&Key::system(SystemKind::Tenant.number(), "")) {
            let record = decode_system_record(&admin.instance, &item?.1)?;
            let tenant = decode_tenant(&record.value).map_err(|error| admin.instance.record(error))?;
            tenants.push((tenant, record.revision));
        }
        Ok(Self(tenants))
    }

    /// Each with its revision.
    pub fn all(&self) -> &[(TenantRecord, u64)] {
        &self.0
    }

    /// The one with this name, and its revision.
    pub fn named(&self, name: &str) -> Option<&(TenantRecord, u64)> {
        self.0.binary_search_by(|(tenant, _)| tenant.name.as_str().cmp(name)).ok().map(|at| &self.0[at])
    }

    /// The tenant whose database has this name, or will have. For a pattern: one that has any of its names.
    pub fn owner(&self, name: &str) -> Option<&TenantRecord> {
        self.0.iter().map(|(tenant, _)| tenant).find(|tenant| Self::covers(tenant, name))
    }

    /// Whether a name is one of `tenant`'s.
    pub fn covers(tenant: &TenantRecord, name: &str) -> bool {
        tenant.databases.iter().any(|pattern| overlap(pattern, name))
    }
}

/// Reads the value of a tenant's record.
pub fn decode_tenant(bytes: &[u8]) -> Result<TenantRecord, WireError> {
    wire::decode("tenant", bytes, |tenant: &TenantRecord| tenant.format)
}

/// Whether a name matches both patterns.
fn overlap(one: &str, other: &str) -> bool {
    let begins = |pattern: &str, text: &str| {
        let prefix = pattern.strip_suffix('*').map(str::as_bytes);
        prefix.is_some_and(|prefix| {
            text.as_bytes().get(..prefix.len()).is_some_and(|own| own.eq_ignore_ascii_case(prefix))
        })
    };
    one.eq_ignore_ascii_case(other) || begins(one, other) || begins(other, one)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_overlap_if_a_name_matches_both() {
        for (one, other, expected) in [
            ("acme", "ACME", true),
            ("acme", "acme2", false),
            ("acme_*", "acme_", true),
            ("acme_*", "Acme_eu", true),
            ("acme_*", "acme", false),
            ("acme*", "acme_*", true),
            ("acme_*", "acme-*", false),
            ("a*", "ä", false),
        ] {
            assert_eq!((overlap(one, other), overlap(other, one)), (expected, expected), "{one} {other}");
        }
    }
}
