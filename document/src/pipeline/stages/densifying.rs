//! Executes `$densify`. Rows are sorted by partition and value; MongoDB defines no order.

use std::sync::Arc;

use bson::{Bson, Document};

use super::densify_syntax::{Densify, Range, partition_values};
use crate::{
    Collation, DocumentError, RowBytes,
    compare::compare,
    decode::decode_own,
    limits::MAX_DENSIFIED_DOCUMENTS,
    pipeline::{
        Host,
        context::Context,
        merge::Merge,
        operator::{Flow, Operator},
        record::Record,
        sorter::Sorter,
    },
    raw::encoded,
};

/// [`Densify`] at work.
pub(super) struct Densifying<H: Host> {
    stage: Arc<Densify>,
    collation: Collation,
    /// The minimum and the maximum of all rows.
    all: Option<(Bson, Bson)>,
    state: DensifyPhase<H>,
    added: usize,
}

enum DensifyPhase<H: Host> {
    Taking(Sorter<H>),
    Giving(Box<Giving<H>>),
    /// Between the two.
    Turning,
}

/// What is left.
struct Giving<H: Host> {
    rows: Merge<H>,
    /// The next input row, and its decoded document.
    next: Option<(Record, Document)>,
    /// The current partition.
    line: Option<Line>,
}

fn next_input<H: Host>(rows: &mut Merge<H>) -> Result<Option<(Record, Document)>, H::Error> {
    let Some(record) = rows.next_record()? else { return Ok(None) };
    let document = decode_own(record.document())?;
    Ok(Some((record, document)))
}

/// The required values of one partition.
struct Line {
    key: Vec<u8>,
    partition: Vec<Option<Bson>>,
    next: Bson,
    /// The end, and whether it is included; `None` for the last value of the partition.
    end: Option<(Bson, bool)>,
}

impl Line {
    fn is_left(&self) -> bool {
        self.end.as_ref().is_some_and(|(end, with_it)| {
            let order = compare(&self.next, end);
            order.is_lt() || *with_it && order.is_eq()
        })
    }

    fn advance(&mut self, stage: &Densify) -> Result<(), DocumentError> {
        self.next = stage.step.next(&self.next)?;
        Ok(())
    }
}

impl<H: Host> Densifying<H> {
    pub(super) fn new(stage: Arc<Densify>, context: &Context<H>) -> Self {
        let state = DensifyPhase::Taking(Sorter::new("$densify", None, context));
        Self { stage, collation: context.variables.collation().clone(), all: None, state, added: 0 }
    }

    fn partition_key(&self, row: &Document) -> Result<Vec<u8>, DocumentError> {
        let mut key = Vec::new();
        for value in partition_values(&self.stage.partitions, row) {
            key.extend(self.collation.key(&value.unwrap_or(Bson::Undefined))?);
        }
        Ok(key)
    }

    /// The sequence of the partition that starts with `first`; without a document that of explicit bounds.
    fn line(&self, first: Option<&Document>) -> Result<Option<Line>, DocumentError> {
        let value = first.and_then(|first| self.stage.field.get(first)).cloned();
        let (next, end) = match (&self.stage.range, value, &self.all) {
            (Range::Bounds(bounds), _, _) => {
                let [lower, upper] = bounds.as_ref();
                (lower.clone(), Some((upper.clone(), false)))
            }
            (Range::Full, _, Some((least, greatest))) => (least.clone(), Some((greatest.clone(), true))),
            (Range::Partition, Some(value), _) => (value, None),
            _ => return Ok(None),
        };
        let nothing = Document::new();
        let first = first.unwrap_or(&nothing);
        Ok(Some(Line {
            key: self.partition_key(first)?,
            partition: partition_values(&self.stage.partitions, first),
            next,
            end,
        }))
    }

