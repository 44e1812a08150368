//! What a database stores besides documents and index entries, as functions of a state.

mod admin;
mod cluster_clock;
mod collections;
mod commits;
mod detached;
mod event_log;
mod expiry;
mod position;
mod retries;
mod search_indexes;
pub mod shared;
pub mod switches;
mod system_kind;
mod system_record;
mod tenants;
mod written_databases;

pub use self::{
    admin::{
        ADMIN, catalog_entry, database_record, dropped_session, last_drop, read_catalog, stored_membership,
    },
    cluster_clock::ClusterClock,
    collections::{
        CollectionSummary, RESTORED_BUCKETS_PREFIX, TEMPORARY_PREFIX, action_name, collection_definition,
        collections_of, is_listed, is_staged, level_name, options_document, overfull_collections,
        staged_collection, stored_bytes, summary, type_name, uuid,
    },
    commits::{commit_record, last_commit, last_commit_ms},
    detached::{Incomplete, detach, detach_stored, role_tag, user_tag},
    event_log::{EventLog, Records},
    expiry::expiries,
    position::Position,
    retries::{MAX_RECORDS_READ, SESSION_MS, newest_minute, newest_time_of, newest_within},
    search_indexes::{list_search_indexes, search_index_id},
    system_kind::SystemKind,
    system_record::{SystemRecord, decode_system_record, has_recorded, system_record},
    tenants::{
        SHREDDING_ORDER, TenantRecords, decode_tenant, detach_stored_wrap, detach_wrap, last_tenant_change,
    },
    written_databases::databases_of,
};
