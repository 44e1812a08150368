//! The limits of connections.

use std::collections::BTreeMap;

use bson::doc;
use coffer_commands::{Context, SetNames};
use coffer_front::server::{self, Listeners};
use coffer_proto::v1::StatusRequest;
use coffer_proto::v1::admin_client::AdminClient;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};

use super::{MORE_TO_COME, Wire, message};
use crate::tests::{ReplicaSet, limits};

async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_first_message_must_be_short_and_whole() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let address = &set.leader().await.address;
    let long = doc! { "ping": 1, "comment": "x".repeat(1 << 20) };
    let ping = message(0, doc! { "ping": 1 });
    let too_long = message(0, long.clone());
    for sent in [&ping[..2], &ping[..30], &too_long[..30], b"GET / HTTP/1.1\r\n\r\n", &i32::MAX.to_le_bytes()]
    {
        let mut wire = Wire(TcpStream::connect(address).await.unwrap());
        wire.0.write_all(sent).await.unwrap();
        wire.closed().await;
    }
    Wire::open(address).await.ok(long).await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unacknowledged_writes_keep_their_order_and_close_a_connection_to_a_follower() {
    let set = ReplicaSet::start().await;
    let insert = doc! { "insert": "rows", "documents": [{}], "writeConcern": { "w": 0 } };
    let mut wire = Wire::open(&set.leader().await.address).await;
    for _ in 0..20 {
        wire.send(MORE_TO_COME, insert.clone()).await.unwrap();
    }
    assert_eq!(wire.ok(doc! { "count": "rows" }).await.get_i32("n").unwrap(), 20);
    let mut wire = Wire::open(&set.follower().await.address).await;
    wire.send(MORE_TO_COME, insert).await.unwrap();
    wire.closed().await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drivers_leave_connections_for_peers_and_operators() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let leader = set.leader().await;
    let (listener, address) = listen().await;
    server::spawn(
        leader.commands.clone(),
        leader.rotator.clone(),
        leader.backups.clone(),
        listener.into(),
        16,
    )
    .unwrap();
    let mut pool = Vec::new();
    for _ in 0..15 {
        pool.push(Wire::open(&address).await);
    }
    let mut one_more = Wire(TcpStream::connect(&address).await.unwrap());
    one_more.send(0, doc! { "hello": 1 }).await.unwrap();
    assert!(one_more.receive().await.is_err());
    AdminClient::connect(format!("http://{address}")).await.unwrap().status(StatusRequest {}).await.unwrap();
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_of_a_horizon_get_its_addresses() {
    let set = ReplicaSet::start().await;
    let leader = set.leader().await;
    let follower = set.follower().await;
    let (main, inside) = listen().await;
    let (horizon, outside) = listen().await;
    let addresses =
        BTreeMap::from([(leader.id, "a.example:1".to_owned()), (follower.id, "b.example:2".to_owned())]);
    let context = Context::new(
        leader.commands.access.clone(),
        SetNames { set: "rs0".to_owned(), horizons: vec![addresses] },
    );
    server::spawn(
        context,
        leader.rotator.clone(),
        leader.backups.clone(),
        Listeners { main, horizons: vec![horizon] },
        16,
    )
    .unwrap();
    for (address, own, hosts) in [(inside, leader.address.as_str(), 3), (outside, "a.example:1", 2)] {
        let hello = Wire::open(&address).await.ok(doc! { "hello": 1 }).await;
        assert_eq!(
            ["setName", "me", "primary"].map(|field| hello.get_str(field).unwrap()),
            ["rs0", own, own]
        );
        assert_eq!(hello.get_array("hosts").unwrap().len(), hosts);
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_crosses_a_stop_is_refused_and_not_reset() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let mut wire = Wire::open(&set.leader().await.address).await;
    let member = &set.members[0].member;
    let serving = set.members[0].serving();
    member.enter(coffer_replica::MemberState::Stopping, "on request");
    member.drain();
    assert_eq!(wire.code(doc! { "insert": "rows", "documents": [{}] }).await, 91);
    wire.closed().await;
    serving.raft.shutdown().await.unwrap();
    serving.engine.databases().close();
    serving.log.close().unwrap();
}
