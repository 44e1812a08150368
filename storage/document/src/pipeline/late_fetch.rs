//! Keeps the bulk of large documents out of the sorts and windows before a limit. Those get only the *early* fields, which the
//! stages up to the limit read or set. The few rows that remain then fetch the others by their `_id`.
//!
//! Invariant: behind the limit, rows have the fields that they would have had, in the same order.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    Host, Leading,
    context::Context,
    operator::{Flow, Operator, check_size},
    optimizer,
    parse::Written,
    stages::Stage,
};
use crate::{
    DocumentError, FieldSet,
    path::first_name,
    raw::{Elements, merge_fields},
    write_id_key,
};

/// Copying fewer bytes takes less time than finding a document.
const MIN_BYTES: usize = if cfg!(test) { 16 } else { 8 << 10 };

/// More would be many seeks, where the documents have left the cache.
const MAX_ROWS: u64 = 1000;

/// The fields of a pipeline that can wait.
pub(super) struct LateFetch {
    /// The number of stages before the fetch.
    pub(super) stages: usize,
    /// Whether one of those keeps its rows for a while.
    buffers: bool,
    pub(super) early: FieldSet,
    /// All that the pipeline needs; `None` for whole documents.
    wanted: Option<FieldSet>,
}

impl LateFetch {
    /// `None` unless a low limit follows stages that only select, order or unwind rows, or set fields.
    pub(super) fn plan(leading: &Leading, stages: &[Written]) -> Option<Self> {
        let is_limit =
            |stage: &Stage| matches!(stage, Stage::Limit(..=MAX_ROWS) | Stage::Sample(..=MAX_ROWS, _));
        let first = &stages[..=stages.iter().position(|written| is_limit(&written.stage))?];
        // The store may draw a first sample itself.
        let mut buffers = first.len() > 1 && matches!(first.last()?.stage, Stage::Sample(..));
        // Without its `_id` a row can't be fetched, and a field that is set twice can lose its position in between.
        let mut set = BTreeSet::from(["_id"]);
        for written in first {
            let mut names: BTreeSet<_> =
                optimizer::set_fields(written).map(|(path, _)| first_name(path)).collect();
            match &written.stage {
                Stage::Sort(..) | Stage::WindowFields(_) => buffers = true,
                Stage::Lookup(lookup) => names.extend([first_name(lookup.result.text())]),
                Stage::Unwind(unwind) if first_name(unwind.path.text()) != "_id" => {
                    // It can remove its field, but never adds it.
                    set.insert(first_name(unwind.path.text()));
                    names.extend(unwind.index.as_ref().map(|index| first_name(index.text())));
                }
                Stage::Match(_)
                | Stage::AddFields(_)
                | Stage::Skip(_)
                | Stage::Limit(_)
                | Stage::Sample(..) => {}
                _ => return None,
            }
            if !names.into_iter().all(|name| set.insert(name)) {
                return None;
            }
        }
        if !leading.metadata.is_empty() || !buffers && leading.sort.is_empty() {
            return None;
        }
        let mut early = optimizer::read_fields(first);
        early.add_sort(&leading.sort);
        set.into_iter().for_each(|name| early.add_path(name));
        let early = FieldSet::of_paths(early.into_paths()?);
        Some(Self {
            stages: first.len(),
            buffers,
            early,
            wanted: leading.fields.as_ref().map(FieldSet::of_paths),
        })
    }

    /// Whether it is worth its lookups, judged by one document. The pipeline `sorts` if the store hasn't.
    pub(super) fn pays<H: Host>(&self, host: &H, collection: &str, sorts: bool) -> Result<bool, H::Error> {
        let mut bytes = 0;
        if self.buffers || sorts {
            host.example(collection, &mut |document| {
                bytes = self.late_bytes(document)?;
                Ok(false)
            })?;
        }
        Ok(bytes >= MIN_BYTES)
    }

    fn late_bytes(&self, document: &[u8]) -> Result<usize, DocumentError> {
        let (mut elements, mut bytes) = (Elements::of(document)?, 0);
        while let Some(element) = elements.take()? {
            bytes += if self.is_late(element.name) { element.whole.len() } else { 0 };
        }
        Ok(bytes)
    }

    fn is_late(&self, name: &[u8]) -> bool {
        !self.early.contains(name) && self.wanted.as_ref().is_none_or(|wanted| wanted.contains(name))
    }
}

/// [`LateFetch`] at work.
pub(super) struct Fetching {
    pub(super) plan: Arc<LateFetch>,
    pub(super) collection: String,
}

impl<H: Host> Operator<H> for Fetching {
    fn push(&mut self, row: &[u8], out: &mut Vec<u8>, context: &Context<H>) -> Result<Flow, H::Error> {
        let mut id = Vec::new();
        write_id_key(row, &mut id)?;
        merge_fields(row, &context.host.fetch(&self.collection, &id)?, |name| self.plan.is_late(name), out)?;
        check_size(out)?;
        Ok(Flow::Written)
    }
}
