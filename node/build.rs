//! Links `cofferd`, and the tests that search their own memory, so that RocksDB's freed memory can be wiped: see `storage/cpp/wipe.cc`.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-link-arg=-Wl,--wrap=free");
}
