//! The changes of a database in the format of log entries.

use std::collections::BTreeMap;

use bytes::Bytes;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{DeletedRange, KeyChange, Section, key_change::Value};

use super::delta;
use crate::{
    engine::state::{Changes, State},
    error::StorageError,
    raft_types::wire::WireError,
};

/// Encodes changes. `replaced` has the values before them, of the keys for which a delta may be shorter.
pub fn to_section(database: DatabaseId, changes: &Changes, replaced: &BTreeMap<Bytes, Vec<u8>>) -> Section {
    let change = |(key, value): (&Bytes, &Option<Bytes>)| {
        let encode = |new: &Bytes| match replaced.get(key).and_then(|old| delta::between(old, new)) {
            Some(delta) => Value::Delta(delta),
            None => Value::Whole(new.clone()),
        };
        KeyChange { key: key.clone(), value: value.as_ref().map(encode) }
    };
    let ranges =
        changes.ranges().iter().cloned().map(|range| DeletedRange { from: range.start, to: range.end });
    Section {
        database_id: database.0,
        ranges: ranges.collect(),
        changes: changes.keys().map(change).collect(),
    }
}

/// Decodes the changes of `state`.
///
/// # Errors
/// The disk fails, or this member's data differs from the leader's.
pub fn from_section(section: &Section, state: &State) -> Result<Changes, StorageError> {
    let differs = || {
        let why = "it differs from the one that the leader has changed".to_owned();
        state.instance.record(WireError::Inconsistent { what: "a document", why })
    };
    let change = |KeyChange { key, value }: &KeyChange| {
        let value = match value {
            None => None,
            Some(Value::Whole(value)) => Some(value.clone()),
            Some(Value::Delta(delta)) => {
                Some(state.get(key)?.and_then(|old| delta::apply(&old, delta)).ok_or_else(differs)?.into())
            }
        };
        Ok::<_, StorageError>((key.clone(), value))
    };
    let ranges = section.ranges.iter().map(|range| range.from.clone()..range.to.clone()).collect();
    Ok(Changes::new(ranges, section.changes.iter().map(change).collect::<Result<_, _>>()?))
}
