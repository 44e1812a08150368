//! The rights that a pipeline needs, and those that a cursor's documents rely on.

use std::collections::BTreeSet;

use bson::{Bson, Document};
use coffer_access::{Access, Identity, Resource, Right};
use coffer_document::Views;
use coffer_replica::ServiceError;

/// With more joined collections, a right on their whole database stands for them all.
const MAX_SEPARATE_JOINS: usize = 16;

/// What a pipeline that begins with this stage needs on its collection.
pub fn right_of_source(stage: Option<&str>) -> Right {
    match stage {
        Some("$collStats") => Right::CollStats,
        Some("$listSearchIndexes") => Right::ListSearchIndexes,
        Some("$indexStats") => Right::IndexStats,
        _ => Right::Find,
    }
}

/// What `stages` need on the collections that they join, each once. A right with an empty name is needed on all.
pub fn rights_of_joins<'s>(
    stages: impl IntoIterator<Item = &'s Document>,
    has_on_all: impl Fn(Right) -> bool,
) -> BTreeSet<(Right, &'s str)> {
    let right = |stages: &[Bson]| right_of_source(first_name(stages.first().and_then(Bson::as_document)));
    let mut needed: BTreeSet<_> =
        Views::joins(stages).into_iter().map(|(name, stages)| (right(stages), name)).collect();
    if needed.len() > MAX_SEPARATE_JOINS {
        let rights: BTreeSet<_> = needed.iter().map(|(right, _)| *right).collect();
        for right in rights.into_iter().filter(|right| has_on_all(*right)) {
            needed.retain(|(own, _)| *own != right);
            needed.insert((right, ""));
        }
    }
    needed
}

/// The name of a stage.
pub fn first_name(stage: Option<&Document>) -> Option<&str> {
    stage?.keys().next().map(String::as_str)
}

/// The rights that a command has used besides that on its own collection. Each batch of its cursor needs them again.
#[derive(Clone, Default)]
pub struct Needs(BTreeSet<(Right, String, String)>);

impl Needs {
    pub(crate) fn add(&mut self, right: Right, on: Resource<'_>) {
        self.0.insert((right, on.database.to_owned(), on.collection.to_owned()));
    }

    /// Refuses a `getMore` of a caller who has lost one.
    pub(crate) async fn confirm(&self, access: &Access, who: &Identity) -> Result<(), ServiceError> {
        for (right, database, collection) in &self.0 {
            access.authorize_read(who, "getMore", *right, Resource { database, collection }).await?;
            // There can be thousands, and this is one of Raft's threads.
            tokio::task::coop::consume_budget().await;
        }
        Ok(())
    }
}
