//! Which features a selection of crates enables.

use std::collections::BTreeSet;

use crate::cargo;

/// Each crate that is built for a selection, with its features.
fn features(selection: &[&str]) -> BTreeSet<String> {
    let tree = ["tree", "--locked", "--offline", "--prefix", "none", "--format", "{p} {f}"];
    cargo(&[&tree, selection].concat()).lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn one_crate_is_tested_with_the_features_of_all() {
    let all = features(&["--workspace", "--features", "coffer-test-features/chaos"]);
    let alone = features(&["--package", "coffer-test-features", "--features", "chaos"]);
    // No other crate depends on these.
    let is_leaf = |line: &str| {
        ["coffer-fuzz-targets ", "coffer-grpc-reference ", "coffer-workspace "]
            .iter()
            .any(|leaf| line.starts_with(leaf))
    };
    let missing: Vec<_> = all.difference(&alone).filter(|line| !line.is_empty() && !is_leaf(line)).collect();
    assert!(
        missing.is_empty(),
        "add what enables these to scripts/workspace/features/Cargo.toml: {missing:#?}"
    );
}

#[test]
fn the_quick_tier_shares_its_libraries_with_the_slow_tier() {
    let selection = ["--package", "coffer-test-features", "--features", "chaos"];
    let slow = features(&selection);
    let quick = features(&[&selection[..], &["--no-default-features"]].concat());
    let different: Vec<_> = quick.difference(&slow).filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(different, ["coffer-aws", "coffer-client", "coffer-node", "coffer-test-features"]);
}

#[test]
fn shipped_programs_have_no_features_of_tests() {
    let programs = ["-p", "coffer-node", "-p", "coffer-client", "-p", "coffer-admin", "--edges", "normal"];
    for line in features(&programs) {
        let name = line.split(' ').next().unwrap();
        let enabled = line.rsplit(' ').next().unwrap();
        let is_for_tests = |feature| ["chaos", "simulation", "migration-tests"].contains(&feature);
        assert!(name != "coffer-testkit" && !enabled.split(',').any(is_for_tests), "{line}");
    }
}

#[test]
fn the_drivers_features_keep_their_meaning() {
    let can_migrate = |feature: &str| {
        let selection =
            ["-p", "coffer-client", "--edges", "normal", "--no-default-features", "--features", feature];
        features(&selection).iter().any(|line| line.starts_with("coffer-migrate "))
    };
    assert_eq!(["default", "cli", "cli-core", ""].map(can_migrate), [true, true, false, false]);
}
