//! A stage of any kind.

use std::sync::Arc;

use bson::{Bson, Document, doc};

use super::{
    Match, Scope, Sorting,
    bucket_auto::{BucketAuto, Bucketing},
    counting::{Count, Limit, Skip, parse_count, parse_limit, parse_skip},
    densify_syntax::Densify,
    densifying::Densifying,
    facet::{Facet, Faceting},
    geo_near::GeoNear,
    graph_lookup::{GraphLookup, Searching},
    group_syntax::Group,
    grouping::Grouping,
    lookup::{LookingUp, Lookup},
    prune::Prune,
    redact::Redact,
    shape::{parse_add_fields, parse_project},
    sorting::{parse_sample, parse_sort},
    union_with::{UnionWith, Uniting},
    unwind::{Unwind, Unwinding},
    unwound_lookup::UnwoundLookup,
    window::{WindowFields, Windowing},
};
use crate::{
    AddFields, DocumentError, ProjectStage, ReplaceRoot, Sort,
    pipeline::{
        Host,
        context::Context,
        operator::{Flow, Operator, Transform},
        parse::Written,
        scoring::{Score, Scoring},
    },
    raw::Row,
};

/// A parsed stage. Cheap to clone.
#[derive(Clone)]
pub(in crate::pipeline) enum Stage {
    Match(Arc<Match>),
    GeoNear(Arc<GeoNear>),
    Project(Arc<ProjectStage>),
    AddFields(Arc<AddFields>),
    ReplaceRoot(Arc<ReplaceRoot>),
    Redact(Arc<Redact>),
    Prune(Prune),
    Limit(u64),
    Skip(u64),
    Count(String),
    /// With the number of first rows needed.
    Sort(Sort, Option<u64>),
    /// The number of rows, and an index that makes the samples of a pipeline independent.
    Sample(u64, u64),
    Unwind(Arc<Unwind>),
    Group(Arc<Group>),
    BucketAuto(Arc<BucketAuto>),
    Lookup(Arc<Lookup>),
    GraphLookup(Arc<GraphLookup>),
    UnionWith(Arc<UnionWith>),
    Facet(Arc<Facet>),
    WindowFields(Arc<WindowFields>),
    Densify(Arc<Densify>),
    Score(Arc<Score>),
}

/// Stages that MongoDB supports and Coffer doesn't.
const REFUSED: [&str; 8] = [
    "$currentOp",
    "$listLocalSessions",
    "$listSampledQueries",
    "$listSessions",
    "$planCacheStats",
    "$querySettings",
    "$queryStats",
    "$shardedDataDistribution",
];

