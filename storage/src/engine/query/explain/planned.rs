//! `queryPlanner` and the fields around it.

use bson::{Bson, Document, doc};
use coffer_document::Collation;

use super::executed::Executed;

/// An operation with its plan.
pub(super) struct Planned {
    /// Database and collection.
    pub(super) namespace: String,
    /// The condition on its documents.
    pub(super) filter: Document,
    /// How it compares strings.
    pub(super) collation: Collation,
    /// The stages of the plan.
    pub(super) tree: Document,
}

impl Planned {
    /// The explanation, with `executionStats` if it was executed.
    pub(super) fn to_document(&self, executed: Option<Executed>) -> Document {
        let mut explained = doc! {
            "explainVersion": "1",
            "queryPlanner": {
                "namespace": self.namespace.clone(),
                "parsedQuery": parsed_query(&self.filter),
                "indexFilterSet": false,
                "maxIndexedOrSolutionsReached": false,
                "maxIndexedAndSolutionsReached": false,
                "maxScansToExplodeReached": false,
                "winningPlan": self.tree.clone(),
                "rejectedPlans": [],
            },
        };
        if !self.collation.is_simple()
            && let Ok(planner) = explained.get_document_mut("queryPlanner")
        {
            planner.insert("collation", self.collation.to_document());
        }
        if let Some(executed) = executed {
            explained.insert("executionStats", executed.to_document(&self.tree));
        }
        explained
    }
}

/// Adds the stages for skip and limit around a plan. A sort knows its limit.
pub(super) fn with_limits(tree: Document, skip: u64, limit: u64, sorts: bool) -> Document {
    let mut tree = tree;
    if skip > 0 {
        tree = doc! {"stage": "SKIP", "skipAmount": skip.cast_signed(), "inputStage": tree};
    }
    if limit > 0 && !sorts {
        tree = doc! {"stage": "LIMIT", "limitAmount": limit.cast_signed(), "inputStage": tree};
    }
    tree
}

/// A filter as MongoDB shows it: with explicit `$eq` and `$and`. Its parser has limited the nesting.
fn parsed_query(filter: &Document) -> Document {
    let is_operators =
        |fields: &Document| fields.keys().next().is_some_and(|name| name.starts_with('$') && name != "$ref");
    let condition = |(name, value): (&String, &Bson)| match value {
        Bson::Array(parts) if matches!(name.as_str(), "$and" | "$or" | "$nor") => {
            let parts: Vec<Document> = parts.iter().filter_map(Bson::as_document).map(parsed_query).collect();
            doc! {name: parts}
        }
        _ if name.starts_with('$') || value.as_document().is_some_and(is_operators) => doc! {name: value},
        Bson::RegularExpression(_) => doc! {name: {"$regex": value}},
        _ => doc! {name: {"$eq": value}},
    };
    let mut conditions: Vec<Document> = filter.iter().map(condition).collect();
    if conditions.len() > 1 {
        doc! {"$and": conditions}
    } else {
        conditions.pop().unwrap_or_default()
    }
}
