//! The client for requests to other people's servers: key services, webhooks, SIEMs and identity providers. Only the AWS
//! SDK has a client of its own.
//!
//! Invariants:
//! - Each request has its own connection, so no connection is stale and no buffer keeps a key.
//! - The addresses that a guard has checked are the ones that are dialed. A second lookup could give another answer.
//! - Redirects are not followed.
//! - Errors contain neither the path of a URL, which can hold a token, nor the login of a proxy.

mod address;
mod connect;
mod request;

use std::io;

pub use reqwest::Body;

pub use self::address::{is_loopback, is_public};
pub use self::connect::{Connector, Guard};
pub use self::request::host_of;

/// Why a request got no response.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The guard allows none of the server's addresses.
    #[error("none of the server's addresses is allowed")]
    AddressRefused,
    /// The proxy in the environment is of a kind that is not supported.
    #[error("HTTPS_PROXY must be http://HOST:PORT")]
    UnsupportedProxy,
    /// The TLS handshake failed, or a file with certificates can't be used.
    #[error("TLS: {0}")]
    Tls(io::Error),
    /// The connection could not be made, or it broke.
    #[error(transparent)]
    Connection(#[from] io::Error),
}
