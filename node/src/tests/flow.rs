//! HTTP/2 windows on a connection with latency. Only prints results, and so only runs on request: `cargo test -p
//! coffer-node --lib flow -- --ignored --nocapture`.

use std::time::{Duration, Instant};

use bson::doc;
use coffer_proto::v1::FindRequest;
use coffer_proto::v1::documents_client::DocumentsClient;
use coffer_proto::wire::MAX_CLIENT_MESSAGE_BYTES;
use coffer_replica::Limits;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::sleep_until;
use tonic::transport::{Channel, Endpoint};

use super::{ReplicaSet, batches, find, insert, limits};

/// One way.
const DELAY: Duration = Duration::from_millis(10);

/// The client's windows: of a stream and of the connection; `None`: adaptive ones.
const WINDOWS: [Option<(u32, u32)>; 4] =
    [None, Some((2 << 20, 256 << 20)), Some((8 << 20, 256 << 20)), Some((2 << 20, 8 << 20))];

async fn carry(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
    let (sender, mut on_its_way) = mpsc::unbounded_channel::<(Instant, Vec<u8>)>();
    let read = async move {
        let mut buffer = vec![0; 256 << 10];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            if sender.send((Instant::now() + DELAY, buffer[..length].to_vec())).is_err() {
                break;
            }
        }
    };
    let write = async move {
        while let Some((at, bytes)) = on_its_way.recv().await {
            sleep_until(at.into()).await;
            if to.write_all(&bytes).await.is_err() {
                break;
            }
        }
    };
    tokio::join!(read, write);
}

/// An address at which `to` answers, later.
async fn delayed(to: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        loop {
            let (client, _) = listener.accept().await.unwrap();
            let server = TcpStream::connect(&to).await.unwrap();
            for end in [&client, &server] {
                end.set_nodelay(true).unwrap();
            }
            let (from_client, to_client) = client.into_split();
            let (from_server, to_server) = server.into_split();
            tokio::spawn(carry(from_client, to_server));
            tokio::spawn(carry(from_server, to_client));
        }
    });
    address
}

async fn connect(address: &str, windows: Option<(u32, u32)>) -> DocumentsClient<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap().tcp_nodelay(true);
    let endpoint = match windows {
        None => endpoint.http2_adaptive_window(true),
        Some((stream, connection)) => {
            endpoint.initial_stream_window_size(stream).initial_connection_window_size(connection)
        }
    };
    DocumentsClient::new(endpoint.connect().await.unwrap())
        .max_decoding_message_size(MAX_CLIENT_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_CLIENT_MESSAGE_BYTES)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "measures, and judges nothing"]
async fn windows_on_a_line_with_latency() {
    let limits = Limits { max_open_cursors: 1000, max_queued_reads: 1000, ..limits() };
    let set = ReplicaSet::start_with(1, limits, 1 << 30).await;
    let address = delayed(set.leader().await.address.clone()).await;
    for (round, windows) in WINDOWS.into_iter().enumerate() {
        let large = format!("large{round}");
        let small = format!("small{round}");
        let client = connect(&address, windows).await;
        let text = "x".repeat((16 << 20) - 100);
        let began = Instant::now();
        for id in 0..4 {
            client.clone().insert(insert(&large, [doc! { "_id": id, "t": text.as_str() }])).await.unwrap();
        }
        println!("{windows:?}: 4 documents of 16 MiB inserted in {:?}", began.elapsed());
        let began = Instant::now();
        let read = batches(client.clone().find(find(&large)).await.unwrap().into_inner()).await;
        let read = read.map(|batches| batches.len());
        println!("{windows:?}: they are found in {:?}, {read:?} batches", began.elapsed());

        let rows = (0..2000).map(|id| doc! { "_id": id, "t": "x".repeat(1000) });
        client.clone().insert(insert(&small, rows)).await.unwrap();
        let began = Instant::now();
        let calls = (0..256).map(|_| {
            let mut client = client.clone();
            let request = FindRequest { batch_size: 10, ..find(&small) };
            tokio::spawn(async move { batches(client.find(request).await?.into_inner()).await })
        });
        let ended = futures::future::join_all(calls.collect::<Vec<_>>()).await;
        let failed: Vec<_> = ended.into_iter().filter_map(|answer| answer.unwrap().err()).collect();
        println!(
            "{windows:?}: 256 finds of 2 MB at once in {:?}, {} failed: {:?}",
            began.elapsed(),
            failed.len(),
            failed.first()
        );
    }
    set.stop().await;
}
