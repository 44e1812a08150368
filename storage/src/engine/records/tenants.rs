//! The tenants in the admin database, and which names are theirs.
//!
//! A pattern is a name, or a prefix with `*`. It ignores the case of ASCII letters, as the check of new names does.
//!
//! Invariant: no name matches the patterns of two tenants.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::{Arc, Weak},
};

use bytes::Bytes;
use coffer_document::RESERVED_DATABASES;
use coffer_keyring::{DatabaseId, TenantId};
use coffer_proto::internal::v1::{SystemRecord, TenantChange, TenantRecord};
use parking_lot::Mutex;
use prost::Message;
use rpds::RedBlackTreeMapSync;

use super::{SystemKind, decode_system_record};
use crate::{
    engine::state::State,
    error::StorageError,
    instance::Key,
    raft_types::wire::{self, WireError},
};

/// A record and its revision.
type Revised = Arc<(TenantRecord, u64)>;

/// The id of the [`SystemKind::TenantPolicy`] record that orders members to shred the versions of tenants' records that were
/// replaced before it was written.
pub const SHREDDING_ORDER: &str = "shredding";

/// How many of the last changes are remembered. Whoever is further behind compares all records.
const RECENT_CHANGES: usize = 64;

/// All tenants. Versions share what they have in common, so a change costs the same however many tenants there are.
#[derive(Clone, Default)]
pub struct TenantRecords {
    /// The index of the last change that they have; 0: unknown.
    changed_at: u64,
    /// By name.
    all: RedBlackTreeMapSync<String, Revised>,
    /// The records of `all` for which [`has_history`] holds.
    with_history: RedBlackTreeMapSync<String, Revised>,
    patterns: RedBlackTreeMapSync<Pattern, Revised>,
    /// How many of them are completely removed.
    removed: usize,
    /// The last changes, the oldest first.
    recent: VecDeque<Arc<TenantChange>>,
    /// All versions that `at` has made from the same origin. An old version can have a managed key that was erased since.
    versions: Arc<Mutex<Vec<Weak<Self>>>>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Pattern {
    /// In lower case, and without its `*`.
    stem: Vec<u8>,
    is_prefix: bool,
}

impl TenantRecords {
    /// Those in a state of the admin database. Reads only what these lack, if that is one change at most.
    ///
    /// # Errors
    /// A record is unreadable.
    pub(crate) fn at(self: &Arc<Self>, admin: &State) -> Result<Arc<Self>, StorageError> {
        let last = last_tenant_change(admin)?;
        let kind = SystemKind::Tenant.number();
        let decode = |bytes: &[u8]| {
            let record = decode_system_record(&admin.instance, bytes)?;
            let tenant = decode_tenant(&record.value).map_err(|error| admin.instance.record(error))?;
            Ok::<_, StorageError>(Arc::new((tenant, record.revision)))
        };
        let mut now = Self { changed_at: last.log_index, versions: self.versions.clone(), ..Self::default() };
        if self.changed_at > 0 && self.changed_at == last.log_index {
            return Ok(self.clone());
        } else if self.changed_at > 0 && self.changed_at == last.previous_index {
            let changed =
                admin.get(&Key::system(kind, &last.name))?.map(|bytes| decode(&bytes)).transpose()?;
            now = Self { changed_at: last.log_index, ..Self::clone(self) };
            now.replace(&last.name, changed);
            if now.recent.len() == RECENT_CHANGES {
                now.recent.pop_front();
            }
            now.recent.push_back(Arc::new(last));
        } else {
            for item in admin.with_prefix(&Key::system(kind, "")) {
                let tenant = decode(&item?.1)?;
                now.replace(&tenant.0.name, Some(tenant.clone()));
            }
        }
        let now = Arc::new(now);
        let mut versions = self.versions.lock();
        versions.retain(|version| version.strong_count() > 0);
        versions.push(Arc::downgrade(&now));
        Ok(now)
    }

