//! Fuzz targets: one function per kind of untrusted input, which must return for any bytes.
//!
//! Each accepts or rejects the bytes, and checks the invariants of accepted ones. A panic, an endless loop or unbounded
//! memory is a bug. `cargo fuzz` calls them with generated input; a test of this crate calls them with the committed
//! corpus and mutations of it, on a stable toolchain.

mod configuration;
mod document;
mod edn;
mod grpc;
mod keystore;
mod sealed_file;
mod wire;

/// One kind of input.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// Its name: of the fuzz target, and of the folder of its corpus.
    pub name: &'static str,
    /// Takes the bytes.
    pub run: fn(&[u8]),
}

/// All kinds of input.
pub const TARGETS: &[Target] = &[
    Target { name: "configuration", run: configuration::configuration },
    Target { name: "document", run: document::document },
    Target { name: "edn", run: edn::edn },
    Target { name: "filter", run: document::filter },
    Target { name: "grpc", run: grpc::grpc },
    Target { name: "internal", run: grpc::internal },
    Target { name: "keystore", run: keystore::keystore },
    Target { name: "sealed_block", run: sealed_file::block },
    Target { name: "sealed_stream", run: sealed_file::stream },
    Target { name: "update", run: document::update },
    Target { name: "wire_connection", run: wire::connection },
    Target { name: "wire_message", run: wire::message },
];

/// Runs one target.
///
/// # Panics
/// Where there is none of this name, and where the target finds a bug.
pub fn run(name: &str, data: &[u8]) {
    let target = TARGETS.iter().find(|target| target.name == name).expect("the target is in TARGETS");
    (target.run)(data);
}
