//! Background work of the leader: raises the feature version, builds indexes, deletes expired documents and events, evicts
//! from capped collections, and drops collections left by an interrupted `$out`.
//!
//! Invariants:
//! - All changes are log entries of limited size, with pauses in between, so that clients can write.
//! - The data alone shows the remaining work, so that the next leader can continue.

mod builds;
mod expiry;
mod index_builds;
mod limits;
mod temporary;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use coffer_replica::{Member, Serving, raise_feature, refuse_unless_leader};
use tokio::time::sleep;

use crate::context::Context;

pub use builds::Build;
pub use expiry::EXPIRED;
pub use index_builds::IndexBuilds;
pub use temporary::temporary_collection;

/// How long one entry may take.
const ENTRY_LIMIT: Duration = Duration::from_secs(30);

/// The longest pause between two entries.
const MAX_PAUSE: Duration = Duration::from_millis(200);

/// How often the leader checks for work that an earlier leader has left.
const LOOK: Duration = Duration::from_secs(1);

/// Works while this member leads, until it is dropped. Documents that have expired are looked for every `expiry_interval`.
pub fn work(context: &Context, expiry_interval: Duration) -> coffer_replica::Boxed<'_, Infallible> {
    Box::pin(async move {
        tokio::select! {
            never = raise_feature(&context.member) => never,
            never = builds::build_indexes(context) => never,
            never = expiry::delete_expired(&context.member, expiry_interval) => never,
            never = limits::trim_events(&context.member) => never,
            never = limits::evict(&context.member) => never,
            never = temporary::drop_left_behind(&context.member) => never,
        }
    })
}

/// What this member serves with, if it leads.
fn leading(member: &Member) -> Option<Arc<Serving>> {
    member.serving().ok().filter(|serving| refuse_unless_leader(&serving.raft).is_ok())
}

/// Rests as long as the last entry took, so that half of the time is left to others.
async fn rest(took: Duration) {
    sleep(took.min(MAX_PAUSE)).await;
}