impl Stage {
    /// Parses a stage.
    ///
    /// # Errors
    ///
    /// 40324 for an unknown stage; those of each stage.
    pub(in crate::pipeline) fn parse(
        name: &str,
        argument: &Bson,
        scope: &Scope<'_>,
    ) -> Result<Self, DocumentError> {
        Ok(match name {
            "$match" => Self::Match(Arc::new(Match::parse(argument, scope)?)),
            "$geoNear" => Self::GeoNear(Arc::new(GeoNear::parse(argument, scope.variables)?)),
            "$project" => Self::Project(Arc::new(parse_project(argument, scope)?)),
            "$addFields" | "$set" => Self::AddFields(Arc::new(parse_add_fields(name, argument, scope)?)),
            "$unset" => Self::Project(Arc::new(ProjectStage::parse_unset(argument)?)),
            "$replaceRoot" => Self::ReplaceRoot(Arc::new(ReplaceRoot::parse(argument, scope.variables)?)),
            "$replaceWith" => {
                Self::ReplaceRoot(Arc::new(ReplaceRoot::parse_with(argument, scope.variables)?))
            }
            "$redact" => Self::Redact(Arc::new(Redact::parse(argument, scope)?)),
            "$limit" => Self::Limit(parse_limit(argument)?),
            "$skip" => Self::Skip(parse_skip(argument)?),
            "$count" => Self::Count(parse_count(argument)?),
            "$sort" => Self::Sort(parse_sort(argument, scope.variables.collation())?, None),
            "$sample" => {
                Self::Sample(parse_sample(argument)?, (scope.depth as u64) << 32 | scope.index as u64)
            }
            "$unwind" => Self::Unwind(Arc::new(Unwind::parse(argument)?)),
            "$group" => Self::Group(Arc::new(Group::parse(argument, scope)?)),
            "$bucket" => Self::Group(Arc::new(super::bucket::parse(argument, scope)?)),
            "$bucketAuto" => Self::BucketAuto(Arc::new(BucketAuto::parse(argument, scope)?)),
            "$lookup" => Self::Lookup(Arc::new(Lookup::parse(argument, scope)?)),
            "$graphLookup" => Self::GraphLookup(Arc::new(GraphLookup::parse(argument, scope)?)),
            "$unionWith" => Self::UnionWith(Arc::new(UnionWith::parse(argument, scope)?)),
            "$facet" => Self::Facet(Arc::new(Facet::parse(argument, scope)?)),
            "$setWindowFields" => Self::WindowFields(Arc::new(WindowFields::parse(argument, scope)?)),
            "$densify" => Self::Densify(Arc::new(Densify::parse(argument)?)),
            "$score" => Self::Score(Arc::new(Score::parse(argument, scope.variables)?)),
            // The caller opens streams itself where it can. Frameworks fall back to polling on this code.
            "$changeStream" => {
                return Err(DocumentError::location(
                    40573,
                    "the stage $changeStream is not supported here: open a change stream with watch",
                ));
            }
            _ if REFUSED.contains(&name) => {
                return Err(DocumentError::location(
                    40324,
                    format!("the stage {name} is not supported by Coffer"),
                ));
            }
            _ => {
                return Err(DocumentError::location(
                    40324,
                    format!("Unrecognized pipeline stage name: '{name}'"),
                ));
            }
        })
    }

    /// The stages that `name` is an alias for; `None` if it isn't one.
    ///
    /// # Errors
    ///
    /// Those of the stage.
    pub(in crate::pipeline) fn expand(
        name: &str,
        argument: &Bson,
    ) -> Result<Option<Vec<Document>>, DocumentError> {
        match name {
            "$fill" => super::fill::expand(argument).map(Some),
            "$sortByCount" => {
                let wrong = |code| {
                    DocumentError::location(
                        code,
                        "the sortByCount field must be defined as a $-prefixed path or an expression inside an object",
                    )
                };
                match argument {
                    Bson::Document(_) if !super::bucket::is_computed(argument) => Err(wrong(40147)),
                    Bson::String(_) if !super::bucket::is_computed(argument) => Err(wrong(40148)),
                    Bson::Document(_) | Bson::String(_) => Ok(Some(vec![
                        doc! {"$group": {"_id": argument.clone(), "count": {"$sum": 1}}},
                        doc! {"$sort": {"count": -1}},
                    ])),
                    _ => Err(wrong(40149)),
                }
            }
            _ => Ok(None),
        }
    }

    /// Begins the work of consecutive stages.
    pub(in crate::pipeline) fn operators<H: Host>(
        stages: &[Written],
        context: &Context<H>,
    ) -> impl Iterator<Item = Box<dyn Operator<H>>> {
        let mut rest = stages.iter().map(|written| &written.stage).peekable();
        std::iter::from_fn(move || {
            let stage = rest.next()?;
            if let (Self::Lookup(lookup), Some(Self::Unwind(unwind))) = (stage, rest.peek())
                && let Some(both) = UnwoundLookup::new(lookup, unwind)
            {
                rest.next();
                return Some(Box::new(both) as Box<dyn Operator<H>>);
            }
            Some(stage.operator(context))
        })
    }

    /// Whether [`Stage::in_place`] can apply it.
    pub(in crate::pipeline) fn works_in_place(&self) -> bool {
        matches!(
            self,
            Self::Match(_)
                | Self::Project(_)
                | Self::AddFields(_)
                | Self::ReplaceRoot(_)
                | Self::Redact(_)
                | Self::Prune(_)
        )
    }

