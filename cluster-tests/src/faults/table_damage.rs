//! A table file of a database that belongs to no tenant is damaged on one member. The member must notice the damage, and
//! replace that database with a copy from a peer, or all databases if the table is the admin database's.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use async_trait::async_trait;
use coffer_client::{Client, Error};
use coffer_proto::v1::MemberState;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use tokio::time::{Instant, sleep};

use super::calls::operator;
use super::tenants::is_of_bystander;
use super::{ClusterUnderTest, Fault, Injection};
use crate::damage::{DamagedFile, database_tables};
use crate::member::Member;

/// The id of the admin database.
const ADMIN_DATABASE: u64 = 0;

/// The file that a member keeps in its data directory from noticing damage in the admin database until the end of the repair.
const DAMAGE_RECORD: &str = "damaged.json";

/// The log message at the end of a repair of the admin database.
const REPAIRED_ALL: &str = "repaired the damaged databases from a peer";

/// The log message at the end of a repair of any other database.
const REPAIRED_ONE: &str = "repaired a database";

/// The exit status of a member that has met the damage while applying a log entry (docs/exit-status.md).
const STORAGE_FAILED: i32 = 74;

/// How often the damaged member may exit. One restart should be enough for the repair.
const MAX_EXITS: usize = 2;

const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// The timeout for a whole scrub, a restart and a copy of all databases, at the end of a long run on a busy machine.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(240);

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Parts of the ERROR lines that damage causes. They are accepted only from the damaged member, until its repair ends.
const ERRORS: &[&str] = &[
    "damage",
    "Corruption",
    "corrupt",
    "checksum",
    // RocksDB, which names the table that it can't read.
    ".sst",
    "storage failed",
    "CK0055",
];

/// One way of damaging a table. Each fault ends only when the member has no damaged table any more, and serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableDamage {
    /// A bit flips while the member is stopped.
    Flip,
    /// A bit flips while the member runs.
    FlipWhileRunning,
    /// The table loses its end while the member is stopped.
    Cut,
    /// The table is deleted while the member is stopped.
    Delete,
}

/// A new instance of each fault of this family. They need the frequent scrubs of [`run_settings`](super::run_settings).
pub fn damage_faults() -> Vec<Box<dyn Fault>> {
    [TableDamage::Flip, TableDamage::FlipWhileRunning, TableDamage::Cut, TableDamage::Delete]
        .map(|fault| Box::new(fault) as _)
        .into()
}

/// What a fault has done to a table.
enum DamagedTable {
    Flipped(DamagedFile),
    Cut { path: PathBuf, len: u64 },
    Deleted,
}

impl DamagedTable {
    /// Whether a file with the damage is still on the disk.
    fn exists(&self) -> bool {
        match self {
            Self::Flipped(file) => file.exists(),
            Self::Cut { path, len } => fs::metadata(path).is_ok_and(|metadata| metadata.len() == *len),
            Self::Deleted => false,
        }
    }
}

impl TableDamage {
    /// Damages the table at `path`, at a place that `seed` selects. `None` if a compaction has just deleted the table.
    fn apply(self, member: u64, path: &Path, seed: u64) -> anyhow::Result<Option<DamagedTable>> {
        let context = || format!("damaging {}", path.display());
        Ok(match self {
            Self::Flip | Self::FlipWhileRunning => {
                DamagedFile::flip(member, path, seed)?.map(DamagedTable::Flipped)
            }
            Self::Cut => {
                let file = File::options().write(true).open(path).with_context(context)?;
                let len = seed % file.metadata().with_context(context)?.len();
                file.set_len(len).with_context(context)?;
                Some(DamagedTable::Cut { path: path.to_owned(), len })
            }
            Self::Delete => {
                fs::remove_file(path).with_context(context)?;
                Some(DamagedTable::Deleted)
            }
        })
    }
}

#[async_trait]
impl Fault for TableDamage {
    fn name(&self) -> &'static str {
        match self {
            Self::Flip => "table-flipped",
            Self::FlipWhileRunning => "table-flipped-running",
            Self::Cut => "table-cut",
            Self::Delete => "table-deleted",
        }
    }

    fn summary(&self) -> &'static str {
        match self {
            Self::Flip => "a bit flips in a table of a plain database on a stopped member",
            Self::FlipWhileRunning => "a bit flips in a table of a plain database on a running member",
            Self::Cut => "a table of a plain database is truncated on a stopped member",
            Self::Delete => "a table of a plain database is deleted on a stopped member",
        }
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::ZERO..=Duration::ZERO
    }

    fn leaves_healthy_majority(&self) -> bool {
        true
    }

    fn runs_alone(&self) -> bool {
        true
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        if !field.is_whole() || !field.may_start() {
            return Ok(Injection::Skipped("a member is down or in use, or would stay sealed".to_owned()));
        }
        let Some(id) = field.may_fall().choose(rng).copied() else {
            return Ok(Injection::Skipped("all members must stay up".to_owned()));
        };
        let client = operator(field)?;
        let Ok(databases) = plain_databases(&client).await else {
            return Ok(Injection::Skipped("the databases can't be listed".to_owned()));
        };
        let Ok(before) = field.cluster.member(id).status().await else {
            return Ok(Injection::Skipped(format!("member {id} does not answer")));
        };
        field.hold(id, self.name());
        let member = field.cluster.member_mut(id);
        let stops = *self != Self::FlipWhileRunning;
        if stops {
            // A kill would leave half-written tables, whose damage nobody has to notice.
            member.terminate()?;
            let status = member.exited(STOP_TIMEOUT).await?;
            ensure!(status.success(), "member {id} exited with {status} after SIGTERM");
        }
        let log_position = member.log_position();
        let repairs_in_log = member.output().matches(REPAIRED_ONE).count();
        let damaged = match choose_table(member, &databases, rng)? {
            Some(path) => self.apply(id, &path, rng.random())?.map(|table| (path, table)),
            None => None,
        };
        if stops {
            member.start()?;
        }
        // A restart begins a new log.
        let earlier_repairs = if stops { 0 } else { repairs_in_log };
        let Some((path, table)) = damaged else {
            field.release(self.name());
            return Ok(Injection::Skipped(format!("member {id} has no table of a plain database")));
        };
        let is_its_database =
            |(id, _): &(&u64, _)| path.parent().is_some_and(|dir| dir.ends_with(format!("{id:016x}")));
        let name = databases.iter().find(is_its_database).map(|(_, name)| name.as_str());
        let before = Before { generation: before.generation, repairs: earlier_repairs };
        let repair = await_repair(member, &table, name, before).await;
        member.expect_errors_since(log_position, ERRORS);
        let outcome = repair.with_context(|| {
            format!("{} is damaged, and the log ends with:\n{}", path.display(), member.log_tail())
        })?;
        Ok(Injection::Installed(format!("member {id}: {}: {outcome}", path.display())))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        field.release(self.name());
        Ok(())
    }
}

