//! Tables of documents, updates and their results: a document, which is the same if nothing changes, or an error code.

mod arrays;
mod descriptions;
mod dollar_names;
mod every_operator;
mod fields;
mod ids;
mod limits;
mod pipelines;
mod positional;
mod random;
mod requests;
mod upserts;

use std::sync::Arc;

use bson::{DateTime, Document};

use super::{Update, Updated};
use crate::{Filter, Variables, compare::identical_documents, error::DocumentError};

/// What an update came to.
type Outcome = Result<Document, i32>;

/// A time for which both parts of a timestamp are visible.
const NOW: i64 = 1_700_000_000_123;

fn variables() -> Arc<Variables> {
    Arc::new(Variables::new(DateTime::from_millis(NOW), 0))
}

fn apply(
    document: &Document,
    update: &Document,
    filter: &Document,
    array_filters: &[Document],
) -> Result<Updated, DocumentError> {
    Update::parse_with(update, array_filters, &variables())?.apply(document, &Filter::parse(filter)?)
}

/// Checks a result bit by bit, including the order of fields.
fn check(document: &Document, what: &str, result: Result<Updated, DocumentError>, expected: &Outcome) {
    // These can count as a modification although the document stays the same.
    let may_count = what.contains("$push") || !what.starts_with("{ \"$");
    match (result, expected) {
        (Ok(Updated::Changed(updated)), Ok(expected)) => assert!(
            identical_documents(&updated, expected)
                && (may_count || !identical_documents(document, expected)),
            "{what} made {document} {updated} and not {expected}"
        ),
        (Ok(Updated::Unchanged), Ok(expected)) => {
            assert!(identical_documents(document, expected), "{what} left {document} and made no {expected}");
        }
        (Err(error), Err(code)) => assert_eq!(error.code, *code, "{what} on {document}: {error}"),
        (Ok(_), Err(code)) => panic!("{what} on {document} was not refused with {code}"),
        (Err(error), Ok(_)) => panic!("{what} on {document}: {error}"),
    }
}

/// Checks updates without a positional match.
fn check_all(cases: impl IntoIterator<Item = (Document, Document, Outcome)>) {
    for (document, update, expected) in cases {
        let result = apply(&document, &update, &Document::new(), &[]);
        check(&document, &update.to_string(), result, &expected);
    }
}
