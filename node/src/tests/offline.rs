//! `cofferd restore` and `cofferd recover` for a replica set in the test's process, with the arguments that an operator gives.

use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Parser;
use coffer_replica::Span;

use super::ReplicaSet;
use crate::args::Args;
use crate::exit::Exit;
use crate::program::STACK_BYTES;

impl ReplicaSet {
    /// Kills all members, and restores their backups in `store` at a log index into three members of a new replica set, which this value
    /// then stands for. The former members' directories stay as they are.
    pub async fn restore_whole_set(&mut self, store: &Path, log_index: u64) {
        self.restore_members([store; 3], log_index).await;
    }

    /// As [`Self::restore_whole_set`], with a store for each member.
    pub async fn restore_members(&mut self, stores: [&Path; 3], log_index: u64) {
        let source = self.cluster.to_string();
        let at = log_index.to_string();
        self.configure_successor(3);
        for (id, store) in (1..).zip(stores) {
            let store = store.display().to_string();
            let exit =
                self.run_cofferd(id, &["restore", "--from", &store, "--cluster", &source, "--at", &at]);
            assert_eq!(exit, Exit::Stopped, "cofferd restore");
        }
        for id in 1..=3 {
            self.launch(id).await;
        }
        for member in &self.members {
            member.until_serving().await;
        }
    }

    /// Kills all members, makes `survivor` the only member with these further `options`, and starts that member.
    pub async fn recover_from(&mut self, survivor: u64, options: &[&str]) {
        assert_eq!(self.try_recovery(survivor, options), Exit::Stopped, "cofferd recover {options:?}");
        self.start_member(survivor).await;
    }

    /// Kills all members, and runs `cofferd recover --make-new-set` for `survivor` with these further `options`. Blocks.
    pub fn try_recovery(&mut self, survivor: u64, options: &[&str]) -> Exit {
        self.members.clear();
        self.run_cofferd(survivor, &[&["recover", "--make-new-set"], options].concat())
    }

    /// Copies the data directory of a follower, as a volume snapshot would. The follower then goes on. Returns the follower's id.
    pub async fn take_volume_snapshot(&mut self) -> u64 {
        let id = self.follower().await.id;
        self.kill(id);
        drop(std::fs::remove_dir_all(self.volume_snapshot(id)));
        let mut copy = Command::new("cp");
        assert!(
            copy.arg("-a").arg(self.data_dir(id)).arg(self.volume_snapshot(id)).status().unwrap().success()
        );
        self.start_member(id).await;
        id
    }

    /// Kills all members, and replaces the data directory of the member `id` by its [snapshot](Self::take_volume_snapshot).
    pub fn revert_to_volume_snapshot(&mut self, id: u64) {
        self.members.clear();
        std::fs::remove_dir_all(self.data_dir(id)).unwrap();
        std::fs::rename(self.volume_snapshot(id), self.data_dir(id)).unwrap();
    }

    /// The directory with the last snapshot of the member `id`.
    pub fn volume_snapshot(&self, id: u64) -> PathBuf {
        self.data_dir(id).with_extension("snapshot")
    }

    /// Runs a command of `cofferd` with the configuration of the member `id`. Blocks.
    fn run_cofferd(&mut self, id: u64, arguments: &[&str]) -> Exit {
        let file = self.data_dir(id).with_extension("toml");
        let mut config = self.config_of(id);
        // `cofferd` checks its configuration, and refuses the shorter interval of tests.
        config.storage.expiry_interval = Span::secs(1);
        std::fs::write(&file, config.to_toml()).unwrap();
        let file = file.display().to_string();
        let args =
            Args::try_parse_from([&["cofferd"], arguments, &["--config", file.as_str()]].concat()).unwrap();
        // The command starts a runtime of its own, which a thread of the test's runtime must not do.
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(|| crate::program(args));
        thread.unwrap().join().unwrap()
    }
}
