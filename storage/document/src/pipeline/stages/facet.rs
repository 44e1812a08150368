//! `$facet`.

use std::sync::Arc;

use bson::{Bson, Document};

use super::{PipelineKind, Scope, Stage};
use crate::{
    DocumentError, FieldReader,
    accumulator::Packed,
    limits::MAX_COMPUTED_BYTES,
    memory::copy_document,
    path::check_field_name,
    pipeline::{
        Host, Lent, Pipeline,
        chain::Chain,
        context::Context,
        operator::Operator,
        operator::check_row,
        sink::{LentRow, Sink},
        specification::stages,
    },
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
pub(super) struct Faceting<H: Host> {
    stage: Arc<Facet>,
    branches: Vec<Branch<H>>,
    bytes: usize,
    given: bool,
}

/// One of the pipelines with its results.
struct Branch<H: Host> {
    chain: Chain<H>,
    needed: FieldReader,
    rows: Vec<Packed>,
}

impl<H: Host> Branch<H> {
    /// Collects finished rows. `bytes` is the size of the results of all pipelines.
    fn gather(
        &mut self,
        mut first: Option<Document>,
        bytes: &mut usize,
        context: &Context<H>,
    ) -> Result<(), H::Error> {
        loop {
            let next = match first.take() {
                None => self.chain.next(context)?,
                row => row,
            };
            let Some(mut row) = next else { return Ok(()) };
            row.remove(crate::Metadata::FIELD);
            let row = Packed::new(Bson::Document(row))?;
            *bytes += row.held();
            check_results(*bytes)?;
            self.rows.push(row);
        }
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
    pub(super) fn new(stage: Arc<Facet>, context: &Context<H>) -> Self {
        let branches = stage
            .pipelines
            .iter()
            .map(|(_, pipeline)| Branch {
                chain: Chain::new(Stage::operators(&pipeline.stages, context)),
                needed: FieldReader::of_needed(pipeline.leading.fields.as_ref()),
                rows: Vec::new(),
            })
            .collect();
        Self { stage, branches, bytes: 0, given: false }
    }
}

impl<H: Host> Sink<H> for Faceting<H> {
    fn take_lent(
        &mut self,
        LentRow { stored, .. }: LentRow<'_>,
        context: &Context<H>,
    ) -> Result<(), H::Error> {
        for branch in self.branches.iter_mut().filter(|branch| branch.chain.is_open()) {
            let row = match (branch.chain.sink(), stored) {
                (Some(sink), _) => {
                    sink.take_lent(LentRow { stored, needed: &mut branch.needed }, context)?;
                    continue;
                }
                (None, Lent::Encoded(bytes)) => branch.needed.decode(bytes)?,
                (None, Lent::Decoded(row)) => copy_document(row)?,
            };
            let first = branch.chain.push(row, context)?;
            branch.gather(first, &mut self.bytes, context)?;
        }
        Ok(())
    }
}

impl<H: Host> Operator<H> for Faceting<H> {
    fn sink(&mut self) -> Option<&mut dyn Sink<H>> {
        // Otherwise all of its pipelines may end early.
        let reads_all = self.branches.iter_mut().any(|branch| branch.chain.sink().is_some());
        if reads_all { Some(self) } else { None }
    }

    fn push(&mut self, row: Document, context: &Context<H>) -> Result<Option<Document>, H::Error> {
        for branch in &mut self.branches {
            if branch.chain.is_open() {
                let first = branch.chain.push(copy_document(&row)?, context)?;
                branch.gather(first, &mut self.bytes, context)?;
            }
        }
        Ok(None)
    }

    fn end(&mut self, context: &Context<H>) -> Result<(), H::Error> {
        for branch in &mut self.branches {
            branch.chain.close(context)?;
            branch.gather(None, &mut self.bytes, context)?;
        }
        Ok(())
    }

    fn next(&mut self, _: &Context<H>) -> Result<Option<Document>, H::Error> {
        if self.given || self.branches.iter().any(|branch| branch.chain.is_open()) {
            return Ok(None);
        }
        self.given = true;
        let mut result = Document::new();
        for ((name, _), branch) in self.stage.pipelines.iter().zip(self.branches.drain(..)) {
            result.insert(name.clone(), branch.rows.iter().map(Packed::value).collect::<Vec<_>>());
        }
        check_row(&result)?;
        Ok(Some(result))
    }

    fn is_done(&self) -> bool {
        self.branches.iter().all(|branch| !branch.chain.is_open())
    }
}
