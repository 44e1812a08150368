//! The first operations of a pipeline, which the store can do.

use std::{collections::BTreeSet, fmt, sync::Arc};

use bson::Document;

use crate::{DocumentError, Filter, GroupEnds, Metadata, Sort, Variables};

/// Allows a store to find the documents of a pipeline faster: its first `$match`es as one filter, and the requirements
/// of the following stages.
#[derive(Clone)]
pub struct Leading {
    /// The filter, which the store must apply. Match with the variables passed to [`super::Host::scan`].
    pub filter: Filter,
    /// The requested order; empty for any.
    pub sort: Sort,
    /// The maximum number of documents needed, if they come in that order.
    pub rows: Option<u64>,
    /// Dotted paths of the required fields, none of which lies within another; others can be omitted. `None` for all.
    pub fields: Option<BTreeSet<String>>,
    /// If only one document of each group is needed. Those can come in any order.
    pub ends: Option<GroupEnds>,
    /// If so many documents will do, drawn evenly; and what distinguishes this sample from others of the command.
    pub sample: Option<(u64, u64)>,
    /// What the store must add to each document.
    pub metadata: Metadata,
}

impl Leading {
    /// All documents, whole and in any order.
    pub(super) fn everything(variables: &Arc<Variables>) -> Result<Self, DocumentError> {
        Ok(Self {
            filter: Filter::parse_with(&Document::new(), variables.clone())?,
            sort: Sort::parse(&Document::new())?,
            rows: None,
            fields: None,
            ends: None,
            sample: None,
            metadata: Metadata::default(),
        })
    }
}

impl fmt::Debug for Leading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leading")
            .field("conditions", &self.filter.conditions())
            .field("sort", &self.sort)
            .field("rows", &self.rows)
            .field("fields", &self.fields.as_ref().map(BTreeSet::len))
            .finish()
    }
}
