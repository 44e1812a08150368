//! The temporary collections of `$out`.
//!
//! All entries of an `$out` have the same term. Temporary collections of earlier terms in the catalog are therefore
//! abandoned, and are dropped.

use std::sync::Arc;

use coffer_proto::internal::v1::DropCollection;
use coffer_proto::internal::v1::command::Action;
use coffer_replica::jobs::{Failures, Job, Jobs, Next, Step};
use coffer_replica::{Serving, propose_system};
use coffer_storage::TEMPORARY_PREFIX;

use super::{ENTRY_LIMIT, poll_interval, with_engine};
use crate::abandoned::AbandonedCollections;

/// The name of a temporary collection created in `term`; `unique` distinguishes it from others.
pub fn temporary_collection(term: u64, unique: u64) -> String {
    format!("{TEMPORARY_PREFIX}{term}.{unique:016x}")
}

/// The term in which a collection was filled, if it is a temporary one.
fn term_of(name: &str) -> Option<u64> {
    name.strip_prefix(TEMPORARY_PREFIX)?.split_once('.')?.0.parse().ok()
}

/// Starts the job that drops the collections that are left behind, for the leader of `term`.
pub(super) fn start(jobs: &Jobs, abandoned: &Arc<AbandonedCollections>, serving: &Arc<Serving>, term: u64) {
    let job = Job::new("temporary_collections").first_after(poll_interval(serving));
    jobs.start(job, (abandoned.clone(), serving.clone(), term), |(abandoned, serving, term)| {
        Box::pin(drop_left_behind(abandoned, serving, *term))
    });
}

/// Drops the collections of the terms before `term`, and the abandoned ones. The search never ends, because a tenant's
/// database can be unlocked at any time.
async fn drop_left_behind(abandoned: &AbandonedCollections, serving: &Serving, term: u64) -> Step {
    let mut failures = Failures::default();
    for (database, name) in
        with_engine(serving, |engine| Ok(engine.catalogs().temporary_collections())).await?
    {
        if term_of(&name).is_some_and(|created| created < term) || abandoned.contains(&name) {
            let collection = DropCollection { database_id: database.0, name };
            failures.note(propose_system(serving, Action::DropCollection(collection), ENTRY_LIMIT).await);
        }
    }
    failures.then(Next::After(poll_interval(serving)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_temporary_collection_says_its_term() {
        let name = temporary_collection(12, 255);
        assert_eq!(name, "tmp.agg_out.12.00000000000000ff");
        assert!(coffer_document::validate_collection_name(&name).is_ok());
        assert_eq!(term_of(&name), Some(12));
        for other in ["tmp.agg_out.x.1", "tmp.agg_out.12", "orders", "my.tmp.agg_out.12.1"] {
            assert_eq!(term_of(other), None, "{other}");
        }
    }
}
