//! Keeps a member whose volume is not mounted from founding a second, empty replica set. The data directory can't tell that case from a first
//! start, so the evidence comes from outside: `cluster.may_found`, or a marker file in `cluster.marker_dir`.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use coffer_disk::machine_disk;
use coffer_replica::Member;
use coffer_replica::jobs::{Job, JobError, Jobs, Next, Step};
use coffer_storage::LogStore;

use super::{BootError, is_first};
use crate::config::Config;

/// Checks that the member may start although its data directory belongs to no replica set.
///
/// # Errors
/// [`BootError::Empty`] if the member has belonged to the replica set before, or would found one against its configuration.
pub(crate) fn check_may_be_empty(config: &Config) -> Result<(), BootError> {
    let why = match marker(config).filter(|marker| marker.exists()) {
        Some(marker) => format!("{} shows that this member has had data", marker.display()),
        None if is_first(config) && !config.cluster.may_found => {
            "cluster.may_found forbids this member to found a new replica set".to_owned()
        }
        None => return Ok(()),
    };
    Err(BootError::Empty { path: config.storage.data_dir.clone(), why })
}

/// Starts the job that creates the marker as soon as the member's `log` has an entry on stable storage, if `cluster.marker_dir` is set.
pub(crate) fn keep_marker(jobs: &Jobs, member: &Arc<Member>, log: &LogStore, config: &Config) {
    let Some(path) = marker(config) else { return };
    // A new member can wait for its first entry for any time.
    let job = Job::new("data_marker").stuck_after(Duration::MAX);
    let marker = Marker { member: member.clone(), log: log.clone(), path, warning: None };
    jobs.start(job, marker, |marker| Box::pin(marker.step()));
}

struct Marker {
    member: Arc<Member>,
    log: LogStore,
    path: PathBuf,
    /// The warning in the member's status about the last attempt.
    warning: Option<String>,
}

impl Marker {
    async fn step(&mut self) -> Step {
        self.log.wait_flushed(0).await.map_err(JobError::interruption)?;
        let path = self.path.clone();
        let written = tokio::task::spawn_blocking(move || write_marker(&path)).await?;
        if let Some(earlier) = self.warning.take() {
            self.member.withdraw_warning(&earlier);
        }
        let Err(error) = written else { return Ok(Next::Finished) };
        let text =
            format!("can't write to cluster.marker_dir, so an unmounted volume would go unnoticed: {error}");
        self.member.warn(&text);
        self.warning = Some(text.clone());
        Err(JobError::new(text))
    }
}

/// Blocks.
fn write_marker(marker: &Path) -> std::io::Result<()> {
    let Some(directory) = marker.parent().filter(|_| !marker.exists()) else { return Ok(()) };
    let disk = machine_disk();
    disk.create_dir_all(directory)?;
    disk.write_synced(marker, b"")?;
    disk.sync_dir(directory)
}

fn marker(config: &Config) -> Option<PathBuf> {
    let cluster = &config.cluster;
    let is_set = !cluster.marker_dir.as_os_str().is_empty();
    is_set.then(|| cluster.marker_dir.join(format!("{}-{}", cluster.id, cluster.member_id)))
}
