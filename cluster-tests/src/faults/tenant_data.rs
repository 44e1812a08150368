//! What happens to tenants' data in a chaos run: files are damaged, and databases are backed up and restored.

use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::ensure;
use async_trait::async_trait;
use bson::doc;
use coffer_client::backups::{BackupStore, SetBackupsRequest, StartBackupRequest, StartRestoreRequest};
use coffer_client::{Client, Error};
use rand::RngExt as _;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;

use super::calls::{answered, called, operator};
use super::tenants::is_of_bystander;
use super::{ClusterUnderTest, Fault, Injection};
use crate::cluster::Cluster;
use crate::damage::{self, DamagedFile, tenant_tables};
use crate::settings::Settings;
use crate::wait::wait_for;

/// A tenant's database that only restores write to, so that they know what their result must have.
const LEDGER: &str = "chaos-ledger";

const RESTORE_TIMEOUT: Duration = Duration::from_secs(15);

/// Something that happens to a tenant's data.
#[derive(Clone, Copy, Debug)]
enum DataFault {
    Damage,
    Backup,
    Restore,
}

/// A new instance of each fault of this family. They need [`data_settings`] and [`start_backups`].
pub fn data_faults() -> Vec<Box<dyn Fault>> {
    [DataFault::Damage, DataFault::Backup, DataFault::Restore].map(|fault| Box::new(fault) as _).into()
}

/// Frequent scrubs, and a log that is shipped soon.
pub fn data_settings(settings: &mut Settings) {
    settings.text("storage.scrub_interval", "2s").text("backup.ship_interval", "1s");
}

/// Sets up backups to a directory.
///
/// # Errors
/// If the replica set refuses that for `deadline`.
pub async fn start_backups(cluster: &Cluster, deadline: Duration) -> anyhow::Result<()> {
    let folder = cluster.folder().join("store");
    std::fs::create_dir(&folder)?;
    let store = BackupStore { url: folder.display().to_string(), ..BackupStore::default() };
    let request = SetBackupsRequest { store: Some(store), ..SetBackupsRequest::default() };
    let backups = cluster.client()?.backups();
    let set = async || backups.set(request.clone()).await.map(drop).map_err(|error| error.to_string());
    wait_for("backups to be set up", deadline, set).await
}

/// Has a member restore the newest backup with its log, and compare every database with its own. Returns their number.
///
/// # Errors
/// The test fails, or leaves a database out.
pub async fn verify_backups(cluster: &Cluster, deadline: Duration) -> anyhow::Result<u64> {
    let client = cluster.client()?;
    wait_for("the last backup to end", deadline, async || {
        let status = client.backups().show().await.map_err(|error| error.to_string())?;
        if status.job.is_none() { Ok(()) } else { Err(format!("{status:?}")) }
    })
    .await?;
    let verified = cluster.coffer(&["backup", "verify"]).await?.succeeded()?;
    ensure!(!verified.stderr.contains("locked tenants"), "{}", verified.stderr);
    Ok(client.list_databases().await?.len() as u64)
}

/// The file that a fault has damaged, unless it was replaced or its member has left.
pub(super) fn unrepaired(field: &ClusterUnderTest) -> Option<&DamagedFile> {
    field.damaged_file.as_ref().filter(|file| field.cluster.ids().contains(&file.member) && file.exists())
}

