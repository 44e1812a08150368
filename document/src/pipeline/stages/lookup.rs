//! `$lookup`: by equal fields, by a pipeline with variables, or both.

use std::{borrow::Cow, sync::Arc};

use bson::Bson;

use super::{PipelineKind, Scope, variables::Definitions};
use crate::{
    DocumentError, Expression, RowBytes,
    limits::MAX_COMPUTED_BYTES,
    path::{FieldPath, check_expression_path, each_value},
    pipeline::{
        Execution, Host,
        context::Context,
        join::{Finder, SubPipeline, equal_to_one_of},
        memory::Reservation,
        operator::{Flow, Operator},
        plain_path,
        specification::Specification,
    },
    raw::{RawValue, Writer},
};

/// Adds an array of the matching documents of another collection to a row.
#[derive(Clone)]
pub(in crate::pipeline) struct Lookup {
    pub(in crate::pipeline) other: SubPipeline,
    /// The local and the foreign field that must be equal.
    equal: Option<(FieldPath, FieldPath)>,
    definitions: Definitions,
    pub(in crate::pipeline) result: plain_path::PlainPath,
}

impl Lookup {
    pub(super) fn parse(argument: &Bson, scope: &Scope<'_>) -> Result<Self, DocumentError> {
        let Bson::Document(fields) = argument else {
            return Err(DocumentError::failed_to_parse("the $lookup specification must be an Object"));
        };
        let known = ["from", "let", "pipeline", "localField", "foreignField", "as"];
        let stage = Specification::of("$lookup", fields, &known)?;
        let local = stage.text("localField")?;
        let foreign = stage.text("foreignField")?;
        let result = stage.text("as")?;
        let result = result.ok_or_else(|| failed("must specify 'as' field for a $lookup".to_owned()))?;
        let equal = match (local, foreign) {
            (Some(local), Some(foreign)) => {
                let foreign = check_expression_path(foreign)?;
                Some((check_expression_path(local)?, foreign))
            }
            (None, None) if fields.contains_key("pipeline") => None,
            (None, None) => {
                return Err(failed(
                    "$lookup requires either 'pipeline' or both 'localField' and 'foreignField' to be specified".to_owned(),
                ));
            }
            _ => {
                return Err(failed(
                    "$lookup requires both or neither of 'localField' and 'foreignField' to be specified"
                        .to_owned(),
                ));
            }
        };
        if fields.contains_key("let") && !fields.contains_key("pipeline") {
            return Err(failed("$lookup with a 'let' argument must also specify 'pipeline'".to_owned()));
        }
        let definitions = match stage.document("let")? {
            Some(definitions) => Definitions::parse(definitions, scope.variables)?,
            None => Definitions::default(),
        };
        let variables = Arc::new(definitions.declare(scope.variables));
        let from = fields.get("from");
        let pipeline = fields.get("pipeline");
        let other = SubPipeline::parse("$lookup", from, pipeline, PipelineKind::Lookup, &variables, scope)?;
        Ok(Self { other, equal, definitions, result: plain_path::PlainPath::parse(result)? })
    }

    /// The number of stages that can use much memory at the same time: those of its pipeline, and itself for a table or
    /// a shared result.
    pub(super) fn holders(&self) -> usize {
        self.other.holders()
            + usize::from(self.equal.is_some() || self.is_constant() || !self.other.correlations.is_empty())
    }

    /// The array of the matching documents for `row`; `None` if they have more than `max_bytes`.
    fn find<H: Host>(
        &self,
        row: RowBytes<'_>,
        max_bytes: usize,
        finder: &mut Finder<H>,
        context: &Context<H>,
    ) -> Result<Option<Vec<u8>>, H::Error> {
        let context = &*self.context_for(row, context)?;
        let mut found = Vec::with_capacity(256);
        let mut array = Writer::new(&mut found);
        let mut bytes = 0;
        let mut take = |document: &[u8]| {
            bytes += document.len();
            if bytes <= max_bytes {
                array.element(RawValue::Document(document))?;
            }
            Ok(bytes <= max_bytes)
        };
        match &self.equal {
            None => finder.find_correlated(&self.other, context, &mut take)?,
            Some((local, foreign)) => finder.find_equal(
                &self.other,
                foreign,
                &values_at(row.document(), local)?,
                context,
                &mut take,
            )?,
        }
        array.finish();
        Ok((bytes <= max_bytes).then_some(found))
    }

