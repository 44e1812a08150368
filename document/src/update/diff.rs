//! Compares the result of a pipeline with the old document, in one pass over both.
//!
//! MongoDB describes the changes within a value only if their encoding in its oplog is shorter than the new value. The
//! lengths here are those of that encoding, as observed in `local.oplog.rs`:
//!
//! ```text
//! document  {d: {name: false}, u: {name: value}, i: {name: value}, s<name>: changes}
//! array     {a: true, l: length, u<index>: value, s<index>: changes}
//! ```

use std::collections::BTreeSet;

use bson::{Bson, Document};

use super::delta::Delta;
use crate::{compare::identical, decode::value_length};

/// An empty document or array.
const EMPTY_BYTES: usize = 5;

/// `d`, `u` or `i` without content.
const SECTION_BYTES: usize = 3 + EMPTY_BYTES;

/// `a: true`.
const ARRAY_MARK_BYTES: usize = 4;

/// `l: length`.
const TRUNCATION_BYTES: usize = 7;

/// By more than this the changes must be shorter than the whole document, or MongoDB reports a replacement.
const MIN_SAVED_BYTES: usize = 15;

/// A new value, compared with the old one.
struct Compared<'a> {
    /// None if they are identical.
    delta: Option<Delta<'a>>,
    delta_bytes: usize,
    new_bytes: usize,
}

/// The changes from `old` to `new`, both storable; None if they are reported as a replacement. `id_position` is where
/// the pipeline left `_id`, before it was put first.
pub(super) fn diff<'a>(
    old: &'a Document,
    new: &'a Document,
    id_position: Option<usize>,
) -> Option<Delta<'a>> {
    let others = || new.iter().filter(|(name, _)| *name != "_id");
    let id = id_position.and_then(|_| new.iter().find(|(name, _)| *name == "_id"));
    let before_id = id_position.unwrap_or(0);
    let compared = fields(old, others().take(before_id).chain(id).chain(others().skip(before_id)))?;
    if compared.delta_bytes + MIN_SAVED_BYTES >= compared.new_bytes {
        return None;
    }
    let Some(Delta::Fields(mut changed)) = compared.delta else { return None };
    // MongoDB lists an omitted `_id` as removed although the document keeps it, which would corrupt a mirror.
    changed.retain(|change| !matches!(change, ("_id", Delta::Removed)));
    Some(Delta::Fields(changed))
}

/// The recursion is as deep as the documents.
fn values<'a>(old: &'a Bson, new: &'a Bson) -> Option<Compared<'a>> {
    let mut compared = match (old, new) {
        (Bson::Document(old), Bson::Document(new)) => fields(old, new.iter())?,
        (Bson::Array(old), Bson::Array(new)) => elements(old, new)?,
        _ => {
            let new_bytes = value_length(new).ok()?;
            let delta = (!identical(old, new)).then_some(Delta::Replaced);
            return Some(Compared { delta, delta_bytes: new_bytes, new_bytes });
        }
    };
    if compared.delta.is_some() && compared.delta_bytes >= compared.new_bytes {
        (compared.delta, compared.delta_bytes) = (Some(Delta::Replaced), compared.new_bytes);
    }
    Some(compared)
}

/// Fields are paired while they are in the old order; all that follow count as inserted.
fn fields<'a>(old: &'a Document, new: impl Iterator<Item = (&'a String, &'a Bson)>) -> Option<Compared<'a>> {
    let mut new = new.peekable();
    let mut changed = Vec::new();
    let mut unpaired = Vec::new();
    let mut ended = Vec::new();
    let mut new_bytes = EMPTY_BYTES;
    let mut removed_bytes = 0;
    let mut replaced_bytes = 0;
    let mut inserted_bytes = 0;
    let mut nested_bytes = 0;
    for (name, old_value) in old {
        let Some((_, new_value)) = new.next_if(|(new_name, _)| *new_name == name) else {
            if new.peek().is_some() { &mut unpaired } else { &mut ended }.push(name.as_str());
            continue;
        };
        let compared = values(old_value, new_value)?;
        new_bytes += field_bytes(name.len(), compared.new_bytes);
        let Some(delta) = compared.delta else { continue };
        match delta {
            Delta::Replaced => replaced_bytes += field_bytes(name.len(), compared.delta_bytes),
            _ => nested_bytes += field_bytes(1 + name.len(), compared.delta_bytes),
        }
        changed.push((name.as_str(), delta));
    }
    let mut inserted = BTreeSet::new();
    for (name, value) in new {
        inserted_bytes += field_bytes(name.len(), value_length(value).ok()?);
        changed.push((name.as_str(), Delta::Inserted));
        if !unpaired.is_empty() {
            inserted.insert(name.as_str());
        }
    }
    // MongoDB lists the removed fields at the end of the document first, then the others by name.
    unpaired.sort_unstable();
    for name in ended.into_iter().chain(unpaired).filter(|name| !inserted.contains(name)) {
        removed_bytes += field_bytes(name.len(), 1);
        changed.push((name, Delta::Removed));
    }
    let sections = [removed_bytes, replaced_bytes, inserted_bytes].into_iter().filter(|bytes| *bytes > 0);
    Some(Compared {
        delta: Delta::of_fields(changed),
        delta_bytes: EMPTY_BYTES + sections.map(|bytes| SECTION_BYTES + bytes).sum::<usize>() + nested_bytes,
        new_bytes: new_bytes + inserted_bytes,
    })
}

fn elements<'a>(old: &'a [Bson], new: &'a [Bson]) -> Option<Compared<'a>> {
    let truncated = new.len() < old.len();
    let mut changed = Vec::new();
    let mut new_bytes = EMPTY_BYTES;
    let mut delta_bytes = EMPTY_BYTES + ARRAY_MARK_BYTES + if truncated { TRUNCATION_BYTES } else { 0 };
    for (index, value) in new.iter().enumerate() {
        let compared = match old.get(index) {
            Some(old) => values(old, value)?,
            None => {
                let new_bytes = value_length(value).ok()?;
                Compared { delta: Some(Delta::Inserted), delta_bytes: new_bytes, new_bytes }
            }
        };
        let digits = index.checked_ilog10().unwrap_or(0) as usize + 1;
        new_bytes += field_bytes(digits, compared.new_bytes);
        if let Some(delta) = compared.delta {
            delta_bytes += field_bytes(1 + digits, compared.delta_bytes);
            changed.push((index, delta));
        }
    }
    Some(Compared { delta: Delta::of_elements(changed, truncated), delta_bytes, new_bytes })
}

/// A type, a name with its terminator, and a value.
fn field_bytes(name: usize, value: usize) -> usize {
    1 + name + 1 + value
}
