//! A missing image ends a stream that requires it, unless the first `$match` stages reject its event by other fields.
//! So a stream of a database can require the images of the one collection that it filters for.

use std::sync::Arc;

use bson::{Bson, Document, RawDocument, doc};
use coffer_document::ErrorCode;
use coffer_document::{DocumentError, EventPipeline, Variables, decode_stored};

use super::{FullDocument, Image, Shape};

/// The fields with required images, each with the first conditions that don't read it.
pub struct RequiredImages(Vec<(&'static str, EventPipeline)>);

impl RequiredImages {
    /// # Errors
    /// None for a `pipeline` that is valid.
    pub fn new(
        shape: Shape,
        pipeline: &[Document],
        variables: &Arc<Variables>,
    ) -> Result<Self, DocumentError> {
        let fields = [
            (shape.before == Image::Required).then_some("fullDocumentBeforeChange"),
            (shape.after == FullDocument::Image(Image::Required)).then_some("fullDocument"),
        ];
        let with_filters = |field: &'static str| {
            let without = |filter: &Document| {
                let others = filter.clone().into_iter().filter(|(name, value)| !may_read(name, value, field));
                doc! { "$match": others.collect::<Document>() }
            };
            let filters = pipeline.iter().map_while(|stage| match stage.get_document("$match") {
                Ok(filter) => Some(without(filter)),
                Err(_) => EventPipeline::only_removes(stage).then(|| stage.clone()),
            });
            EventPipeline::parse(&filters.collect::<Vec<_>>(), variables).map(|stages| (field, stages))
        };
        fields.into_iter().flatten().map(with_filters).collect::<Result<_, _>>().map(Self)
    }

    /// Checks an event that has null for its missing images.
    ///
    /// # Errors
    /// `NoMatchingDocument`.
    pub fn check(&self, event: &RawDocument) -> Result<(), DocumentError> {
        for (field, filters) in &self.0 {
            let is_missing = matches!(event.get(field), Ok(Some(bson::RawBsonRef::Null)));
            if is_missing && filters.apply(decode_stored(event.as_bytes())?)?.is_some() {
                let message = format!(
                    "the stream requires {field}, but the collection has kept no image of this change: enable \
                     changeStreamPreAndPostImages with collMod, or use whenAvailable"
                );
                return Err(DocumentError::new(ErrorCode::NoMatchingDocument, message));
            }
        }
        Ok(())
    }
}

/// Whether a condition of a filter can depend on the top-level `field`.
fn may_read(name: &str, value: &Bson, field: &str) -> bool {
    match (name, value) {
        ("$and" | "$or" | "$nor", Bson::Array(parts)) => parts
            .iter()
            .filter_map(Bson::as_document)
            .flatten()
            .any(|(name, value)| may_read(name, value, field)),
        _ => name.starts_with('$') || name.split('.').next() == Some(field),
    }
}