    /// Whether any work still holds a version of the records that lacks the change in the entry `index`.
    pub(crate) fn is_version_held_before(&self, index: u64) -> bool {
        let held = Vec::from_iter(self.versions.lock().iter().filter_map(Weak::upgrade));
        held.iter().any(|version| version.changed_at < index)
    }

    /// No record has a later revision, unless this is 0.
    pub fn changed_at(&self) -> u64 {
        self.changed_at
    }

    /// Each with its revision, sorted by name.
    pub fn all(&self) -> impl ExactSizeIterator<Item = &(TenantRecord, u64)> {
        self.all.values().map(Arc::as_ref)
    }

    /// As [`Self::all`], but only the tenants with a conversion, a cleanup, a removal or an erasure, finished or not, and
    /// the tenants with restored copies. Loops that poll for the next step of this work read this list,
    /// so that their cost doesn't grow with the number of other tenants.
    pub fn with_history(&self) -> impl Iterator<Item = &(TenantRecord, u64)> {
        self.with_history.values().map(Arc::as_ref)
    }

    /// The number of those that are not completely removed.
    pub fn present(&self) -> usize {
        self.all.size() - self.removed
    }

    /// The tenant with this name, and the removed ones that had it.
    pub fn ever_named<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a (TenantRecord, u64)> {
        let former = self
            .all
            .range(format!("{name}~")..)
            .take_while(move |(other, _)| Self::original_name(other) == name);
        self.named(name).into_iter().chain(former.map(|(_, tenant)| tenant.as_ref()))
    }

    /// The name of a removed tenant's record once another tenant has taken its own.
    pub fn former_name(tenant: &TenantRecord) -> String {
        format!("{}~{}", Self::original_name(&tenant.name), TenantId(tenant.id))
    }

    /// Reverses [`Self::former_name`].
    pub fn original_name(name: &str) -> &str {
        name.split_once('~').map_or(name, |(original, _)| original)
    }

    /// The tenant with this id. Looks at all records.
    pub fn with_id(&self, id: u64) -> Option<&(TenantRecord, u64)> {
        self.all().find(|(tenant, _)| tenant.id == id)
    }

    /// The tenant that a database became the property of, also if that database no longer exists. Looks at all records.
    pub fn converter_of(&self, database: DatabaseId) -> Option<&TenantRecord> {
        self.all().map(|(tenant, _)| tenant).find(|tenant| tenant.converted_databases.contains(&database.0))
    }

    /// Adds a record, or replaces the one with its name. Its patterns must overlap no other tenant's.
    pub(crate) fn insert(&mut self, tenant: TenantRecord, revision: u64) {
        self.replace(&tenant.name.clone(), Some(Arc::new((tenant, revision))));
    }

    /// The same without the record of this name.
    pub fn without(&self, name: &str) -> Self {
        let mut others = self.clone();
        others.replace(name, None);
        others
    }

    /// Compares them with `earlier` ones. Returns the records that are new or changed, and the earlier records that were changed or
    /// removed.
    pub fn changes_since<'a>(&'a self, earlier: &'a Self) -> [Vec<&'a (TenantRecord, u64)>; 2] {
        let mut names: BTreeSet<_> =
            match self.recent.iter().position(|change| change.previous_index == earlier.changed_at) {
                Some(first) => self.recent.range(first..).map(|change| &change.name).collect(),
                None => self.all.keys().chain(earlier.all.keys()).collect(),
            };
        let revision = |records: &Self, name: &str| records.named(name).map(|(_, revision)| *revision);
        names.retain(|name| revision(self, name) != revision(earlier, name));
        [self, earlier].map(|records| names.iter().filter_map(|name| records.named(name)).collect())
    }

    /// The one with this name, and its revision.
    pub fn named(&self, name: &str) -> Option<&(TenantRecord, u64)> {
        self.all.get(name).map(Arc::as_ref)
    }