    /// Begins a search for the matching documents of `row`, which can be paused.
    pub(super) fn start<H: Host>(
        &self,
        row: RowBytes<'_>,
        context: &Context<H>,
    ) -> Result<Execution<H>, H::Error> {
        let condition = |(local, foreign): &(FieldPath, FieldPath)| {
            equal_to_one_of(foreign, &values_at(row.document(), local)?)
        };
        let filter = self.equal.as_ref().map(condition).transpose()?;
        self.other.start(filter.as_ref(), self.context_for(row, context)?.into_owned())
    }

    /// The context of its pipeline, with the variables for `row`.
    fn context_for<'c, H: Host>(
        &self,
        row: RowBytes<'_>,
        context: &'c Context<H>,
    ) -> Result<Cow<'c, Context<H>>, DocumentError> {
        let fields = context.row(row);
        let evaluate = |value: &Expression| value.of_row(&fields)?.decode_optional();
        Ok(match self.definitions.is_empty() {
            true => Cow::Borrowed(context),
            false => {
                Cow::Owned(context.with(Arc::new(self.definitions.define(&context.variables, evaluate)?)))
            }
        })
    }

    /// Whether all rows get the same documents.
    fn is_constant(&self) -> bool {
        self.equal.is_none() && self.is_fixed()
    }

    /// Whether its pipeline does the same for all rows.
    fn is_fixed(&self) -> bool {
        self.definitions.is_empty() && !self.other.is_random()
    }
}

/// The values that a row is joined by.
fn values_at<'r>(row: &'r [u8], path: &FieldPath) -> Result<Vec<RawValue<'r>>, DocumentError> {
    let mut values = Vec::new();
    each_value(RawValue::Document(row), path.components(), &mut |value| {
        values.push(value);
        crate::memory::check()
    })?;
    if values.is_empty() {
        values.push(RawValue::Null);
    }
    Ok(values)
}

fn failed(text: String) -> DocumentError {
    DocumentError::failed_to_parse(text)
}

/// [`Lookup`] at work.
pub(super) struct LookingUp<H: Host> {
    stage: Arc<Lookup>,
    finder: Finder<H>,
    /// The result, if it is the same for all rows and fits into memory.
    constant: Option<(Vec<u8>, Reservation)>,
}

impl<H: Host> LookingUp<H> {
    pub(super) fn new(stage: Arc<Lookup>) -> Self {
        let finder = Finder::new(stage.is_fixed());
        Self { stage, finder, constant: None }
    }

    /// Writes `row` with its matching documents. Returns false, and writes nothing, if those have more than `max_bytes`.
    pub(super) fn join(
        &mut self,
        row: RowBytes<'_>,
        max_bytes: usize,
        out: &mut Vec<u8>,
        context: &Context<H>,
    ) -> Result<bool, H::Error> {
        if let Some((found, _)) = &self.constant {
            self.stage.result.add(row.document(), RawValue::Array(found), out)?;
            return Ok(true);
        }
        let Some(found) = self.stage.find(row, max_bytes, &mut self.finder, context)? else {
            return Ok(false);
        };
        self.stage.result.add(row.document(), RawValue::Array(&found), out)?;
        if self.stage.is_constant() {
            let mut held = context.memory.reserve();
            held.add(found.capacity());
            self.constant = held.is_within_share().then_some((found, held));
        }
        Ok(true)
    }
}

impl<H: Host> Operator<H> for LookingUp<H> {
    fn push(&mut self, row: RowBytes<'_>, out: &mut Vec<u8>, context: &Context<H>) -> Result<Flow, H::Error> {
        if self.join(row, MAX_COMPUTED_BYTES, out, context)? {
            return Ok(Flow::Written);
        }
        let why = format!(
            "Total size of documents in the matching pipeline's $lookup stage exceeds {MAX_COMPUTED_BYTES} bytes: put an $unwind right after it"
        );
        Err(DocumentError::location(4568, why).into())
    }
}
