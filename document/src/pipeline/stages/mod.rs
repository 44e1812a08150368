//! The stages: the syntax and the operator of each.

mod accumulation;
mod bucket;
mod bucket_auto;
mod counting;
mod densify_syntax;
mod densifying;
mod facet;
mod fill;
mod filtering;
mod geo_near;
mod granularity;
mod graph_lookup;
mod group_key;
mod group_syntax;
mod grouping;
mod lookup;
mod prune;
mod redact;
mod shape;
mod sorting;
mod stage;
mod union_with;
mod unwind;
mod unwound_lookup;
mod variables;
mod window;

use std::sync::Arc;

pub(super) use facet::{Facet, Faceting};
pub(super) use filtering::Match;
pub(super) use prune::Prune;
pub(super) use sorting::Sorting;
pub(super) use stage::Stage;
pub(super) use variables::Definitions;

use crate::Variables;

/// The kind of pipeline that contains a stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PipelineKind {
    /// That of the command.
    Top,
    /// That of a `$lookup`.
    Lookup,
    /// That of a `$unionWith`.
    Union,
    /// One of a `$facet`.
    Facet,
    /// The stages after `$changeStream`.
    Events,
}

/// The context for parsing a stage.
pub(super) struct Scope<'a> {
    pub(super) variables: &'a Arc<Variables>,
    /// The number of enclosing pipelines.
    pub(super) depth: usize,
    /// The index of the stage in its pipeline.
    pub(super) index: usize,
}
