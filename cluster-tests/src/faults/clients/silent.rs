//! A client opens connections and sends nothing, or invalid data.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, RngExt as _};
use rand_chacha::ChaCha8Rng;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::faults::{ClusterUnderTest, Fault, Injection};

const NAME: &str = "client-silent";

/// Connections: more than the clients of an application open.
const CONNECTIONS: usize = 200;

/// Connections to one member on which nothing, a partial handshake, or invalid HTTP/2 is sent, as by a broken client or
/// a probe.
#[derive(Debug, Default)]
pub struct ClientSilent {
    connections: Vec<TcpStream>,
}

/// The start of the HTTP/2 connection preface (RFC 9113, 3.4).
const HALF_A_GREETING: &[u8] = b"PRI * HTTP/2.0\r\n";

#[async_trait]
impl Fault for ClientSilent {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "200 connections to one member send nothing, an incomplete handshake, or invalid data"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_secs(1)..=Duration::from_secs(6)
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        let Some(id) = field.free().choose(rng).copied() else {
            return Ok(Injection::Skipped("no member is available".to_owned()));
        };
        let address = field.cluster.member(id).address().to_owned();
        for _ in 0..CONNECTIONS {
            let Ok(mut connection) = TcpStream::connect(&address).await else { break };
            let mut nonsense = [0; 64];
            rng.fill_bytes(&mut nonsense);
            let says = [&[][..], HALF_A_GREETING, &nonsense[..]][rng.random_range(0..3)];
            // The member may have closed it, correctly.
            let _ = connection.write_all(says).await;
            self.connections.push(connection);
        }
        Ok(match self.connections.len() {
            0 => Injection::Skipped(format!("member {id} accepts no connection")),
            open => Injection::Installed(format!("{open} idle connections to member {id} are open")),
        })
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        self.connections.clear();
        field.release(NAME);
        Ok(())
    }
}
