//! Rules for the workspace as a whole. These tests read manifests and sources, so they depend on no other crate.

mod clocks;
mod features;
mod floors;
mod loops;
mod manifests;
mod rooms;
mod sources;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use toml::Table;

/// A path relative to the root of the repository.
fn in_root(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

fn manifest(folder: &str) -> Table {
    fs::read_to_string(in_root(folder).join("Cargo.toml")).unwrap().parse().unwrap()
}

/// The folders of all crates of the workspace.
fn members() -> Vec<String> {
    manifest(".")["workspace"]["members"].clone().try_into().unwrap()
}

/// The output of a cargo command that must succeed.
fn cargo(arguments: &[&str]) -> String {
    let output = Command::new(env!("CARGO")).current_dir(in_root(".")).args(arguments).output().unwrap();
    assert!(output.status.success(), "cargo {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}
