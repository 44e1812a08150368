//! Rotations, encryption, alerts and audit logs as people and scripts ask for them.

use std::process::Output;

use coffer_proto::v1::*;
use serde_json::json as value;
use tonic::Code;

use crate::cli_keys::{CMK, pair, run_on};
use crate::support::run::{failed, json, out, run_with, text};
use crate::support::{FakeMember, KeyCall, failure};

#[tokio::test]
async fn rotations_are_asked_for_and_waited_for() {
    let (leader, follower) = pair().await;
    let both = [&follower, &leader];
    let text = out(&run_on(&both, &["keys", "rotate-master", "--member", "2"]).await);
    assert!(text.starts_with("rotation of the master key of member 2 has started (round 7)"), "{text}");
    assert_eq!(leader.key_calls(), [KeyCall::RotateMaster(RotateMasterKeyRequest { member_id: 2 })]);

    let task = |pending: Vec<u64>, working| KeyTask {
        kind: "database".into(),
        subject: "iso".into(),
        round: 3,
        done: [1, 2].into_iter().filter(|id| !pending.contains(id)).collect(),
        pending,
        working,
        percent: 40,
        ..KeyTask::default()
    };
    let work = |task: KeyTask| KeyWorkResponse { tasks: vec![task], ..KeyWorkResponse::default() };
    leader.set_keys(|keys| {
        keys.work = vec![work(task(vec![1, 2], 1)), work(task(vec![2], 2)), work(task(vec![], 0))]
    });
    let text = out(&run_on(&both, &["keys", "rotate-database", "iso", "--wait"]).await);
    assert_eq!(text, "rotation of the key of database iso is complete (round 3)\n");
    let looks = leader.key_calls().iter().filter(|call| **call == KeyCall::Work).count();
    assert_eq!(looks, 3, "it looked until it was done");

    leader.set_keys(|keys| {
        keys.work = vec![KeyWorkResponse {
            tasks: vec![task(vec![2], 2)],
            members: vec![MemberKeys {
                member_id: 1,
                master_version: 4,
                cmk_arn: CMK.into(),
                ..MemberKeys::default()
            }],
            notices: vec!["do not delete or disable the old key yet: member 2 still depends on it".into()],
        }];
    });
    let text = out(&run_on(&both, &["keys", "progress"]).await);
    assert!(
        text.starts_with("rotation of the key of database iso (round 3): done on 1, running on 2 (40 %)\n"),
        "{text}"
    );
    assert!(
        text.ends_with("! do not delete or disable the old key yet: member 2 still depends on it\n"),
        "{text}"
    );
    let result = json(&run_on(&both, &["keys", "progress", "--output", "json"]).await);
    assert_eq!(
        (&result["tasks"][0]["percent"], &result["members"][0]["master_version"]),
        (&40.into(), &4.into())
    );

    let text = out(&run_on(&both, &["keys", "defer", "--days", "7"]).await);
    assert_eq!(text, "no scheduled rotation starts before 2026-12-01T00:00:00Z\n");
    leader.key_calls();
    leader.set_keys(|keys| {
        keys.refuse = Some(failure(Code::FailedPrecondition, "REFUSED", &[("help_code", "CK0047")]));
    });
    failed(&run_on(&both, &["keys", "rotate-master"]).await, 1, "(CK0047; see `coffer explain CK0047`)");
}

#[tokio::test]
async fn keys_of_one_member_or_all_are_shown_with_their_age() {
    let (leader, follower) = pair().await;
    let key = |level: &str, id: &str, wrapped_by: &str| KeyInfo {
        level: level.into(),
        id: id.into(),
        version: 1,
        created: "2020-01-01T00:00:00Z".into(),
        wrapped_by: wrapped_by.into(),
        current: true,
        ..KeyInfo::default()
    };
    for member in [&leader, &follower] {
        member.set_hierarchy(KeysResponse {
            encryption_enabled: true,
            keys: vec![key("cmk", CMK, ""), key("master", "", CMK), key("raft", "", "master v1")],
            ..KeysResponse::default()
        });
    }
    let both = [&leader, &follower];
    let text = out(&run_on(&both, &["keys"]).await);
    assert!(text.contains("member 1 (") && text.contains("member 2 ("), "{text}");
    assert!(text.contains("raft key v1, current, created 2020-01-01T00:00:00Z ("), "{text}");
    assert!(
        text.contains("d ago), wrapped by master v1") || text.contains("h ago), wrapped by master v1"),
        "{text}"
    );
    let text = out(&run_on(&both, &["keys", "--member", "2"]).await);
    assert!(!text.contains("member 1 (") && text.contains("member 2 ("), "{text}");
    failed(&run_on(&both, &["keys", "--member", "9"]).await, 3, "member 9 is unknown");
}

