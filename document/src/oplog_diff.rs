//! Applies the `diff` of an update in MongoDB's oplog.
//!
//! | field | in a document | in an array, marked by `a` |
//! | --- | --- | --- |
//! | `d`, `u`, `i` | fields that are deleted, replaced, and moved to the end | |
//! | `b` | binary fields that continue with `d` from the offset `o` | |
//! | `sNAME` | the diff of a field | the diff of an element |
//! | `l`, `uINDEX` | | the new length, and a new element |
//!
//! A dump can have a later state of the document than the diff expects. What doesn't fit becomes null or is skipped, since
//! a later entry replaces it.

use bson::{Bson, Document};

use crate::{DocumentError, MAX_ARRAY_PADDING};

/// Applies the `diff` of an update in MongoDB's oplog.
///
/// # Errors
///
/// `FailedToParse` for a malformed diff.
pub fn apply_oplog_diff(document: &mut Document, diff: &Document) -> Result<(), DocumentError> {
    let applied = Patcher { padding: MAX_ARRAY_PADDING }.document(document, diff);
    applied.ok_or_else(|| DocumentError::failed_to_parse("the diff of an oplog entry is malformed"))
}

struct Patcher {
    /// The elements by which all arrays together may still grow.
    padding: usize,
}

impl Patcher {
    fn document(&mut self, document: &mut Document, diff: &Document) -> Option<()> {
        for (section, fields) in diff {
            let fields = fields.as_document()?;
            if matches!(section.as_str(), "d" | "i") {
                *document = std::mem::take(document)
                    .into_iter()
                    .filter(|(name, _)| !fields.contains_key(name))
                    .collect();
            }
            match section.as_str() {
                "d" => {}
                "u" | "i" => document.extend(fields.clone()),
                "b" => fields.iter().try_for_each(|(name, change)| {
                    continue_binary(document.get_mut(name), change.as_document()?)
                })?,
                nested => document
                    .get_mut(nested.strip_prefix('s')?)
                    .map_or(Some(()), |value| self.value(value, fields))?,
            }
        }
        Some(())
    }

    fn value(&mut self, value: &mut Bson, diff: &Document) -> Option<()> {
        match (value, diff.contains_key("a")) {
            (Bson::Document(fields), false) => self.document(fields, diff)?,
            (Bson::Array(elements), true) => self.array(elements, diff)?,
            (other, _) => *other = Bson::Null,
        }
        Some(())
    }

    fn array(&mut self, elements: &mut Vec<Bson>, diff: &Document) -> Option<()> {
        for (name, change) in diff {
            match name.split_at_checked(1)? {
                ("a", "") => {}
                ("l", "") => self.resize(elements, change.as_i32()?.try_into().ok()?)?,
                (kind @ ("u" | "s"), index) => {
                    let index: usize = index.parse().ok()?;
                    self.resize(elements, elements.len().max(index.checked_add(1)?))?;
                    match kind {
                        "u" => elements[index] = change.clone(),
                        _ => self.value(&mut elements[index], change.as_document()?)?,
                    }
                }
                _ => return None,
            }
        }
        Some(())
    }

    fn resize(&mut self, elements: &mut Vec<Bson>, length: usize) -> Option<()> {
        self.padding = self.padding.checked_sub(length.saturating_sub(elements.len() + 1))?;
        elements.resize(length, Bson::Null);
        Some(())
    }
}

fn continue_binary(value: Option<&mut Bson>, change: &Document) -> Option<()> {
    let offset = usize::try_from(change.get_i32("o").ok()?).ok()?;
    let rest = change.get_binary_generic("d").ok()?;
    if let Some(Bson::Binary(binary)) = value
        && offset <= binary.bytes.len()
    {
        binary.bytes.splice(offset.., rest.iter().copied());
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use bson::doc;

    use super::*;

    #[test]
    fn a_replay_from_any_later_state_ends_with_the_same_bytes() {
        let diffs = [
            doc! { "i": { "z": 1 }, "sa": { "a": true, "s1": { "i": { "c": 1 } }, "u3": 4 } },
            doc! { "d": { "p": false }, "sa": { "a": true, "l": 1 } },
            doc! { "u": { "a": "text" }, "i": { "p": 2 } },
        ];
        for known in 0..=diffs.len() {
            let mut document = doc! { "p": 1, "a": [1, { "b": 1 }] };
            diffs[..known].iter().for_each(|diff| apply_oplog_diff(&mut document, diff).unwrap());
            if known == 1 {
                assert_eq!(document, doc! { "p": 1, "a": [1, { "b": 1, "c": 1 }, null, 4], "z": 1 });
            }
            diffs.iter().for_each(|diff| apply_oplog_diff(&mut document, diff).unwrap());
            assert_eq!(document.to_string(), doc! { "a": "text", "z": 1, "p": 2 }.to_string());
        }
    }

    #[test]
    fn malformed_and_huge_diffs_are_refused() {
        for diff in [
            doc! { "x": {} },
            doc! { "u": 1 },
            doc! { "sa": { "a": true, "l": i32::MAX } },
            doc! { "sa": { "a": true, "ü": 1 } },
        ] {
            assert!(apply_oplog_diff(&mut doc! { "a": [] }, &diff).is_err(), "{diff}");
        }
    }
}
