//! Alerts and audit logs of a replica set.

use std::collections::BTreeSet;
use std::fs;

use coffer_keyring::audit::{AuditAction, AuditEvent};
use coffer_keys::alerts::AlertKind;
use coffer_keys::{alerts, audit};
use coffer_proto::internal::v1::MemberKeysRecord;
use coffer_proto::v1::{
    AcknowledgeAlertRequest, Alert, AlertsRequest, BackupPolicy, BackupStore, SetBackupsRequest,
    StatusRequest, VerifyAuditRequest,
};
use coffer_proto::wire::reason as reasons;
use tonic::Code;

use super::TestMember;
use super::{ReplicaSet, limits, reason, until};

/// What a member reports to its leader of alerts and audit.
fn report(member: &TestMember) -> MemberKeysRecord {
    let head = member.keys.audit.head();
    MemberKeysRecord {
        member_id: member.id,
        alerts: member.keys.alerts.open(),
        audit_lines: head.lines,
        audit_head: head.hash.to_vec().into(),
        ..MemberKeysRecord::default()
    }
}

/// One turn of the leader, with the reports of all.
async fn turn(set: &ReplicaSet) -> u64 {
    let leader = set.leader().await;
    let reports: Vec<_> = set.members.iter().map(report).collect();
    let members: BTreeSet<_> = set.members.iter().map(|member| member.id).collect();
    alerts::keep(&leader.serving(), leader.id, &members, &reports).await.unwrap();
    audit::record_heads(&leader.serving(), &leader.keys.alerts, &reports).await.unwrap();
    set.applied_everywhere(leader.last_index()).await;
    leader.id
}

async fn alerts_of(member: &TestMember, history: bool) -> Vec<Alert> {
    let answer = member.key_admin().alerts(AlertsRequest { history }).await.unwrap().into_inner();
    assert_eq!((answer.member_id, answer.complete), (member.id, true));
    of_tests(answer.alerts)
}

