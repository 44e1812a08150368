//! Keeps the bulk of large documents out of the sorts and windows before a limit. Those get only the *early* fields, which the
//! stages up to the limit read or set. The few rows that remain then fetch the others by their `_id`. The limit may be in a
//! pipeline of a `$facet`.
//!
//! Invariant: behind the limit, rows have the fields that they would have had, in the same order, and their metadata.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    Host, Leading,
    context::Context,
    operator::{Flow, Operator, check_size},
    optimizer,
    parse::Written,
    stages::{Facet, Faceting, Stage},
};
use crate::{
    DocumentError, FieldSet, RowBytes, Variables,
    path::{UsedFields, first_name},
    raw::{Elements, merge_fields},
    write_id_key,
};

/// More would be many seeks, where the documents have left the cache.
const MAX_ROWS: u64 = 1000;

/// The most pipelines of a facet, each of which may fetch that many.
const MAX_BRANCHES: usize = 32;

/// The fields of a pipeline that can wait.
pub(super) struct LateFetch {
    /// The number of stages before the fetch, or before the `$facet` that fetches.
    pub(super) stages: usize,
    /// The same for each pipeline of that facet, unless it needs only early fields. Empty without a facet.
    pub(super) branches: Vec<Option<usize>>,
    /// Whether one of those keeps its rows for a while.
    buffers: bool,
    pub(super) early: FieldSet,
    /// All that the pipeline needs; `None` for whole documents.
    wanted: Option<FieldSet>,
}

impl LateFetch {
    /// `None` unless a low limit follows stages that only select, order or unwind rows, or set fields.
    pub(super) fn plan(leading: &Leading, stages: &[Written]) -> Option<Self> {
        let ends = |written: &Written| is_low_limit(written) || matches!(written.stage, Stage::Facet(_));
        let end = stages.iter().position(ends)?;
        let (first, facet) = match &stages[end].stage {
            Stage::Facet(facet) => (&stages[..end], Some(facet)),
            _ => (&stages[..=end], None),
        };
        // Without its `_id` a row can't be fetched.
        let mut set = BTreeSet::from(["_id"]);
        let mut early = UsedFields::default();
        early.add_paths(Some(&early_paths(first, &mut set)?));
        early.add_sort(&leading.sort);
        let pages = facet.map_or(Some(Vec::new()), |facet| pages(facet, &set, &mut early))?;
        let buffers = buffer(first) || pages.iter().flatten().any(|page| buffer(page));
        if !buffers && leading.sort.is_empty() {
            return None;
        }
        Some(Self {
            stages: first.len(),
            branches: pages.iter().map(|page| page.map(<[Written]>::len)).collect(),
            buffers,
            early: FieldSet::of_paths(early.into_paths()?),
            wanted: leading.fields.as_ref().map(FieldSet::of_paths),
        })
    }

    /// Whether it is worth its lookups, judged by one document. The pipeline `sorts` if the store hasn't.
    pub(super) fn pays<H: Host>(
        &self,
        host: &H,
        collection: &str,
        sorts: bool,
        variables: &Variables,
    ) -> Result<bool, H::Error> {
        let mut bytes = 0;
        if self.buffers || sorts {
            host.example(collection, &mut |document| {
                bytes = self.late_bytes(document)?;
                Ok(false)
            })?;
        }
        Ok(bytes >= variables.thresholds.late_fetch_bytes)
    }

    fn late_bytes(&self, document: &[u8]) -> Result<usize, DocumentError> {
        let mut elements = Elements::of(document)?;
        let mut bytes = 0;
        while let Some(element) = elements.take()? {
            bytes += if self.is_late(element.name) { element.whole.len() } else { 0 };
        }
        Ok(bytes)
    }

    fn is_late(&self, name: &[u8]) -> bool {
        !self.early.contains(name) && self.wanted.as_ref().is_none_or(|wanted| wanted.contains(name))
    }
}

fn is_low_limit(written: &Written) -> bool {
    matches!(written.stage, Stage::Limit(..=MAX_ROWS) | Stage::Sample(..=MAX_ROWS, _))
}

