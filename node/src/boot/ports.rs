//! Step 4 of the boot: binds the member's ports. This precedes all slow work, so that a second member on the same
//! address fails at once.

use std::net::SocketAddr;

use coffer_front::server::Listeners;
use tokio::net::TcpListener;

use super::BootError;
use crate::config::{Config, resolve};

/// The listening sockets of a member.
pub(crate) struct Ports {
    /// The main port for clients and peers, and the ports of `listen.horizons`.
    pub(crate) services: Listeners,
    /// The port for metrics and health checks over HTTP. `None` if `metrics.address` is empty.
    pub(crate) metrics: Option<TcpListener>,
}

impl Ports {
    /// Binds all ports that `config` names.
    ///
    /// # Errors
    /// [`BootError::Bind`] if an address can't be resolved or bound.
    pub(crate) async fn bind(config: &Config) -> Result<Self, BootError> {
        let mut services = Listeners::from(bind("listen.address", config.listen_address()).await?);
        for horizon in &config.listen.horizons {
            services.horizons.push(bind("listen.horizons", &horizon.address).await?);
        }
        let metrics = match config.metrics.address.as_str() {
            "" => None,
            address => Some(bind("metrics.address", address).await?),
        };
        Ok(Self { services, metrics })
    }
}

/// Resolves `address` and listens on the first of its socket addresses that can be bound. `option` is the name of the
/// configuration option, for the error message.
async fn bind(option: &'static str, address: &str) -> Result<TcpListener, BootError> {
    let refuse = |why: String| BootError::Bind { option, address: address.to_owned(), why };
    let owned = address.to_owned();
    let resolved = tokio::task::spawn_blocking(move || resolve(&owned)).await;
    let addresses: Vec<SocketAddr> = resolved.map_err(|error| refuse(error.to_string()))?.map_err(refuse)?;
    TcpListener::bind(addresses.as_slice()).await.map_err(|error| refuse(error.to_string()))
}
