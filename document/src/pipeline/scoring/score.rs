//! `$score`, which computes the metadata `score` of each row.

use std::sync::Arc;

use bson::Bson;

use super::{
    details,
    normalization::{Normalization, ScoreRange},
};
use crate::{
    DocumentError, Expression, Metadata, RowBytes, Variables,
    compare::type_name,
    number::{Number, double},
    pipeline::{
        Host,
        context::Context,
        merge::Merge,
        operator::{Flow, Operator},
        sorter::Sorter,
        specification::Specification,
    },
    raw::{RawValue, Row, append, encoded},
};

/// A parsed `$score`.
pub(in crate::pipeline) struct Score {
    expression: Expression,
    pub(super) normalization: Normalization,
    pub(super) weight: f64,
    /// The expression as `scoreDetails` shows it; `None` without those details.
    pub(super) shown_expression: Option<String>,
}

impl Score {
    pub(in crate::pipeline) fn parse(argument: &Bson, variables: &Variables) -> Result<Self, DocumentError> {
        let options =
            Specification::new("$score", argument, &["score", "normalization", "weight", "scoreDetails"])?;
        let written = options.require("score")?;
        let weight = options.get("weight").and_then(Number::of).map_or(1.0, Number::to_double);
        if !(0.0..=1.0).contains(&weight) {
            return Err(DocumentError::bad_value("the weight of $score must be between 0 and 1"));
        }
        let has_details = options.get("scoreDetails") == Some(&Bson::Boolean(true));
        Ok(Self {
            normalization: Normalization::parse(&options)?,
            expression: Expression::parse(written, variables)?,
            weight,
            shown_expression: has_details.then(|| details::show_expression(written)),
        })
    }

    /// Whether it must see all rows before it can give the first.
    pub(in crate::pipeline) fn buffers(&self) -> bool {
        self.normalization == Normalization::MinMax
    }

    /// Writes `row` with the score that results from its `raw` one.
    fn write(
        &self,
        row: &Row<'_>,
        raw: f64,
        range: ScoreRange,
        out: &mut Vec<u8>,
    ) -> Result<(), DocumentError> {
        let score = self.normalization.apply(raw, range) * self.weight;
        let mut metadata = row.decoded_metadata()?.unwrap_or_default();
        metadata.insert(Metadata::SCORE.name(), double(score));
        if let Some(details) = details::of_score(self, raw, score) {
            metadata.insert(Metadata::SCORE_DETAILS.name(), details);
        }
        append(out, row.bytes())?;
        append(out, &encoded(&metadata)?)
    }
}

/// The value of an expression as a score.
///
/// # Errors
///
/// `TypeMismatch` unless it is a number.
pub(super) fn as_score(value: RawValue<'_>) -> Result<f64, DocumentError> {
    if let Some(number) = value.number() {
        return Ok(number.to_double());
    }
    let found = value.decode_optional()?.as_ref().map_or("a missing value", type_name);
    Err(DocumentError::type_mismatch(format!(
        "a score must be a number, but found {found}: use $ifNull or $convert to give every document one"
    )))
}

/// [`Score`] at work.
pub(in crate::pipeline) struct Scoring<H: Host> {
    stage: Arc<Score>,
    range: ScoreRange,
    /// The rows so far, if the stage buffers. All keys are equal, so the rows keep their order.
    taken: Option<Sorter<H>>,
    giving: Option<Merge<H>>,
}

impl<H: Host> Scoring<H> {
    pub(in crate::pipeline) fn new(stage: Arc<Score>, context: &Context<H>) -> Self {
        let taken = stage.buffers().then(|| Sorter::new("$score", None, context));
        Self { stage, range: ScoreRange::default(), taken, giving: None }
    }
}

impl<H: Host> Operator<H> for Scoring<H> {
    fn push(&mut self, row: RowBytes<'_>, out: &mut Vec<u8>, context: &Context<H>) -> Result<Flow, H::Error> {
        let fields = context.row(row);
        let raw = as_score(self.stage.expression.of_row(&fields)?)?;
        let Some(taken) = &mut self.taken else {
            self.stage.write(&fields, raw, self.range, out)?;
            return Ok(Flow::Written);
        };
        self.range.include(raw);
        // The raw score waits in the place of the final one.
        let mut metadata = fields.decoded_metadata()?.unwrap_or_default();
        metadata.insert(Metadata::SCORE.name(), raw);
        append(out, row.document())?;
        append(out, &encoded(&metadata)?)?;
        taken.push(&[], out, context).map(|()| Flow::Nothing)
    }

    fn end(&mut self, _: &Context<H>) -> Result<(), H::Error> {
        self.giving = self.taken.take().map(Sorter::finish).transpose()?;
        Ok(())
    }

    fn next(&mut self, out: &mut Vec<u8>, context: &Context<H>) -> Result<bool, H::Error> {
        let Some(rows) = &mut self.giving else { return Ok(false) };
        let Some(record) = rows.next_record()? else { return Ok(false) };
        let row = context.row(record.row());
        let raw = as_score(row.metadata(Metadata::SCORE).map_err(DocumentError::from)?)?;
        self.stage.write(&row, raw, self.range, out)?;
        Ok(true)
    }
}