#[async_trait]
impl Fault for DataFault {
    fn name(&self) -> &'static str {
        match self {
            Self::Damage => "tenant-damaged",
            Self::Backup => "tenant-backup",
            Self::Restore => "tenant-restore",
        }
    }

    fn summary(&self) -> &'static str {
        match self {
            Self::Damage => "a bit flips in a table of a tenant's database on one member",
            Self::Backup => "a backup begins",
            Self::Restore => "a tenant's database is restored under another name",
        }
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::ZERO..=Duration::ZERO
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        let client = operator(field)?;
        match self {
            Self::Damage => flip_bit(field, &client, rng).await,
            Self::Backup => {
                let request =
                    StartBackupRequest { full: rng.random_bool(0.25), ..StartBackupRequest::default() };
                Ok(called(client.backups().start(request).await, |job| format!("job {}", job.id)))
            }
            Self::Restore => restore(&client, rng.random()).await,
        }
    }

    async fn lift(&mut self, _: &mut ClusterUnderTest) -> anyhow::Result<()> {
        Ok(())
    }

    fn expected_errors(&self) -> &'static [&'static str] {
        match self {
            Self::Damage => damage::EXPECTED_ERRORS,
            Self::Backup | Self::Restore => &[],
        }
    }
}

async fn flip_bit(
    field: &mut ClusterUnderTest,
    client: &Client,
    rng: &mut ChaCha8Rng,
) -> anyhow::Result<Injection> {
    // One at a time, so that a healthy copy exists whichever member another fault takes away.
    if unrepaired(field).is_some() {
        return Ok(Injection::Skipped("the last damage is not repaired yet".to_owned()));
    }
    let Ok(databases) = client.list_databases().await else {
        return Ok(Injection::Skipped("the databases can't be listed".to_owned()));
    };
    let Some(victim) = field.free().choose(rng).copied() else {
        return Ok(Injection::Skipped("all members are in use by other faults".to_owned()));
    };
    let mut tables = Vec::new();
    for database in databases.iter().filter(|database| !is_of_bystander(&database.name)) {
        tables.extend(tenant_tables(field.cluster.member(victim), database.id)?);
    }
    let seed = rng.random();
    field.damaged_file =
        tables.choose(rng).map(|table| DamagedFile::flip(victim, table, seed)).transpose()?.flatten();
    Ok(match &field.damaged_file {
        Some(file) => Injection::Installed(format!("member {victim}: {}", file.path.display())),
        None => Injection::Skipped(format!("member {victim} has no table of a tenant")),
    })
}

/// A restore may fail because of other faults, but one that succeeds must have every acknowledged write.
async fn restore(client: &Client, number: u32) -> anyhow::Result<Injection> {
    let copy = format!("{LEDGER}-{number:08x}");
    let started = async {
        client.database(LEDGER).collection("c").insert_one(doc! {}).await?;
        let written = count(client, LEDGER).await?;
        let request = StartRestoreRequest {
            database: LEDGER.to_owned(),
            to_database: copy.clone(),
            ..StartRestoreRequest::default()
        };
        Ok::<_, Error>((written, client.backups().start_restore(request).await?.id))
    };
    let (written, id) = match answered(started.await) {
        Ok(started) => started,
        Err(injection) => return Ok(injection),
    };
    // The closure owns what it uses, or the compiler can't tell that the future is `Send`.
    let backups = client.backups();
    let ended = wait_for("the restore to end", RESTORE_TIMEOUT, async move || {
        let status = backups.show().await.map_err(|error| error.to_string())?;
        status.restores.into_iter().find(|job| job.id == id && job.finished_ms != 0).ok_or_else(String::new)
    });
    let injection = match ended.await {
        Err(_) => return Ok(Injection::Unknown(format!("restore {id} still runs"))),
        Ok(job) if !job.failure.is_empty() => Injection::Unknown(job.failure),
        Ok(_) => match count(client, &copy).await {
            Ok(restored) => {
                ensure!(restored >= written, "restore {id} has {restored} of {written} documents");
                Injection::Installed(format!("{restored} documents"))
            }
            Err(_) => Injection::Unknown(format!("the result of restore {id} can't be read")),
        },
    };
    // If it stays, the members are compared with it.
    drop(client.database(&copy).drop().await);
    Ok(injection)
}

async fn count(client: &Client, database: &str) -> Result<i32, Error> {
    let reply = client.database(database).run_command(&doc! { "count": "c" }).await?;
    Ok(reply.get_i32("n").unwrap_or_default())
}
