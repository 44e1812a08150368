//! Compares indexes with their documents.

use std::collections::BTreeSet;

use coffer_document::decode_document;

use crate::{
    engine::Engine,
    error::StorageError,
    instance::{CollectionId, DatabaseInstance, Index, Key},
};

/// Compares every index of every database with one rebuilt from its documents.
pub fn compare_indexes(engine: &Engine) -> Result<(), String> {
    for slot in engine.databases().map().slots() {
        let instance =
            engine.databases().instance(slot.id()).map_err(|error| format!("open a database: {error}"))?;
        for (collection, catalog) in instance.catalog().iter() {
            for index in &catalog.indexes {
                compare(&instance, collection, index)
                    .map_err(|error| format!("read an index: {error}"))?
                    .map_err(|what| {
                        format!("index {} of database {}: {what}", index.id.0, instance.id().0)
                    })?;
            }
        }
    }
    Ok(())
}

/// An index that is being built must contain the processed documents, and may contain later writes.
fn compare(
    instance: &DatabaseInstance,
    collection: CollectionId,
    index: &Index,
) -> Result<Result<(), String>, StorageError> {
    let mut whole = BTreeSet::new();
    let mut needed = BTreeSet::new();
    let mut multikey = 0;
    let built_through = index.record.build.as_ref().map(|build| &build.built_through);
    for item in instance.with_prefix(&Key::documents(collection)) {
        let (key, value) = item?;
        let id = Key::rest_of(&key);
        let is_built = built_through.is_none_or(|through| id <= &through[..]);
        let entries = match index.spec.entries(&decode_document(&value)?) {
            Ok(entries) => entries,
            Err(error) if is_built => return Ok(Err(format!("it cannot hold a document: {error}"))),
            Err(_) => continue,
        };
        for fields in &entries.keys {
            let entry = [fields.as_slice(), id].concat();
            if is_built {
                multikey |= entries.multikey;
                needed.insert(entry.clone());
            }
            whole.insert(entry);
        }
    }
    let mut found = BTreeSet::new();
    for item in instance.with_prefix(&Key::entries(index.id)) {
        found.insert(Key::rest_of(&item?.0).to_vec());
    }
    Ok(if let Some(missing) = needed.difference(&found).next() {
        Err(format!("it lacks {} entries, the first is {missing:02x?}", needed.difference(&found).count()))
    } else if let Some(left) = found.difference(&whole).next() {
        Err(format!("it has entries that no document asks for, the first is {left:02x?}"))
    } else if multikey & !index.record.multikey != 0 {
        Err(format!("fields {multikey:b} are multikey, and it says {:b}", index.record.multikey))
    } else {
        Ok(())
    })
}
