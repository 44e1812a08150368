//! The crates of the product: each uses only those on the floors below it. `ARCHITECTURE.md` draws them.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use toml::Table;

/// The folders of the crates, from the ground up; those on one floor do not know each other.
const FLOORS: [&[&str]; 12] = [
    &["memory", "proto/codes"],
    &["proto", "wire", "tls", "disk"],
    &["storage/document", "testkit"],
    &["keyring", "migrate"],
    &["storage", "archive", "client", "keyring/services"],
    &["node/replica", "admin"],
    &["node/keys"],
    &["node/access"],
    &["node/commands"],
    &["node/backup"],
    &["node/front"],
    &["node"],
];

fn manifest(folder: &str) -> Table {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(folder).join("Cargo.toml");
    fs::read_to_string(path).unwrap().parse().unwrap()
}

#[test]
fn every_crate_uses_only_the_floors_below_it() {
    let mut floors = BTreeMap::new();
    for (floor, folders) in FLOORS.iter().enumerate() {
        for folder in *folders {
            floors.insert(manifest(folder)["package"]["name"].as_str().unwrap().to_owned(), (floor, *folder));
        }
    }
    for (name, (floor, folder)) in &floors {
        let manifest = manifest(folder);
        for (used, how) in manifest.get("dependencies").into_iter().flat_map(|used| used.as_table().unwrap())
        {
            if !used.starts_with("coffer-") {
                continue;
            }
            let below = floors.get(used).is_some_and(|(below, _)| below < floor);
            assert!(below, "{name} uses {used}, which is not below it");
            let optional = how.get("optional").is_some_and(|optional| optional.as_bool() == Some(true));
            assert!(used != "coffer-migrate" || optional, "{name} brings MongoDB's driver to its users");
            assert!(used != "coffer-testkit" || optional, "{name} has test tools in every build");
        }
    }
}

#[test]
fn only_storage_and_the_replica_know_openraft() {
    let knows = |folder: &&str| {
        manifest(folder).get("dependencies").is_some_and(|used| used.get("openraft").is_some())
    };
    assert_eq!(FLOORS.concat().into_iter().filter(knows).collect::<Vec<_>>(), ["storage", "node/replica"]);
}
