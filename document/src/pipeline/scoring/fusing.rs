//! Executes a fusion with two sorts, each of which can spill. The first brings together the rows that the inputs have for one
//! document. The second orders the documents by their combined scores, and equal scores by `_id`.

use std::sync::Arc;

use bson::{Bson, Document};

use super::{
    details,
    fusion::{Combination, Fusion},
    input::Input,
    normalization::ScoreRange,
    score::as_score,
};
use crate::{
    DocumentError, Filter, Metadata, RowBytes, Sort, Variables,
    number::{Sum, double},
    pipeline::{
        Host, Leading,
        context::Context,
        merge::Merge,
        operator::{Flow, Operator},
        record::Record,
        sorter::Sorter,
    },
    raw::{RawValue, Row, append, encoded},
    write_id_key,
};

/// Added to each rank, so that the first few ranks of one input don't outweigh agreement among inputs (Cormack, Clarke and
/// Büttcher, "Reciprocal Rank Fusion outperforms Condorcet and individual Rank Learning Methods", 2009).
const RANK_CONSTANT: f64 = 60.0;

/// A key of the first sort is that of the `_id`, then the index of the input, and the rank there. Each number has these bytes.
const NUMBER_BYTES: usize = size_of::<u64>();

/// The place of a document in one input.
pub(super) struct Placement {
    pub(super) rank: u64,
    /// The score that the input gave it, if the input has scores.
    pub(super) raw_score: Option<f64>,
    /// The details of that score.
    pub(super) details: Option<Bson>,
    /// What the input contributes to the combined score.
    pub(super) value: f64,
}

/// A running [`Fusion`]. It has no stage before it, and runs its inputs when it is told that no rows come.
pub(in crate::pipeline) struct Fusing<H: Host> {
    stage: Arc<Fusion>,
    collection: String,
    /// The condition of a join, which applies to every input.
    filter: Option<Filter>,
    /// The number of first rows that later stages need.
    wanted_rows: Option<u64>,
    wanted_metadata: Metadata,
    giving: Option<Merge<H>>,
}

impl<H: Host> Fusing<H> {
    pub(in crate::pipeline) fn new(
        stage: Arc<Fusion>,
        collection: &str,
        filter: Option<Filter>,
        leading: &Leading,
    ) -> Self {
        Self {
            wanted_rows: leading.rows,
            wanted_metadata: leading.metadata.within(stage.available_metadata()),
            stage,
            collection: collection.to_owned(),
            filter,
            giving: None,
        }
    }

    /// Runs the input with this `index`, and adds its rows to `by_id`. Returns the range of their scores.
    fn read(
        &self,
        index: usize,
        by_id: &mut Sorter<H>,
        context: &Context<H>,
    ) -> Result<ScoreRange, H::Error> {
        let input = &self.stage.inputs[index];
        let mut range = ScoreRange::default();
        let mut ranks = Ranks::default();
        let mut key = Vec::new();
        let mut rows = input.pipeline.start(&self.collection, self.filter.clone(), context.clone())?;
        rows.run_with_metadata(&mut |row| {
            let fields = context.row(row);
            if let Some(score) = raw_score(&fields)? {
                range.include(score);
            }
            write_id_key(row.document(), &mut key)?;
            key.extend((index as u64).to_be_bytes());
            key.extend(ranks.advance(input.order.as_ref(), &fields)?.to_be_bytes());
            by_id.push(&key, row.both(), context).map(|()| true)
        })?;
        Ok(range)
    }

    /// Adds the document of `record` to `by_score`.
    fn add(
        &self,
        record: &Record,
        placements: &[Option<Placement>],
        by_score: &mut Sorter<H>,
        context: &Context<H>,
    ) -> Result<(), H::Error> {
        let document = record.document();
        let score = self.stage.combine(document, placements, &context.variables)?;
        let key = score_key(document, score, &context.variables)?;
        if !by_score.wants(&key) {
            return Ok(());
        }
        let mut row = Vec::new();
        append(&mut row, document)?;
        if !self.wanted_metadata.is_empty() {
            let mut metadata = Document::new();
            metadata.insert(Metadata::SCORE.name(), double(score));
            if self.wanted_metadata.has_any(Metadata::SCORE_DETAILS) {
                metadata.insert(
                    Metadata::SCORE_DETAILS.name(),
                    details::of_fusion(&self.stage, placements, score),
                );
            }
            append(&mut row, &encoded(&metadata)?)?;
        }
        by_score.push(&key, &row, context)
    }
}

impl<H: Host> Operator<H> for Fusing<H> {
    fn push(&mut self, _: RowBytes<'_>, _: &mut Vec<u8>, _: &Context<H>) -> Result<Flow, H::Error> {
        Ok(Flow::Nothing)
    }

