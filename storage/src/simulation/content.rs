//! Compares the content of a member's databases with the model.

use std::collections::{BTreeMap, BTreeSet};

use bson::Document;
use coffer_keyring::DatabaseId;

use super::{
    indexes::compare_indexes,
    model::{Counter, Model},
};
use crate::{
    StorageError,
    engine::{Engine, FindQuery},
};

/// The one collection of each database.
pub const COLLECTION: &str = "c";

/// Compares all databases and their names with the expected state. A restarted member may not have applied everything
/// again: its keystore then contains the effects of later creations and drops, which `latest` lists.
pub fn compare(engine: &Engine, model: &Model, latest: Option<&Model>) -> Result<(), String> {
    let names: BTreeMap<String, u64> =
        engine.databases().map().names().map(|(name, id)| (name.to_owned(), id.0)).collect();
    if names != model.names {
        return Err(format!("the databases are {names:?} and should be {:?}", model.names));
    }
    let slots = engine.databases().map().slots();
    let present: BTreeSet<u64> = slots.iter().map(|slot| slot.id().0).filter(|id| *id > 0).collect();
    let expected: BTreeSet<u64> = model.databases.keys().copied().collect();
    let applied = engine.databases().applied().map_or(0, |id| id.index);
    let explained = |id: &u64| {
        latest.is_some_and(|latest| match present.contains(id) {
            true => *id > applied,
            false => !latest.databases.contains_key(id),
        })
    };
    if !present.symmetric_difference(&expected).all(explained) {
        return Err(format!("there are the databases {present:?} and should be {expected:?}"));
    }
    for (id, database) in model.databases.iter().filter(|(id, _)| present.contains(id)) {
        let found = documents(engine, *id).map_err(|error| format!("read database {id}: {error}"))?;
        if found != database.documents {
            let mut ids = found.keys().chain(database.documents.keys());
            let first = ids.find(|document| found.get(*document) != database.documents.get(*document));
            let both = first.map(|first| (found.get(first), database.documents.get(first)));
            return Err(format!("database {id}, document {first:?}: found and expected are {both:?}"));
        }
    }
    for (session, last) in &model.dropped {
        let went = |sequence| engine.sessions().went_with_its_database(session, sequence);
        match (went(*last), went(last + 1)) {
            (Ok(true), Ok(false)) => {}
            other => {
                return Err(format!(
                    "of write {last}, which went with its database, and the next is known: {other:?}"
                ));
            }
        }
    }
    compare_indexes(engine)
}

fn documents(engine: &Engine, database: u64) -> Result<BTreeMap<String, Counter>, StorageError> {
    let mut cursor = engine.queries().find(FindQuery::new(DatabaseId(database), COLLECTION))?;
    let mut found = BTreeMap::new();
    loop {
        let batch = cursor.next_batch(100, usize::MAX)?;
        if batch.is_empty() {
            return Ok(found);
        }
        for bytes in &batch {
            let document = Document::from_reader(bytes.as_ref()).unwrap_or_default();
            let numbers = document.get_array("counted").ok();
            let counted = numbers.into_iter().flatten().filter_map(bson::Bson::as_i32).collect();
            let id = document.get("_id").map(bson::Bson::to_string).unwrap_or_default();
            let n = document.get_i32("n").unwrap_or(i32::MIN);
            let tag = document.get_i32("tag").ok();
            found.insert(id, Counter { n, counted, tag });
        }
    }
}
