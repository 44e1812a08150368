//! A member without its keys answers what it is, and nothing else.

use bson::doc;
use coffer_proto::v1::{KeysRequest, ListDatabasesRequest, MemberState as State, ReadConcern, StatusRequest};
use coffer_proto::wire::{error_metadata, reason as reasons};
use coffer_replica::MemberState;
use tonic::{Code, Status};

use super::{ReplicaSet, insert, limits, reason, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sealed_member_says_so_and_why() {
    let mut set = ReplicaSet::new(limits(), 1 << 30, false);
    let cluster_id = set.cluster.clone();
    let sealed = set.start_sealed_member(7).await;
    let member = &sealed.member;
    let mut documents = sealed.documents();
    let mut admin = sealed.admin();
    // The member is sealed from its first request for the key on, before it has an answer.
    until("the denial of the key", || async {
        let status = sealed.admin().status(StatusRequest {}).await;
        status.is_ok_and(|status| status.get_ref().state_reason.contains("DisabledException"))
    })
    .await;

    let check = |status: Status| {
        assert_eq!(status.code(), Code::Unavailable);
        assert!(status.message().contains("DisabledException"), "{}", status.message());
        let (reason, metadata) = reason(&status);
        assert_eq!(reason, reasons::SEALED);
        assert!(metadata.contains_key(error_metadata::RETRY_AFTER_MS));
    };
    check(documents.insert(insert("rows", [doc! {}])).await.unwrap_err());
    let local = ListDatabasesRequest { read_concern: ReadConcern::Local.into() };
    check(documents.list_databases(local).await.unwrap_err());
    check(admin.keys(KeysRequest {}).await.unwrap_err());
    let status = admin.status(StatusRequest {}).await.unwrap().into_inner();
    assert_eq!(status.state(), State::Sealed);
    assert_eq!((status.cluster_id.as_str(), status.member_id), (cluster_id.as_str(), 7));

    member.enter(MemberState::Stopping, "it was asked to");
    let stopping = documents.insert(insert("rows", [doc! {}])).await.unwrap_err();
    assert_eq!(reason(&stopping).0, reasons::NOT_SERVING);
}
