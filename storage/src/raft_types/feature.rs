//! Feature versions of commands.

use bson::RawDocument;
use coffer_document::{IndexSpec, MAX_DOCUMENT_BYTES, decode_document};
use coffer_proto::internal::v1::{UserRecord, command::Action};
use prost::Message;

/// The supported feature versions. A command that requires more is not applied, because members would diverge.
///
/// 1: databases, collections and documents. 2: system records. 3: indexes, collection options, and the current filters
/// and updates. 4: renames that specify what they replace, and drops that record sessions. 5: other
/// [rules](coffer_document::Rules) of evaluation, collations, users, backups, and filters and updates above 16 MiB.
/// 6: other rules of evaluation. 7: effects, and collections in insertion order. 8: transactions. 9: events of change
/// streams, capped collections, and plans by trial. 10: views, time series and clustered collections; text, geospatial and
/// wildcard indexes; other rules of evaluation. 11: custom roles, restrictions and SCRAM-SHA-1; restored UUIDs and buckets.
/// 12: times that ascend in the log; resume tokens that name only events of their own stream; writes of many documents in the order
/// of their records; deletions of backups.
pub const FEATURE: u32 = 12;

/// The first feature version whose streams hand out no token at the event of another collection.
pub const OWN_TOKENS_FEATURE: u32 = 12;

/// The first feature version whose members follow no index in a write of many documents.
pub const RECORD_ORDER_FEATURE: u32 = 12;

/// The first feature version whose members keep and finish the deletions in the record of backups.
pub const BACKUP_DELETION_FEATURE: u32 = 12;

/// Before a feature version: the id of the parameter which records that all members know it.
const FEATURE_RECORD_PREFIX: &str = "featureVersion.";

/// The first feature version that can store all of a MongoDB dump.
pub const DUMPS_FEATURE: u32 = 11;

/// The first feature version whose snapshots have packed entries.
pub const PACKED_SNAPSHOT_FEATURE: u32 = 11;

/// The first feature version with these kinds of collections and indexes.
const KINDS_FEATURE: u32 = 10;

/// The first feature version whose members can continue a command with whichever plan a leader has begun it.
pub const TRIALS_FEATURE: u32 = 9;

/// The first feature version whose snapshots are checked by CRC-32.
pub const SNAPSHOT_CRC_FEATURE: u32 = 9;

/// The first feature version with events, images and capped collections.
pub const STREAMS_FEATURE: u32 = 9;

/// The first feature version with transactions and `$$CLUSTER_TIME`.
pub const TRANSACTIONS_FEATURE: u32 = 8;

/// The first feature version in which the leader evaluates commands, and the log contains their effects.
pub const EFFECTS_FEATURE: u32 = 7;

/// The version of the oldest programs that can be in a replica set with this one, during a rolling upgrade. They don't
/// report their version.
pub const OLDEST_FEATURE: u32 = 4;

/// The highest feature version that a snapshot or a backup requires: the last one that added to the stored state.
pub const STATE_FEATURE: u32 = 12;

/// The first feature version whose new collections keep the order of insertion.
pub const INSERTION_ORDER_FEATURE: u32 = 7;

/// The first feature version with users.
pub const USERS_FEATURE: u32 = 5;

/// The first feature version whose key settings can require a private network.
pub const PRIVATE_NETWORK_FEATURE: u32 = 5;

/// The first feature version with backups.
pub const BACKUP_FEATURE: u32 = 5;

/// The kind of the system records about backups.
pub(crate) const BACKUP_RECORDS: u32 = 7;

/// The kind of the system records that hold the replica set's parameters.
pub(crate) const PARAMETER_RECORDS: u32 = 8;

/// The kind of the system records that hold custom roles.
pub(crate) const ROLE_RECORDS: u32 = 9;

/// Before the name of a time series: an unlisted collection with the buckets that a dump has brought, which the dump's
/// oplog can change. No user can choose such a name.
pub const RESTORED_BUCKETS_PREFIX: &str = "$buckets.";

/// The kind of the system records that hold users.
pub(crate) const USER_RECORDS: u32 = 6;

/// The id of the parameter which records that all members know `feature`; `None` if that version has no parameters.
pub fn record_of_feature(feature: u32) -> Option<String> {
    (feature >= TRANSACTIONS_FEATURE).then(|| format!("{FEATURE_RECORD_PREFIX}{feature}"))
}

/// The version that the parameter `id` records, if it is such a one.
pub(crate) fn feature_of_record(id: &str) -> Option<u32> {
    id.strip_prefix(FEATURE_RECORD_PREFIX)?.parse().ok()
}

