//! Coffer's protocol buffers: the public gRPC services, the protocol between members, and all stored records.
//!
//! The `.proto` files under `proto/` are the documentation; the code here is generated from them.

/// The public services.
#[allow(missing_docs, clippy::all)]
pub mod v1 {
    tonic::include_proto!("coffer.v1");

    /// Encoded `FileDescriptorSet` of this package, for server reflection.
    pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/public.bin"));
}

/// Messages between members and stored records; can change with any version.
pub mod internal {
    /// The first version of it.
    #[allow(missing_docs, clippy::all)]
    pub mod v1 {
        tonic::include_proto!("coffer.internal.v1");
    }
}

pub mod check;
pub mod help;
pub mod inventory;
pub mod latency;
pub mod wire;

pub use coffer_codes::ErrorCode;
