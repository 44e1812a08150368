//! A `$lookup` and the `$unwind` of its result, as one stage. A row can then join any number of documents.

use std::sync::Arc;

use super::{
    lookup::{LookingUp, Lookup},
    unwind::{Unwind, Unwinding},
};
use crate::{
    RowBytes,
    pipeline::{
        Execution, Host,
        context::Context,
        operator::{Flow, Operator},
    },
    raw::{RawValue, Writer, append},
};

/// Most rows join few documents, and get them in one array. A row with more is searched again, and gets them in parts.
pub(super) struct UnwoundLookup<H: Host> {
    lookup: Arc<Lookup>,
    looking_up: LookingUp<H>,
    unwinding: Unwinding,
    long_join: Option<LongJoin<H>>,
}

/// A row whose documents come in parts.
struct LongJoin<H: Host> {
    /// With its metadata.
    row: Vec<u8>,
    documents: Execution<H>,
    /// How many documents the earlier parts had.
    count: i64,
}

impl<H: Host> UnwoundLookup<H> {
    /// `None` if `unwind` is for another field.
    pub(super) fn new(lookup: &Arc<Lookup>, unwind: &Arc<Unwind>) -> Option<Self> {
        (lookup.result.text() == unwind.path.text()).then(|| Self {
            lookup: lookup.clone(),
            looking_up: LookingUp::new(lookup.clone()),
            unwinding: Unwinding::new(unwind.clone()),
            long_join: None,
        })
    }

    /// Begins to unwind the next part of the long join.
    fn next_part(&mut self, out: &mut Vec<u8>, context: &Context<H>) -> Result<Flow, H::Error> {
        let Some(join) = &mut self.long_join else { return Ok(Flow::Nothing) };
        let first_index = join.count;
        let mut part = Vec::new();
        let mut array = Writer::new(&mut part);
        join.documents.run(&mut |document| {
            array.element(RawValue::Document(document))?;
            join.count += 1;
            Ok(array.size() < context.variables.thresholds.unwound_join_bytes)
        })?;
        array.finish();
        let mut joined = Vec::new();
        let row = RowBytes::split(&join.row);
        self.lookup.result.add(row.document(), RawValue::Array(&part), &mut joined)?;
        row.pass_metadata(&mut joined)?;
        // An empty last part must not count as an empty result.
        let is_left_out = first_index > 0 && join.count == first_index;
        self.long_join.take_if(|join| join.documents.is_done());
        if is_left_out { Ok(Flow::Nothing) } else { self.unwind(&joined, first_index, out, context) }
    }

    fn unwind(
        &mut self,
        joined: &[u8],
        first_index: i64,
        out: &mut Vec<u8>,
        context: &Context<H>,
    ) -> Result<Flow, H::Error> {
        let joined = RowBytes::split(joined);
        match self.unwinding.begin(joined, first_index, &context.variables, out)? {
            Flow::Nothing => return Ok(Flow::Nothing),
            // The caller doesn't have that row.
            Flow::Same => append(out, joined.both())?,
            Flow::Written => joined.pass_metadata(out)?,
        }
        Ok(Flow::Written)
    }
}

impl<H: Host> Operator<H> for UnwoundLookup<H> {
    fn push(&mut self, row: RowBytes<'_>, out: &mut Vec<u8>, context: &Context<H>) -> Result<Flow, H::Error> {
        let mut joined = Vec::new();
        if self.looking_up.join(row, context.variables.thresholds.unwound_join_bytes, &mut joined, context)? {
            row.pass_metadata(&mut joined)?;
            return self.unwind(&joined, 0, out, context);
        }
        self.long_join = Some(LongJoin {
            row: row.both().to_vec(),
            documents: self.lookup.start(row, context)?,
            count: 0,
        });
        self.next_part(out, context)
    }

    fn next(&mut self, out: &mut Vec<u8>, context: &Context<H>) -> Result<bool, H::Error> {
        Ok(self.unwinding.next(out, context)? || self.next_part(out, context)? == Flow::Written)
    }
}
