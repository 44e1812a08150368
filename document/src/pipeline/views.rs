//! Resolves the views that a pipeline reads, before it is parsed.

use std::collections::BTreeMap;

use bson::{Bson, Document};

use super::is_fusion;
use crate::ErrorCode;
use crate::{
    Collation, DocumentError, MAX_DOCUMENT_BYTES, Metadata, SearchStage, decode::measure,
    limits::MAX_VIEW_DEPTH,
};

/// What each use of a view counts towards the size limit, besides its stages. Views that each join the next one twice
/// would otherwise be parsed a million times.
const USE_BYTES: usize = 4 << 10;

/// Stages that leave all fields of the rows that they pass.
const SELECTING: [&str; 6] = ["$geoNear", "$limit", "$match", "$sample", "$skip", "$sort"];

/// The definition of a view.
#[derive(Clone)]
pub struct View {
    /// The collection or view that it reads.
    pub source: String,
    /// Its pipeline.
    pub stages: Vec<Document>,
    /// Every read of it must have this one.
    pub collation: Collation,
}

/// Views by name, each as one pipeline over a collection.
#[derive(Default)]
pub struct Views {
    by_name: BTreeMap<String, View>,
    /// One whose reader asks for stored values that it may hide.
    bypassed: Option<String>,
}

type Find<'f, E> = dyn Fn(&str) -> Result<Option<View>, E> + 'f;

impl Views {
    /// All that `read` needs, from the definitions that `find` has.
    ///
    /// # Errors
    /// Those of `find`; `GraphContainsCycle`, `ViewDepthLimitExceeded`, `ViewPipelineMaxSizeExceeded`; and
    /// `OptionNotSupportedOnView` for another collation than its own.
    pub fn resolve<E: From<DocumentError>>(
        source: &str,
        stages: &[Document],
        collation: &Collation,
        find: &Find<'_, E>,
    ) -> Result<Self, E> {
        let mut resolver = Resolver { views: Self::default(), collation, find, trail: Vec::new(), bytes: 0 };
        resolver.read(source, stages)?;
        resolver.joins(stages)?;
        Ok(resolver.views)
    }

    /// Refuses a read that would get around a view: `indexKey` and `geoNearPoint` are copies of stored fields.
    ///
    /// # Errors
    /// `OptionNotSupportedOnView`.
    pub fn check_not_bypassed(&self) -> Result<(), DocumentError> {
        self.bypassed.as_ref().map_or(Ok(()), |name| {
            Err(DocumentError::new(ErrorCode::OptionNotSupportedOnView, format!(
                "the $meta indexKey and geoNearPoint could show fields that the view '{name}' hides: use them in its own pipeline"
            )))
        })
    }

    /// The collections and views that `stages` join, at any depth, each with the stages that get its rows. Whatever is
    /// malformed is left to the parser.
    pub fn joins<'s>(stages: impl IntoIterator<Item = &'s Document>) -> Vec<(&'s str, &'s [Bson])> {
        let mut joins = Vec::<(&str, &[Bson])>::new();
        for (stage, argument) in stages.into_iter().flatten() {
            match (stage.as_str(), argument) {
                ("$unionWith", Bson::String(name)) => joins.push((name, &[])),
                ("$lookup" | "$graphLookup" | "$unionWith" | "$facet", Bson::Document(options)) => {
                    let pipeline = options.get("pipeline").and_then(Bson::as_array);
                    for (option, value) in options {
                        match value {
                            Bson::String(name) if option == "from" || option == "coll" => {
                                joins.push((name, pipeline.map_or(&[], Vec::as_slice)));
                            }
                            Bson::Array(inner) => {
                                joins.extend(Self::joins(inner.iter().filter_map(Bson::as_document)))
                            }
                            _ => {}
                        }
                    }
                }
                _ => {}
            }
        }
        joins
    }

    /// `None` for a collection.
    pub fn get(&self, name: &str) -> Option<&View> {
        self.by_name.get(name)
    }
}

struct Resolver<'r, E> {
    views: Views,
    collation: &'r Collation,
    find: &'r Find<'r, E>,
    /// The views that lead to the current one.
    trail: Vec<String>,
    bytes: usize,
}

impl<E: From<DocumentError>> Resolver<'_, E> {
    /// Resolves a name whose rows go to `stages`.
    fn read<'s>(&mut self, name: &str, stages: impl IntoIterator<Item = &'s Document>) -> Result<(), E> {
        self.name(name)?;
        let mut stages = stages.into_iter().peekable();
        let needs_collection = |stage: &&String| SearchStage::is_named(stage) || is_fusion(stage);
        let search = stages.peek().and_then(|first| first.keys().find(needs_collection));
        if let Some((stage, view)) = search.zip(self.views.get(name)) {
            // A search index has the fields that the view hides, and a fusion needs the `_id`s that it may remove.
            let message =
                format!("{stage} can't read the view '{name}': run it on the collection '{}'", view.source);
            return Err(DocumentError::new(ErrorCode::CommandNotSupportedOnView, message).into());
        }
        let hides =
            |view: &View| view.stages.iter().flatten().any(|(stage, _)| !SELECTING.contains(&stage.as_str()));
        let copies = |stage| Metadata::used_by(stage).has_any(Metadata::INDEX_KEY | Metadata::POINT);
        if self.views.get(name).is_some_and(hides) && stages.any(copies) {
            self.views.bypassed = Some(name.to_owned());
        }
        Ok(())
    }

    fn name(&mut self, name: &str) -> Result<(), E> {
        let Some(mut view) = (self.find)(name)? else { return Ok(()) };
        self.bytes += USE_BYTES + view.stages.iter().map(measure).sum::<Result<usize, _>>()?;
        self.check(name, &view)?;
        self.trail.push(name.to_owned());
        self.read(&view.source, &view.stages)?;
        self.joins(&view.stages)?;
        self.trail.pop();
        if let Some(inner) = self.views.get(&view.source) {
            view.source.clone_from(&inner.source);
            view.stages.splice(..0, inner.stages.iter().cloned());
        }
        self.views.by_name.insert(name.to_owned(), view);
        Ok(())
    }

    fn check(&self, name: &str, view: &View) -> Result<(), DocumentError> {
        Err(if self.trail.iter().any(|outer| outer == name) {
            DocumentError::location(5, format!("View cycle detected: '{name}' would read itself"))
        } else if self.trail.len() >= MAX_VIEW_DEPTH {
            DocumentError::location(165, format!("views can be nested {MAX_VIEW_DEPTH} deep"))
        } else if self.bytes > MAX_DOCUMENT_BYTES {
            DocumentError::location(195, "the pipelines of the views exceed 16 MiB together")
        } else if let Some(stage) =
            view.stages.iter().flat_map(Document::keys).find(|stage| is_fusion(stage) || *stage == "$score")
        {
            DocumentError::new(ErrorCode::OptionNotSupportedOnView, format!("a view can't have {stage}"))
        } else if !view.collation.has_options_of(self.collation) {
            DocumentError::new(
                ErrorCode::OptionNotSupportedOnView,
                format!("the view '{name}' can be read only with its own collation"),
            )
        } else {
            return Ok(());
        })
    }

    fn joins(&mut self, stages: &[Document]) -> Result<(), E> {
        let joins = Views::joins(stages);
        joins
            .into_iter()
            .try_for_each(|(name, stages)| self.read(name, stages.iter().filter_map(Bson::as_document)))
    }
}
