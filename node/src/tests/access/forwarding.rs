//! Rights, address restrictions, shares and the audit log treat a forwarded call like a direct one.

use std::assert_matches;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bson::doc;
use coffer_access::Identity;
use coffer_keys::audit;
use coffer_proto::internal::v1::{ForwardedCaller, ForwardedConnection, ForwardedLogin};
use coffer_proto::v1::{ConfirmTimeRequest, InsertRequest, ReadAuditRequest, RunCommandRequest};
use coffer_proto::wire::{CLUSTER_ID_METADATA, FROM_METADATA, TO_METADATA, reason as reasons};
use coffer_replica::ServiceError;
use prost::Message as _;
use tonic::Code;
use tonic::metadata::MetadataValue;

use super::{PASSWORD, Secured, granted};
use crate::tests::{TestMember, bson, insert, reason, until, with_header};

const INSERT: &str = "/coffer.v1.Documents/Insert";

fn row() -> InsertRequest {
    insert("rows", [doc! {}])
}

/// The lines of a member's audit log of logins and calls that have all of `words`.
async fn audited(member: &TestMember, words: &[&str]) -> usize {
    let request = ReadAuditRequest { access: true, after: 0 };
    let lines = audit::read(&member.keys.audit, request).await.unwrap().lines;
    lines.iter().filter(|line| words.iter().all(|word| line.contains(word))).count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_decides_and_audits_with_the_clients_name_and_address() {
    let secured = Secured::start(3).await;
    let leader = secured.set.leader().await;
    let follower = secured.set.follower().await;
    secured.user("reader", &["read"]).await;
    secured.user("operator", &["clusterAdmin"]).await;
    let visitor = secured.visitor(follower, None);
    let address = visitor.address().to_string();
    let restricted = doc! {
        "createUser": "writer", "pwd": PASSWORD, "roles": granted(&["readWrite"]),
        "authenticationRestrictions": [{ "clientSource": [&address], "serverAddress": ["127.0.0.1"] }], "$db": "admin",
    };
    secured.operator().await.ok(restricted).await;

    // The follower's own address meets no restriction of the writer.
    let writer = visitor.clone().grpc(Some(("writer", PASSWORD)));
    writer.call(INSERT, row()).await.unwrap();
    let elsewhere = secured.visitor(follower, None).grpc(Some(("writer", PASSWORD)));
    assert_eq!(elsewhere.call(INSERT, row()).await.unwrap_err().code(), Code::Unauthenticated);
    assert_eq!(
        visitor.clone().grpc(None).call(INSERT, row()).await.unwrap_err().code(),
        Code::PermissionDenied
    );

    elsewhere.call("/grpc.health.v1.Health/Check", ()).await.unwrap();

    // A cursor counts for its user and its host, whose shares limit it.
    let command = bson(doc! { "find": "rows", "batchSize": 0 });
    let find = RunCommandRequest { database: "shop".to_owned(), command, ..RunCommandRequest::default() };
    writer.call("/coffer.v1.Documents/RunCommand", find).await.unwrap();
    let owner = leader.commands.open_cursors.clients()[0];
    assert_eq!(owner.host().unwrap().to_string(), address);
    assert_eq!(owner.user, Some(coffer_access::UserName::new("admin", "writer").fingerprint()));

    // A restriction ends the rights of a connection that has logged in.
    let moved = doc! { "updateUser": "writer", "authenticationRestrictions": [{ "clientSource": ["127.0.0.1"] }], "$db": "admin" };
    secured.operator().await.ok(moved).await;
    assert_eq!(writer.call(INSERT, row()).await.unwrap_err().code(), Code::PermissionDenied);

    let mut refusals = Vec::new();
    for member in [follower, leader] {
        let reader = visitor.at(&member.address).grpc(Some(("reader", PASSWORD)));
        let refused = reader.call(INSERT, row()).await.unwrap_err();
        refusals.push((refused.code(), refused.message().to_owned()));
        let words = ["call_refused", "reader", "Documents/Insert", &address];
        until("the refusal in the leader's audit log", || async { audited(leader, &words).await == 1 }).await;
        assert_eq!(audited(follower, &words).await, 0);
    }
    assert_eq!(refusals[0], refusals[1]);

    let confirm = coffer_proto::message!(ConfirmTimeRequest { time_ms: leader.member.now_ms() });
    visitor.grpc(Some(("operator", PASSWORD))).call("/coffer.v1.Admin/ConfirmTime", confirm).await.unwrap();
    let words = ["call_admitted", "operator", "Admin/ConfirmTime", &address];
    until("the call in the leader's audit log", || async { audited(leader, &words).await == 1 }).await;
    assert_eq!(audited(follower, &words).await, 0);
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_password_can_be_set_through_a_follower_and_ends_the_old_one_at_once() {
    let secured = Secured::start(3).await;
    let leader = secured.set.leader().await;
    let follower = secured.set.follower().await;
    secured.user("ada", &["readWrite"]).await;
    secured.set.applied_everywhere(leader.last_index()).await;
    let access = &follower.commands.access;
    let remote = access.connected(([127, 0, 0, 1], 1).into(), 100);
    remote.set_tls(None);
    let header = format!("Basic {}", BASE64_STANDARD.encode(format!("admin.ada:{PASSWORD}")));
    let logged_in = coffer_access::login::of_call(access, &remote, Some(header.as_bytes())).await.unwrap();
    let on_leader = Identity::from_forwarded(&remote, logged_in.to_forwarded()).unwrap();
    leader.commands.access.confirm_password(&on_leader).await.unwrap();

    let change = RunCommandRequest {
        database: "admin".to_owned(),
        command: bson(doc! { "updateUser": "ada", "pwd": "battery staple" }),
        ..RunCommandRequest::default()
    };
    let operator = secured.visitor(follower, Some(secured.certs.path().join("operator.pem"))).grpc(None);
    operator.call("/coffer.v1.Documents/RunCommand", change).await.unwrap();
    // A follower that lags would still forward this login.
    let outdated = leader.commands.access.confirm_password(&on_leader).await;
    assert_matches!(outdated, Err(ServiceError::ReadNotConfirmed(_)));
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_is_out_of_touch_does_not_call_a_password_wrong() {
    let secured = Secured::start_with_quick_elections(Default::default()).await;
    let leader = secured.set.leader().await;
    let follower = secured.set.follower().await;
    secured.set.applied_everywhere(leader.last_index()).await;
    secured.set.members.iter().filter(|member| member.id != follower.id).for_each(|member| _ = member.kill());
    until("the follower lags", || async { follower.commands.access.may_lack_users() }).await;
    let newcomer = secured.visitor(follower, None).grpc(Some(("newcomer", PASSWORD)));
    assert_eq!(reason(&newcomer.call(INSERT, row()).await.unwrap_err()).0, reasons::READ_NOT_CONFIRMED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_member_can_name_another_caller() {
    let secured = Secured::start(3).await;
    let leader = secured.set.leader().await;
    let follower = secured.set.follower().await;
    secured.user("reader", &["read"]).await;
    secured.user("writer", &["readWrite"]).await;
    secured.set.applied_everywhere(leader.last_index()).await;
    let writer = ForwardedCaller {
        login: Some(ForwardedLogin {
            name: "writer".to_owned(),
            database: "admin".to_owned(),
            user_id: None,
        }),
        connection: Some(ForwardedConnection {
            client_address: "127.0.0.1:1".to_owned(),
            called_address: String::new(),
            has_tls: true,
        }),
        password_salt: None,
    };
    let claim = || -> tonic::Request<InsertRequest> {
        let mut request = with_header(FROM_METADATA, &follower.id.to_string(), row());
        request
            .metadata_mut()
            .insert_bin("coffer-caller-bin", MetadataValue::from_bytes(&writer.encode_to_vec()));
        with_header(TO_METADATA, &leader.id.to_string(), request)
    };
    for member in [leader, follower] {
        let reader = secured.visitor(member, None).grpc(Some(("reader", PASSWORD)));
        assert_eq!(
            reader.call::<InsertRequest>(INSERT, claim()).await.unwrap_err().code(),
            Code::PermissionDenied
        );
        let as_follower =
            with_header::<InsertRequest>(CLUSTER_ID_METADATA, secured.set.cluster.as_str(), claim());
        let refused =
            reader.call::<InsertRequest>(&format!("/forwarded{INSERT}"), as_follower).await.unwrap_err();
        assert_eq!(reason(&refused).0, reasons::NOT_LEADER);
    }
    assert!(leader.serving().engine.databases().id("shop").is_none());
    secured.set.stop().await;
}
