//! Keeps this member's databases healthy: scrubs the files of all databases, and repairs damaged ones from peers, except for the admin
//! database. Neither job needs a tenant's key, so idle and locked tenants are covered too.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::{DatabaseId, TenantId};
use coffer_proto::help::HelpCode;
use coffer_replica::Serving;
use coffer_replica::help::hint;
use coffer_replica::jobs::{Job, JobError, Jobs, Next, Step};
use coffer_replica::scheduler::{Rounds, Turn, Work, WorkKind};
use coffer_replica::transport::request_repair;
use coffer_storage::{DamagedDatabase, Engine, ScrubFile};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use crate::Keys;
use crate::tenants::store;

/// Attempts to repair a tenant's database from peers; label `outcome` (`repaired`, `failed`).
pub const TENANT_REPAIRS: &str = "coffer_tenant_repairs_total";

/// As [`TENANT_REPAIRS`], for the databases without a tenant.
pub const DATABASE_REPAIRS: &str = "coffer_database_repairs_total";

/// Bytes of files that the scrub has read.
pub const SCRUBBED_BYTES: &str = "coffer_scrubbed_bytes_total";

/// The first pause between two attempts to repair a database. The pause doubles with each attempt, up to `MAX_PAUSE`.
const MIN_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(30);

/// A database that has been healthy for this long starts again with the shortest pause.
const FORGET_AFTER: Duration = Duration::from_secs(120);

/// How often the scrub looks for the databases whose turn has come.
const LIST_INTERVAL: Duration = Duration::from_secs(60);

/// For the bandwidth limit, a file counts as at least this many bytes, because opening a file costs a seek.
const MIN_FILE_BYTES: u64 = 64 << 10;

/// How often and how fast files are verified.
#[derive(Clone, Copy, Debug)]
pub struct ScrubPolicy {
    /// The period in which each database is verified once. Zero turns scrubbing off.
    pub interval: Duration,
    /// The limit on reading, in bytes per second.
    pub bandwidth: u64,
}

/// The attempts to repair one database.
struct Attempts {
    count: u32,
    next: Instant,
}

/// Starts the jobs that scrub and repair.
pub fn keep_healthy(jobs: &Jobs, keys: &Arc<Keys>, serving: &Arc<Serving>, policy: ScrubPolicy) {
    if !policy.interval.is_zero() {
        let scrub = Scrub { engine: serving.engine.clone(), policy, rounds: Rounds::begin() };
        serving.scheduler.start(jobs, WorkKind::Scrub, scrub);
    }
    // A step transfers a whole database.
    let job = Job::new("repairs")
        .wake_when(serving.engine.clone(), |engine| Box::pin(async { engine.repairs().changed().await }))
        .stuck_after(Duration::from_hours(24));
    let repairer = Repairer { keys: keys.clone(), serving: serving.clone(), history: HashMap::new() };
    jobs.start(job, repairer, |repairer| Box::pin(repairer.step()));
}

/// The work that verifies the files of all databases.
struct Scrub {
    engine: Arc<Engine>,
    policy: ScrubPolicy,
    rounds: Rounds,
}

impl Work for Scrub {
    type Target = DatabaseId;
    type Rest = Vec<ScrubFile>;

    fn interval(&self) -> Duration {
        self.policy.interval.min(LIST_INTERVAL)
    }

    async fn list(&self) -> Result<Vec<DatabaseId>, JobError> {
        Ok(self.rounds.due(self.policy.interval, self.engine.repairs().databases_to_scrub()))
    }

    /// Verifies a single file, so that a large database doesn't delay the other databases.
    async fn take_turn(
        &self,
        id: DatabaseId,
        mut files: Vec<ScrubFile>,
    ) -> Result<Turn<Self::Rest>, JobError> {
        if files.is_empty() {
            files = with_engine(&self.engine, move |engine| engine.repairs().files_to_scrub(id)).await;
        }
        if let Some(file) = files.pop() {
            let bytes = with_engine(&self.engine, move |engine| engine.repairs().scrub(&file)).await;
            metrics::counter!(SCRUBBED_BYTES).increment(bytes);
            sleep(Duration::from_secs_f64(bytes.max(MIN_FILE_BYTES) as f64 / self.policy.bandwidth as f64))
                .await;
        }
        Ok(if files.is_empty() { Turn::Done } else { Turn::More(files) })
    }
}

