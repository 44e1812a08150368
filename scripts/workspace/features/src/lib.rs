//! An empty crate that `make test` selects beside the crate under test, so that nothing is compiled twice.
//!
//! Cargo enables the features that the selected crates need. So `cargo test -p coffer-storage` would compile most libraries
//! again, with fewer features than `cargo test --workspace` gave them. This crate's development dependencies are all other
//! crates and their test libraries. Selecting it enables all their features, yet builds none of them, because it has no tests.
//!
//! No crate depends on this one, so shipped programs and users of the driver don't get the features of tests.
//! `scripts/workspace/tests/workspace/features.rs` checks that the list in `Cargo.toml` is complete.