/// The names of the clients' databases that belong to no tenant, by id.
async fn plain_databases(client: &Client) -> Result<BTreeMap<u64, String>, Error> {
    let databases = client.list_databases().await?;
    let mut of_tenants: BTreeSet<String> = BTreeSet::new();
    for tenant in client.tenants().list("").await? {
        of_tenants.extend(tenant.databases);
        of_tenants.extend(tenant.unconverted_databases);
    }
    let is_plain = |name: &str| !of_tenants.contains(name) && !is_of_bystander(name);
    let plain = databases.into_iter().filter(|database| is_plain(&database.name));
    Ok(plain.map(|database| (database.id, database.name)).collect())
}

/// Selects a table of the admin database in one of three cases, and otherwise a table of `databases`. `None` if the
/// member has no such table.
fn choose_table(
    member: &Member,
    databases: &BTreeMap<u64, String>,
    rng: &mut ChaCha8Rng,
) -> anyhow::Result<Option<PathBuf>> {
    let of_admin = database_tables(member, ADMIN_DATABASE)?;
    let mut of_clients = Vec::new();
    for database in databases.keys() {
        of_clients.extend(database_tables(member, *database)?);
    }
    let prefers_admin = rng.random_ratio(1, 3) && !of_admin.is_empty();
    let tables = if prefers_admin || of_clients.is_empty() { of_admin } else { of_clients };
    Ok(tables.choose(rng).cloned())
}

/// Whether the member has recorded damage in its admin database that it has yet to repair. A record stays behind without a
/// repair if a snapshot has replaced the generation.
fn has_recorded_damage(member: &Member, generation: u64) -> bool {
    let Ok(bytes) = fs::read(member.data_dir().join(DAMAGE_RECORD)) else { return false };
    let record: serde_json::Value = serde_json::from_slice(&bytes).unwrap_or_default();
    record["generation"].as_u64() == Some(generation)
}

/// Whether the member reads all of `database`, or has dropped it.
async fn is_intact(member: &Member, database: &str) -> bool {
    let is_dropped = |error: anyhow::Error| {
        error.downcast_ref::<tonic::Status>().is_some_and(|status| status.code() == tonic::Code::NotFound)
    };
    member.state_hash(database, 0).await.err().is_none_or(is_dropped)
}

/// A member's state before the damage.
#[derive(Clone, Copy)]
struct Before {
    generation: u64,
    /// The repairs of single databases in the member's current log.
    repairs: usize,
}

/// Waits until the member serves without the damaged table, and says how the table went away. Starts the member again
/// if the damage makes the member exit, as a supervisor would. `database` is `None` for the admin database.
async fn await_repair(
    member: &mut Member,
    table: &DamagedTable,
    database: Option<&str>,
    before: Before,
) -> anyhow::Result<&'static str> {
    let id = member.id();
    let deadline = Instant::now() + REPAIR_TIMEOUT;
    let mut exits = 0;
    loop {
        if let Some(status) = member.take_exit() {
            exits += 1;
            let is_expected = database.is_none() && status.code() == Some(STORAGE_FAILED);
            ensure!(is_expected, "member {id} exited with {status}");
            ensure!(exits <= MAX_EXITS, "member {id} has exited {exits} times without a repair");
            member.start()?;
        }
        // The record is looked for last, so that the wait goes on if the member notices the damage in between.
        let is_table_gone = !table.exists();
        let status = member.status().await.ok();
        let is_repair_pending =
            status.as_ref().is_some_and(|status| has_recorded_damage(member, status.generation));
        if let Some(status) = &status
            && status.state() == MemberState::Serving
            && !is_repair_pending
        {
            if status.generation > before.generation {
                let is_repaired = member.output().contains(REPAIRED_ALL);
                return Ok(if is_repaired { "repaired from a peer" } else { "replaced by a snapshot" });
            }
            let is_served = match database {
                Some(database) => is_table_gone && is_intact(member, database).await,
                None => is_table_gone,
            };
            if is_served {
                return Ok(match member.output().matches(REPAIRED_ONE).count() > before.repairs {
                    true => "repaired from a peer",
                    false => "the table was obsolete before the member noticed the damage",
                });
            }
        }
        ensure!(
            Instant::now() < deadline,
            "member {id} is not repaired after {REPAIR_TIMEOUT:?}: its state is {:?}, and it has {} damage",
            status.map(|status| status.state()),
            if is_repair_pending { "recorded" } else { "recorded no" }
        );
        sleep(POLL_INTERVAL).await;
    }
}