    fn end(&mut self, context: &Context<H>) -> Result<(), H::Error> {
        let stage = &self.stage;
        if !context.host.has_unique_ids(&self.collection)? {
            let message =
                format!("{} can't read a time series, whose measurements can have the same _id", stage.name);
            return Err(DocumentError::location(10557301, message).into());
        }
        let mut by_id = Sorter::new(stage.name, None, context);
        let ranges = (0..stage.inputs.len()).map(|index| self.read(index, &mut by_id, context));
        let ranges = ranges.collect::<Result<Vec<_>, _>>()?;
        let mut records = by_id.finish()?;
        let mut by_score = Sorter::new(stage.name, self.wanted_rows, context);
        let mut placements = Vec::from_iter(stage.inputs.iter().map(|_| None));
        while let Some(record) = records.next_record()? {
            context.host.check()?;
            let (id, index, rank) = split_key(record.key());
            let row = context.row(record.row());
            placements[index] = Some(stage.place(&stage.inputs[index], &row, rank, ranges[index])?);
            if records.peek_key().is_none_or(|next| split_key(next).0 != id) {
                self.add(&record, &placements, &mut by_score, context)?;
                placements.fill_with(|| None);
            }
        }
        drop(records);
        self.giving = Some(by_score.finish()?);
        Ok(())
    }

    fn next(&mut self, out: &mut Vec<u8>, _: &Context<H>) -> Result<bool, H::Error> {
        let Some(rows) = &mut self.giving else { return Ok(false) };
        let Some(record) = rows.next_record()? else { return Ok(false) };
        append(out, record.row().both())?;
        Ok(true)
    }
}

impl Fusion {
    /// The placement of a `row` of `input`, whose scores have this `range`.
    fn place(
        &self,
        input: &Input,
        row: &Row<'_>,
        rank: u64,
        range: ScoreRange,
    ) -> Result<Placement, DocumentError> {
        let raw_score = raw_score(row)?;
        let unweighted = match &self.combination {
            Combination::Ranks => 1.0 / (rank as f64 + RANK_CONSTANT),
            Combination::Average(normalization) | Combination::Formula(normalization, _) => {
                normalization.apply(raw_score.unwrap_or_default(), range)
            }
        };
        let details = row.metadata(Metadata::SCORE_DETAILS)?.decode_optional()?;
        Ok(Placement { rank, raw_score, details, value: unweighted * input.weight })
    }

    /// The score of a `document` with these `placements`, one for each input.
    fn combine(
        &self,
        document: &[u8],
        placements: &[Option<Placement>],
        variables: &Variables,
    ) -> Result<f64, DocumentError> {
        let values =
            placements.iter().map(|placement| counted(placement.as_ref().map(|placement| placement.value)));
        match &self.combination {
            Combination::Ranks => {
                Ok(values.filter_map(|value| value.as_f64()).fold(0.0, |sum, value| sum + value))
            }
            Combination::Average(_) => {
                let mut sum = Sum::default();
                values.for_each(|value| sum.add(&value));
                Ok(sum.average().and_then(|average| average.as_f64()).unwrap_or_default())
            }
            Combination::Formula(_, formula) => {
                let named = self.inputs.iter().zip(values);
                let variables =
                    named.fold(variables.clone(), |all, (input, value)| all.with(&input.name, Some(value)));
                as_score(formula.expression.of_row(&Row::new(document, &variables))?)
            }
        }
    }
}

/// A score as a fusion counts it. As in MongoDB, a missing or negative score is the integer 0.
pub(super) fn counted(score: Option<f64>) -> Bson {
    score.filter(|score| *score > 0.0).map_or(Bson::Int32(0), Bson::Double)
}

fn raw_score(row: &Row<'_>) -> Result<Option<f64>, DocumentError> {
    Ok(row.metadata(Metadata::SCORE)?.number().map(crate::number::Number::to_double))
}

/// The parts of a key of the first sort: the key of the `_id`, the index of the input, and the rank.
fn split_key(key: &[u8]) -> (&[u8], usize, u64) {
    let (rest, rank) = key.split_last_chunk::<NUMBER_BYTES>().unwrap_or((&[], &[0; NUMBER_BYTES]));
    let (id, index) = rest.split_last_chunk::<NUMBER_BYTES>().unwrap_or((&[], &[0; NUMBER_BYTES]));
    (id, u64::from_be_bytes(*index) as usize, u64::from_be_bytes(*rank))
}

/// The key of the second sort.
fn score_key(document: &[u8], score: f64, variables: &Variables) -> Result<Vec<u8>, DocumentError> {
    let mut key = Vec::new();
    RawValue::Double(score).write_key(variables.collation(), &mut key)?;
    // No key is the start of another, so this reverses their order.
    key.iter_mut().for_each(|byte| *byte = !*byte);
    RawValue::Document(document).field(b"_id")?.or_null().write_key(variables.collation(), &mut key)?;
    Ok(key)
}

/// Counts the ranks of an input's rows. Equal rows share a rank, and the next rank counts all of them: 1, 1, 3.
#[derive(Default)]
struct Ranks {
    rows: u64,
    rank: u64,
    last_key: Vec<u8>,
    key: Vec<u8>,
}

impl Ranks {
    /// The rank of the next row.
    fn advance(&mut self, order: Option<&Sort>, row: &Row<'_>) -> Result<u64, DocumentError> {
        self.rows += 1;
        let Some(order) = order else { return Ok(self.rows) };
        self.key.clear();
        order.write_key(row, Sort::stage_key, &mut self.key)?;
        if self.key != self.last_key {
            self.rank = self.rows;
            std::mem::swap(&mut self.key, &mut self.last_key);
        }
        Ok(self.rank)
    }
}
