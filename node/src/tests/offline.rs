//! `cofferd restore` and `cofferd recover` for a replica set in the test's process, with the arguments that an operator gives.

use std::path::Path;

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
        let source = self.cluster.to_string();
        let store = store.display().to_string();
        let at = log_index.to_string();
        self.configure_successor(3);
        for id in 1..=3 {
            self.run_cofferd(id, &["restore", "--from", &store, "--cluster", &source, "--at", &at]);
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
        self.members.clear();
        self.run_cofferd(survivor, &[&["recover", "--make-new-set"], options].concat());
        self.start_member(survivor).await;
    }

    /// Runs a command of `cofferd` with the configuration of the member `id`, and requires success. Blocks.
    fn run_cofferd(&mut self, id: u64, arguments: &[&str]) {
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
        assert_eq!(thread.unwrap().join().unwrap(), Exit::Stopped, "cofferd {arguments:?}");
    }
}
