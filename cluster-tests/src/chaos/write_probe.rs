//! A client that writes throughout a run, to show when the replica set takes writes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bson::doc;
use coffer_client::{Client, ClientOptions, UpdateOptions};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use crate::workloads::Members;

/// The database of the probe, which belongs to no tenant.
const DATABASE: &str = "chaos-probe";

/// The pause between two writes.
const PAUSE: Duration = Duration::from_millis(200);

/// The timeouts of a write and of its first attempt. They are short, so that a member that never answers hides the
/// recovery of the replica set only briefly.
const DEADLINE: Duration = Duration::from_secs(5);
const FIRST_TRY: Duration = Duration::from_secs(1);

/// Updates one document again and again, until the probe is stopped or dropped.
#[derive(Debug)]
pub(super) struct WriteProbe {
    acknowledged: Arc<Mutex<Vec<Duration>>>,
    task: JoinHandle<()>,
}

impl WriteProbe {
    /// Starts writing to `members`, which can change. Times count from `start`.
    pub(super) fn start(members: Members, start: Instant) -> Self {
        let acknowledged = Arc::new(Mutex::new(Vec::new()));
        let task = tokio::spawn(write(members, start, Arc::clone(&acknowledged)));
        Self { acknowledged, task }
    }

    /// Stops writing. Returns the times at which writes were acknowledged, in ascending order.
    pub(super) fn stop(self) -> Vec<Duration> {
        self.task.abort();
        self.acknowledged.lock().clone()
    }
}

impl Drop for WriteProbe {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn write(members: Members, start: Instant, acknowledged: Arc<Mutex<Vec<Duration>>>) {
    let filter = doc! { "_id": 1 };
    let update = doc! { "$inc": { "writes": 1_i64 } };
    let mut known = BTreeMap::new();
    let mut client = None;
    loop {
        let current = members.now();
        if current != known {
            known = current;
            let options = ClientOptions {
                endpoints: known.values().cloned().collect(),
                deadline: DEADLINE,
                first_try: Some(FIRST_TRY),
                ..ClientOptions::default()
            };
            // Invalid addresses also fail for the clients of the workloads, which report the error.
            client = Client::connect(options).ok();
        }
        if let Some(client) = &client {
            let collection = client.database(DATABASE).collection("probe");
            if collection.update_one(&filter, &update, UpdateOptions::upsert()).await.is_ok() {
                acknowledged.lock().push(start.elapsed());
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}