    /// The tenant whose database has this name, or will have.
    pub fn owner(&self, name: &str) -> Option<&TenantRecord> {
        // A prefix such as `ad*` matches these names, but they are never a tenant's.
        if RESERVED_DATABASES.contains(&name) {
            return None;
        }
        let mut pattern = Pattern::new(name, false);
        loop {
            if let Some(tenant) = self.patterns.get(&pattern) {
                return Some(&tenant.0);
            }
            // Then the whole name as a prefix, and ever shorter ones.
            if std::mem::replace(&mut pattern.is_prefix, true) {
                pattern.stem.pop()?;
            }
        }
    }

    /// A tenant that has any of the names of `pattern`.
    pub fn overlapping(&self, pattern: &str) -> Option<&TenantRecord> {
        let Some(prefix) = pattern.strip_suffix('*') else { return self.owner(pattern) };
        let first = Pattern::new(prefix, false);
        let longer = self
            .patterns
            .range(first.clone()..)
            .next()
            .filter(|(next, _)| next.stem.starts_with(&first.stem));
        longer.map(|(_, tenant)| &tenant.0).or_else(|| self.owner(prefix))
    }

    /// Whether a name is one of `tenant`'s.
    pub fn covers(tenant: &TenantRecord, name: &str) -> bool {
        Self::matches(&tenant.databases, name)
    }

    /// Whether a name matches one of `patterns`.
    pub fn matches(patterns: &[String], name: &str) -> bool {
        !RESERVED_DATABASES.contains(&name)
            && patterns.iter().any(|pattern| match pattern.strip_suffix('*') {
                Some(prefix) => name
                    .as_bytes()
                    .get(..prefix.len())
                    .is_some_and(|own| own.eq_ignore_ascii_case(prefix.as_bytes())),
                None => pattern.eq_ignore_ascii_case(name),
            })
    }

    fn replace(&mut self, name: &str, new: Option<Revised>) {
        for pattern in self.all.get(name).into_iter().flat_map(Pattern::all_of) {
            self.patterns.remove_mut(&pattern);
        }
        self.removed -= usize::from(self.all.get(name).is_some_and(|old| old.0.removed_ms != 0));
        self.all.remove_mut(name);
        self.with_history.remove_mut(name);
        let Some(new) = new else { return };
        self.removed += usize::from(new.0.removed_ms != 0);
        Pattern::all_of(&new).for_each(|pattern| self.patterns.insert_mut(pattern, new.clone()));
        if has_history(&new.0) {
            self.with_history.insert_mut(name.to_owned(), new.clone());
        }
        self.all.insert_mut(name.to_owned(), new);
    }
}

/// Whether a conversion, a cleanup, a removal or an erasure was ordered for `tenant`, or the tenant has restored copies.
fn has_history(tenant: &TenantRecord) -> bool {
    let is_converted = tenant.is_converting || tenant.converted_ms != 0 || tenant.conversion_secret.is_some();
    let is_removed = tenant.is_removed || tenant.removed_ms != 0;
    let has_copies = !tenant.copy_databases.is_empty() || !tenant.copy_patterns.is_empty();
    is_converted || is_removed || has_copies || tenant.cleanup.is_some() || tenant.erasure.is_some()
}

impl Pattern {
    fn new(stem: &str, is_prefix: bool) -> Self {
        Self { stem: stem.to_ascii_lowercase().into_bytes(), is_prefix }
    }

    fn all_of(tenant: &Revised) -> impl Iterator<Item = Self> {
        let patterns = tenant.0.databases.iter();
        patterns
            .map(|pattern| Self::new(pattern.strip_suffix('*').unwrap_or(pattern), pattern.ends_with('*')))
    }
}

/// Reads the value of a tenant's record.
pub fn decode_tenant(bytes: &[u8]) -> Result<TenantRecord, WireError> {
    wire::decode("tenant", bytes, |tenant: &TenantRecord| tenant.format)
}

