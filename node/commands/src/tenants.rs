//! What requests have to do with tenants: they wait for a first probe of the key, use their tenant's share, and leave nothing
//! behind a lock. The engine's gate admits and bills them.

use std::time::Duration;

use coffer_keyring::DatabaseId;
use coffer_memory::Consumer;
use coffer_replica::jobs::{Job, Jobs, Next, Step};
use coffer_replica::{Deadline, ServiceError, Serving};
use coffer_storage::OPENING_LIMIT;
use tokio::task::spawn_blocking;
use tokio::time::timeout_at;

use crate::context::Context;

/// How often work is looked for that has ended after a lock, and has left a cursor or a profile's entry.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Whose share of memory and threads a request to `database` uses, by the user with this fingerprint. The share has no bearing
/// on who is admitted or billed.
pub fn consumer(context: &Context, user: Option<[u8; 32]>, database: &str) -> Consumer {
    let serving = context.member.serving().ok().filter(|serving| serving.engine.tenants().exist());
    match serving.and_then(|serving| serving.engine.tenants().of_name(database)) {
        Some(tenant) => Consumer::of_tenant(user, tenant.0),
        None => Consumer::of(user, database),
    }
}

/// Waits while this member fetches the key of the tenant of `database` or unlocks it, so that a restart refuses nothing.
/// The caller must have rights in `database`, because the wait reveals the state of the key.
///
/// # Errors
/// `Overloaded` if that takes too long, as without a leader. The key is not to blame, and drivers may retry the call.
pub async fn await_opening(
    context: &Context,
    database: &str,
    deadline: &Deadline,
) -> Result<(), ServiceError> {
    let Ok(serving) = context.serving() else { return Ok(()) };
    opened(&serving, database, deadline).await
}

/// As [`await_opening`].
pub(crate) async fn opened(
    serving: &Serving,
    database: &str,
    deadline: &Deadline,
) -> Result<(), ServiceError> {
    if !serving.engine.tenants().exist() {
        return Ok(());
    }
    let until = deadline.within(OPENING_LIMIT).at();
    let waited = timeout_at(until, serving.engine.tenants().await_opening(database, until + OPENING_LIMIT));
    waited.await.map_err(|_| ServiceError::Overloaded {
        queue: "steps are left before the tenant's database opens",
        retry_after: POLL_INTERVAL,
    })
}

/// Starts the job that ends the cursors, transactions, shapes and profiles of locked and of damaged databases. They hold
/// documents, and with their snapshots the tenant's key and the files that a repair must replace.
pub fn end_work_of_locked(jobs: &Jobs, context: &Context, serving: &Serving) {
    // The job rests, because a start unlocks thousands of databases, one after the other.
    let job = Job::new("locked_tenants").wake_on(serving.engine.tenants().changes()).rest(POLL_INTERVAL / 10);
    jobs.start(job, context.clone(), |context| Box::pin(end_work(context)));
}

async fn end_work(context: &Context) -> Step {
    let engine = context.member.serving()?.engine.clone();
    if engine.tenants().exist() || !engine.repairs().damaged().is_empty() {
        let context = context.clone();
        // The last cursor or transaction of a database closes the database's files.
        spawn_blocking(move || {
            context.open_cursors.end_databases(|name| engine.tenants().is_shut(name));
            context.transactions.abort_locked();
            let databases = engine.databases();
            context.index_builds.forget_failures(|id| {
                databases.is_locked(DatabaseId(id)) || databases.name(DatabaseId(id)).is_none()
            });
            context.monitor.forget_dropped(&engine);
        })
        .await?;
    }
    Ok(Next::After(POLL_INTERVAL))
}
