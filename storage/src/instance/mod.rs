//! An encrypted RocksDB instance of this member, which holds one database.

mod backlog;
mod caches;
mod catalog;
mod changes;
mod compression;
mod damage;
mod damage_record;
mod database;
mod database_disk;
mod dead_keys;
mod gaps;
mod image;
mod keys;
mod layout;
pub mod live;
mod loader;
mod manifest;
mod open_db;
pub mod opener;
mod pinned;
mod record_cache;
pub mod rewrite;
mod scan_helpers;
mod shared_files;
pub mod tables;
mod tenant_key;
mod tuning;
mod unflushed_sizes;
mod usage;
mod write_pressure;

pub use backlog::{Backlog, BacklogFiles, as_dated_part, as_part};
pub use catalog::{
    Catalog, CollectionCatalog, Index, SearchIndex, TIME_INDEX, Validator, parse_search_definition,
    parse_view,
};
pub use changes::{ChangedKeys, Changes};
pub use damage::{Damage, DamageList, DamageReport, DamagedDatabase, RepairStage};
pub use damage_record::DamageRecord;
pub use database::{DatabaseInstance, Version};
pub use dead_keys::{DeadKeys, SkipCount};
pub use image::{Image, ImageReader, ImageWriter, WrittenImage};
pub use keys::{FixedKey, NoKeys, RingKeys, staged_keys};
pub use layout::{CollectionId, IndexId, Key};
pub use loader::Loader;
pub use open_db::{OpenDb, Remains, RemainsCell};
pub use opener::{OpenKind, Opener};
pub use pinned::Pinned;
pub use scan_helpers::ScanHelpers;
pub use shared_files::{SharedFileWriter, SharedFiles, SharedRange};
pub use tenant_key::{DatabaseKeys, HeldKey, TenantHalf, half_version};
pub use tuning::FIRST_LEVEL_BYTES;
pub use write_pressure::APPLY_STALLS;
