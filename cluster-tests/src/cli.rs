//! Runs the `coffer` command line.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, bail};
use coffer_tls::ClientTls;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// Timeout of a command. The slowest wait for an election, or give up on an unreachable replica set after about 10 s.
const RUN: Duration = Duration::from_secs(60);

/// The program and its endpoints.
#[derive(Clone, Debug)]
pub struct Cli {
    program: PathBuf,
    endpoints: Vec<String>,
    input: Vec<u8>,
    environment: Vec<(&'static str, OsString)>,
}

/// How a command ended.
#[derive(Clone, Debug)]
pub struct CliOutput {
    /// The exit status; -1 if a signal ended it.
    pub status: i32,
    /// The standard output.
    pub stdout: String,
    /// The standard error.
    pub stderr: String,
}

impl Cli {
    pub(crate) fn new(program: PathBuf, endpoints: Vec<String>, tls: &ClientTls) -> Self {
        let files = [("COFFER_CA_FILE", &tls.ca), ("COFFER_CERTIFICATE_FILE", &tls.certificate)];
        let environment =
            files.into_iter().filter_map(|(name, file)| Some((name, file.clone()?.into()))).collect();
        Self { program, endpoints, input: Vec::new(), environment }
    }

    /// Runs another build of `coffer`, such as that of another release.
    pub fn program(mut self, program: PathBuf) -> Self {
        self.program = program;
        self
    }

    /// Sets an environment variable.
    pub fn env(mut self, name: &'static str, value: impl Into<OsString>) -> Self {
        self.environment.push((name, value.into()));
        self
    }

    /// The content of its standard input.
    pub fn input(mut self, input: impl Into<Vec<u8>>) -> Self {
        self.input = input.into();
        self
    }

    /// Other endpoints than those of all members.
    pub fn endpoints(mut self, endpoints: Vec<String>) -> Self {
        self.endpoints = endpoints;
        self
    }

    /// Runs it.
    ///
    /// # Errors
    /// If it can't be started or runs longer than 60 s.
    pub async fn run(&self, arguments: &[&str]) -> anyhow::Result<CliOutput> {
        let mut child = Command::new(&self.program)
            .args(arguments)
            .env("COFFER_ENDPOINTS", self.endpoints.join(","))
            .envs(self.environment.clone())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("starting {}", self.program.display()))?;
        let mut stdin = child.stdin.take().context("its input")?;
        let input = self.input.clone();
        // A command that doesn't read its input may have exited already: this isn't an error.
        let feed = tokio::spawn(async move {
            let _ = stdin.write_all(&input).await;
        });
        let output = tokio::time::timeout(RUN, child.wait_with_output())
            .await
            .with_context(|| format!("coffer {} ran longer than {RUN:?}", arguments.join(" ")))??;
        feed.abort();
        Ok(output.into())
    }

    /// Runs it with `--output json`, which must succeed, and parses its output.
    ///
    /// # Errors
    /// If it fails or prints no JSON.
    pub async fn json(&self, arguments: &[&str]) -> anyhow::Result<serde_json::Value> {
        let mut all = vec!["--output", "json"];
        all.extend(arguments);
        let output = self.run(&all).await?.succeeded()?;
        serde_json::from_str(&output.stdout)
            .with_context(|| format!("coffer {} printed no JSON: {}", all.join(" "), output.stdout))
    }
}

impl From<std::process::Output> for CliOutput {
    fn from(output: std::process::Output) -> Self {
        Self {
            status: output.status.code().unwrap_or(-1),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

impl CliOutput {
    /// Returns an output with status 0.
    ///
    /// # Errors
    /// If it has another status.
    pub fn succeeded(self) -> anyhow::Result<Self> {
        self.ended_with(0)
    }

    /// Returns an output with this status.
    ///
    /// # Errors
    /// If it has another status.
    pub fn ended_with(self, status: i32) -> anyhow::Result<Self> {
        if self.status != status {
            bail!("coffer exited with {} instead of {status}: {}{}", self.status, self.stderr, self.stdout);
        }
        Ok(self)
    }
}