    /// Returns a document for the next value of the sequence, and advances it.
    fn add(&mut self, line: &mut Line) -> Result<Vec<u8>, DocumentError> {
        self.added += 1;
        if self.added > MAX_DENSIFIED_DOCUMENTS {
            return Err(DocumentError::location(
                5897900,
                format!(
                    "Generated {} documents in $densify, which is over the limit of {MAX_DENSIFIED_DOCUMENTS}: use a larger \
                     step or narrower bounds",
                    self.added
                ),
            ));
        }
        let mut document = Document::new();
        for (place, value) in self.stage.partitions.iter().zip(&line.partition) {
            if let Some(value) = value {
                place.set(&mut document, value.clone());
            }
        }
        self.stage.field.set(&mut document, line.next.clone());
        line.advance(&self.stage)?;
        encoded(&document)
    }
}

impl<H: Host> Densifying<H> {
    /// The next row, from the input or added.
    fn advance(&mut self, left: &mut Giving<H>) -> Result<Option<Vec<u8>>, H::Error> {
        loop {
            let Some(line) = &mut left.line else {
                let Some((_, first)) = &left.next else { return Ok(None) };
                left.line = self.line(Some(first))?;
                if left.line.is_none() {
                    return Ok(None);
                }
                continue;
            };
            let here = match &left.next {
                Some((_, next)) => self.partition_key(next)? == line.key,
                None => false,
            };
            let value = left.next.as_ref().filter(|_| here).and_then(|(_, next)| self.stage.field.get(next));
            match value {
                Some(value) => {
                    let order = compare(&line.next, value);
                    if order.is_lt() && (line.end.is_none() || line.is_left()) {
                        return Ok(Some(self.add(line)?));
                    }
                    if order.is_eq() {
                        line.advance(&self.stage)?;
                    }
                    let following = next_input(&mut left.rows)?;
                    let given = std::mem::replace(&mut left.next, following);
                    return Ok(given.map(|(record, _)| record.row().both().to_vec()));
                }
                None if line.is_left() => return Ok(Some(self.add(line)?)),
                None => left.line = None,
            }
        }
    }
}

impl<H: Host> Operator<H> for Densifying<H> {
    fn push(&mut self, bytes: RowBytes<'_>, _: &mut Vec<u8>, context: &Context<H>) -> Result<Flow, H::Error> {
        let row = decode_own(bytes.document())?;
        let value = match self.stage.field.get(&row) {
            // Documents without a value aren't part of a sequence.
            None | Some(Bson::Null | Bson::Undefined) => return Ok(Flow::Same),
            Some(value) => value,
        };
        self.stage.step.check(value)?;
        match &mut self.all {
            None => self.all = Some((value.clone(), value.clone())),
            Some((least, _)) if compare(value, least).is_lt() => *least = value.clone(),
            Some((_, greatest)) if compare(value, greatest).is_gt() => *greatest = value.clone(),
            Some(_) => {}
        }
        let mut key = self.partition_key(&row)?;
        key.extend(self.collation.key(value)?);
        if let DensifyPhase::Taking(sorter) = &mut self.state {
            sorter.push(&key, bytes.both(), context)?;
        }
        Ok(Flow::Nothing)
    }

    fn end(&mut self, _: &Context<H>) -> Result<(), H::Error> {
        if let DensifyPhase::Taking(sorter) = std::mem::replace(&mut self.state, DensifyPhase::Turning) {
            let mut rows = sorter.finish()?;
            let next = next_input(&mut rows)?;
            // Explicit bounds are filled even without any rows between them.
            let line = match &next {
                None if self.stage.partitions.is_empty() => self.line(None)?,
                _ => None,
            };
            self.state = DensifyPhase::Giving(Box::new(Giving { rows, next, line }));
        }
        Ok(())
    }

    fn next(&mut self, out: &mut Vec<u8>, _: &Context<H>) -> Result<bool, H::Error> {
        match std::mem::replace(&mut self.state, DensifyPhase::Turning) {
            DensifyPhase::Giving(mut left) => {
                let given = self.advance(&mut left)?;
                self.state = DensifyPhase::Giving(left);
                let Some(given) = given else { return Ok(false) };
                *out = given;
                Ok(true)
            }
            other => {
                self.state = other;
                Ok(false)
            }
        }
    }
}