    /// Applies a stage without a state; `None` leaves the row to its operator.
    pub(in crate::pipeline) fn in_place(&self, row: &Row<'_>, out: &mut Vec<u8>) -> Option<Flow> {
        let flow = match self {
            Self::Match(stage) => stage.in_place(row, out),
            Self::Project(stage) => stage.in_place(row, out),
            Self::AddFields(stage) => stage.in_place(row, out),
            Self::ReplaceRoot(stage) => stage.in_place(row, out),
            Self::Redact(stage) => stage.in_place(row, out),
            Self::Prune(stage) => stage.write(row.bytes(), row.variables(), out).map(Some),
            _ => return None,
        };
        flow.ok()?
    }

    /// Begins to work.
    pub(in crate::pipeline) fn operator<H: Host>(&self, context: &Context<H>) -> Box<dyn Operator<H>> {
        match self {
            Self::Match(stage) => Box::new(stage.clone()),
            Self::GeoNear(stage) => Box::new(stage.clone()),
            Self::Project(stage) => Box::new(stage.clone()),
            Self::AddFields(stage) => Box::new(stage.clone()),
            Self::ReplaceRoot(stage) => Box::new(stage.clone()),
            Self::Redact(stage) => Box::new(stage.clone()),
            Self::Prune(stage) => Box::new(stage.clone()),
            Self::Limit(limit) => Box::new(Limit(*limit)),
            Self::Skip(skip) => Box::new(Skip(*skip)),
            Self::Count(name) => Box::new(Count::new(name)),
            Self::Sort(sort, wanted) => Box::new(Sorting::new(sort.clone(), *wanted, context)),
            Self::Sample(size, salt) => Box::new(Sorting::sample(*size, *salt, context)),
            Self::Unwind(stage) => Box::new(Unwinding::new(stage.clone())),
            Self::Group(stage) => Box::new(Grouping::new(stage.clone(), context)),
            Self::BucketAuto(stage) => Box::new(Bucketing::new(stage.clone(), context)),
            Self::Lookup(stage) => Box::new(LookingUp::new(stage.clone())),
            Self::GraphLookup(stage) => Box::new(Searching::new(stage.clone(), context)),
            Self::UnionWith(stage) => Box::new(Uniting(stage.clone())),
            Self::Facet(stage) => Box::new(Faceting::new(stage.clone(), None, context)),
            Self::WindowFields(stage) => Box::new(Windowing::new(stage.clone(), context)),
            Self::Densify(stage) => Box::new(Densifying::new(stage.clone(), context)),
            Self::Score(stage) => Box::new(Scoring::new(stage.clone(), context)),
        }
    }

    /// The number of stages, including nested ones, that can use much memory at the same time.
    pub(in crate::pipeline) fn holders(&self) -> usize {
        match self {
            Self::Sort(..) | Self::Sample(..) | Self::Group(_) | Self::BucketAuto(_) | Self::Densify(_) => 1,
            // The sorted rows, and the current partition.
            Self::WindowFields(_) => 2,
            Self::Lookup(stage) => stage.holders(),
            Self::Score(stage) => usize::from(stage.buffers()),
            // A table of documents.
            Self::GraphLookup(_) => 1,
            Self::UnionWith(stage) => stage.other.holders(),
            Self::Facet(stage) => stage.pipelines.iter().map(|(_, pipeline)| pipeline.holders()).sum(),
            _ => 0,
        }
    }

    /// Whether output rows can be larger than input rows.
    pub(in crate::pipeline) fn builds(&self) -> bool {
        !matches!(
            self,
            Self::Match(_)
                | Self::Redact(_)
                | Self::Prune(_)
                | Self::Limit(_)
                | Self::Skip(_)
                | Self::Sort(..)
                | Self::Sample(..)
                | Self::Score(_)
        )
    }
}
