//! Keeps the key inventory current, in every state of the member.

use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::kms::KmsErrorClass;
use coffer_proto::inventory::{self, DELETED, InventoryKey, KeyInventory};
use coffer_replica::jobs::{Failures, Job, JobError, Next, Step, blocking};
use tokio::sync::watch::Sender;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::Instant;

use super::compile::{compile, mark_configured};
use super::describe::{describe, enter};
use super::file::InventoryFile;
use crate::Keys;

/// How often to check for changed records and verdicts. Much shorter than the confirmation of a denial.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The number of probe intervals between two checks of a replica: a minute by default.
const CHECK_INTERVALS: u32 = 2;

/// The number of probe intervals between two checks of a former key, or after a refusal, which the owner's audit trail
/// would show each time: an hour by default.
const SLOW_CHECK_INTERVALS: u32 = 120;

/// The number of probe intervals after which the file is rewritten even if only times have changed: ten minutes by
/// default.
const REWRITE_INTERVALS: u32 = 20;

/// Starts the jobs that update the inventory and its file, until the member drains. `interval` is the probe interval of the customer key.
pub fn watch(keys: &Arc<Keys>, data_dir: PathBuf, interval: Duration) {
    keys.inventory.file.get_or_init(|| InventoryFile::new(&data_dir));
    let jobs = keys.member.runner().process();
    // The file has a job of its own, so that the inventory stays current while the disk hangs. That job waits for its first wake-up.
    let file_is_due = Sender::new(());
    let job = Job::new("key_inventory_file").wake_on(file_is_due.subscribe()).first_after(Duration::MAX);
    jobs.start(job, keys.clone(), |keys| Box::pin(write_file(keys)));
    let answered = Sender::new(Vec::new());
    let job = Job::new("key_inventory").wake_on(answered.subscribe());
    let watcher = Watcher {
        keys: keys.clone(),
        interval,
        written: None,
        file_is_due,
        due: HashMap::new(),
        requests: JoinSet::new(),
        answered,
        verdicts: Vec::new(),
        compiled: None,
    };
    jobs.start(job, watcher, |watcher| Box::pin(watcher.step()));
}

/// The state of the job that updates the inventory.
struct Watcher {
    keys: Arc<Keys>,
    interval: Duration,
    /// The inventory that was last read from the file or ordered to be written, and the time of that; `None` until the file was read.
    written: Option<(Option<KeyInventory>, Instant)>,
    /// Wakes the job that writes the file.
    file_is_due: Sender<()>,
    /// When each replica is described next, by its ARN; `None` while a request is running.
    due: HashMap<String, Option<Instant>>,
    /// The requests to key services. No step waits for a request, so that a silent Region delays no other.
    requests: JoinSet<()>,
    /// The replicas whose requests have ended since the last step, each with the time of its next request.
    answered: Sender<Vec<(String, Instant)>>,
    /// The verdict of each Region at the last step.
    verdicts: Vec<&'static str>,
    /// The change counters of the system records and of the key access at the last successful compilation, and its time.
    compiled: Option<((u64, u64), Instant)>,
}

impl Watcher {
    async fn step(&mut self) -> Step {
        let keys = self.keys.clone();
        if self.written.is_none() {
            let shared = keys.clone();
            let stored = spawn_blocking(move || shared.inventory.file.get()?.read()).await?;
            self.written = Some((stored.clone().map(without_times), Instant::now()));
            *keys.inventory.list() = stored;
        }
        let now = Instant::now();
        while self.requests.try_join_next().is_some() {}
        self.answered.send_if_modified(|answered| {
            self.due.extend(answered.drain(..).map(|(arn, at)| (arn, Some(at))));
            false
        });
        let seen: Vec<_> = keys.kms_status().regions.iter().map(|region| region.verdict).collect();
        if std::mem::replace(&mut self.verdicts, seen) != self.verdicts {
            // A verdict has changed, so check all replicas now: the owner may be changing the other keys too, and the
            // member may be about to stop.
            self.due.retain(|_, at| at.is_none());
        }
        let mut failures = Failures::default();
        let compiled = self.compile().await;
        failures.note(compiled.map_err(|error| error.context("the list may lack keys that decrypt data")));
        let list = keys.inventory.get();
        for key in list.iter().flat_map(|list| &list.keys).filter(|key| !is_gone(key)) {
            for replica in &key.replicas {
                if self.due.get(&replica.arn).is_none_or(|at| at.is_some_and(|at| at <= now)) {
                    self.request(replica.arn.clone(), key.is_former());
                }
            }
        }
        self.due.retain(|_, at| at.is_none_or(|at| at > now));
        let content = list.map(without_times);
        let max_age = self.interval * REWRITE_INTERVALS;
        if self.written.as_ref().is_none_or(|(written, at)| *written != content || at.elapsed() > max_age) {
            self.written = Some((content, now));
            self.file_is_due.send_replace(());
        }
        failures.then(Next::After(POLL_INTERVAL.min(self.interval).saturating_sub(now.elapsed())))
    }

