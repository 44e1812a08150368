//! The chores that keep a member's databases within its memory and its disk. Each needs a thread of its own when it works, because
//! a compaction or a checkpoint can take minutes, and memory must be freed meanwhile.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use coffer_keyring::DatabaseId;

use crate::{OPEN_DATABASE_BYTES, engine::Engine, error::StorageError};

const INTERVAL: Duration = Duration::from_millis(250);

/// How often the space of dropped and deleted data is looked for.
const RECLAIM_INTERVAL: Duration = Duration::from_secs(2);

/// With more open databases than this, work that looks at all of them runs less often.
const DATABASES_PER_INTERVAL: usize = 500;

/// How often to check which databases are in use.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);

/// Idle databases that are closed in one interval. Each takes some milliseconds.
const CLOSED_AT_ONCE: usize = 16;

/// The memory of so many open databases is part of what every member needs. Further ones take theirs from the requests' budget.
const INCLUDED_DATABASES: usize = 64;

/// One recurring chore.
pub struct Upkeep {
    /// The name of the background job that does the chore.
    pub name: &'static str,
    interval: Interval,
    work: Work,
}

impl Upkeep {
    /// All chores of `engine`. Also measures the disk, so that its free space is known before the first chore runs.
    pub fn all(engine: &Engine) -> [Self; 6] {
        engine.databases().space().measure();
        chores(engine).map(|(name, interval, work)| Self { name, interval, work })
    }

    /// The pause before the next run.
    pub fn interval(&self, engine: &Engine) -> Duration {
        (self.interval)(engine.databases().opener().open_count())
    }

    /// Does the chore once. A failure that the member can't survive fails the log. Blocks.
    pub fn run(&mut self, engine: &Engine) {
        (self.work)(engine);
    }
}

fn chores(engine: &Engine) -> [(&'static str, Interval, Work); 6] {
    let analyzer_bytes = Arc::new(AtomicUsize::new(0));
    let mut closer =
        Closer { looked: Instant::now(), idle: Vec::new(), analyzer_bytes: analyzer_bytes.clone() };
    let analyzer_memory = engine.databases().memory().hold(0);
    let measure_analyzers = move |engine: &Engine| {
        let bytes = engine.databases().analyzer_bytes();
        analyzer_memory.set(bytes);
        analyzer_bytes.store(bytes, Relaxed);
    };
    let memory = engine.databases().memory().hold(0);
    let measure = move |engine: &Engine| {
        let databases = engine.databases();
        databases.space().measure();
        memory.set(databases.opener().open_count().saturating_sub(INCLUDED_DATABASES) * OPEN_DATABASE_BYTES);
    };
    let close = move |engine: &Engine| {
        if let Err(error) = closer.close_some(engine)
            && !engine.databases().is_closed()
        {
            engine.databases().log().fail(&format!("close a database: {error}"));
        }
    };
    [
        (
            "reclaim_space",
            |open| stretched(RECLAIM_INTERVAL, open),
            Box::new(|engine| engine.databases().compactions().reclaim_space()),
        ),
        (
            "balance_caches",
            |open| stretched(INTERVAL, open),
            Box::new(|engine| engine.databases().opener().caches.balance()),
        ),
        (
            "compact_dead_keys",
            |_| INTERVAL,
            Box::new(|engine| engine.databases().compactions().compact_dead_keys()),
        ),
        ("measure_analyzers", |open| stretched(INTERVAL, open), Box::new(measure_analyzers)),
        ("measure_space", |_| INTERVAL, Box::new(measure)),
        ("close_databases", |_| INTERVAL, Box::new(close)),
    ]
}

/// The pause between two runs, by the number of open databases.
type Interval = fn(usize) -> Duration;

type Work = Box<dyn FnMut(&Engine) + Send>;

/// The interval of work that looks at every open database. It grows with their number, so that the work's cost doesn't.
fn stretched(interval: Duration, open: usize) -> Duration {
    interval * (open / DATABASES_PER_INTERVAL).max(1) as u32
}

/// Closes the databases that are idle, and those beyond the limit.
struct Closer {
    looked: Instant,
    /// Databases that were idle at the last check, and are still open.
    idle: Vec<DatabaseId>,
    /// The memory of the open databases' custom analyzers, which takes the room of other databases.
    analyzer_bytes: Arc<AtomicUsize>,
}

impl Closer {
    fn close_some(&mut self, engine: &Engine) -> Result<(), StorageError> {
        let databases = engine.databases();
        if !databases.has_room_for_flush() {
            return Ok(());
        }
        let displaced = self.analyzer_bytes.load(Relaxed) / OPEN_DATABASE_BYTES;
        let most = databases.options().max_open_databases.saturating_sub(displaced);
        if databases.opener().open_count() > most {
            databases.close_beyond(most)?;
        }
        if self.looked.elapsed() >= IDLE_INTERVAL {
            self.looked = Instant::now();
            self.idle = databases.idle();
        }
        let some = self.idle.split_off(self.idle.len().saturating_sub(CLOSED_AT_ONCE));
        some.into_iter().try_for_each(|id| databases.evict(id).map(drop))
    }
}
