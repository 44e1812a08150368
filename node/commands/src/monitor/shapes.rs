//! The totals of each shape of operations.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use coffer_access::{Identity, Resource, Right};
use coffer_document::{MAX_NAMESPACE_BYTES, decode_document};
use coffer_keyring::DatabaseId;
use coffer_proto::v1::{QueriesRequest, QueryShape, ReadConcern};
use coffer_replica::{Deadline, ServiceError};
use coffer_storage::Engine;
use coffer_storage::meter::{AccessPath, PlanSummary};
use parking_lot::Mutex;

use super::Monitor;
use super::advice::{Adviser, Example, MIN_GAIN};
use super::observation::{Cost, Operation};
use super::{Query, lock};
use crate::read;
use crate::services::Services;
use crate::shape_id::ShapeId;

/// Each takes at most 12 KiB. Beyond it, the quarter with the least time goes.
const MAX_SHAPES: usize = 2000;
/// Indexes are tried if a call examines this much, and several times what it needs.
const MIN_EXAMINED: u64 = 1000;
/// A call that examines less is not kept for that. The first batch of a cursor may be a small part of its work.
const MIN_EXAMPLE: u64 = 100;
/// Of one list: the shapes for which they are tried, and the time for that.
const MAX_ADVISED: usize = 32;
const ADVICE_TIME: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Shapes {
    hasher: RandomState,
    all: Mutex<HashMap<ShapeId, Shape>>,
}

#[derive(Clone)]
struct Shape {
    database: DatabaseId,
    totals: QueryShape,
    matches: u64,
    plan: Option<PlanSummary>,
    /// An expensive call, and what it examined.
    example: Option<(Example, u64)>,
}

impl Shapes {
    pub fn id(&self, operation: &Operation<'_>, query: &Query) -> ShapeId {
        ShapeId(self.hasher.hash_one((
            operation.command.name,
            operation.database,
            operation.collection,
            query.shape(),
            query.is_constrained,
        )))
    }

    /// Adds a call with its `query`, or without one a later batch. Returns the plan of the shape's last call.
    pub fn add(
        &self,
        id: ShapeId,
        operation: &Operation<'_>,
        query: Option<&Query>,
        cost: &Cost,
        database: impl FnOnce() -> Option<DatabaseId>,
    ) -> Option<PlanSummary> {
        if let Some(known) = lock(&self.all).get_mut(&id) {
            return known.add(query, cost);
        }
        let query = query.filter(|_| operation.collection.len() <= MAX_NAMESPACE_BYTES)?;
        let database = database()?;
        coffer_memory::exempt(|| {
            let totals = QueryShape {
                ids: vec![id.to_string()],
                database: operation.database.to_owned(),
                collection: operation.collection.to_owned(),
                command: operation.command.name.to_owned(),
                shape: query.shape(),
                ..QueryShape::default()
            };
            let new = Shape { database, totals, matches: 0, plan: None, example: None };
            let mut all = lock(&self.all);
            if all.len() >= MAX_SHAPES {
                let mut times: Vec<_> = all.values().map(|shape| shape.totals.total_micros).collect();
                let least = *times.select_nth_unstable(MAX_SHAPES / 4).1;
                all.retain(|_, shape| shape.totals.total_micros > least);
            }
            all.entry(id).or_insert(new).add(Some(query), cost)
        })
    }

    pub fn forget_dropped(&self, engine: &Engine) {
        let databases = engine.databases();
        lock(&self.all).retain(|_, shape| {
            databases.id(&shape.totals.database) == Some(shape.database)
                && !databases.is_locked(shape.database)
        });
    }
}

impl Shape {
    fn add(&mut self, query: Option<&Query>, Cost { micros, read, returned }: &Cost) -> Option<PlanSummary> {
        let examined = read.keys.max(read.documents);
        // Only for one that is twice as expensive, so that few calls pay for a copy.
        if examined >= self.example.as_ref().map_or(MIN_EXAMPLE, |(_, known)| known.saturating_mul(2))
            && let Some(query) = query
        {
            coffer_memory::exempt(|| {
                let example = Example::of(query, read.matches.max(*returned));
                self.example = example.map(|example| (example, examined)).or(self.example.take());
            });
        }
        let is_call = query.is_some();
        let totals = &mut self.totals;
        totals.calls += u64::from(is_call);
        totals.total_micros += micros;
        totals.max_micros = totals.max_micros.max(*micros);
        totals.keys_examined += read.keys;
        totals.documents_examined += read.documents;
        totals.returned += returned;
        self.matches += read.matches;
        if read.plan.is_some() && (is_call || self.plan.is_none()) {
            self.plan.clone_from(&read.plan);
        }
        self.plan.clone()
    }

