//! A parsed projection.

use bson::Document;

use super::{evaluation::Evaluation, tree::Tree};
use crate::{DocumentError, Variables, memory, path::FieldPath};

/// The operations of a projection or a stage on a document.
#[derive(Clone)]
pub(super) struct Shape {
    /// The specifications of the fields.
    pub(super) tree: Tree,
    /// Whether unnamed fields are omitted.
    pub(super) including: bool,
    /// The path before `.$`, in a find.
    pub(super) positional: Option<FieldPath>,
}

impl Shape {
    /// Applies the projection to `document`.
    pub(super) fn apply(
        &self,
        document: &Document,
        variables: &Variables,
    ) -> Result<Document, DocumentError> {
        if self.tree.is_empty() && !self.including {
            return memory::copy_document(document);
        }
        self.tree.apply(document, &mut Evaluation::new(document, variables, self.including))
    }

    /// The included paths, if there is nothing else.
    pub(super) fn fields(&self) -> Option<Vec<String>> {
        let mut paths = Vec::new();
        (self.including && self.tree.paths("", &mut paths)).then_some(paths)
    }
}
