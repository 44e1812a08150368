//! What requests have to do with the keys of tenants: they wait for a first probe, and leave nothing behind a lock.

use std::convert::Infallible;
use std::time::Duration;

use coffer_replica::Deadline;
use tokio::time::{sleep, timeout, timeout_at};

use crate::context::Context;

/// How long a request waits for its database to be unlocked: a probe, and a backlog of some size.
const OPENING_LIMIT: Duration = Duration::from_secs(10);

/// How often work is looked for that has ended after a lock, and has left a cursor or a profile's entry.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Waits while this member fetches the key of the tenant of `database` or unlocks it, so that a restart refuses nothing.
pub async fn await_opening(context: &Context, database: &str, deadline: &Deadline) {
    let Some(serving) =
        context.serving().ok().filter(|serving| serving.engine.tenants().is_opening(database))
    else {
        return;
    };
    let (tenants, until) = (serving.engine.tenants(), deadline.within(OPENING_LIMIT).at());
    let mut changes = tenants.changes();
    drop(timeout_at(until, changes.wait_for(|()| !tenants.is_opening(database))).await);
}

/// Ends the cursors, transactions, shapes and profiles of locked databases, until it is dropped. They hold documents,
/// and with their snapshots the tenant's key.
pub async fn end_work_of_locked(context: &Context) -> Infallible {
    let Ok(serving) = context.serving() else { return std::future::pending().await };
    let (databases, mut changes) = (serving.engine.databases(), serving.engine.tenants().changes());
    loop {
        drop(timeout(POLL_INTERVAL, changes.changed()).await);
        if serving.engine.tenants().has_locked() {
            // Not those that only wait for an unlock, such as a change stream after a snapshot.
            let is_refused = |name: &str| {
                databases.id(name).is_some_and(|id| databases.is_locked(id))
                    && !serving.engine.tenants().is_opening(name)
            };
            context.open_cursors.end_databases(is_refused);
            context.transactions.abort_locked();
            context.monitor.forget_dropped(&serving.engine);
        }
        // A start unlocks thousands of databases, one after the other.
        sleep(POLL_INTERVAL / 10).await;
    }
}
