//! The shared context of an execution's stages.

use std::sync::Arc;

use super::{Host, memory::Memory};
use crate::{RowBytes, Variables, raw::Row};

/// The store, the variables and the memory accounting of an execution.
#[derive(Clone)]
pub(super) struct Context<H> {
    pub(super) host: H,
    pub(super) variables: Arc<Variables>,
    pub(super) memory: Memory,
}

impl<H: Host> Context<H> {
    /// For a pipeline within a stage, with its own variables.
    pub(super) fn with(&self, variables: Arc<Variables>) -> Self {
        Self { host: self.host.clone(), variables, memory: self.memory.clone() }
    }

    #[inline]
    pub(super) fn row<'a>(&'a self, row: RowBytes<'a>) -> Row<'a> {
        Row::with_metadata(row, &self.variables)
    }
}
