//! Explains why a document doesn't match, in the format of the `errInfo.details` of MongoDB's failed validations: the
//! operators and schema rules that failed, and field names. It contains no values of the document.
//!
//! Source: "ReadCollection Existing Validation Rules" and "Specify JSON Schema Validation" in MongoDB's manual.

use bson::{Bson, Document, doc};

use super::{condition::Condition, predicate::Predicate, schema::Instance};
use crate::{Variables, limits::MAX_EXPLANATION_BYTES, path::Origin};

/// The remaining size limit of an explanation. Whatever exceeds it is omitted.
pub(super) struct Room(usize);

impl Room {
    /// The approximate size of an entry without names and specifications.
    pub(super) const ENTRY: usize = 100;

    pub(super) fn new() -> Self {
        Self(MAX_EXPLANATION_BYTES)
    }

    /// Reserves bytes, if available.
    pub(super) fn take(&mut self, bytes: usize) -> bool {
        match self.0.checked_sub(bytes) {
            Some(left) => {
                self.0 = left;
                true
            }
            None => false,
        }
    }
}

/// The failed part of `condition` for `document`; None if it matches. Conditions that can't be computed count as
/// failed.
pub(super) fn explain(
    condition: &Condition,
    document: &Document,
    variables: &Variables,
    room: &mut Room,
) -> Option<Document> {
    let matches = condition.matches(Origin::Document(document), variables, &mut None);
    if matches!(matches, Ok(true)) || !room.take(Room::ENTRY) {
        return None;
    }
    let mut clauses = |parts: &[Condition]| -> Bson {
        let failed = parts.iter().enumerate().filter_map(|(index, part)| {
            let details = explain(part, document, variables, room)?;
            Some(Bson::Document(doc! {"index": index as i64, "details": details}))
        });
        Bson::Array(failed.collect())
    };
    Some(match condition {
        Condition::And(parts) => doc! {"operatorName": "$and", "clausesNotSatisfied": clauses(parts)},
        Condition::Or(parts) => doc! {"operatorName": "$or", "clausesNotSatisfied": clauses(parts)},
        Condition::Not(part) => {
            doc! {"operatorName": "$not", "reason": "child expression matched", "details": name(part)}
        }
        Condition::Field { predicate, .. } => {
            let mut entry = name(condition);
            entry.insert("reason", reason(predicate));
            entry
        }
        Condition::Computed(_) => doc! {"operatorName": "$expr", "reason": "expression did not match"},
        Condition::Search(_) => name(condition),
        Condition::Schema(schema) => {
            let mut entry = doc! {"operatorName": "$jsonSchema"};
            schema.add_annotations(&mut entry, room);
            entry.insert("schemaRulesNotSatisfied", schema.explain(Instance::Document(document), room));
            entry
        }
    })
}

/// The operator of a condition, and its path.
fn name(condition: &Condition) -> Document {
    match condition {
        Condition::And(_) => doc! {"operatorName": "$and"},
        Condition::Or(_) => doc! {"operatorName": "$or"},
        Condition::Not(_) => doc! {"operatorName": "$not"},
        Condition::Field { path, predicate } => {
            doc! {"operatorName": predicate.name(), "path": path.text()}
        }
        Condition::Computed(_) => doc! {"operatorName": "$expr"},
        Condition::Search(search) => doc! {"operatorName": search.operator()},
        Condition::Schema(_) => doc! {"operatorName": "$jsonSchema"},
    }
}

fn reason(predicate: &Predicate) -> &'static str {
    match predicate {
        Predicate::Area(_) => "no geometry matched",
        Predicate::Compare(..) => "comparison failed",
        Predicate::In(_) | Predicate::Any(_) => "no matching value found in array",
        Predicate::Exists => "path does not exist",
        Predicate::Type(_) => "type did not match",
        Predicate::Regex(_) => "regular expression did not match",
        Predicate::Modulus(_) => "$mod did not evaluate to expected remainder",
        Predicate::Bits(_) => "bitwise operator failed to match",
        Predicate::Size(_) => "array length was not equal to given size",
        Predicate::ElementWith(_) | Predicate::ElementThat(_) => "array did not satisfy the child predicate",
    }
}