#[tokio::test]
async fn encryption_is_turned_on_and_off() {
    let (leader, _follower) = pair().await;
    let text = out(&run_on(&[&leader], &["encryption", "enable"]).await);
    assert!(text.contains("encrypting the data of every member, one after the other (round 2)"), "{text}");
    let text = out(&run_on(&[&leader], &["encryption", "disable", "--yes", "--wait"]).await);
    assert_eq!(text, "the data of every member is decrypted\n");
    let sent: Vec<_> = leader.key_calls().into_iter().filter(|call| *call != KeyCall::Work).collect();
    let call = |enabled| KeyCall::SetEncryption(SetEncryptionRequest { enabled });
    assert_eq!(sent, [call(true), call(false)]);
    leader.set_keys(|keys| {
        let member = |member_id, encryption_enabled| MemberKeys {
            member_id,
            encryption_enabled,
            ..MemberKeys::default()
        };
        let task = KeyTask {
            kind: "encryption".into(),
            subject: "on".into(),
            round: 2,
            done: vec![1],
            pending: vec![2],
            waiting_for: "member 2 does not answer".into(),
            ..KeyTask::default()
        };
        keys.work = vec![KeyWorkResponse {
            tasks: vec![task],
            members: vec![member(1, true), member(2, false)],
            notices: vec![],
        }];
    });
    let text = out(&run_on(&[&leader], &["encryption", "status"]).await);
    assert!(text.contains("┆ encrypted") && text.contains("not encrypted"), "{text}");
    assert!(
        text.contains("encryption on (round 2): done on 1, pending on 2\n  ! waiting: member 2"),
        "{text}"
    );
}

#[tokio::test]
async fn alerts_are_shown_and_acknowledged() {
    let (leader, follower) = pair().await;
    let both = [&follower, &leader];
    assert!(text(&run_on(&both, &["alerts"]).await.stdout).starts_with("UNKNOWN"));
    leader.set_keys(|keys| keys.alerts.complete = true);
    assert!(text(&run_on(&both, &["alerts"]).await.stdout).contains("no alerts"));
    let alert = Alert {
        id: "2/failed_over/".into(),
        kind: "failed_over".into(),
        severity: AlertSeverity::Warning.into(),
        help_code: "CK0010".into(),
        member_id: 2,
        text: "failed over to eu-west-1".into(),
        raised: "2026-11-24T10:00:00Z".into(),
        ..Alert::default()
    };
    // A sealed member only knows its own alerts.
    follower.seal("KMS does not answer");
    follower.set_keys(|keys| keys.alerts.alerts = vec![alert.clone()]);
    let shown = out(&run_on(&both, &["alerts"]).await);
    assert!(shown.contains("2/failed_over/") && shown.contains("warning"), "{shown}");
    assert!(shown.contains("failed over to eu-west-1 (CK0010; see `coffer explain CK0010`)"), "{shown}");
    let result = json(&run_on(&both, &["alerts", "--history", "--output", "json"]).await);
    assert_eq!((&result["complete"], &result["alerts"][0]["kind"]), (&value!(true), &value!("failed_over")));
    assert!(leader.key_calls().contains(&KeyCall::Alerts(AlertsRequest { history: true })));

    // The leader doesn't know it, but the member does.
    let text = out(&run_on(&both, &["alerts", "ack", "2/failed_over/", "--by", "kim"]).await);
    assert_eq!(text, "2/failed_over/ acknowledged by kim\n");
    failed(
        &run_on(&both, &["alerts", "ack", "9/nothing/", "--by", "kim"]).await,
        1,
        "did not acknowledge the alert",
    );
}

#[tokio::test]
async fn an_audit_log_that_does_not_verify_ends_with_1() {
    let (leader, follower) = pair().await;
    let both = [&leader, &follower];
    leader.set_keys(|keys| {
        keys.audit.lines = 1200;
        keys.audit.first = "2026-11-01T00:00:00Z".into();
        keys.audit.last = "2026-11-24T00:00:00Z".into();
        keys.audit.replicated_line = 1190;
    });
    follower.set_keys(|keys| {
        keys.audit.valid = false;
        keys.audit.problems = vec!["audit/0001.jsonl:7: the chain is broken".into()];
    });
    let shown = out(&run_on(&both, &["audit", "verify"]).await);
    assert_eq!(
        shown,
        format!(
            "member 1 ({}): audit log valid: 1,200 lines from 2026-11-01T00:00:00Z to 2026-11-24T00:00:00Z; \
             matches the replica set's record through line 1,190\n",
            leader.address
        )
    );
    let output = run_on(&both, &["audit", "verify", "--all"]).await;
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stdout).contains("! audit/0001.jsonl:7: the chain is broken"));
    assert!(text(&output.stderr).contains("the audit log of member 2 is invalid (CK0053;"));
    // A log that could not be checked does not count as valid.
    follower.set_keys(|keys| keys.audit.valid = true);
    let uncompared = run_on(&both, &["audit", "verify", "--all"]).await;
    assert_eq!(uncompared.status.code(), Some(3));
    assert!(text(&uncompared.stdout).contains("audit log NOT VERIFIED"));
    let gone = run_with_gone(&leader).await;
    assert_eq!(gone.status.code(), Some(3), "{}", text(&gone.stderr));
}

/// `audit verify --all` with an unreachable endpoint.
async fn run_with_gone(member: &FakeMember) -> Output {
    let endpoints = format!("{},127.0.0.1:1", member.address);
    tokio::task::spawn_blocking(move || run_with(&endpoints, &["audit", "verify", "--all"], ""))
        .await
        .unwrap()
}
