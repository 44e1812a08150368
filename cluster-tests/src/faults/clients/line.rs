//! A connection that can end like that of a killed client.

use anyhow::Context;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

/// A connection from a client to a member. Dropping it looks like a killed client: the connection ends, and nothing is
/// closed properly. A dropped driver might still close its sessions.
#[derive(Debug)]
pub struct Line {
    address: String,
    task: JoinHandle<()>,
}

impl Line {
    /// A connection to the member at `address`.
    ///
    /// # Errors
    /// If no port is free.
    pub async fn to(address: &str) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.context("a port for a client")?;
        let own = listener.local_addr()?.to_string();
        let member = address.to_owned();
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((mut client, _)) = listener.accept().await {
                let member = member.clone();
                connections.spawn(async move {
                    if let Ok(mut member) = TcpStream::connect(member).await {
                        // Either end can close at any time.
                        let _ = copy_bidirectional(&mut client, &mut member).await;
                    }
                });
            }
        });
        Ok(Self { address: own, task })
    }

    /// The address for the client.
    pub fn address(&self) -> &str {
        &self.address
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        self.task.abort();
    }
}
