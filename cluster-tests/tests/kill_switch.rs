//! A revocation takes effect whatever else hangs: the disks, the log, or the processors.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bson::{Document, doc};
use coffer_client::InsertManyOptions;
use coffer_cluster_tests::dev_kms::{HOME_REGION, OTHER_REGION};
use coffer_cluster_tests::mongo_connection::{MongoConnection, refusal_code};
use coffer_cluster_tests::{Cluster, ClusterBuilder, wait_for};
use coffer_keyring::MemberId;
use coffer_keyring::kms::Region;
use coffer_keyring::kms::local::LocalFault;
use coffer_proto::internal::v1::ReportKeysRequest;
use coffer_proto::internal::v1::members_client::MembersClient;
use coffer_proto::wire::{CLUSTER_ID_METADATA, FROM_METADATA, TO_METADATA};
use rustix::fs::{CWD, Mode, OFlags};

use crate::tenants::create;

const SOON: Duration = Duration::from_secs(60);

/// The exit status of a member whose key was revoked.
const REVOKED: i32 = 77;

/// The code of `TenantKeyRevoked`.
const TENANT_REVOKED: i32 = 770_000_001;

/// The code of `CursorNotFound`.
const CURSOR_NOT_FOUND: i32 = 43;

/// The ERROR lines of members whose key is revoked.
const DENIALS: [&str; 4] = ["denied", "Denied", "revoked", "DisabledException"];

/// A client that reads from one member without asking its peers, and has a cursor open there.
struct Reader {
    connection: MongoConnection,
    database: &'static str,
    cursor: i64,
}

impl Reader {
    async fn open(address: &str, database: &'static str) -> anyhow::Result<Self> {
        let mut reader = Self { connection: MongoConnection::open(address).await?, database, cursor: 0 };
        reader.cursor = reader.find(false).await?.get_document("cursor")?.get_i64("id")?;
        ensure!(reader.cursor != 0, "the collection has too few documents");
        Ok(reader)
    }

    async fn find(&mut self, single_batch: bool) -> anyhow::Result<Document> {
        let find = doc! { "find": "c", "batchSize": 1, "singleBatch": single_batch, "readConcern": { "level": "local" } };
        self.run(find).await
    }

    async fn get_more(&mut self) -> anyhow::Result<Document> {
        self.run(doc! { "getMore": self.cursor, "collection": "c", "batchSize": 1 }).await
    }

    async fn run(&mut self, mut command: Document) -> anyhow::Result<Document> {
        command.extend(doc! { "$db": self.database, "$readPreference": { "mode": "nearest" } });
        self.connection.run(&command, None).await
    }
}

/// Writes documents to `database`, and opens a reader on each member.
async fn readers(cluster: &mut Cluster, database: &'static str) -> anyhow::Result<Vec<Reader>> {
    let documents = Vec::from_iter((0..10).map(|id| doc! { "_id": id }));
    cluster
        .client()?
        .database(database)
        .collection("c")
        .insert_many(documents, InsertManyOptions::default())
        .await?;
    cluster.wait_converged(SOON).await?;
    let mut readers = Vec::new();
    for member in cluster.members() {
        readers.push(Reader::open(member.address(), database).await?);
    }
    Ok(readers)
}

async fn until_logged(cluster: &Cluster, id: u64, text: &str) -> anyhow::Result<()> {
    let member = cluster.member(id);
    wait_for(text, SOON, async || {
        member.output().contains(text).then_some(()).ok_or_else(|| member.log_tail())
    })
    .await
}