/// Leaves out the alerts that every member of a test has, such as the alert for connections without TLS.
fn of_tests(alerts: Vec<Alert>) -> Vec<Alert> {
    alerts.into_iter().filter(|alert| ["work_overdue", "audit"].contains(&alert.kind.as_str())).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_alert_of_one_member_is_known_to_all_and_acknowledged_at_the_leader() {
    let set = ReplicaSet::start_without_key_work(3, limits()).await;
    let follower = set.follower().await;
    follower.keys.alerts.raise(AlertKind::WorkOverdue, "of a test", "it has waited too long");
    let own = alerts_of(follower, false).await;
    assert_eq!((own.len(), own[0].kind.as_str(), own[0].help_code.as_str()), (1, "work_overdue", "CK0101"));
    let status = follower.admin().status(StatusRequest {}).await.unwrap().into_inner();
    assert_eq!(of_tests(status.alerts), own);
    let leader = turn(&set).await;
    for member in &set.members {
        assert_eq!(alerts_of(member, false).await, own, "member {}", member.id);
    }

    let id = own[0].id.clone();
    let seen = |id: &str| AcknowledgeAlertRequest { id: id.to_owned(), by: "ada".to_owned() };
    let elsewhere =
        follower.key_admin().acknowledge_alert(super::not_forwarded(seen(&id))).await.unwrap_err();
    assert_eq!(reason(&elsewhere).0, reasons::NOT_LEADER);
    let leader = set.member(leader);
    let unknown = leader.key_admin().acknowledge_alert(seen("1/nothing")).await.unwrap_err();
    assert_eq!(unknown.code(), Code::InvalidArgument);
    let nobody = AcknowledgeAlertRequest { id: id.clone(), by: String::new() };
    assert_eq!(leader.key_admin().acknowledge_alert(nobody).await.unwrap_err().code(), Code::InvalidArgument);
    let answer = leader.key_admin().acknowledge_alert(seen(&id)).await.unwrap().into_inner();
    assert_eq!(answer.alert.unwrap().acknowledged_by, "ada");
    set.applied_everywhere(leader.last_index()).await;
    for member in &set.members {
        assert_eq!(alerts_of(member, false).await[0].acknowledged_by, "ada", "member {}", member.id);
    }

    follower.keys.alerts.resolve(AlertKind::WorkOverdue, "of a test");
    turn(&set).await;
    for member in &set.members {
        assert_eq!(alerts_of(member, false).await, []);
        let over = alerts_of(member, true).await;
        assert_eq!((over.len(), over[0].id.as_str()), (1, id.as_str()));
        assert!(!over[0].resolved.is_empty() && over[0].acknowledged_by == "ada");
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_is_verified_against_what_the_replica_set_remembers() {
    let set = ReplicaSet::start_without_key_work(3, limits()).await;
    let follower = set.follower().await;
    let folder = set.folder().join(follower.id.to_string()).join("audit");
    let audit = &follower.keys.audit;
    let region = |n: u32| AuditAction::Unsealed { region: format!("us-test-{n}") };
    for n in 0..3 {
        audit.record(AuditEvent::new(region(n)));
    }
    let file = fs::read_dir(folder).unwrap().next().unwrap().unwrap().path();
    until("the events are written", || async {
        let text = fs::read_to_string(&file).unwrap();
        text.contains("us-test-2") && text.lines().count() as u64 == audit.head().lines
    })
    .await;
    let lines = audit.head().lines;
    turn(&set).await;
    let verify = || async { follower.key_admin().verify_audit(VerifyAuditRequest {}).await };
    let sound = verify().await.unwrap().into_inner();
    assert!(sound.valid && sound.problems.is_empty(), "{:?}", sound.problems);
    assert_eq!((sound.member_id, sound.lines, sound.replicated_line), (follower.id, lines, lines));
    assert!(!sound.first.is_empty() && !sound.last.is_empty());

    // A line is changed: the log itself shows it, and so does what is remembered.
    let text = fs::read_to_string(&file).unwrap();
    fs::write(&file, text.replace("us-test-1", "us-test-9")).unwrap();
    let changed = verify().await.unwrap().into_inner();
    assert!(!changed.valid && !changed.problems.is_empty());
    let alert = alerts_of(follower, false).await;
    assert_eq!((alert[0].kind.as_str(), alert[0].help_code.as_str()), ("audit", "CK0053"));
    fs::write(&file, text).unwrap();
    assert!(verify().await.unwrap().into_inner().valid);
    assert_eq!(alerts_of(follower, false).await, []);

    // A member whose log is shorter than it was is noticed by the leader.
    let leader = set.leader().await;
    let shorter = MemberKeysRecord { audit_lines: 2, audit_head: vec![1; 32].into(), ..report(follower) };
    audit::record_heads(&leader.serving(), &leader.keys.alerts, &[shorter]).await.unwrap();
    let reported = leader.keys.alerts.open();
    assert!(reported.iter().any(|alert| alert.member_id == 0 && alert.kind == "audit"), "{reported:?}");
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_log_there_is_nothing_to_verify() {
    let mut set = ReplicaSet::new(limits(), 1 << 30, false);
    // A file stands where the log's directory belongs.
    fs::create_dir(set.folder().join("1")).unwrap();
    fs::write(set.folder().join("1/audit"), "").unwrap();
    set.elect(1).await;
    let refused = set.member(1).key_admin().verify_audit(VerifyAuditRequest {}).await.unwrap_err();
    assert!(refused.message().contains("can't open"), "{refused}");
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_set_with_data_and_without_running_backups_has_an_alert() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let client = set.client();
    let until_alert = async |is_open: bool| {
        until("the alert no_backups", || async { set.member(1).has_alert("no_backups") == is_open }).await;
    };
    super::tenants::insert(&client, "shop", vec![bson::doc! {}]).await;
    assert!(!set.member(1).has_alert("no_backups"), "the replica set is being set up");
    set.set_clocks(16 * 60_000);
    // The leader believes a jump of its clock only after a confirmation.
    let now_ms = bson::DateTime::now().timestamp_millis() + 16 * 60_000;
    super::tenants::eventually(async || client.admin().confirm_time(now_ms).await).await;
    until_alert(true).await;

    let folder = set.folder().join("store");
    fs::create_dir(&folder).unwrap();
    let store = Some(BackupStore { url: folder.display().to_string(), ..BackupStore::default() });
    client.backups().set(SetBackupsRequest { store, ..SetBackupsRequest::default() }).await.unwrap();
    until_alert(false).await;
    for is_paused in [true, false] {
        let policy = Some(BackupPolicy { paused: Some(is_paused), ..BackupPolicy::default() });
        client.backups().set(SetBackupsRequest { policy, ..SetBackupsRequest::default() }).await.unwrap();
        until_alert(is_paused).await;
    }
    set.stop().await;
}