/// Takes the keys out of the encoded record of a tenant, for a backup. Returns the rest, and the whole record; `None` if it has no key.
pub fn detach_wrap(bytes: &[u8]) -> Option<(Vec<u8>, TenantRecord)> {
    let tenant = decode_tenant(bytes).ok().filter(|tenant| !tenant.wrapped_key.is_empty())?;
    let mut rest = TenantRecord { wrapped_key: Bytes::new(), older_keys: Bytes::new(), ..tenant.clone() };
    rest.conversion_secret.iter_mut().for_each(|conversion| conversion.secret.clear());
    Some((rest.encode_to_vec(), tenant))
}

/// The same for a key and a value of the admin database. Also returns the record's revision.
pub fn detach_stored_wrap(key: &[u8], value: &[u8]) -> Option<(Vec<u8>, TenantRecord, u64)> {
    key.strip_prefix(Key::SYSTEM_RECORDS)?.strip_prefix(&SystemKind::Tenant.number().to_be_bytes())?;
    let stored = SystemRecord::decode(value).ok()?;
    let (rest, tenant) = detach_wrap(&stored.value)?;
    let revision = stored.revision;
    Some((SystemRecord { value: rest.into(), ..stored }.encode_to_vec(), tenant, revision))
}

/// The last change of a tenant's record; one with the index 0 if none was noted.
///
/// # Errors
/// The record is unreadable.
pub fn last_tenant_change(admin: &State) -> Result<TenantChange, StorageError> {
    let Some(bytes) = admin.get(Key::TENANT_CHANGE)? else { return Ok(TenantChange::default()) };
    wire::decode("change of a tenant", &bytes, |change: &TenantChange| change.format)
        .map_err(|error| admin.instance.record(error))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(pattern: &str) -> TenantRecords {
        let mut records = TenantRecords::default();
        for (name, pattern) in [("m", pattern), ("a", "0"), ("z", "zz*")] {
            let tenant =
                TenantRecord { name: name.into(), databases: vec![pattern.into()], ..Default::default() };
            records.replace(name, Some(Arc::new((tenant, 1))));
        }
        records
    }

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
            let overlap = |one, other| with(one).overlapping(other).is_some();
            assert_eq!((overlap(one, other), overlap(other, one)), (expected, expected), "{one} {other}");
            if !other.ends_with('*') {
                assert_eq!(TenantRecords::covers(&with(one).named("m").unwrap().0, other), expected);
            }
        }
    }

    #[test]
    fn changes_are_the_new_the_replaced_and_the_removed_records() {
        let earlier = with("m");
        let mut now = earlier.clone();
        now.replace("a", None);
        for name in ["b", "m"] {
            now.replace(name, Some(Arc::new((TenantRecord { name: name.into(), ..Default::default() }, 2))));
        }
        let names = now
            .changes_since(&earlier)
            .map(|records| String::from_iter(records.iter().map(|one| one.0.name.as_str())));
        assert_eq!(names, ["bm", "am"]);
    }

    #[test]
    fn removed_tenants_are_not_counted_and_are_found_by_their_former_names() {
        let mut records = with("m");
        let removed = TenantRecord { id: 7, name: "m".into(), removed_ms: 1, ..Default::default() };
        records.insert(TenantRecord { name: TenantRecords::former_name(&removed), ..removed.clone() }, 2);
        records.insert(TenantRecord { name: "m2".into(), ..removed }, 3);
        let names = Vec::from_iter(records.ever_named("m").map(|(tenant, _)| tenant.name.as_str()));
        assert_eq!(names, ["m", "m~0000000000000007"]);
        assert_eq!(
            [records.present(), records.without("m2").present(), records.without("m").present()],
            [3, 3, 2]
        );
    }

    #[test]
    fn no_tenant_owns_the_admin_database() {
        assert!(with("ad*").owner("admin").is_none() && with("ad*").owner("admins").is_some());
    }

    #[test]
    fn a_star_in_the_name_of_a_database_is_a_letter() {
        assert!(with("acme").owner("ac*").is_none());
    }
}
