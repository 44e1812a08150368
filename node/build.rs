//! Links `cofferd` so that RocksDB's freed memory can be wiped: see `storage/cpp/wipe.cc`.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-link-arg-bins=-Wl,--wrap=free");
}
