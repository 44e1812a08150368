//! `coffer watch`.

use std::process::Stdio;

use bson::doc;
use coffer_proto::v1::watch_request::Start;
use coffer_proto::v1::{ClusterTime, FullDocument, FullDocumentBeforeChange, WatchRequest, WatchResponse};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, ChildStdout, Command};

use crate::support::FakeMember;
use crate::support::changes::{bytes, refused, response, token};
use crate::support::run::{failed, out, run, text};

fn line(position: u8) -> String {
    format!("{{\"_id\":{{\"_data\":\"{position:02X}\"}},\"operationType\":\"insert\"}}\n")
}

/// Starts `coffer watch`, and reads its first event while it runs.
async fn watching(member: &FakeMember) -> (Child, BufReader<ChildStdout>) {
    let mut child = Command::new(env!("CARGO_BIN_EXE_coffer"))
        .args(["watch", "--endpoint", &member.address])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap());
    let mut first = String::new();
    lines.read_line(&mut first).await.unwrap();
    assert_eq!(first, line(1));
    (child, lines)
}

#[tokio::test]
async fn options_reach_the_member_and_the_limit_ends_the_output() {
    let member = FakeMember::start(1).await;
    let _open = member.watches.answer([Ok(response(&[2, 3, 4], 4))]);
    let arguments = r#"watch shop.orders --pipeline [{"$unset":"ns"}] --filter {"a":1} --full-document lookup
        --before required --expanded --resume-after 01 --limit 2"#;
    let output = run(&member, &arguments.split_whitespace().collect::<Vec<_>>()).await;
    assert_eq!(out(&output), line(2) + &line(3));
    let expected = WatchRequest {
        database: "shop".into(),
        collection: "orders".into(),
        pipeline: vec![bytes(&doc! { "$match": { "a": 1 } }), bytes(&doc! { "$unset": "ns" })],
        start: Some(Start::StartAfter(bytes(&token(1)))),
        full_document: FullDocument::UpdateLookup.into(),
        full_document_before_change: FullDocumentBeforeChange::Required.into(),
        show_expanded_events: true,
        ..WatchRequest::default()
    };
    assert_eq!(member.watches.requests(), [expected]);
}

#[tokio::test]
async fn a_database_is_watched_from_a_date_until_it_is_dropped() {
    let member = FakeMember::start(1).await;
    member.watches.answer([Ok(WatchResponse { invalidated: true, ..response(&[1], 1) })]);
    assert_eq!(out(&run(&member, &["watch", "shop", "--start-at", "2023-11-14T22:13:20Z"]).await), line(1));
    let start = Some(Start::StartAtOperationTime(ClusterTime { seconds: 1_700_000_000, increment: 0 }));
    assert_eq!(
        member.watches.requests(),
        [WatchRequest { database: "shop".into(), start, ..WatchRequest::default() }]
    );
}

#[tokio::test]
async fn failures_say_what_to_do() {
    let member = FakeMember::start(1).await;
    failed(&run(&member, &["watch", "shop."]).await, 2, "DB.COLLECTION");
    failed(
        &run(&member, &["watch", "--resume-after", "01", "--start-at", "1:1"]).await,
        2,
        "cannot be used with",
    );
    member.watches.answer([Err(refused("286"))]);
    failed(&run(&member, &["watch", "--resume-after", "01"]).await, 1, "Watch again without --resume-after");
    // The member serves no further call.
    member.watches.answer([Ok(response(&[], 7))]);
    failed(&run(&member, &["watch", "--timeout", "3s"]).await, 3, "use --resume-after 07");
}

#[tokio::test]
async fn ctrl_c_ends_it_with_its_position() {
    let member = FakeMember::start(1).await;
    let _open = member.watches.answer([Ok(response(&[1], 2))]);
    let (child, _lines) = watching(&member).await;
    let interrupt = format!("kill -INT {}", child.id().unwrap());
    assert!(Command::new("sh").args(["-c", &interrupt]).status().await.unwrap().success());
    let output = child.wait_with_output().await.unwrap();
    let said = "coffer: to continue from here, use --resume-after 02\n";
    assert_eq!((output.status.code(), text(&output.stderr).as_str()), (Some(0), said));
}

#[tokio::test]
async fn a_closed_pipe_ends_it_quietly() {
    let member = FakeMember::start(1).await;
    let call = member.watches.answer([Ok(response(&[1], 1))]);
    let (child, lines) = watching(&member).await;
    drop(lines);
    // Many: a process that another test is starting can hold the pipe for a moment.
    let more = tokio::spawn(async move {
        while call.send(Ok(response(&[2], 2))).is_ok() {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    });
    assert_eq!(out(&child.wait_with_output().await.unwrap()), "");
    more.abort();
}
