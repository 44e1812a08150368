//! An update as a client sends it.

use bson::Document;

/// The two forms of an update.
#[derive(Clone, Copy)]
pub enum UpdateSpec<'a> {
    /// Operators or a replacement.
    Document(&'a Document),
    /// The stages of a pipeline.
    Pipeline(&'a [Document]),
}

impl<'a> From<&'a Document> for UpdateSpec<'a> {
    fn from(update: &'a Document) -> Self {
        Self::Document(update)
    }
}

impl<'a> From<&'a [Document]> for UpdateSpec<'a> {
    fn from(stages: &'a [Document]) -> Self {
        Self::Pipeline(stages)
    }
}

impl<'a> From<&'a Vec<Document>> for UpdateSpec<'a> {
    fn from(stages: &'a Vec<Document>) -> Self {
        Self::Pipeline(stages)
    }
}
