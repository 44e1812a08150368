//! The disk of one member fails.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;

use super::super::{ClusterUnderTest, Fault, Injection};
use super::victim::{choose, obstacle, recover};

/// Expected log messages for a failing disk.
pub(crate) const SICK_DISK_ERRORS: &[&str] = &[
    // RocksDB, for its CURRENT file.
    "Error in committing version edit to MANIFEST",
    // RocksDB, for a file after a failed write.
    "Seen error. Skip writing buffer",
    // RocksDB, when it would resume after a full disk (`SstFileManagerImpl`).
    "is less than required disk buffer",
    "is less than needed headroom",
    "Cannot clear hard error",
    // RocksDB, for a compaction that it has no room for.
    "background compaction error: Compaction too large",
    "No space left on device",
    "os error 28",
    "Input/output error",
    "os error 5",
    "since an earlier write failed",
    "since an earlier sync failed",
    "storage failed",
    "this member can't start",
    "is missing in the audit log",
];

const SLOW_SYNC: &str = "disk slow-sync 100ms";

/// One kind of sickness.
#[derive(Clone, Debug)]
pub struct SickDisk {
    name: &'static str,
    summary: &'static str,
    /// The command to the chaos build.
    command: &'static str,
    victim: Option<u64>,
}

impl SickDisk {
    const fn new(name: &'static str, summary: &'static str, command: &'static str) -> Self {
        Self { name, summary, command, victim: None }
    }

    /// All kinds.
    pub fn all() -> Vec<Self> {
        vec![
            Self::new("disk-full", "the disk of a member is full", "disk enospc"),
            Self::new("disk-eio-write", "writes fail on the disk of a member", "disk eio write"),
            Self::new(
                "disk-eio-sync",
                "a third of all syncs fail on the disk of a member, and lose the data",
                "disk eio sync 33",
            ),
            Self::new("disk-eio-read", "reads fail on the disk of a member", "disk eio read"),
            Self::new("disk-slow-sync", "syncs of a member take 100 ms longer", SLOW_SYNC),
            Self::new("disk-short-writes", "half of all writes of a member are short", "disk short-writes"),
        ]
    }

    /// The kind of this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::all().into_iter().find(|kind| kind.name == name)
    }
}

#[async_trait]
impl Fault for SickDisk {
    fn name(&self) -> &'static str {
        self.name
    }

    fn summary(&self) -> &'static str {
        self.summary
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_secs(1)..=Duration::from_secs(6)
    }

    fn leaves_healthy_majority(&self) -> bool {
        true
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        if let Some(obstacle) = obstacle(field) {
            return Ok(obstacle);
        }
        let Some(victim) = choose(field, rng).await.filter(|id| field.hold(*id, self.name)) else {
            return Ok(Injection::Skipped("all serving members are in use by other faults".into()));
        };
        self.victim = Some(victim);
        Ok(match field.cluster.member(victim).chaos(self.command).await {
            Ok(_) => Injection::Installed(format!("member {victim}: {}", self.command)),
            Err(error) => Injection::Unknown(format!("{error:#}")),
        })
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        let Some(victim) = self.victim.take() else { return Ok(()) };
        // A member that was only slow goes on, so that elections in such a run are its own.
        if self.command == SLOW_SYNC && field.cluster.member(victim).chaos("disk heal").await.is_ok() {
            return Ok(());
        }
        recover(&mut field.cluster, victim).await.map(drop)
    }

    fn expected_errors(&self) -> &'static [&'static str] {
        SICK_DISK_ERRORS
    }
}
