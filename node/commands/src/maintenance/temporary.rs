//! The temporary collections of `$out`.
//!
//! All entries of an `$out` have the same term. Temporary collections of earlier terms in the catalog are therefore
//! abandoned, and are dropped.

use std::convert::Infallible;

use coffer_proto::internal::v1::DropCollection;
use coffer_proto::internal::v1::command::Action;
use coffer_replica::{Serving, propose_system};
use coffer_storage::TEMPORARY_PREFIX;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::{ENTRY_LIMIT, POLL_INTERVAL};

/// The name of a temporary collection created in `term`; `unique` distinguishes it from others.
pub fn temporary_collection(term: u64, unique: u64) -> String {
    format!("{TEMPORARY_PREFIX}{term}.{unique:016x}")
}

/// The term in which a collection was filled, if it is a temporary one.
fn term_of(name: &str) -> Option<u64> {
    name.strip_prefix(TEMPORARY_PREFIX)?.split_once('.')?.0.parse().ok()
}

/// Drops what the terms before `term` have left.
pub(super) async fn drop_left_behind(serving: &Serving, term: u64) -> Infallible {
    loop {
        sleep(POLL_INTERVAL).await;
        if drop_all(serving, term).await {
            return std::future::pending().await;
        }
    }
}

/// Whether there is nothing left that is older than `term`.
async fn drop_all(serving: &Serving, term: u64) -> bool {
    let engine = serving.engine.clone();
    let Ok(found) = spawn_blocking(move || left_behind(&engine, term)).await else { return false };
    for action in found {
        if propose_system(serving, Action::DropCollection(action), ENTRY_LIMIT).await.is_err() {
            return false;
        }
    }
    true
}

fn left_behind(engine: &coffer_storage::Engine, term: u64) -> Vec<DropCollection> {
    let mut found = Vec::new();
    for database in engine.databases().open_ids() {
        // A concurrently dropped one has none.
        let collections = engine.catalogs().list_collections(database).unwrap_or_default();
        let old = collections.into_iter().filter(|one| term_of(&one.name).is_some_and(|of| of < term));
        found.extend(old.map(|one| DropCollection { database_id: database.0, name: one.name }));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_temporary_collection_says_its_term() {
        let name = temporary_collection(12, 255);
        assert_eq!(name, "tmp.agg_out.12.00000000000000ff");
        assert!(coffer_document::validate_collection_name(&name).is_ok());
        assert_eq!(term_of(&name), Some(12));
        for other in ["tmp.agg_out.x.1", "tmp.agg_out.12", "orders", "my.tmp.agg_out.12.1"] {
            assert_eq!(term_of(other), None, "{other}");
        }
    }
}
