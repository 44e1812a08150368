//! Cargo reads every manifest of a repository that it installs from, so each must find the workspace that it inherits
//! from.

use crate::cargo;

#[test]
fn every_manifest_finds_its_workspace() {
    for folder in ["cluster-tests/fuzz/targets", "cluster-tests/fuzz", ".", "cluster-tests/clients/rust"] {
        let manifest = format!("{folder}/Cargo.toml");
        cargo(&["metadata", "--no-deps", "--format-version", "1", "--manifest-path", &manifest]);
    }
}
