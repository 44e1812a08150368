//! Somebody with a member's files, who can't use the customer key.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use anyhow::Context;
use coffer_cluster_tests::{Cluster, Member};
use coffer_proto::wire::{CLUSTER_ID_METADATA, FROM_METADATA, TO_METADATA};
use coffer_tls::{ClientTls, Dial, MemberFiles, MemberTls, PublicKey, Signer, Stream};
use parking_lot::Mutex;
use ring::signature::{Ed25519KeyPair, KeyPair};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tonic::codegen::http;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

/// The server name that peers ask for.
pub const PEER_NAME: &str = "member.coffer.invalid";

/// What it pretends to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guise {
    Sealed,
    WithOwnKey,
    /// A caller that starts HTTP/2 without any proof. Needs members whose certificates have [`PEER_NAME`].
    WithoutProof,
}

#[derive(Clone)]
pub struct Thief {
    cluster: String,
    id: u64,
    tls: Arc<MemberTls>,
    without_proof: Option<ClientTls>,
}

/// What members have sent to the address of the stolen one.
#[derive(Debug, Default)]
pub struct Overheard {
    pub connections: usize,
    pub calls: BTreeSet<String>,
}

impl Thief {
    /// With the certificate of member `id`, and without a revocation list.
    pub fn new(cluster: &Cluster, cluster_id: &str, id: u64, guise: Guise) -> anyhow::Result<Self> {
        let certificate = cluster.pem(&format!("member-{id}"));
        let ca = cluster.pem("ca");
        let tls = MemberTls::load(MemberFiles {
            cluster: cluster_id.to_owned(),
            member: id,
            certificate: certificate.clone().into(),
            member_certificate: certificate.clone().into(),
            ca: ca.clone().into(),
            client_ca: ca.clone().into(),
            crl: None,
            subjects: BTreeMap::new(),
        })?;
        if guise == Guise::WithOwnKey {
            tls.show_key(Arc::new(OwnKey(
                Ed25519KeyPair::from_seed_unchecked(&[7; 32]).ok().context("a key")?,
            )));
        }
        let without_proof = ClientTls { ca: Some(ca.into()), certificate: Some(certificate.into()) };
        Ok(Self {
            cluster: cluster_id.to_owned(),
            id,
            tls,
            without_proof: (guise == Guise::WithoutProof).then_some(without_proof),
        })
    }

    pub fn channel(&self, to: &Member) -> anyhow::Result<Channel> {
        let endpoint = Endpoint::from_shared(format!("http://{}", to.address()))?;
        Ok(coffer_tls::channel(&endpoint, ToMember(self.clone(), to.id())))
    }

    /// Its public key, and its signature of `message`.
    pub fn prove(&self, message: &[u8]) -> Vec<u8> {
        self.tls.prove(message)
    }

    /// A request as the stolen member would send it.
    pub fn request<T>(&self, to: &Member, message: T) -> anyhow::Result<Request<T>> {
        let mut request = Request::new(message);
        request.metadata_mut().insert(CLUSTER_ID_METADATA, self.cluster.parse()?);
        request.metadata_mut().insert(FROM_METADATA, self.id.into());
        request.metadata_mut().insert(TO_METADATA, to.id().into());
        Ok(request)
    }

    /// Makes every call between members. Returns each one's name, and its error.
    pub async fn call_all(&self, to: &Member) -> anyhow::Result<BTreeMap<String, Option<Status>>> {
        let channel = self.channel(to)?;
        let mut errors = BTreeMap::new();
        for path in peer_calls()? {
            errors.insert(name(&path), self.call(channel.clone(), to, &path).await?);
        }
        Ok(errors)
    }

    /// Asks for the log. Returns the error.
    pub async fn read_log(&self, from: &Member) -> anyhow::Result<Option<Status>> {
        self.call(self.channel(from)?, from, "/coffer.internal.v1.BackupPeers/ReadLog").await
    }

    async fn call(&self, channel: Channel, to: &Member, path: &str) -> anyhow::Result<Option<Status>> {
        let mut grpc = tonic::client::Grpc::new(channel);
        grpc.ready().await?;
        // A number in field 1: the first index for `ReadLog`, the member for `Recall`.
        let request = self.request(to, self.id)?;
        let codec = ProstCodec::<u64, ()>::default();
        Ok(grpc.server_streaming(request, path.parse()?, codec).await.err())
    }

    /// Answers at `address` until the result is dropped.
    pub async fn listen(&self, address: &str, heard: Arc<Mutex<Overheard>>) -> anyhow::Result<JoinSet<()>> {
        let listener = TcpListener::bind(address).await?;
        let tls = self.tls.clone();
        let mut tasks = JoinSet::new();
        let (connected, connections) = futures::channel::mpsc::unbounded::<io::Result<_>>();
        let calls = heard.clone();
        let service = tower::service_fn(move |request: http::Request<tonic::body::Body>| {
            calls.lock().calls.insert(name(request.uri().path()));
            async { Ok::<_, !>(Status::unavailable("busy").into_http::<tonic::body::Body>()) }
        });
        tasks.spawn(async { drop(Server::builder().serve_with_incoming(service, connections).await) });
        tasks.spawn(async move {
            let mut open = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let Ok((mut stream, _)) = tls.accept(stream).await else { continue };
                heard.lock().connections += 1;
                let (mut near, far) = tokio::io::duplex(1 << 16);
                drop(connected.unbounded_send(Ok(far)));
                open.spawn(async move { tokio::io::copy_bidirectional(&mut stream, &mut near).await });
            }
        });
        Ok(tasks)
    }
}

/// The paths of all calls in the internal services, and of the one public call that members make.
fn peer_calls() -> anyhow::Result<Vec<String>> {
    let mut paths = vec!["/coffer.v1.Admin/StateHash".to_owned()];
    for file in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../proto/proto/coffer/internal/v1"))?
    {
        let text = std::fs::read_to_string(file?.path())?;
        let mut service = "";
        for line in text.lines() {
            match line.trim().split([' ', '(']).collect::<Vec<_>>()[..] {
                ["service", name, ..] => service = name,
                ["rpc", name, ..] => paths.push(format!("/coffer.internal.v1.{service}/{name}")),
                _ => {}
            }
        }
    }
    Ok(paths)
}

/// `Service/Method`.
fn name(path: &str) -> String {
    path.rsplit('.').next().unwrap_or_default().to_owned()
}

#[derive(Clone)]
struct ToMember(Thief, u64);

impl Dial for ToMember {
    async fn secure(&self, host: &str, stream: TcpStream) -> io::Result<Box<dyn Stream>> {
        match &self.0.without_proof {
            Some(client) => client.connect(PEER_NAME, stream, "h2").await,
            None => self.0.tls.to_peer(self.1).secure(host, stream).await,
        }
    }
}

#[derive(Debug)]
struct OwnKey(Ed25519KeyPair);

impl Signer for OwnKey {
    fn public_key(&self) -> PublicKey {
        self.0.public_key().as_ref().try_into().unwrap()
    }

    fn sign(&self, message: &[u8]) -> [u8; 64] {
        self.0.sign(message).as_ref().try_into().unwrap()
    }
}
