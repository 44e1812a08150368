//! `$jsonSchema`: JSON Schema, draft 4, with MongoDB's keyword `bsonType` and without references, formats and integers.
//!
//! Sources: "$jsonSchema" in MongoDB's manual, and draft 4 of JSON Schema (Validation), whose terms are used here: an
//! instance is the value that a schema is applied to.
//!
//! Invariant: a rule applies only to values of its type. Values of other types satisfy it.
//!
//! | file | content |
//! | --- | --- |
//! | `parse` | from BSON to rules |
//! | `test`, `encoded` | evaluation of rules |
//! | `explain` | the rules that failed |
//! | `instance`, `unordered`, `divisor` | values, equality regardless of field order, and multiples |

mod divisor;
mod encoded;
mod explain;
mod instance;
mod parse;
mod test;
mod unordered;

use bson::Document;

pub(super) use instance::Instance;

use crate::{DocumentError, work};
use test::Test;

/// A schema.
#[derive(Clone)]
pub(super) struct Schema {
    /// `title` and `description`, which are only used in explanations.
    annotations: Document,
    rules: Vec<Rule>,
}

/// A keyword of a schema and its rule.
#[derive(Clone)]
struct Rule {
    keyword: String,
    /// The keyword as written, for explanations; empty if it contains schemas, which have their own.
    specified: Document,
    test: Test,
}

impl Schema {
    /// Whether `instance` satisfies all rules. The recursion is as deep as the schema.
    ///
    /// # Errors
    ///
    /// Those of a regular expression that takes too long, and `MaxTimeMSExpired` if all together do.
    pub(super) fn accepts(&self, instance: Instance<'_>) -> Result<bool, DocumentError> {
        work::spend(1)?;
        test::every(&self.rules, |rule| rule.test.accepts(instance))
    }

    /// Its number of conditions: one per schema.
    pub(super) fn conditions(&self) -> usize {
        let within = |rule: &Rule| rule.test.schemas().into_iter().map(Self::conditions).sum::<usize>();
        1 + self.rules.iter().map(within).sum::<usize>()
    }
}