/// The feature version that an action requires: older members would interpret it differently. Proposers use the
/// [version in force](crate::Engine::feature_in_force) if it is higher, and thereby select newer rules.
pub fn required_feature(action: &Action) -> u32 {
    match action {
        _ if needs_dumps(action) => DUMPS_FEATURE,
        _ if needs_kinds(action) => KINDS_FEATURE,
        Action::TrimEvents(_) | Action::Evict(_) => STREAMS_FEATURE,
        _ if needs_streams(action) => STREAMS_FEATURE,
        Action::Effects(effects) if effects.sections.len() > 1 => TRANSACTIONS_FEATURE,
        Action::Effects(_) => EFFECTS_FEATURE,
        Action::PutSystemRecord(action) if action.kind == PARAMETER_RECORDS => {
            feature_of_record(&action.id).unwrap_or(TRANSACTIONS_FEATURE)
        }
        _ if needs_collations(action) => 5,
        Action::PutSystemRecord(action) if action.kind == USER_RECORDS => USERS_FEATURE,
        Action::PutSystemRecord(action) if action.kind == BACKUP_RECORDS => BACKUP_FEATURE,
        Action::Update(action) if action.filter.len().max(action.update.len()) > MAX_DOCUMENT_BYTES => 5,
        Action::Delete(action) if action.filter.len() > MAX_DOCUMENT_BYTES => 5,
        Action::RenameCollection(action) if action.target.is_some() => 4,
        Action::DropDatabase(action) if action.keep_sessions => 4,
        Action::CreateDatabase(_) | Action::DropDatabase(_) | Action::DropCollection(_) => 1,
        Action::CreateCollection(action) if action.options.is_none() => 1,
        Action::Insert(action) if !action.bypass_validation => 1,
        Action::PutSystemRecord(_) => 2,
        Action::CreateCollection(_)
        | Action::Insert(_)
        | Action::Update(_)
        | Action::Delete(_)
        | Action::ModifyCollection(_)
        | Action::RenameCollection(_)
        | Action::CreateIndexes(_)
        | Action::BuildIndex(_)
        | Action::DropIndexes(_) => 3,
    }
}

fn needs_dumps(action: &Action) -> bool {
    match action {
        Action::CreateCollection(action) => !action.uuid.is_empty(),
        Action::CreateIndexes(action) => action.collection.starts_with(RESTORED_BUCKETS_PREFIX),
        Action::PutSystemRecord(action) if action.kind == USER_RECORDS => {
            UserRecord::decode(action.value.clone()).is_ok_and(|user| user.format > 1)
        }
        Action::PutSystemRecord(action) => action.kind == ROLE_RECORDS,
        _ => false,
    }
}

fn needs_kinds(action: &Action) -> bool {
    match action {
        Action::CreateCollection(action) => action.options.as_ref().is_some_and(|options| {
            options.view.is_some() || options.time_series.is_some() || options.clustered_index.is_some()
        }),
        Action::ModifyCollection(action) => {
            let options = decode_document(&action.index_options).unwrap_or_default();
            ["prepareUnique", "unique", "forceNonUnique"].iter().any(|name| options.contains_key(name))
                || action.view_source.is_some()
                || action.view_pipeline.is_some()
                || action.expire_after_seconds.is_some()
                || action.bucketing.is_some()
                || action.move_lease.is_some()
        }
        Action::CreateIndexes(action) => action.specifications.iter().any(|bytes| {
            decode_document(bytes)
                .and_then(|spec| IndexSpec::parse_stored(&spec))
                .is_ok_and(|spec| spec.needs_searches())
        }),
        _ => false,
    }
}

fn needs_streams(action: &Action) -> bool {
    match action {
        Action::Effects(effects) => effects.sections.iter().any(|section| section.events.is_some()),
        Action::CreateCollection(action) => {
            action.options.as_ref().is_some_and(|options| options.cap.is_some() || options.keeps_images)
        }
        Action::ModifyCollection(action) => {
            action.cap_bytes.or(action.cap_documents).is_some() || action.keeps_images.is_some()
        }
        _ => false,
    }
}

/// Older members ignore `simple`, which is correct: no collection has another default while they are in the set.
fn needs_collations(action: &Action) -> bool {
    let has_locale =
        |collation: &RawDocument| collation.get_str("locale").is_ok_and(|locale| locale != "simple");
    let is_collated =
        |bytes: &[u8]| !bytes.is_empty() && RawDocument::from_bytes(bytes).is_ok_and(has_locale);
    match action {
        Action::Update(action) => is_collated(&action.collation),
        Action::Delete(action) => is_collated(&action.collation),
        Action::CreateCollection(action) => {
            action.options.as_ref().is_some_and(|options| is_collated(&options.collation))
        }
        Action::CreateIndexes(action) => action.specifications.iter().any(|bytes| {
            RawDocument::from_bytes(bytes)
                .is_ok_and(|spec| spec.get_document("collation").is_ok_and(has_locale))
        }),
        Action::BuildIndex(action) => action.rebuild_index_id != 0,
        _ => false,
    }
}
