//! Which commands older members can't apply.

use bson::RawDocument;
use coffer_document::{IndexSpec, MAX_DOCUMENT_BYTES, decode_document};
use coffer_proto::internal::v1::{TenantRecord, UserRecord, command::Action};
use prost::Message;

use crate::{Feature, Features, RESTORED_BUCKETS_PREFIX, SystemKind};

/// The feature version that an action requires: older members would interpret it differently. Proposers use the
/// [version in force](crate::SystemRecords::features_in_force) if it is higher, and thereby select newer rules.
pub fn required_feature(action: &Action) -> u32 {
    match action {
        _ if needs_tenant_lifecycle(action) => Feature::TenantLifecycle.since(),
        Action::ChangeSearchIndexes(_) => Feature::Search.since(),
        _ if needs_dumps(action) => Feature::Dumps.since(),
        _ if needs_kinds(action) => Feature::Kinds.since(),
        Action::TrimEvents(_) | Action::Evict(_) => Feature::Streams.since(),
        _ if needs_streams(action) => Feature::Streams.since(),
        Action::Effects(effects) if effects.sections.len() > 1 => Feature::Transactions.since(),
        Action::Effects(_) => Feature::Effects.since(),
        Action::PutSystemRecord(action) if action.kind == SystemKind::Parameter.number() => {
            Features::of_record(&action.id).map_or(Feature::Transactions.since(), Features::version)
        }
        Action::PutSystemRecord(action) if action.kind == SystemKind::Tenant.number() => {
            Feature::Tenants.since()
        }
        Action::ConvertDatabase(_) => Feature::Tenants.since(),
        _ if needs_collations(action) => Feature::Collations.since(),
        Action::PutSystemRecord(action) if action.kind == SystemKind::User.number() => Feature::Users.since(),
        Action::PutSystemRecord(action) if action.kind == SystemKind::Backup.number() => {
            Feature::Backups.since()
        }
        Action::Update(action) if action.filter.len().max(action.update.len()) > MAX_DOCUMENT_BYTES => {
            Feature::Collations.since()
        }
        Action::Delete(action) if action.filter.len() > MAX_DOCUMENT_BYTES => Feature::Collations.since(),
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

/// Whether it needs [`Feature::WiderLimits`]. This reads all its documents, so it is asked only while that is not in force.
pub fn needs_wider_limits(action: &Action) -> bool {
    let documents: Vec<_> = match action {
        Action::CreateDatabase(action) => return action.name.contains(['<', '>', ':', '|', '?']),
        Action::Insert(action) => action.documents.iter().collect(),
        Action::Update(action) => {
            [&action.filter, &action.update, &action.r#let].into_iter().chain(&action.array_filters).collect()
        }
        Action::Delete(action) => vec![&action.filter, &action.r#let],
        Action::CreateIndexes(action) => action.specifications.iter().collect(),
        Action::ModifyCollection(action) => action.validator.iter().chain(&action.view_pipeline).collect(),
        Action::CreateCollection(action) => action
            .options
            .iter()
            .flat_map(|options| options.view.iter().map(|view| &view.pipeline).chain([&options.validator]))
            .collect(),
        _ => return false,
    };
    documents.into_iter().any(|bytes| coffer_document::nests_deeply(bytes))
}

fn needs_tenant_lifecycle(action: &Action) -> bool {
    let Action::PutSystemRecord(put) = action else { return false };
    match SystemKind::from_number(put.kind) {
        Some(SystemKind::TenantPolicy) => true,
        Some(SystemKind::Tenant) => {
            TenantRecord::decode(put.value.clone()).is_ok_and(|tenant| tenant.is_wrap_detached)
        }
        _ => false,
    }
}

fn needs_dumps(action: &Action) -> bool {
    match action {
        Action::CreateCollection(action) => !action.uuid.is_empty(),
        Action::CreateIndexes(action) => action.collection.starts_with(RESTORED_BUCKETS_PREFIX),
        Action::PutSystemRecord(action) if action.kind == SystemKind::User.number() => {
            UserRecord::decode(action.value.clone()).is_ok_and(|user| user.format > 1)
        }
        Action::PutSystemRecord(action) => action.kind == SystemKind::Role.number(),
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

#[cfg(test)]
mod tests {
    use bson::doc;

    use super::*;
    use crate::testing::commands::{create_database, delete, insert};

    #[test]
    fn what_older_members_cannot_read_waits_for_them() {
        for (levels, name, expected) in [(100, "shop", false), (101, "shop:eu", true)] {
            let deep = (1..levels).fold(doc! {}, |inner, _| doc! {"a": inner});
            let actions = [
                create_database(name),
                Action::Delete(delete(1, "c", deep.clone())),
                insert(1, "c", &[deep]),
            ];
            assert_eq!(actions.each_ref().map(needs_wider_limits), [expected; 3]);
        }
    }
}
