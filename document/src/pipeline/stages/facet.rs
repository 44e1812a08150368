//! `$facet`.

use std::sync::Arc;

use bson::Bson;

use super::{PipelineKind, Scope, Sorting, Stage};
use crate::{
    DocumentError, FieldSet, RowBytes, Sort, encode,
    limits::MAX_COMPUTED_BYTES,
    path::check_field_name,
    pipeline::{
        Host, Pipeline,
        chain::Chain,
        context::Context,
        late_fetch::Fetching,
        operator::{Flow, Operator, check_row},
        optimizer::first_rows,
        specification::stages,
    },
    raw::{Writer, append, kind},
};

/// Passes each row through several pipelines, and returns one row with all their results.
pub(in crate::pipeline) struct Facet {
    pub(in crate::pipeline) pipelines: Vec<(String, Pipeline)>,
}

impl Facet {
    pub(super) fn parse(argument: &Bson, scope: &Scope<'_>) -> Result<Self, DocumentError> {
        let fields = match argument {
            Bson::Document(fields) if !fields.is_empty() => fields,
            _ => {
                return Err(DocumentError::location(
                    40169,
                    "the $facet specification must be a non-empty object",
                ));
            }
        };
        let mut pipelines = Vec::with_capacity(fields.len());
        for (name, value) in fields {
            check_field_name(name)?;
            if !matches!(value, Bson::Array(_)) {
                return Err(DocumentError::location(
                    40170,
                    format!("arguments to $facet must be arrays, but '{name}' is not"),
                ));
            }
            let stages = stages("$facet", value).map_err(|_| {
                DocumentError::location(40171, "elements of arrays in $facet spec must be objects")
            })?;
            let pipeline =
                Pipeline::parse_within(&stages, scope.variables, PipelineKind::Facet, scope.depth + 1)?;
            pipelines.push((name.clone(), pipeline));
        }
        Ok(Self { pipelines })
    }
}

/// [`Facet`] at work.
pub(in crate::pipeline) struct Faceting<H: Host> {
    stage: Arc<Facet>,
    branches: Vec<Branch<H>>,
    bytes: usize,
    given: bool,
}

/// One of the pipelines with its results.
struct Branch<H: Host> {
    chain: Chain<H>,
    /// What it gets of a wide row, so that its stages copy less; `None` for all.
    fields: Option<FieldSet>,
    /// Its rows, as the elements of an array.
    elements: Vec<u8>,
    count: usize,
}

impl<H: Host> Branch<H> {
    /// Takes a row, or the end of them. `bytes` is the size of the results of all pipelines. Overwrites `needed`.
    fn take(
        &mut self,
        row: Option<RowBytes<'_>>,
        needed: &mut Vec<u8>,
        bytes: &mut usize,
        context: &Context<H>,
    ) -> Result<(), H::Error> {
        let Self { chain, fields, elements, count } = self;
        let mut gather = |row: RowBytes<'_>| {
            *bytes += row.document().len();
            check_results(*bytes)?;
            encode::element_header(elements, kind::DOCUMENT, *count);
            *count += 1;
            append(elements, row.document())?;
            Ok(true)
        };
        match (row, fields) {
            (Some(row), Some(fields))
                if row.document().len() >= context.variables.thresholds.wide_row_bytes =>
            {
                needed.clear();
                fields.copy(row.document(), needed)?;
                row.pass_metadata(needed)?;
                chain.push(0, RowBytes::split(needed), context, &mut gather).map(drop)?;
            }
            (Some(row), _) => chain.push(0, row, context, &mut gather).map(drop)?,
            (None, _) => chain.close(context)?,
        }
        if !chain.is_open() {
            chain.drain(context, &mut gather)?;
        }
        Ok(())
    }
}

fn check_results(bytes: usize) -> Result<(), DocumentError> {
    if bytes > MAX_COMPUTED_BYTES {
        return Err(DocumentError::bson_object_too_large(format!(
            "the results of $facet exceed {MAX_COMPUTED_BYTES} bytes in total: use $limit, $group or \
             $project"
        )));
    }
    Ok(())
}

impl<H: Host> Faceting<H> {
    /// With `fetching`, its rows have only early fields.
    pub(in crate::pipeline) fn new(
        stage: Arc<Facet>,
        fetching: Option<&Fetching>,
        context: &Context<H>,
    ) -> Self {
        let branch = |(place, (_, Pipeline { stages, leading, .. })): (usize, &(String, Pipeline))| {
            let (chain, fields) = match fetching.and_then(|late| Some((late, late.plan.branches[place]?))) {
                Some((late, at)) => (Chain::new(late.clone().among(stages, at, context)), None),
                None => (
                    Chain::new(Stage::operators(stages, context)),
                    leading.fields.as_ref().map(FieldSet::of_paths),
                ),
            };
            Branch { chain, fields, elements: Vec::new(), count: 0 }
        };
        let branches = stage.pipelines.iter().enumerate().map(branch).collect();
        Self { stage, branches, bytes: 0, given: false }
    }

    /// The same for rows that still need `sort`, if one pipeline takes a page and the others count. Only that page is kept.
    pub(in crate::pipeline) fn with_sort(
        stage: &Arc<Facet>,
        sort: &Sort,
        fetching: Option<&Fetching>,
        context: &Context<H>,
    ) -> Option<Self> {
        let page = |(_, pipeline): &(String, Pipeline)| match pipeline.first_stage()? {
            Stage::Count(_) => Some(None),
            _ => first_rows(&pipeline.stages).map(Some),
        };
        let pages = stage.pipelines.iter().map(page).collect::<Option<Vec<_>>>()?;
        // The memory is shared out for one sort.
        let mut faceting =
            (pages.iter().flatten().count() == 1).then(|| Self::new(stage.clone(), fetching, context))?;
        for (branch, rows) in faceting.branches.iter_mut().zip(pages).filter(|(_, rows)| rows.is_some()) {
            branch.chain.prepend(Box::new(Sorting::new(sort.clone(), rows, context)));
            branch.fields = None;
        }
        Some(faceting)
    }

    fn take(
        &mut self,
        row: Option<RowBytes<'_>>,
        scratch: &mut Vec<u8>,
        context: &Context<H>,
    ) -> Result<(), H::Error> {
        let mut open = self.branches.iter_mut().filter(|branch| branch.chain.is_open());
        open.try_for_each(|branch| branch.take(row, scratch, &mut self.bytes, context))
    }
}

impl<H: Host> Operator<H> for Faceting<H> {
    fn push(
        &mut self,
        row: RowBytes<'_>,
        scratch: &mut Vec<u8>,
        context: &Context<H>,
    ) -> Result<Flow, H::Error> {
        self.take(Some(row), scratch, context).map(|()| Flow::Nothing)
    }

    fn end(&mut self, context: &Context<H>) -> Result<(), H::Error> {
        self.take(None, &mut Vec::new(), context)
    }

    fn next(&mut self, out: &mut Vec<u8>, _: &Context<H>) -> Result<bool, H::Error> {
        if self.given || !self.is_done() {
            return Ok(false);
        }
        self.given = true;
        let mut row = Writer::new(out);
        for ((name, _), branch) in self.stage.pipelines.iter().zip(self.branches.drain(..)) {
            let mut array = Writer::new(row.begin_field(kind::ARRAY, name.as_bytes()));
            array.copy(&branch.elements)?;
            array.finish();
        }
        row.finish();
        check_row(out)?;
        Ok(true)
    }

    fn is_done(&self) -> bool {
        self.branches.iter().all(|branch| !branch.chain.is_open())
    }
}
