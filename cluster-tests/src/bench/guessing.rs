//! The latency of users while somebody guesses passwords at the leader, in turns with nobody doing so.
//!
//! Every guess has its own TLS connection and its own name, so the delay per address and name doesn't spare the member.

use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bson::spec::BinarySubtype;
use bson::{Binary, doc};
use coffer_proto::v1::KeysRequest;
use coffer_proto::v1::admin_client::AdminClient;
use coffer_tls::{ClientTls, Dial as _};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tonic::Code;
use tonic::transport::Endpoint;

use super::cell::{Cell, Column, Round};
use super::keys::Keys;
use super::load::{Arrivals, Load};
use super::systems::{Coffer, System as _};
use super::{Freshness, Workload, compare};
use crate::mongo_connection::MongoConnection;

const INTERVAL: Duration = Duration::from_millis(5);
const ROUNDS: u64 = 5;
const RECORDS: u64 = 1000;

#[derive(Clone, Copy)]
enum Protocol {
    MongoDb,
    Grpc,
}

const SIDES: [(&str, Option<Protocol>); 3] = [
    ("no guesses", None),
    ("200 guesses/s, MongoDB protocol", Some(Protocol::MongoDb)),
    ("200 guesses/s, gRPC", Some(Protocol::Grpc)),
];

/// Runs it.
///
/// # Errors
/// If the members don't start, or a guess fails for another reason than its password.
pub async fn run() -> anyhow::Result<Vec<Cell>> {
    let mut coffer = Coffer::start_secured().await?;
    let tls = ClientTls { ca: Some(coffer.cluster().pem("ca").into()), certificate: None };
    // A real guesser has its own machine. This one at least uses neither the users' threads nor their processor time.
    let mut elsewhere = tokio::runtime::Builder::new_multi_thread();
    let elsewhere =
        elsewhere.worker_threads(1).on_thread_start(|| _ = rustix::process::nice(19)).enable_all().build()?;
    let cells = measure(&coffer, tls, elsewhere.handle()).await;
    elsewhere.shutdown_background();
    Box::new(coffer).stop().await?;
    cells
}

async fn measure(coffer: &Coffer, tls: ClientTls, elsewhere: &Handle) -> anyhow::Result<Vec<Cell>> {
    let guesser = Guesser { address: coffer.leader_address().await?, tls };
    let mut cells = Vec::new();
    for workload in [Workload::Read(Freshness::Linearizable), Workload::Insert] {
        let clients = 1;
        let value_size = 1024;
        let length = Duration::from_secs(2);
        let targets = coffer.targets(clients, &workload.to_string()).await?;
        compare::load(&targets, RECORDS, value_size, 1).await?;
        let keys = Arc::new(Keys::new(RECORDS, workload.choice())?);
        let mut columns = SIDES.map(|(name, _)| Column { system: name.to_owned(), rounds: Vec::new() });
        for seed in 0..ROUNDS {
            let load = Load {
                workload,
                clients,
                value_size,
                arrivals: Arrivals::Closed,
                warm_up: length / 5,
                length,
                seed,
            };
            for (column, (_, protocol)) in columns.iter_mut().zip(SIDES) {
                let mut flood = JoinSet::new();
                if let Some(protocol) = protocol {
                    flood.spawn_on(guesser.clone().flood(protocol), elsewhere);
                }
                tokio::select! {
                    measured = load.run(targets.clone(), &keys) => column.rounds.push(Round::from(&measured?)),
                    Some(failed) = flood.join_next() => failed??,
                }
            }
        }
        cells.push(Cell {
            workload: workload.to_string(),
            clients,
            value_size,
            rate: None,
            columns: columns.into(),
        });
    }
    Ok(cells)
}

#[derive(Clone)]
struct Guesser {
    address: String,
    tls: ClientTls,
}

impl Guesser {
    /// Returns only if a guess ends unexpectedly.
    async fn flood(self, protocol: Protocol) -> anyhow::Result<()> {
        let mut ticks = tokio::time::interval(INTERVAL);
        let mut guesses = JoinSet::new();
        loop {
            ensure!(ticks.tick().await.elapsed() < 100 * INTERVAL, "the guesser can't keep its rate");
            let name = uuid::Uuid::new_v4().to_string();
            match protocol {
                Protocol::MongoDb => guesses.spawn(self.clone().by_scram(name)),
                Protocol::Grpc => guesses.spawn(self.clone().by_header(name)),
            };
            while let Some(ended) = guesses.try_join_next() {
                ended??;
            }
        }
    }

    async fn by_scram(self, name: String) -> anyhow::Result<()> {
        let stream = TcpStream::connect(&self.address).await?;
        stream.set_nodelay(true)?;
        let mut connection = MongoConnection::greet(self.tls.secure("127.0.0.1", stream).await?).await?;
        let binary = |text: String| Binary { subtype: BinarySubtype::Generic, bytes: text.into_bytes() };
        let first = binary(format!("n,,n={name},r=nonce"));
        let start = doc! { "saslStart": 1, "mechanism": "SCRAM-SHA-256", "payload": first, "$db": "admin" };
        let challenge = connection.run(&start, None).await?;
        let nonce =
            str::from_utf8(challenge.get_binary_generic("payload")?)?.split(',').next().unwrap_or_default();
        let proof = binary(format!("c=biws,{nonce},p={}", BASE64_STANDARD.encode([0; 32])));
        let answer =
            connection.run(&doc! { "saslContinue": 1, "payload": proof, "$db": "admin" }, None).await;
        ensure!(format!("{answer:?}").contains("AuthenticationFailed"), "a guess ended with {answer:?}");
        Ok(())
    }

    async fn by_header(self, name: String) -> anyhow::Result<()> {
        let channel =
            coffer_tls::channel(&Endpoint::from_shared(format!("http://{}", self.address))?, self.tls);
        let mut request = tonic::Request::new(KeysRequest {});
        let header = format!("Basic {}", BASE64_STANDARD.encode(format!("admin.{name}:wrong")));
        request.metadata_mut().insert("authorization", header.parse()?);
        let answer = AdminClient::new(channel).keys(request).await.map_err(|status| status.code());
        ensure!(
            matches!(answer, Err(Code::Unauthenticated | Code::ResourceExhausted)),
            "a guess ended with {answer:?}"
        );
        Ok(())
    }
}
