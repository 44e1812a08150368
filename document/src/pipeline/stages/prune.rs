//! A stage that only the optimizer writes.

use std::sync::Arc;

use crate::{
    DocumentError, FieldSet, RowBytes, Variables,
    pipeline::{
        Host,
        context::Context,
        operator::{Flow, Operator},
    },
    raw::{Elements, Writer},
};

/// Removes fields that no later stage reads. Narrow rows keep them, which costs less than a copy.
#[derive(Clone)]
pub(in crate::pipeline) struct Prune(pub(in crate::pipeline) Arc<FieldSet>);

impl Prune {
    pub(super) fn write(
        &self,
        row: &[u8],
        variables: &Variables,
        out: &mut Vec<u8>,
    ) -> Result<Flow, DocumentError> {
        if row.len() < variables.thresholds.wide_row_bytes {
            return Ok(Flow::Same);
        }
        let mut elements = Elements::of(row)?;
        let mut writer = Writer::new(out);
        while let Some(element) = elements.take()? {
            if !self.0.contains(element.name) {
                writer.copy(element.whole)?;
            }
        }
        writer.finish();
        Ok(Flow::Written)
    }
}

impl<H: Host> Operator<H> for Prune {
    fn push(&mut self, row: RowBytes<'_>, out: &mut Vec<u8>, context: &Context<H>) -> Result<Flow, H::Error> {
        Ok(self.write(row.document(), &context.variables, out)?)
    }
}