    fn is_wasteful(&self) -> bool {
        let QueryShape {
            calls, keys_examined, documents_examined, returned, max_micros, total_micros, ..
        } = self.totals;
        // A group needs all its matches, and a sort with a limit doesn't.
        let needed = if self.plan.as_ref().is_some_and(|plan| plan.sorts) {
            returned
        } else {
            returned.max(self.matches)
        };
        // Cheap calls must not hide the one that took most of the time.
        let calls = calls.min(total_micros.div_ceil(max_micros.max(1)));
        keys_examined.max(documents_examined) >= (MIN_EXAMINED * calls).max(needed.saturating_mul(MIN_GAIN))
    }

    fn show(self) -> QueryShape {
        let new = self.totals.advice.iter().flat_map(|advice| &advice.indexes).filter(|index| !index.hidden);
        QueryShape {
            plan: self.plan.as_ref().map(plan_text).unwrap_or_default(),
            suggested_indexes: new.map(|index| index.key.clone()).collect(),
            ..self.totals
        }
    }
}

/// Tries indexes for the first wasteful shapes, with one sample in memory at a time. Blocks.
fn advise(shapes: &mut [Shape], engine: &Engine, deadline: Deadline) {
    let wasteful = shapes.iter_mut().filter(|shape| shape.example.is_some() && shape.is_wasteful());
    let mut left: Vec<_> = wasteful.take(MAX_ADVISED).collect();
    while let Some(first) = left.first().filter(|_| !deadline.is_over()) {
        let database = first.database;
        let collection = first.totals.collection.clone();
        let adviser = Adviser::new(engine, database, &collection, deadline);
        for shape in
            left.extract_if(.., |shape| shape.database == database && shape.totals.collection == collection)
        {
            let both = adviser.as_ref().zip(shape.example.as_ref());
            shape.totals.advice = both.and_then(|(adviser, (example, _))| adviser.advise(example));
        }
    }
}

/// As MongoDB's `planSummary`.
pub(super) fn plan_text(plan: &PlanSummary) -> String {
    match &plan.path {
        AccessPath::Collection => "COLLSCAN".to_owned(),
        AccessPath::Id => "IXSCAN { _id: 1 }".to_owned(),
        AccessPath::Index(specification) => {
            let specification = decode_document(specification).unwrap_or_default();
            let fields = specification.get_document("key").into_iter().flatten();
            let fields: Vec<_> = fields.map(|(name, direction)| format!("{name}: {direction}")).collect();
            format!("IXSCAN {{ {} }}", fields.join(", "))
        }
    }
}

/// The shapes that `who` may see, the most expensive first.
///
/// # Errors
///
/// This member doesn't serve, or is overloaded.
pub async fn list(
    services: &Services,
    monitor: Arc<Monitor>,
    who: &Identity,
    deadline: &Deadline,
    wanted: QueriesRequest,
) -> Result<Vec<QueryShape>, ServiceError> {
    let access = services.access.clone();
    let who = who.clone();
    let advice_deadline = deadline.within(ADVICE_TIME.min(deadline.left() / 2));
    read::run(services, deadline, ReadConcern::Local, "the queries were listed", move |serving| {
        monitor.forget_dropped(&serving.engine);
        let mut shapes: Vec<_> = lock(&monitor.shapes.all).values().cloned().collect();
        shapes.retain(|Shape { totals: QueryShape { ids, database, collection, .. }, .. }| {
            (wanted.database.is_empty() || *database == wanted.database)
                && (wanted.id.is_empty() || ids[0].eq_ignore_ascii_case(&wanted.id))
                && access.permits(&who, Right::IndexStats, Resource { database, collection })
        });
        shapes.sort_by_key(|shape| Reverse(shape.totals.total_micros));
        shapes.truncate(if wanted.limit == 0 { MAX_SHAPES } else { wanted.limit as usize });
        advise(&mut shapes, &serving.engine, advice_deadline);
        Ok(shapes.into_iter().map(Shape::show).collect())
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_cheap_shapes_is_bounded_and_keeps_the_expensive_one() {
        let shapes = Shapes::default();
        let query = Query::default();
        for number in 0..10_000 {
            let operation = Operation {
                command: crate::spec_of("find").unwrap(),
                database: "shop",
                collection: &number.to_string(),
            };
            let cost = Cost { micros: if number == 0 { 9_000_000 } else { number % 50 }, ..Cost::default() };
            shapes
                .add(shapes.id(&operation, &query), &operation, Some(&query), &cost, || Some(DatabaseId(1)));
            assert!(lock(&shapes.all).len() <= MAX_SHAPES);
        }
        assert!(lock(&shapes.all).values().any(|shape| shape.totals.collection == "0"));
    }
}
