//! Certificates and TLS, for members and clients.
//!
//! [`Certificate`] is what a certificate says, [`Authority`] issues them, [`MemberTls`] and [`ClientTls`] are the two
//! sides of connections, and [`channel`] connects gRPC over either. `docs/tls.md` is the manual.
//!
//! Invariants:
//! - Between members, the chain and the member id count, never the host name. Clients check the host name.
//! - Sessions are not resumed, so every connection is checked against the current CAs and revocation lists.
//! - A certificate that any list revokes is revoked, in whatever order the lists are.

mod authority;
mod certificate;
mod client;
mod connect;
mod member;
mod outgoing;
mod pem;
mod proof;
mod revocation;
pub mod signature;
#[cfg(test)]
mod tests;
mod to_peer;
mod website;

use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use authority::{Authority, CA_FILE, CONSOLE, CRL_FILE, Holder, OPERATOR};
pub use certificate::Certificate;
pub use client::ClientTls;
pub use connect::{Dial, Stream, channel, channel_in_memory};
pub use member::{MemberFiles, MemberTls, Presented};
pub use proof::{PublicKey, Signer, signers};
pub use to_peer::ToPeer;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
pub use website::WebsiteTls;

/// A file with certificates or keys that can't be used. It contains no key material.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}: {reason}", path.display())]
pub struct TlsError {
    /// The file.
    pub path: PathBuf,
    /// What is wrong with it.
    pub reason: String,
}

impl TlsError {
    fn new(path: &Path, reason: impl ToString) -> Self {
        Self { path: path.to_owned(), reason: reason.to_string() }
    }
}

/// Named explicitly, so that nothing depends on a default of the process.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange; aws-lc would be a second C library to build"
)]
fn provider() -> Arc<CryptoProvider> {
    // Without P-384, which would let any stranger choose a handshake of milliseconds.
    let kx_groups = vec![ring::kx_group::X25519, ring::kx_group::SECP256R1];
    Arc::new(CryptoProvider { kx_groups, ..ring::default_provider() })
}
