//! Cancelled calls don't affect others, even on the same connection.

use std::collections::BTreeSet;
use std::time::Duration;

use bson::{Document, doc};
use coffer_proto::v1::InsertRequest;
use coffer_replica::Limits;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{ReplicaSet, TIMEOUT, batches, document, find, insert, limits, token};

/// Calls cancelled at the same time, as when clients time out while the member is busy.
const AT_ONCE: u32 = 120;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_that_are_given_up_leave_their_connection_and_their_places_to_others() {
    let limits =
        Limits { max_concurrent_reads: 2, max_queued_reads: 1024, max_open_cursors: 1000, ..limits() };
    let set = ReplicaSet::start_with(1, limits, 1 << 30).await;
    let leader = set.leader().await;
    let documents = leader.documents();
    let text = "x".repeat(20_000);
    let rows = (0..300).map(|id| doc! { "_id": id, "text": text.as_str() });
    documents.clone().insert(insert("rows", rows)).await.unwrap();

    // More than the windows: it continues behind the cancelled calls.
    let mut going_on = documents.clone().find(find("rows")).await.unwrap().into_inner();
    let first = going_on.message().await.unwrap().unwrap().documents.len();
    for round in 0..20 {
        let calls = (0..AT_ONCE).map(|_| {
            let mut documents = documents.clone();
            async move {
                // Some have an answer by then, and give that up.
                let mut answer = documents.find(find("rows")).await?.into_inner();
                answer.message().await
            }
        });
        let _ = timeout(Duration::from_millis(round), futures::future::join_all(calls)).await;
        // A member that is not scheduled for several rounds would find so many cancellations at once that it suspects a flood.
        batches(documents.clone().find(find("absent")).await.unwrap().into_inner()).await.unwrap();
    }
    let rest: usize = batches(going_on).await.unwrap().iter().map(|batch| batch.documents.len()).sum();
    assert_eq!(first + rest, 300);
    let all = batches(documents.clone().find(find("rows")).await.unwrap().into_inner()).await.unwrap();
    assert_eq!(all.iter().map(|batch| batch.documents.len()).sum::<usize>(), 300);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_is_given_up_and_sent_again_takes_effect_once() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let documents = set.leader().await.documents();
    let text = "x".repeat(300_000);
    for call in 0..12 {
        // Several entries of the log.
        let rows = (0..10).map(|row| doc! { "row": row, "text": text.as_str() });
        let request =
            InsertRequest { retry_token: token(1, call + 1), ..insert(&format!("rows{call}"), rows) };
        let _ = timeout(Duration::from_millis(call * 3), documents.clone().insert(request.clone())).await;
        let again = documents.clone().insert(request.clone()).await.unwrap().into_inner();
        assert_eq!((again.inserted, again.errors.len()), (10, 0));
        let found = documents.clone().find(find(&request.collection)).await.unwrap().into_inner();
        let found = batches(found).await.unwrap();
        let ids = found.iter().flat_map(|batch| &batch.documents).map(|row| id_of(&document(row)));
        let reported = again.ids.iter().map(|id| id_of(&document(id)));
        assert_eq!(ids.collect::<BTreeSet<_>>(), reported.collect::<BTreeSet<_>>());
    }
    set.stop().await;
}

fn id_of(row: &Document) -> String {
    row.get_object_id("_id").unwrap().to_hex()
}

// Types of HTTP/2 frames (RFC 9113, 6).
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GO_AWAY: u8 = 7;

/// A frame (RFC 9113, 4.1).
fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// A member that was busy reads calls and their ends together. That must not look like an attack, which closes the connection for all calls on it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_that_end_before_they_are_taken_up_do_not_close_their_connection() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let mut connection = TcpStream::connect(&set.leader().await.address).await.unwrap();
    let path = b"/coffer.v1.Documents/Find";
    // `:method: POST` and `:scheme: http` by their places in the table, `:path` as text (RFC 7541, 6 and appendix A).
    let call = [&[0x83, 0x86, 0x04, u8::try_from(path.len()).unwrap()][..], path].concat();
    let mut sent = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    sent.extend(frame(SETTINGS, 0, 0, &[]));
    for number in 0..AT_ONCE {
        let stream = 2 * number + 1;
        sent.extend(frame(HEADERS, 4, stream, &call));
        // CANCEL
        sent.extend(frame(RESET, 0, stream, &8_u32.to_be_bytes()));
    }
    sent.extend(frame(PING, 0, 0, b"12345678"));
    connection.write_all(&sent).await.unwrap();
    let answered = async {
        loop {
            let mut head = [0; 9];
            connection.read_exact(&mut head).await.unwrap();
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
            let mut payload = vec![0; length as usize];
            connection.read_exact(&mut payload).await.unwrap();
            assert_ne!(head[3], GO_AWAY, "{}", String::from_utf8_lossy(&payload));
            if (head[3], payload.as_slice()) == (PING, b"12345678") {
                return;
            }
        }
    };
    timeout(TIMEOUT, answered).await.unwrap();
    set.stop().await;
}
