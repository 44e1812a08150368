//! Runs the commands of the manual's pages as they are written.

use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use coffer_cluster_tests::Cluster;
use coffer_cluster_tests::binaries::Binaries;
use coffer_cluster_tests::cli::CliOutput;

/// How long one block of commands may take.
const TIMEOUT: Duration = Duration::from_secs(90);

/// The reader's terminal.
pub(crate) struct Shell<'a> {
    pub(crate) folder: &'a Path,
    pub(crate) environment: Vec<(String, String)>,
    /// What stands in the place of the page's examples.
    pub(crate) values: Vec<(&'a str, String)>,
}

impl<'a> Shell<'a> {
    /// The terminal of the operator of a replica set with TLS and logins.
    pub(crate) fn of_operator(cluster: &'a Cluster, values: Vec<(&'a str, String)>) -> anyhow::Result<Self> {
        let environment = [
            ("PATH", path_with_programs()?),
            ("COFFER_ENDPOINTS", cluster.endpoints().join(",")),
            ("COFFER_CA_FILE", cluster.pem("ca")),
            ("COFFER_CERTIFICATE_FILE", cluster.pem("operator")),
        ];
        let environment = environment.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        Ok(Self { folder: cluster.folder(), environment, values })
    }

    pub(crate) async fn run(&self, commands: &str) -> anyhow::Result<CliOutput> {
        let script =
            self.values.iter().fold(commands.to_owned(), |text, (example, own)| text.replace(example, own));
        let mut bash = tokio::process::Command::new("bash");
        bash.args(["-euc", &script]).current_dir(self.folder).envs(self.environment.clone());
        Ok(tokio::time::timeout(TIMEOUT, bash.kill_on_drop(true).output()).await??.into())
    }
}

/// A `PATH` that begins with the programs under test.
pub(crate) fn path_with_programs() -> anyhow::Result<String> {
    let cofferd = Binaries::find()?.cofferd;
    Ok(format!("{}:{}", cofferd.parent().context("a directory")?.display(), std::env::var("PATH")?))
}

/// All blocks of commands on a page, in their order. Fails unless the page has exactly `N`, so that a test can't miss a new one.
pub(crate) fn blocks<const N: usize>(page: &str) -> anyhow::Result<[&str; N]> {
    let blocks: Vec<&str> =
        page.split("```sh\n").skip(1).filter_map(|block| block.split("```").next()).collect();
    blocks
        .try_into()
        .map_err(|found: Vec<_>| anyhow::anyhow!("the page has {} blocks of commands", found.len()))
}