/// The state of the job that repairs one database at a time.
struct Repairer {
    keys: Arc<Keys>,
    serving: Arc<Serving>,
    history: HashMap<DatabaseId, Attempts>,
}

impl Repairer {
    async fn step(&mut self) -> Step {
        let Self { keys, serving, history } = self;
        let repairs = serving.engine.repairs();
        with_engine(&serving.engine, |engine| engine.repairs().isolate()).await;
        history.retain(|_, attempts| attempts.next.elapsed() < FORGET_AFTER);
        let now = Instant::now();
        let due_at =
            |database: &DamagedDatabase| history.get(&database.id).map_or(now, |attempts| attempts.next);
        let damaged = repairs.damaged().into_iter().map(|database| (due_at(&database), database));
        let Some((due, database)) = damaged.min_by_key(|(due, _)| *due) else { return Ok(Next::OnWake) };
        if due <= now {
            let count = history.get(&database.id).map_or(0, |attempts| attempts.count);
            attempt(keys, serving, &database, count).await;
            let pause = MIN_PAUSE.saturating_mul(2_u32.saturating_pow(count)).min(MAX_PAUSE);
            history.insert(
                database.id,
                Attempts { count: count.saturating_add(1), next: Instant::now() + pause },
            );
        }
        let next = Next::After(due - now);
        if repairs.damaged().iter().any(|still| still.id == database.id) {
            let text = format!("database {} is still damaged", database.id);
            return Err(JobError::new(text).alerted_elsewhere().then(next));
        }
        Ok(next)
    }
}

/// Makes one attempt to repair `database`, by reopening the files or by fetching a peer's copy. `earlier` is the number
/// of recent attempts for this database.
async fn attempt(keys: &Keys, serving: &Arc<Serving>, database: &DamagedDatabase, earlier: u32) {
    let DamagedDatabase { id, tenant, report } = database;
    let id = *id;
    let name = tenant.map(|tenant| wake_tenant(serving, tenant));
    let audit = |text: String| name.iter().for_each(|name| store::audit(keys, name, text.clone()));
    let (help, attempts) = match tenant {
        Some(_) => (HelpCode::TenantStuck, TENANT_REPAIRS),
        None => (HelpCode::DatabaseDamaged, DATABASE_REPAIRS),
    };
    let tenant = name.as_deref();
    if earlier == 0 {
        tracing::error!(tenant, database = %id, error = report.cause, help = hint(Some(help)), "a database is damaged");
        audit(format!("this member's copy of the database #{} is damaged", id.0));
    }
    // A cause such as a full disk may have passed, and opening the files again is cheaper than a transfer.
    if !report.is_corruption && earlier.is_multiple_of(2) {
        with_engine(&serving.engine, move |engine| engine.repairs().reopen(id)).await;
        return;
    }
    let mut peers: Vec<u64> = keys.member.peers().into_keys().collect();
    // Begin with another peer each time: the last peer's copy may have damage that no checksum shows.
    let first = (earlier as usize / 2).checked_rem(peers.len()).unwrap_or(0);
    peers.rotate_left(first);
    for peer in peers {
        match request_repair(&keys.member, peer, &serving.engine, id).await {
            Ok(()) => {
                metrics::counter!(attempts, "outcome" => "repaired").increment(1);
                tracing::info!(tenant, database = %id, peer, "repaired a database");
                return audit(format!("repaired the database #{} from member {peer}", id.0));
            }
            Err(why) => tracing::warn!(tenant, database = %id, peer, why, "a peer supplies no healthy copy"),
        }
    }
    metrics::counter!(attempts, "outcome" => "failed").increment(1);
    serving.engine.repairs().give_up(id);
}

/// Wakes `tenant`, because only an awake tenant's alerts are updated, and returns the tenant's name.
fn wake_tenant(serving: &Serving, tenant: TenantId) -> String {
    serving.engine.tenants().want(tenant);
    let records = store::read(serving).unwrap_or_default();
    let found = records.all().find(|(record, _)| record.id == tenant.0);
    found.map(|(record, _)| record.name.clone()).unwrap_or_default()
}

/// Runs `work` on a blocking thread. Returns the default value if the work panics or the runtime is shutting down.
async fn with_engine<T: Default + Send + 'static>(
    engine: &Arc<Engine>,
    work: impl FnOnce(&Engine) -> T + Send + 'static,
) -> T {
    let engine = engine.clone();
    spawn_blocking(move || work(&engine)).await.unwrap_or_default()
}
