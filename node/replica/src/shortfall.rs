//! Finds out what a voter could not serve if it took over from this leader.
//!
//! Only the tenants that the leader serves now are compared. A voter that has no key of such a tenant fetches the key when asked, because
//! reads wake a tenant only on the leader. Idle tenants are left out: no member holds their keys, and fetching them all would cost a call to a
//! key service for each tenant.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coffer_proto::internal::v1::Vitals;
use coffer_storage::Engine;
use futures::future::join_all;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout_at};

use crate::member::Member;
use crate::peer_calls::PeerCall;

/// A disk that delays the log by less than this is never slow.
pub const MIN_SLOW_DELAY: Duration = Duration::from_secs(1);

/// The pause between two questions to a voter that is fetching keys.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What a voter lacks. A smaller value means a better successor, so the fields are ordered from the worst lack to the mildest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shortfall {
    /// The voter has not answered.
    is_unknown: bool,
    /// The voter's disk is slow or nearly full, which affects the writes to all databases.
    has_bad_disk: bool,
    /// A database that belongs to no tenant is damaged on the voter.
    has_damage: bool,
    /// The number of the leader's tenants whose key the voter lacks, or whose databases are damaged on the voter.
    tenants: u32,
}

impl Shortfall {
    /// The shortfall of a voter that has not answered.
    pub(crate) const UNKNOWN: Self =
        Self { is_unknown: true, has_bad_disk: false, has_damage: false, tenants: 0 };

    /// Whether the voter can serve every database that the leader serves. The state of the voter's disk doesn't count.
    pub fn serves_as_much(self) -> bool {
        !self.is_unknown && !self.has_damage && self.tenants == 0
    }

    fn of(vitals: &Vitals, is_short_of_space: bool) -> Self {
        Self {
            is_unknown: false,
            has_bad_disk: is_short_of_space || Duration::from_millis(vitals.disk_delay_ms) >= MIN_SLOW_DELAY,
            has_damage: vitals.has_damage,
            tenants: vitals.unserved_tenants,
        }
    }
}

/// Returns the shortfall of each of the `voters`, by id, within `limit`. A key that a voter is still fetching after `limit` counts as missing.
pub async fn shortfalls(
    member: &Member,
    engine: &Arc<Engine>,
    voters: &[u64],
    limit: Duration,
) -> BTreeMap<u64, Shortfall> {
    let start = Instant::now();
    let engine = engine.clone();
    // The list of databases can be locked by a thread that waits for a hung disk. Such a leader serves no tenant.
    let served = timeout_at(start + limit / 2, spawn_blocking(move || engine.tenants().served())).await;
    let tenant_ids = &Vec::from_iter(served.into_iter().flatten().flatten().map(|tenant| tenant.0));
    let ask = |id: u64| async move {
        let mut shortfall = Shortfall::UNKNOWN;
        let poll = async {
            let mut call = PeerCall::new(member, id, limit).ok()?;
            loop {
                let vitals = call.report_vitals(tenant_ids.clone()).await.ok()?;
                let is_short_of_space =
                    member.log().is_some_and(|log| log.peer_memory().is_short_of_space(id));
                shortfall = Shortfall::of(&vitals, is_short_of_space);
                if vitals.waking_tenants == 0 {
                    return Some(());
                }
                sleep(POLL_INTERVAL).await;
            }
        };
        // After a timeout or a failure, the last answer counts.
        let _: Result<Option<()>, _> = timeout_at(start + limit, poll).await;
        (id, shortfall)
    };
    join_all(voters.iter().copied().map(ask)).await.into_iter().collect()
}
