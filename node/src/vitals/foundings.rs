//! Looks for members of another founding: at the addresses of peers that give no vitals, and of members that a recovery has left behind.
//! Members of different foundings refuse each other's calls, so without this search both replica sets could serve side by side.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coffer_keys::Keys;
use coffer_keys::alerts::AlertKind;
use coffer_replica::Serving;
use coffer_replica::jobs::{Job, Jobs, Next};
use futures::future::join_all;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::lost_members;

/// The least time between two searches.
const INTERVAL: Duration = Duration::from_secs(1);

/// Starts the job that searches after each round of vitals. `silent` has the addresses of the peers that have not answered in the last round.
/// The search is a job of its own, because dead addresses would delay the next round.
pub(super) fn start(
    jobs: &Jobs,
    keys: &Arc<Keys>,
    serving: &Arc<Serving>,
    silent: watch::Receiver<BTreeMap<u64, String>>,
) {
    let job = Job::new("founding_search").first_after(Duration::MAX).wake_on(silent.clone()).rest(INTERVAL);
    jobs.start(job, (keys.clone(), serving.clone(), silent), |(keys, serving, silent)| {
        let silent = silent.borrow().clone();
        Box::pin(async move {
            search(keys, serving.clone(), silent).await;
            Ok(Next::OnWake)
        })
    });
}

/// Compares foundings with the `silent` peers and with the lost members, and raises an alert for each of another founding.
async fn search(keys: &Keys, serving: Arc<Serving>, silent: BTreeMap<u64, String>) {
    let member = &keys.member;
    let mut suspects = BTreeMap::new();
    if member.founding().is_some_and(|founding| founding.recoveries > 0) {
        suspects = spawn_blocking(move || lost_members::read(&serving)).await.unwrap_or_default();
    }
    // A new member may have taken over the machine of a lost one.
    let peers = member.peers();
    suspects.retain(|_, address| {
        *address != member.identity().address && !peers.values().any(|known| known == address)
    });
    suspects.extend(silent);
    let compare = |(id, address): (u64, String)| async move {
        let theirs = member.compare_foundings(id, member.dialled(id, &address)).await?;
        Some((
            id.to_string(),
            format!("member {id} at {address} belongs to another replica set with the same id, {theirs}"),
        ))
    };
    let found: Vec<(String, String)> =
        join_all(suspects.into_iter().map(compare)).await.into_iter().flatten().collect();
    found.iter().for_each(|(id, text)| keys.alerts.raise(AlertKind::OtherFounding, id, text));
    keys.alerts.retain(AlertKind::OtherFounding, &Vec::from_iter(found.iter().map(|(id, _)| id.as_str())));
}
