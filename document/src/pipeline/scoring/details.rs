//! `{$meta: "scoreDetails"}`: how a score was computed, in the form and the words of MongoDB's replies.

use bson::{Bson, Document, doc};

use super::{
    Fusion, Score,
    fusing::{Placement, counted},
    fusion::Combination,
    input::Input,
};
use crate::{int_or_long, number::double};

const OF_SCORE: &str = "the score calculated from multiplying a weight in the range [0,1] with either a normalized or nonnormalized value:";
const OF_RANK_FUSION: &str = "value output by reciprocal rank fusion algorithm, computed as sum of (weight * (1 / (60 + rank))) \
                              across input pipelines from which this document is output, from:";
const OF_SCORE_FUSION: &str = "the value calculated by combining the scores (either normalized or raw) across input pipelines \
                               from which this document is output from:";

/// The details of a `score` that `stage` has made of a `raw` one; `None` if the stage gives no details.
pub(super) fn of_score(stage: &Score, raw: f64, score: f64) -> Option<Document> {
    Some(doc! {
        "value": double(score),
        "description": OF_SCORE,
        "rawScore": double(raw),
        "normalization": stage.normalization.name(),
        "weight": stage.weight,
        "expression": stage.shown_expression.as_ref()?,
        "details": [],
    })
}

/// The details of a `score` that `stage` has made of these `placements`, one for each input.
pub(super) fn of_fusion(stage: &Fusion, placements: &[Option<Placement>], score: f64) -> Document {
    let inputs = stage.inputs.iter().zip(placements.iter().map(Option::as_ref));
    let (normalization, combination) = match &stage.combination {
        Combination::Ranks => {
            let details = Vec::from_iter(inputs.map(|(input, placement)| of_ranked_input(input, placement)));
            return doc! {"value": double(score), "description": OF_RANK_FUSION, "details": details};
        }
        Combination::Average(normalization) => (normalization, doc! {"method": "average"}),
        Combination::Formula(normalization, formula) => {
            (normalization, doc! {"method": "custom expression", "expression": &formula.shown})
        }
    };
    doc! {
        "value": double(score),
        "description": OF_SCORE_FUSION,
        "normalization": normalization.name(),
        "combination": combination,
        "details": Vec::from_iter(inputs.map(|(input, placement)| of_scored_input(input, placement))),
    }
}

fn of_ranked_input(input: &Input, placement: Option<&Placement>) -> Document {
    let Some(placement) = placement else { return doc! {"inputPipelineName": &input.name, "rank": "NA"} };
    let rank = int_or_long(placement.rank.cast_signed());
    let mut details = doc! {"inputPipelineName": &input.name, "rank": rank, "weight": input.weight};
    details.extend(placement.raw_score.map(|score| ("value".to_owned(), double(score))));
    details.insert("details", Bson::Array(Vec::new()));
    details
}

fn of_scored_input(input: &Input, placement: Option<&Placement>) -> Document {
    let mut details = doc! {
        "inputPipelineName": &input.name,
        "inputPipelineRawScore": counted(placement.and_then(|placement| placement.raw_score)),
        "weight": input.weight,
        "value": counted(placement.map(|placement| placement.value)),
    };
    if let Some(placement) = placement {
        details.insert("details", placement.details.clone().unwrap_or(Bson::Array(Vec::new())));
    }
    details
}

/// An expression as text. Its parser has limited its nesting.
pub(super) fn show_expression(expression: &Bson) -> String {
    format!("{{ string: {} }}", show(expression))
}

fn show(value: &Bson) -> String {
    let enclosed = |open: char, parts: Vec<String>, close: char| match parts.is_empty() {
        true => format!("{open}{close}"),
        false => format!("{open} {} {close}", parts.join(", ")),
    };
    match value {
        Bson::String(text) => format!("'{text}'"),
        Bson::Double(number) => format!("{number:?}"),
        Bson::Array(elements) => enclosed('[', elements.iter().map(show).collect(), ']'),
        Bson::Document(fields) => enclosed(
            '{',
            fields.iter().map(|(name, value)| format!("{name}: {}", show(value))).collect(),
            '}',
        ),
        other => other.to_string(),
    }
}