/// Starts a member whose standard error is a pipe that is full. The pipe stays full for as long as the returned file is open.
fn start_with_stalled_log(cluster: &mut Cluster, id: u64) -> anyhow::Result<File> {
    let member = cluster.member_mut(id);
    let log: PathBuf = member.config().with_file_name(format!("logs/start-{}.log", member.logs().len() + 1));
    rustix::fs::mkfifoat(CWD, &log, Mode::RUSR | Mode::WUSR)?;
    let mut pipe = File::from(rustix::fs::open(&log, OFlags::RDWR | OFlags::NONBLOCK, Mode::empty())?);
    let full =
        std::iter::repeat_with(|| pipe.write(b"\n")).find_map(Result::err).context("an endless pipe")?;
    ensure!(full.kind() == ErrorKind::WouldBlock, "{full}");
    member.start()?;
    // The harness reads the log by its name, and would wait for the end of the pipe.
    fs::remove_file(&log)?;
    fs::write(&log, "")?;
    Ok(pipe)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_whose_disks_hang_return_no_document_after_a_revocation_and_exit() -> anyhow::Result<()> {
    let builder = ClusterBuilder::new("kill-switch-disks").chaos_build().settings(|settings| {
        settings.text("stop.drain_timeout", "10m").text("stop.close_timeout", "10m");
    });
    let mut cluster = builder.start().await?;
    let readers = readers(&mut cluster, "shop").await?;
    for member in cluster.members() {
        member.chaos("disk hang").await?;
    }
    cluster.kms().disable()?;
    for (id, mut reader) in cluster.ids().into_iter().zip(readers) {
        until_logged(&cluster, id, "this member shuts down").await?;
        ensure!(reader.get_more().await.is_err(), "member {id} has continued a cursor");
        ensure!(
            Reader::open(cluster.member(id).address(), "shop").await.is_err(),
            "member {id} has answered a find"
        );
    }
    for (id, status) in cluster.all_exited(SOON).await? {
        ensure!(status.code() == Some(REVOKED), "member {id} ended with {status}");
    }
    cluster.kms().enable()?;
    cluster.start_all()?;
    cluster.wait_serving(SOON).await?;
    let count = cluster.client()?.database("shop").run_command(&doc! { "count": "c" }).await?;
    ensure!(count.get_i32("n")? == 10);
    cluster.finish_expecting(&DENIALS)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_a_hung_disk_and_no_key_service_adopts_the_denial_of_its_peers() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("kill-switch-adopted").chaos_build().start().await?;
    let leader = cluster.leader().await?;
    let victim = cluster.ids().into_iter().find(|id| *id != leader).context("a follower")?;
    cluster.member(victim).chaos("disk hang").await?;
    for region in [HOME_REGION, OTHER_REGION] {
        cluster.kms().admin().set_fault_for(MemberId(victim), &Region::parse(region)?, LocalFault::Outage)?;
    }
    // The outage is an event for the audit log, whose writer now hangs. The leader's routine request reads the head of that log.
    until_logged(&cluster, victim, "kms_unreachable").await?;
    let mut request = tonic::Request::new(ReportKeysRequest::default());
    let metadata = request.metadata_mut();
    metadata.insert(CLUSTER_ID_METADATA, cluster.member(victim).status().await?.cluster_id.parse()?);
    metadata.insert(FROM_METADATA, leader.into());
    metadata.insert(TO_METADATA, victim.into());
    let mut peer = MembersClient::new(cluster.member(victim).connect().await?);
    tokio::time::timeout(SOON, peer.report_keys(request)).await??;
    cluster.kms().disable()?;
    for (id, status) in cluster.all_exited(SOON).await? {
        ensure!(status.code() == Some(REVOKED), "member {id} ended with {status}");
    }
    cluster.finish_expecting(&[&DENIALS[..], &["kms_unreachable"]].concat())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_log_is_stalled_serves_and_exits_at_a_revocation() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("kill-switch-log").members(1).prepare().await?;
    let _pipe = start_with_stalled_log(&mut cluster, 1)?;
    cluster.wait_serving(SOON).await?;
    readers(&mut cluster, "shop").await?;
    cluster.kms().disable()?;
    ensure!(cluster.member_mut(1).exited(SOON).await?.code() == Some(REVOKED));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revocation_ends_a_shutdown_that_hangs() -> anyhow::Result<()> {
    let builder = ClusterBuilder::new("kill-switch-stop").members(1).chaos_build();
    let mut cluster =
        builder.settings(|settings| _ = settings.text("stop.close_timeout", "10m")).start().await?;
    readers(&mut cluster, "shop").await?;
    cluster.member(1).chaos("disk hang").await?;
    cluster.member_mut(1).terminate()?;
    until_logged(&cluster, 1, "stopping on request").await?;
    cluster.kms().disable()?;
    ensure!(cluster.member_mut(1).exited(SOON).await?.code() == Some(REVOKED));
    cluster.finish_expecting(&DENIALS)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_is_refused_while_a_hung_disk_holds_up_its_lock() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("kill-switch-tenant").members(1).chaos_build().start().await?;
    let key = create(&cluster, "acme").await?;
    let mut neighbour = readers(&mut cluster, "shop").await?.remove(0);
    let mut reader = readers(&mut cluster, "acme_shop").await?.remove(0);
    cluster.member(1).chaos("disk hang").await?;
    cluster.kms().admin().disable(&key)?;
    until_logged(&cluster, 1, coffer_keyring::audit::TENANT_REVOKED).await?;
    ensure!(refusal_code(&reader.find(true).await.unwrap_err()) == Some(TENANT_REVOKED));
    // The member may have closed the cursor already.
    let code = refusal_code(&reader.get_more().await.unwrap_err());
    ensure!(code == Some(TENANT_REVOKED) || code == Some(CURSOR_NOT_FOUND), "{code:?}");
    neighbour.get_more().await?;
    cluster.finish_expecting(&["tenant_revoked", "CK0097"])
}

/// Keeps all processors busy, four times over, for as long as the returned value lives.
fn saturate_processors() -> Arc<()> {
    let is_wanted = Arc::new(());
    for _ in 0..4 * thread::available_parallelism().map_or(1, usize::from) {
        let is_wanted = Arc::downgrade(&is_wanted);
        thread::spawn(move || {
            while is_wanted.strong_count() > 0 {
                std::hint::spin_loop();
            }
        });
    }
    is_wanted
}

/// Starts members with the default times, a stalled log and backups, and returns the pipes of their logs.
async fn start_with_default_times(name: &str) -> anyhow::Result<(Cluster, Vec<File>)> {
    let mut cluster = ClusterBuilder::new(name).chaos_build().default_clocks().prepare().await?;
    let pipes = cluster
        .ids()
        .into_iter()
        .map(|id| start_with_stalled_log(&mut cluster, id))
        .collect::<Result<_, _>>()?;
    cluster.wait_serving(SOON).await?;
    let store = cluster.folder().join("store");
    fs::create_dir(&store)?;
    cluster.coffer(&["backup", "set", "--to", &store.display().to_string()]).await?.succeeded()?;
    Ok((cluster, pipes))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes a minute, and all processors; `make soak` runs it"]
async fn with_default_times_all_members_exit_within_a_minute_beside_all_troubles() -> anyhow::Result<()> {
    let (mut cluster, _pipes) = start_with_default_times("kill-switch-minute").await?;
    readers(&mut cluster, "shop").await?;
    for member in cluster.members() {
        member.chaos("disk hang").await?;
    }
    let _load = saturate_processors();
    // The members have only just unsealed, so their next probes are nearly a whole interval away.
    cluster.kms().disable()?;
    let revoked = Instant::now();
    let exits = cluster.all_exited(Duration::from_mins(1)).await?;
    eprintln!("the last member has exited {:.1?} after the revocation", revoked.elapsed());
    ensure!(revoked.elapsed() < Duration::from_mins(1));
    ensure!(exits.iter().all(|(_, status)| status.code() == Some(REVOKED)), "{exits:?}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes a minute, and all processors; `make soak` runs it"]
async fn with_default_times_a_tenant_is_locked_within_a_minute_beside_all_troubles() -> anyhow::Result<()> {
    let (mut cluster, _pipes) = start_with_default_times("kill-switch-tenant-minute").await?;
    let key = create(&cluster, "acme").await?;
    let readers = readers(&mut cluster, "acme_shop").await?;
    for member in cluster.members() {
        member.chaos("disk hang").await?;
    }
    let _load = saturate_processors();
    cluster.kms().admin().disable(&key)?;
    let revoked = Instant::now();
    for reader in readers {
        let reader = tokio::sync::Mutex::new(reader);
        wait_for("the refusal of the tenant", Duration::from_mins(1), async || {
            let error = reader.lock().await.find(true).await.err().ok_or("a document")?;
            (refusal_code(&error) == Some(TENANT_REVOKED)).then_some(()).ok_or(format!("{error:#}"))
        })
        .await?;
    }
    eprintln!("the last member has refused the tenant {:.1?} after the revocation", revoked.elapsed());
    ensure!(revoked.elapsed() < Duration::from_mins(1));
    cluster.finish()
}