    /// Starts a request for the state of the replica `arn`, which enters the answer into the inventory.
    fn request(&mut self, arn: String, is_former: bool) {
        self.due.insert(arn.clone(), None);
        let (keys, answered, interval) = (self.keys.clone(), self.answered.clone(), self.interval);
        self.requests.spawn(async move {
            let asked_ms = keys.member.now_ms();
            let answer = describe(&keys.access, &arn).await;
            let is_refused = answer.as_ref().is_err_and(|error| error.class == KmsErrorClass::Denied);
            keys.inventory.list().iter_mut().for_each(|list| enter(list, &arn, &answer, asked_ms));
            let intervals = if is_former || is_refused { SLOW_CHECK_INTERVALS } else { CHECK_INTERVALS };
            answered.send_modify(|answered| answered.push((arn, Instant::now() + interval * intervals)));
        });
    }

    /// Compiles the inventory again if the member serves, and a system record or the key access has changed, or the last compilation
    /// is old. After a failure, the previous inventory stays.
    async fn compile(&mut self) -> Result<(), JobError> {
        let keys = &self.keys;
        let Ok(serving) = keys.member.serving() else { return Ok(()) };
        let changes = (*serving.engine.system().changes().borrow(), *keys.access.changes().borrow());
        if self
            .compiled
            .is_some_and(|(known, at)| known == changes && at.elapsed() < self.interval * CHECK_INTERVALS)
        {
            return Ok(());
        }
        let shared = keys.clone();
        let mut new = blocking(move || compile(&shared, &serving).map_err(JobError::new)).await?;
        let watched = keys.access.watched();
        let cmk = keys.access.cmk();
        let regions = keys.access.regions();
        let mut list = keys.inventory.list();
        list.iter().for_each(|older| new.inherit(older));
        watched.iter().for_each(|key| mark_configured(&mut new, &key.cmk, &key.regions));
        cmk.iter().for_each(|cmk| mark_configured(&mut new, cmk, &regions));
        *list = Some(new);
        self.compiled = Some((changes, Instant::now()));
        Ok(())
    }
}

/// Whether all replicas of a former key are deleted, so that the key needs no more checks. While any replica is left,
/// the others can be created again.
fn is_gone(key: &InventoryKey) -> bool {
    key.is_former()
        && key.replicas.iter().all(|replica| replica.state == DELETED && replica.closed().is_good())
}

/// Logs which data is still readable, for a member that stops after a revocation. Waits for neither KMS nor the disk.
pub fn report(keys: &Arc<Keys>) {
    keys.inventory.get().iter().flat_map(inventory::lines).for_each(|line| tracing::warn!("{line}"));
    let keys = keys.clone();
    drop(spawn_blocking(move || {
        save(&keys).inspect_err(|error| tracing::warn!(%error, "can't write the list of keys"))
    }));
}

/// Writes the inventory to its file. Blocks.
fn save(keys: &Keys) -> io::Result<()> {
    keys.inventory.file.get().map_or(Ok(()), |file| file.write(|| keys.inventory.get()))
}

/// The step of the job that writes the inventory's file.
async fn write_file(keys: &Arc<Keys>) -> Step {
    let keys = keys.clone();
    let Err(error) = spawn_blocking(move || save(&keys)).await? else { return Ok(Next::OnWake) };
    let failure = JobError::new(&error).context(format_args!("can't write {}", inventory::FILE));
    // A full disk raises `disk_reserve`.
    Err(if error.kind() == io::ErrorKind::StorageFull { failure.alerted_elsewhere() } else { failure })
}

fn without_times(mut list: KeyInventory) -> KeyInventory {
    list.updated_ms = 0;
    list.log_index = 0;
    for key in &mut list.keys {
        key.replicas_listed_ms = key.replicas_listed_ms.min(1);
        key.replicas.iter_mut().for_each(|replica| replica.state_ms = 0);
    }
    list
}
