//! Leadership doesn't move to a member that lacks a tenant's key, and stays where an operator has put it.

use bson::doc;
use coffer_client::tenants::CreateTenantRequest;
use coffer_keyring::kms::Region;
use coffer_proto::v1::TenantState;
use coffer_replica::hand_over_to_best;

use super::operator::new_customer_key;
use super::{count, eventually, insert};
use crate::tests::{ReplicaSet, TIMEOUT, TestMember, limits, until};

/// Waits until `leader` has decided twice more whether to step aside, and checks that the leader has stayed.
async fn stays_leader(leader: &TestMember) {
    let term = leader.term();
    let last_round = || leader.member.runner().report("vitals").unwrap().last_success;
    // The first round may have begun before this call.
    for _ in 0..3 {
        let before = last_round();
        until("a round of vitals", || async { last_round() != before }).await;
    }
    assert!(leader.serving().is_leader() && leader.term() == term, "member {} has handed over", leader.id);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_preferred_member_takes_over_only_with_the_leaders_keys_and_not_against_an_operator() {
    let mut set = ReplicaSet::new(limits(), 1 << 30, false);
    // A leader with priority 0 hands over without waiting for the successor to stay healthy.
    set.config.raft.priority = 0;
    set.elect(3).await;
    let client = set.client();
    let key = new_customer_key(&set).to_string();
    let databases = vec!["acme_*".to_owned()];
    let request = CreateTenantRequest { name: "acme".to_owned(), key, databases, ..Default::default() };
    client.tenants().create(request).await.unwrap();
    insert(&client, "acme_shop", vec![doc! {}]).await;
    let first = set.leader().await.id;
    let tenant = set.member(first).serving().engine.tenants().served().pop_first().unwrap();
    let key_state = |member: &TestMember| member.serving().engine.tenants().status(tenant).key_state;
    until("the key on all members", || async {
        set.members.iter().all(|one| key_state(one) == TenantState::Open)
    })
    .await;

    // Of two equal successors, the one with the higher id would be chosen.
    let [other, preferred] = Vec::from_iter((1..=3).filter(|id| *id != first))[..] else { unreachable!() };
    let region = Region::parse("ap-south-1").unwrap();
    set.kms_admin().outage(&region).unwrap();
    set.kill(preferred);
    set.config.raft.priority = 1;
    set.start_member(preferred).await;
    until("a failure to fetch the key", || async {
        key_state(set.member(preferred)) == TenantState::Unavailable
    })
    .await;
    stays_leader(set.member(first)).await;

    let serving = set.member(first).serving();
    let successor =
        hand_over_to_best(&set.member(first).member, &serving.raft, &serving.engine, &serving.log, TIMEOUT)
            .await;
    assert_eq!(successor, Ok(other));
    drop(serving);
    assert_eq!(count(&client, "acme_shop").await.unwrap(), 1);

    set.kms_admin().restore(&region).unwrap();
    until("the preferred leader", || async { set.member(preferred).serving().is_leader() }).await;
    eventually(async || client.admin().transfer_leader(Some(first)).await).await;
    stays_leader(set.leader().await).await;
    assert_eq!(set.leader().await.id, first);
    set.stop().await;
}
