//! The leader's work for tenants, with the leader stopped at exact steps.

mod backup_contents;
mod closed;
mod conversion;
mod decryptor;
mod erasure;
mod forks;
mod gate;
mod model;
mod names;
pub(super) mod operator;
mod places;
mod recoveries;
pub(super) mod restore;
mod successors;

use std::fmt::Debug;

use bson::{Document, doc};
use coffer_client::tenants::TenantDetails;
use coffer_client::{Client, InsertManyOptions};
use coffer_replica::{PausePoint, Span};
use tokio::time::{Instant, sleep};

use self::backup_contents::BackupContents;
use super::{POLL_INTERVAL, ReplicaSet, TIMEOUT, limits};

/// Three members that soon notice a revoked key, with backups in a directory.
pub(super) async fn start_with_backups() -> (ReplicaSet, Client) {
    elect_with_backups(set_with_quick_probes()).await
}

/// Starts three members of `set`, with backups in a directory.
pub(super) async fn elect_with_backups(mut set: ReplicaSet) -> (ReplicaSet, Client) {
    set.elect(3).await;
    operator::set_store(&set, "store").await;
    let client = set.client();
    (set, client)
}

/// A replica set without members yet, for a test that kills many leaders.
///
/// A busy machine can cause additional elections with this timeout. So such a test calls only through the driver, and retries what the driver
/// doesn't retry.
pub(super) fn set_with_quick_elections() -> ReplicaSet {
    let mut set = set_with_quick_probes();
    set.config.raft.election_timeout = Span::millis(1200);
    set
}

/// A replica set without members yet, which will soon notice a revoked key.
fn set_with_quick_probes() -> ReplicaSet {
    let mut set = ReplicaSet::new(limits(), 1 << 30, false);
    set.config.health.interval = Span::millis(500);
    set.config.health.confirm = Span::millis(200);
    set
}

/// Retries `attempt` until it succeeds.
pub(super) async fn eventually<T, E: Debug>(attempt: impl AsyncFn() -> Result<T, E>) -> T {
    // A leader that has sent a copy to a new member shreds its log only a minute later.
    let deadline = Instant::now() + 5 * TIMEOUT;
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => assert!(Instant::now() < deadline, "waited in vain: {error:?}"),
        }
        sleep(5 * POLL_INTERVAL).await;
    }
}

/// Lets the first write to a database `NAME_...` create the tenant NAME.
pub(super) async fn set_rule(client: &Client) {
    eventually(async || client.tenants().set_rule("{tenant}_*").await).await;
}

pub(super) async fn insert(client: &Client, database: &str, documents: Vec<Document>) {
    client
        .database(database)
        .collection("c")
        .insert_many(documents, InsertManyOptions::default())
        .await
        .unwrap();
}

pub(super) async fn count(client: &Client, database: &str) -> coffer_client::Result<i32> {
    Ok(client.database(database).run_command(&doc! { "count": "c" }).await?.get_i32("n").unwrap())
}

/// Ships the log, and returns the index up to which the backups can restore.
pub(super) async fn ship_log(client: &Client) -> u64 {
    eventually(async || client.backups().ship_log().await).await.shipped_index
}

/// Whether the tenant exists and `condition` holds for its details.
async fn holds(client: &Client, name: &str, condition: impl Fn(&TenantDetails) -> bool) -> bool {
    client.tenants().describe(name).await.is_ok_and(|found| condition(&found.tenants[0]))
}

pub(super) async fn until_details(
    client: &Client,
    name: &str,
    condition: impl Fn(&TenantDetails) -> bool,
) -> TenantDetails {
    eventually(async || {
        match client.tenants().describe(name).await.map(|mut found| found.tenants.remove(0)) {
            Ok(details) if condition(&details) => Ok(details),
            other => Err(other),
        }
    })
    .await
}

/// Reads the store of backups with every key that works now. The leader may delete an object meanwhile, and then the read starts over.
async fn read_backups(set: &ReplicaSet) -> BackupContents {
    let store = set.folder().join("store");
    eventually(async || BackupContents::read(&set.config.encryption.local_dir, set.cmk(), &store).await).await
}

/// Gives the leader the `order`, and stops the leader when it has passed the `points` `passes` times and reaches one of them again.
///
/// Returns the id of the stopped member, or `None` if the work `is_over` before that.
async fn pause_leader<T>(
    set: &ReplicaSet,
    (points, passes): (&[PausePoint], usize),
    order: impl AsyncFn() -> coffer_client::Result<T>,
    is_over: impl AsyncFn() -> bool,
) -> Option<u64> {
    set.pause_points.pause_at(points, passes);
    // The order's own call can be what stops at a point, so the answer may never come.
    let give_order = async {
        eventually(order).await;
        std::future::pending().await
    };
    let paused = tokio::select! {
        paused = set.until_paused(is_over) => paused,
        never = give_order => never,
    };
    if paused.is_none() {
        set.pause_points.resume();
    }
    paused.map(|(member, _)| member)
}

/// Kills the member that waits at a pause point, and starts the member again.
async fn kill_and_restart(set: &mut ReplicaSet, paused: u64) {
    set.kill(paused);
    set.pause_points.resume();
    set.start_member(paused).await;
}
