//! `$unionWith`.

use std::sync::Arc;

use bson::Bson;

use super::{PipelineKind, Scope};
use crate::{
    DocumentError, RowBytes,
    pipeline::{
        Execution, Host,
        context::Context,
        join::SubPipeline,
        operator::{Flow, Operator},
        specification::Specification,
    },
};

/// Appends the rows of another collection.
#[derive(Clone)]
pub(in crate::pipeline) struct UnionWith {
    pub(in crate::pipeline) other: SubPipeline,
    /// Whether both sides have got the sort and the limit that follow it.
    pub(in crate::pipeline) is_limited: bool,
}

impl UnionWith {
    pub(super) fn parse(argument: &Bson, scope: &Scope<'_>) -> Result<Self, DocumentError> {
        let (collection, pipeline) = match argument {
            Bson::String(_) => (Some(argument), None),
            _ => {
                let specification = Specification::new("$unionWith", argument, &["coll", "pipeline"])?;
                (specification.get("coll"), specification.get("pipeline"))
            }
        };
        let variables = scope.variables;
        let other =
            SubPipeline::parse("$unionWith", collection, pipeline, PipelineKind::Union, variables, scope)?;
        Ok(Self { other, is_limited: false })
    }
}

/// [`UnionWith`] at work.
pub(super) struct Uniting(pub(super) Arc<UnionWith>);

impl<H: Host> Operator<H> for Uniting {
    fn push(&mut self, _: RowBytes<'_>, _: &mut Vec<u8>, _: &Context<H>) -> Result<Flow, H::Error> {
        Ok(Flow::Same)
    }

    fn sequel(&self, context: &Context<H>) -> Result<Option<Box<Execution<H>>>, H::Error> {
        Ok(Some(Box::new(self.0.other.start(None, context.clone())?)))
    }
}
