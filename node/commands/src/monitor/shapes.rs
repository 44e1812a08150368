//! The totals of each shape of operations.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::sync::Mutex;

use coffer_access::{Identity, Resource, Right};
use coffer_document::{MAX_NAMESPACE_BYTES, decode_document};
use coffer_keyring::DatabaseId;
use coffer_proto::v1::{QueriesRequest, QueryShape, ReadConcern};
use coffer_replica::{Deadline, ServiceError};
use coffer_storage::Engine;
use coffer_storage::meter::{AccessPath, PlanSummary};

use super::advice::{IndexKey, indexes_for};
use super::observation::{Cost, Operation};
use super::{Query, lock};
use crate::context::Context;
use crate::read;

/// Each takes at most 5 KiB. Beyond it, the quarter with the least time goes.
const MAX_SHAPES: usize = 2000;
/// An index is suggested if a call examines this much, and this many times what it needs.
const MIN_EXAMINED: u64 = 1000;
const MIN_WASTE: u64 = 5;

/// Names a shape on this member, until its restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ShapeId(u64);

impl fmt::Display for ShapeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016X}", self.0)
    }
}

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
    indexes: Vec<IndexKey>,
}

impl Shapes {
    pub fn id(&self, operation: &Operation<'_>, query: &Query) -> ShapeId {
        ShapeId(self.hasher.hash_one((
            operation.name,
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
            return known.add(query.is_some(), cost);
        }
        let query = query.filter(|_| operation.collection.len() <= MAX_NAMESPACE_BYTES)?;
        let database = database()?;
        coffer_memory::exempt(|| {
            let totals = QueryShape {
                ids: vec![id.to_string()],
                database: operation.database.to_owned(),
                collection: operation.collection.to_owned(),
                command: operation.name.to_owned(),
                shape: query.shape(),
                ..QueryShape::default()
            };
            let new = Shape { database, totals, matches: 0, plan: None, indexes: indexes_for(query) };
            let mut all = lock(&self.all);
            if all.len() >= MAX_SHAPES {
                let mut times: Vec<_> = all.values().map(|shape| shape.totals.total_micros).collect();
                let least = *times.select_nth_unstable(MAX_SHAPES / 4).1;
                all.retain(|_, shape| shape.totals.total_micros > least);
            }
            all.entry(id).or_insert(new).add(true, cost)
        })
    }

    pub fn forget_dropped(&self, engine: &Engine) {
        lock(&self.all).retain(|_, shape| engine.database_id(&shape.totals.database) == Some(shape.database));
    }
}

impl Shape {
    fn add(&mut self, is_call: bool, Cost { micros, read, returned }: &Cost) -> Option<PlanSummary> {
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
        keys_examined.max(documents_examined) >= (MIN_EXAMINED * calls).max(needed.saturating_mul(MIN_WASTE))
    }

    /// Blocks.
    fn show(self, engine: &Engine) -> QueryShape {
        let mut suggested_indexes = Vec::new();
        if !self.indexes.is_empty()
            && self.is_wasteful()
            && let Ok(Some(existing)) = engine.list_indexes(self.database, &self.totals.collection)
        {
            let patterns =
                || existing.iter().filter_map(|index| index.specification.get_document("key").ok());
            let missing =
                self.indexes.iter().filter(|key| !patterns().any(|pattern| key.is_served_by(pattern)));
            suggested_indexes.extend(missing.map(IndexKey::to_json));
        }
        QueryShape {
            plan: self.plan.as_ref().map(plan_text).unwrap_or_default(),
            suggested_indexes,
            ..self.totals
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
    context: &Context,
    who: &Identity,
    deadline: &Deadline,
    wanted: QueriesRequest,
) -> Result<Vec<QueryShape>, ServiceError> {
    let (monitor, access, who) = (context.monitor.clone(), context.access.clone(), who.clone());
    read::run(context, deadline, ReadConcern::Local, "the queries were listed", move |serving| {
        monitor.forget_dropped(&serving.engine);
        let mut shapes: Vec<_> = lock(&monitor.shapes.all).values().cloned().collect();
        shapes.retain(|Shape { totals: QueryShape { ids, database, collection, .. }, .. }| {
            (wanted.database.is_empty() || *database == wanted.database)
                && (wanted.id.is_empty() || ids[0].eq_ignore_ascii_case(&wanted.id))
                && access.permits(&who, Right::IndexStats, Resource { database, collection })
        });
        shapes.sort_by_key(|shape| Reverse(shape.totals.total_micros));
        shapes.truncate(if wanted.limit == 0 { MAX_SHAPES } else { wanted.limit as usize });
        Ok(shapes.into_iter().map(|shape| shape.show(&serving.engine)).collect())
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_cheap_shapes_is_bounded_and_keeps_the_expensive_one() {
        let (shapes, query) = (Shapes::default(), Query::default());
        for number in 0..10_000 {
            let operation = Operation { name: "find", database: "shop", collection: &number.to_string() };
            let cost = Cost { micros: if number == 0 { 9_000_000 } else { number % 50 }, ..Cost::default() };
            shapes
                .add(shapes.id(&operation, &query), &operation, Some(&query), &cost, || Some(DatabaseId(1)));
            assert!(lock(&shapes.all).len() <= MAX_SHAPES);
        }
        assert!(lock(&shapes.all).values().any(|shape| shape.totals.collection == "0"));
    }
}
