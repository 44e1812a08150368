//! Members that have applied the same entries have identical documents.

use std::time::Duration;

use anyhow::{Context, bail};
use coffer_proto::v1::{CollectionHash, StateHashResponse};

use crate::cluster::Cluster;
use crate::wait::wait_for;

/// Waits until all members have applied the leader's current log, and compares the state hashes of `database`. There
/// must be no concurrent writes.
///
/// # Errors
/// If members differ, with the collection; or if one doesn't catch up within `deadline`.
pub async fn hashes_agree(cluster: &mut Cluster, database: &str, deadline: Duration) -> anyhow::Result<()> {
    let target = cluster.wait_converged(deadline).await?;
    compare(cluster, database, target, deadline).await.map(drop)
}

/// Compares the state hashes of `database` on all members after they have applied `target`, and returns those of its
/// collections, sorted by name.
pub(super) async fn compare(
    cluster: &Cluster,
    database: &str,
    target: u64,
    deadline: Duration,
) -> anyhow::Result<Vec<CollectionHash>> {
    let mut first: Option<(u64, StateHashResponse)> = None;
    for member in cluster.members() {
        let id = member.id();
        let mut hash = wait_for(&format!("the state hash of member {id}"), deadline, async || {
            member.state_hash(database, target).await.map_err(|error| format!("{error:#}"))
        })
        .await
        .with_context(|| cluster.log_tails())?;
        hash.collections.sort_by(|one, other| one.collection.cmp(&other.collection));
        match &first {
            None => first = Some((id, hash)),
            Some((other, expected)) => agree(database, (*other, expected), (id, &hash))?,
        }
    }
    Ok(first.map(|(_, hash)| hash.collections).unwrap_or_default())
}

/// Compares two members, whose collections are sorted by name.
fn agree(
    database: &str,
    (one, expected): (u64, &StateHashResponse),
    (other, found): (u64, &StateHashResponse),
) -> anyhow::Result<()> {
    let index = expected.database_index;
    let of_other = found.database_index;
    if index != of_other {
        bail!("the last change of {database} is {index} on member {one} and {of_other} on {other}");
    }
    if expected.collections != found.collections {
        let expected = &expected.collections;
        let found = &found.collections;
        bail!("members {one} and {other} differ in {database}: {expected:?} and {found:?}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_that_differ_are_found() {
        let state = |database_index, documents, hash: &[u8]| StateHashResponse {
            database_index,
            applied_index: 9,
            collections: vec![CollectionHash {
                collection: "c".into(),
                documents,
                hash: hash.to_vec().into(),
            }],
        };
        let expected = state(7, 2, b"hash");
        let check = |found: StateHashResponse| agree("shop", (1, &expected), (3, &found));
        check(StateHashResponse { applied_index: 8, ..expected.clone() }).unwrap();
        assert!(check(state(6, 2, b"hash")).unwrap_err().to_string().contains("7 on member 1 and 6 on 3"));
        for found in [
            state(7, 2, b"other"),
            state(7, 3, b"hash"),
            StateHashResponse { collections: vec![], ..expected.clone() },
        ] {
            assert!(check(found).unwrap_err().to_string().contains("members 1 and 3 differ in shop"));
        }
    }
}
