//! etcd with its default settings, through a gRPC client.

use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use async_trait::async_trait;
use bytes::Bytes;
use coffer_testkit::ports::reserve_ports;
use tonic::transport::{Channel, Endpoint};

use super::super::target::{Freshness, Target, text};
use super::{CONNECTIONS, System};
use crate::folder::TestFolder;
use crate::wait::wait_for;

mod api {
    #![allow(missing_docs, clippy::all, unreachable_pub)]
    tonic::include_proto!("etcdserverpb");
}

use api::kv_client::KvClient;
use api::maintenance_client::MaintenanceClient;
use api::{PutRequest, RangeRequest, RequestOp, StatusRequest, TxnRequest, request_op};

/// Operations per transaction: etcd's default `--max-txn-ops`.
const TRANSACTION: usize = 128;

/// A cluster of etcd members.
pub struct Etcd {
    members: Vec<Child>,
    endpoints: Vec<String>,
    version: String,
    folder: TestFolder,
}

impl Etcd {
    /// Starts `members` members on this machine, with their data on the same disk as the other systems'.
    ///
    /// # Errors
    /// If etcd is not installed or doesn't become ready.
    pub async fn start(members: u64) -> anyhow::Result<Self> {
        let missing = "etcd is not installed: run apt-get install etcd-server, or omit the system etcd";
        let version = Command::new("etcd").arg("--version").output().context(missing)?;
        let version = String::from_utf8_lossy(&version.stdout);
        let version = version.lines().next().unwrap_or_default().replace("Version: ", "");
        let count = usize::try_from(members)?;
        let ports = reserve_ports(2 * count)?;
        let (clients, peers) = ports.split_at(count);
        let url = |port: &u16| format!("http://127.0.0.1:{port}");
        let cluster: Vec<String> =
            (1..).zip(peers).map(|(id, port): (u64, _)| format!("m{id}={}", url(port))).collect();
        let mut system = Self {
            members: Vec::new(),
            endpoints: clients.iter().map(url).collect(),
            version,
            folder: TestFolder::new("etcd")?,
        };
        for (index, (client, peer)) in clients.iter().zip(peers).enumerate() {
            let log = std::fs::File::create(system.folder.path().join(format!("member-{}.log", index + 1)))?;
            let child = Command::new("etcd")
                .args(["--name", &format!("m{}", index + 1)])
                .arg("--data-dir")
                .arg(system.folder.path().join(format!("member-{}", index + 1)))
                .args(["--listen-client-urls", &url(client), "--advertise-client-urls", &url(client)])
                .args(["--listen-peer-urls", &url(peer), "--initial-advertise-peer-urls", &url(peer)])
                .args(["--initial-cluster", &cluster.join(","), "--initial-cluster-state", "new"])
                .stdin(Stdio::null())
                .stdout(log.try_clone()?)
                .stderr(log)
                .spawn()
                .context(missing)?;
            system.members.push(child);
        }
        let endpoints = system.endpoints.clone();
        wait_for("etcd serves", Duration::from_secs(30), || {
            let endpoints = endpoints.clone();
            async move {
                let put = PutRequest { key: "probe".into(), value: "1".into() };
                let channel = connect(&endpoints[0]).await.map_err(|error| error.to_string())?;
                KvClient::new(channel).put(put).await.map_err(|error| error.to_string())
            }
        })
        .await?;
        Ok(system)
    }
}

#[async_trait]
impl System for Etcd {
    fn name(&self) -> String {
        self.version.clone()
    }

    /// All clients connect to the leader, as Coffer's driver does.
    async fn targets(&self, clients: usize, records: &str) -> anyhow::Result<Vec<Arc<dyn Target>>> {
        let mut leader = None;
        for endpoint in &self.endpoints {
            let channel = connect(endpoint).await?;
            let status = MaintenanceClient::new(channel).status(StatusRequest {}).await?.into_inner();
            if status.header.map(|header| header.member_id) == Some(status.leader) {
                leader = Some(endpoint.clone());
            }
        }
        let leader = leader.context("etcd has no leader")?;
        let mut targets: Vec<Arc<dyn Target>> = Vec::new();
        for _ in 0..clients.clamp(1, CONNECTIONS) {
            let client = KvClient::new(connect(&leader).await?);
            targets.push(Arc::new(Driver { client, prefix: format!("{records}/") }));
        }
        Ok(targets)
    }

    async fn stop(mut self: Box<Self>) -> anyhow::Result<()> {
        for member in &mut self.members {
            ensure!(member.try_wait()?.is_none(), "an etcd member exited unexpectedly");
        }
        self.folder.finish();
        Ok(())
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        for member in &mut self.members {
            // Don't kill it if it has already exited.
            let _ = member.kill();
            let _ = member.wait();
        }
    }
}

/// A connection with the settings of Coffer's driver.
async fn connect(endpoint: &str) -> anyhow::Result<Channel> {
    let endpoint = Endpoint::from_shared(endpoint.to_owned())?;
    Ok(endpoint.http2_adaptive_window(true).tcp_nodelay(true).connect().await?)
}

/// One connection.
struct Driver {
    client: KvClient<Channel>,
    prefix: String,
}

impl Driver {
    fn key(&self, key: u64) -> Bytes {
        format!("{}{}", self.prefix, text(key)).into()
    }
}

#[async_trait]
impl Target for Driver {
    async fn insert(&self, key: u64, value: &[u8]) -> anyhow::Result<()> {
        let put = PutRequest { key: self.key(key), value: Bytes::copy_from_slice(value) };
        self.client.clone().put(put).await?;
        Ok(())
    }

    async fn insert_many(&self, first: u64, values: &[Vec<u8>]) -> anyhow::Result<()> {
        let mut key = first;
        for values in values.chunks(TRANSACTION) {
            let mut success = Vec::with_capacity(values.len());
            for value in values {
                let put = PutRequest { key: self.key(key), value: Bytes::copy_from_slice(value) };
                success.push(RequestOp { request: Some(request_op::Request::RequestPut(put)) });
                key += 1;
            }
            self.client.clone().txn(TxnRequest { success }).await?;
        }
        Ok(())
    }

    async fn update(&self, key: u64, value: &[u8]) -> anyhow::Result<()> {
        self.insert(key, value).await
    }

    async fn read(&self, key: u64, freshness: Freshness) -> anyhow::Result<Option<usize>> {
        let serializable = freshness == Freshness::Local;
        let range = RangeRequest { key: self.key(key), serializable, ..RangeRequest::default() };
        let answer = self.client.clone().range(range).await?.into_inner();
        Ok(answer.kvs.first().map(|pair| pair.value.len()))
    }

    async fn scan(&self, key: u64, count: usize) -> anyhow::Result<usize> {
        // The prefix ends with `/`; the byte after that ends the range.
        let range_end = format!("{}0", self.prefix.trim_end_matches('/')).into();
        let limit = i64::try_from(count)?;
        let range = RangeRequest { key: self.key(key), range_end, limit, serializable: false };
        let answer = self.client.clone().range(range).await?.into_inner();
        ensure!(answer.kvs.len() <= count, "etcd returned more records than requested");
        Ok(answer.kvs.len())
    }
}