/// Whether one of the `stages` keeps its rows for a while.
fn buffer(stages: &[Written]) -> bool {
    stages.iter().enumerate().any(|(at, written)| match written.stage {
        Stage::Sort(..) | Stage::WindowFields(_) => true,
        // The store may draw a first sample itself.
        Stage::Sample(..) => at > 0,
        _ => false,
    })
}

/// What `stages` read, and the fields that are `set` up to their end. `None` if no row could be completed behind them.
fn early_paths<'a>(stages: &'a [Written], set: &mut BTreeSet<&'a str>) -> Option<BTreeSet<String>> {
    for written in stages {
        let mut names: BTreeSet<_> =
            optimizer::set_fields(written).map(|(path, _)| first_name(path)).collect();
        match &written.stage {
            Stage::Lookup(lookup) => names.extend([first_name(lookup.result.text())]),
            Stage::Unwind(unwind) if first_name(unwind.path.text()) != "_id" => {
                // It can remove its field, but never adds it.
                set.insert(first_name(unwind.path.text()));
                names.extend(unwind.index.as_ref().map(|index| first_name(index.text())));
            }
            Stage::Match(_)
            | Stage::AddFields(_)
            | Stage::Prune(_)
            | Stage::Sort(..)
            | Stage::WindowFields(_)
            | Stage::Skip(_)
            | Stage::Limit(_)
            | Stage::Sample(..) => {}
            _ => return None,
        }
        // A field that is set twice can lose its position in between.
        if !names.into_iter().all(|name| set.insert(name)) {
            return None;
        }
    }
    let mut early = optimizer::read_fields(stages);
    set.iter().for_each(|name| early.add_path(name));
    early.into_paths()
}

/// The stages before the fetch in each pipeline of `facet` that can have one; `None` if none can. Adds to `early` what those stages
/// need, and all that the other pipelines do.
fn pages<'a>(
    facet: &'a Facet,
    set: &BTreeSet<&'a str>,
    early: &mut UsedFields,
) -> Option<Vec<Option<&'a [Written]>>> {
    if facet.pipelines.len() > MAX_BRANCHES {
        return None;
    }
    let page = |stages: &'a [Written]| {
        let first = &stages[..=stages.iter().position(is_low_limit)?];
        Some((first, early_paths(first, &mut set.clone())?))
    };
    let pages = Vec::from_iter(facet.pipelines.iter().map(|(_, pipeline)| {
        let (first, paths) = page(&pipeline.stages).unzip();
        early.add_paths(paths.as_ref().or(pipeline.leading.fields.as_ref()));
        first
    }));
    pages.iter().any(Option::is_some).then_some(pages)
}

/// [`LateFetch`] at work.
#[derive(Clone)]
pub(super) struct Fetching {
    pub(super) plan: Arc<LateFetch>,
    pub(super) collection: String,
}

impl Fetching {
    /// Begins the work of `stages`, with the fetch before the one `at`, or within it.
    pub(super) fn among<H: Host>(
        self,
        stages: &[Written],
        at: usize,
        context: &Context<H>,
    ) -> Vec<Box<dyn Operator<H>>> {
        let (fetching, later): (Box<dyn Operator<H>>, _) = match &stages[at..] {
            [Written { stage: Stage::Facet(facet), .. }, later @ ..] if !self.plan.branches.is_empty() => {
                (Box::new(Faceting::new(facet.clone(), Some(&self), context)), later)
            }
            later => (Box::new(self), later),
        };
        Stage::operators(&stages[..at], context)
            .chain([fetching])
            .chain(Stage::operators(later, context))
            .collect()
    }
}

impl<H: Host> Operator<H> for Fetching {
    fn push(&mut self, row: RowBytes<'_>, out: &mut Vec<u8>, context: &Context<H>) -> Result<Flow, H::Error> {
        let row = row.document();
        let mut id = Vec::new();
        write_id_key(row, &mut id)?;
        merge_fields(row, &context.host.fetch(&self.collection, &id)?, |name| self.plan.is_late(name), out)?;
        check_size(out)?;
        Ok(Flow::Written)
    }
}
