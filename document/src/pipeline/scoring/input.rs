//! An input pipeline of a fusion. It only selects and orders documents, so that all inputs return a document in the same form.

use bson::{Bson, Document, doc};

use super::is_fusion;
use crate::{
    DocumentError, Metadata, Sort,
    path::{UsedFields, check_field_name},
    pipeline::{
        Pipeline,
        specification::stages,
        stages::{PipelineKind, Scope, Stage},
    },
};

/// The stages that an input can have.
const SELECTING: [&str; 9] =
    ["$geoNear", "$limit", "$match", "$sample", "$score", "$search", "$skip", "$sort", "$vectorSearch"];

/// One of the pipelines that a fusion combines.
#[derive(Clone)]
pub(super) struct Input {
    pub(super) name: String,
    pub(super) pipeline: Pipeline,
    pub(super) weight: f64,
    /// Consecutive rows that are equal in this order share a rank. `None` if each row has a rank of its own.
    pub(super) order: Option<Sort>,
}

impl Input {
    /// Parses an input of the stage named `fusion`, which stands in a pipeline of the kind `place`.
    pub(super) fn parse(
        fusion: &str,
        name: &str,
        written: &Bson,
        place: PipelineKind,
        scope: &Scope<'_>,
    ) -> Result<Self, DocumentError> {
        check_field_name(name)?;
        let stages = stages(&format!("the input '{name}' of {fusion}"), written)?;
        let by_rank = fusion == "$rankFusion";
        let wrong = |of_rank, of_score, problem: &str| {
            let code = if by_rank { of_rank } else { of_score };
            Err(DocumentError::location(code, format!("the input '{name}' of {fusion} {problem}")))
        };
        let has = |wanted: &str| stages.iter().any(|stage| stage.contains_key(wanted));
        if stages.is_empty() {
            return wrong(9834300, 9402503, "has no stages");
        }
        if stages.iter().flat_map(Document::keys).any(|stage| is_fusion(stage)) {
            return wrong(10473002, 10473003, "can't have a $rankFusion or $scoreFusion of its own");
        }
        if by_rank && has("$score") {
            return wrong(10614800, 10614800, "can't have a $score: use $scoreFusion");
        }
        let place = if place == PipelineKind::Lookup { place } else { PipelineKind::Top };
        let mut pipeline = Pipeline::parse_within(&stages, scope.variables, place, scope.depth + 1)?;
        if by_rank && !["$search", "$vectorSearch", "$geoNear", "$sort"].into_iter().any(has) {
            return wrong(
                9191100,
                9191100,
                "has no order: start it with $search, $vectorSearch or $geoNear, or add a $sort",
            );
        }
        if !(by_rank || has("$score") || pipeline.available_metadata().has_any(Metadata::SCORE)) {
            return wrong(
                9402500,
                9402500,
                "has no scores: start it with $search, $vectorSearch or $text, or add a $score",
            );
        }
        if let Some((stage, _)) = stages.iter().flatten().find(|(stage, argument)| !selects(stage, argument))
        {
            let problem =
                format!("must return documents unchanged: move what its {stage} does behind {fusion}");
            return wrong(9191103, 9402502, &problem);
        }
        pipeline.check_metadata()?;
        pipeline.want_metadata(Metadata::SCORE);
        let order = if by_rank { order(&pipeline)? } else { None };
        Ok(Self { name: name.to_owned(), pipeline, weight: 1.0, order })
    }

    /// Lets it omit the fields that are not `wanted`, except those that identify and rank its rows.
    pub(super) fn narrow(&mut self, mut wanted: UsedFields) {
        wanted.add_path("_id");
        self.order.iter().for_each(|order| wanted.add_sort(order));
        self.pipeline.narrow(wanted);
    }
}

/// Whether a stage leaves the documents that it passes unchanged.
fn selects(name: &str, argument: &Bson) -> bool {
    let adds_fields =
        |options: &Document| options.contains_key("distanceField") || options.contains_key("includeLocs");
    SELECTING.contains(&name) && !(name == "$geoNear" && argument.as_document().is_some_and(adds_fields))
}

/// The order that the last ordering stage gives the rows; `None` after a `$sample`.
fn order(pipeline: &Pipeline) -> Result<Option<Sort>, DocumentError> {
    for written in pipeline.written.iter().rev() {
        match &written.stage {
            Stage::Sort(sort, _) => return Ok(Some(sort.clone())),
            Stage::GeoNear(_) => return Ok(Some(Sort::by_distance())),
            Stage::Sample(..) => return Ok(None),
            _ => {}
        }
    }
    Sort::parse(&doc! {"score": {"$meta": "score"}}).map(Some)
}
