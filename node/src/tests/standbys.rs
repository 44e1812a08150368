//! Tags, standbys, drills and switchovers.

use std::path::Path;
use std::time::Instant;

use bson::doc;
use coffer_client::Client;
use coffer_client::status::MemberDetails;
use coffer_client::tenants::CreateTenantRequest;
use coffer_keyring::MemberId;
use coffer_keyring::kms::local::LocalFault;
use coffer_keyring::kms::{KeyName, Region};
use coffer_proto::v1::kms_change_request::Change;
use coffer_proto::v1::{KmsChangeRequest, SetCmk};

use super::damage::{delete, flip, table};
use super::mongo::Wire;
use super::tenants::{count, eventually, insert};
use super::{ReplicaSet, TIMEOUT, until};

const HOME: &str = "eu-central-1";
const FAR: &str = "eu-west-1";

async fn tag(client: &Client, id: u64, tags: &[(&str, &str)]) -> Vec<MemberDetails> {
    let tags = Vec::from_iter(tags.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
    client.admin().set_member_tags(id, &tags).await.unwrap()
}

async fn add_learner(set: &mut ReplicaSet, id: u64, tags: &[(&str, &str)]) {
    let address = set.start_member(id).await.address.clone();
    set.client().admin().add_member(id, &address).await.unwrap();
    tag(&set.client(), id, tags).await;
    set.applied_everywhere(set.leader().await.last_index()).await;
}

/// Three voters, and the standby 4. The key settings don't name the standby's Region yet.
async fn start() -> (ReplicaSet, Client) {
    let mut set = ReplicaSet::start_with_replicated_key().await;
    for id in 1..=3 {
        tag(&set.client(), id, &[("region", HOME)]).await;
    }
    add_learner(&mut set, 4, &[("region", FAR)]).await;
    let client = set.client();
    (set, client)
}

/// Adds the standby's Region to the key settings, and returns the replica there.
async fn add_far_region(set: &ReplicaSet) -> KeyName {
    let change = Change::SetCmk(SetCmk {
        cmk_arn: set.cmk().to_string(),
        regions: vec![HOME.to_owned(), FAR.to_owned()],
    });
    let request = KmsChangeRequest { change: Some(change), ..KmsChangeRequest::default() };
    set.leader().await.key_admin().kms_change(request).await.unwrap();
    set.cmk().in_region(&Region::parse(FAR).unwrap()).unwrap()
}

/// Waits until exactly the `expected` checks of a drill on the standby fail, and returns their findings.
async fn until_failing(set: &ReplicaSet, expected: &[&str]) -> String {
    eventually(async || {
        let checks = set.client().admin().rehearse_takeover(&set.member(4).address).await.unwrap().checks;
        let failed = Vec::from_iter(checks.iter().filter(|check| !check.has_passed));
        match failed.iter().map(|check| check.name.as_str()).eq(expected.iter().copied()) {
            true => Ok(String::from_iter(failed.iter().map(|check| check.finding.as_str()))),
            false => Err(checks),
        }
    })
    .await
}

fn voters(members: &[MemberDetails]) -> Vec<u64> {
    members
        .iter()
        .flat_map(|details| &details.member)
        .filter(|member| member.voter)
        .map(|member| member.id)
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drivers_learn_of_a_learner_only_while_it_has_tags() {
    let (set, client) = start().await;
    let hello = async |id: u64| {
        Wire::open(&set.member(id).address).await.ok(doc! { "hello": 1, "$db": "admin" }).await
    };
    until("the standby's tags", || async {
        hello(4).await.get_document("tags").ok() == Some(&doc! { "region": FAR })
    })
    .await;
    assert!(hello(4).await.get_bool("passive").unwrap() && !hello(4).await.contains_key("hidden"));
    let leader = set.leader().await.id;
    assert_eq!(hello(leader).await.get_array("passives").unwrap(), &[set.member(4).address.as_str().into()]);

    assert!(!tag(&client, 4, &[]).await[3].is_standby);
    until("a hidden learner", || async { hello(4).await.contains_key("hidden") }).await;
    assert!(!hello(leader).await.contains_key("passives"));
    assert!(client.admin().set_member_tags(9, &[]).await.unwrap_err().to_string().contains("does not exist"));
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drill_finds_what_would_be_lost_with_the_home_region() {
    let (set, client) = start().await;
    assert!(until_failing(&set, &["key"]).await.contains("no replica"));
    let replica = add_far_region(&set).await;
    let create_tenant = async |name: &str, region: &str| {
        let key = set.kms_admin().create(&Region::parse(region).unwrap(), false).unwrap();
        let databases = vec![format!("{name}_*")];
        let request = CreateTenantRequest {
            name: name.to_owned(),
            key: key.to_string(),
            databases,
            ..Default::default()
        };
        client.tenants().create(request).await.unwrap();
        insert(&client, &format!("{name}_shop"), vec![doc! {}]).await;
        set.applied_everywhere(set.leader().await.last_index()).await;
        key
    };
    create_tenant("acme", "ap-south-1").await;
    set.kms_admin().disable(&create_tenant("revoked", "ap-south-1").await).unwrap();
    until_failing(&set, &[]).await;

    create_tenant("globex", HOME).await;
    let finding = until_failing(&set, &["tenants"]).await;
    assert!(finding.contains("1 of 3 tenants") && finding.contains("globex"), "{finding}");
    set.kms_admin().disable(&replica).unwrap();
    until_failing(&set, &["key", "tenants"]).await;
    let refusal = client.admin().rehearse_takeover(&set.member(1).address).await.unwrap_err();
    assert!(refusal.to_string().contains("no standby"), "{refusal}");
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drill_finds_a_corrupted_or_missing_table_that_no_read_has_met() {
    let (set, client) = start().await;
    let standby = set.member(4).serving();
    for (name, damage) in [("corrupted", flip as fn(&Path)), ("missing", delete)] {
        insert(&client, name, vec![doc! { "text": "x".repeat(1000) }]).await;
        set.applied_everywhere(set.leader().await.last_index()).await;
        let database = standby.engine.databases().id(name).unwrap();
        standby.engine.catalogs().list_collections(database).unwrap();
        standby.engine.databases().last_checkpoint(Instant::now() + TIMEOUT).unwrap();
        damage(&table(&set, 4, database));
        let checks = client.admin().rehearse_takeover(&set.member(4).address).await.unwrap().checks;
        let check = checks.iter().find(|check| check.name == "databases").unwrap();
        assert!(!check.has_passed, "{name}: {checks:?}");
        until_failing(&set, &["key"]).await;
    }
    drop(standby);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_switchover_checks_first_spares_an_analytics_member_and_can_be_reversed() {
    let (mut set, client) = start().await;
    add_learner(&mut set, 5, &[("region", FAR), ("nodeType", "ANALYTICS")]).await;
    insert(&client, "shop", vec![doc! {}]).await;
    let refusal = async |region: &str| client.admin().switch_over(region).await.unwrap_err().to_string();
    assert!(refusal(FAR).await.contains("no replica"));
    let replica = add_far_region(&set).await;
    assert!(refusal("nowhere").await.contains("no electable member"));
    tag(&client, 2, &[]).await;
    assert!(refusal(FAR).await.contains("member 2"));
    set.applied_everywhere(set.leader().await.last_index()).await;
    let drill = client.admin().rehearse_takeover(&set.member(4).address).await.unwrap_err();
    assert!(drill.to_string().contains("member tags 2"), "{drill}");
    tag(&client, 2, &[("region", HOME)]).await;
    set.kms_admin().disable(&replica).unwrap();
    assert!(refusal(FAR).await.contains("customer key"));
    assert_eq!(voters(&client.admin().describe_members().await.unwrap()), [1, 2, 3]);
    set.kms_admin().enable(&replica).unwrap();

    let members = client.admin().switch_over(FAR).await.unwrap();
    assert_eq!(voters(&members), [4]);
    assert_eq!(
        Vec::from_iter(members.iter().map(|details| details.is_standby)),
        [true, true, true, false, false]
    );
    insert(&client, "shop", vec![doc! {}]).await;
    set.kill(1);
    set.start_member(1).await;

    // As after an interrupted switchover, one of the members already votes.
    client.admin().promote_member(2).await.unwrap();
    assert_eq!(voters(&client.admin().switch_over(HOME).await.unwrap()), [1, 2, 3]);
    assert_eq!(voters(&client.admin().switch_over(HOME).await.unwrap()), [1, 2, 3]);
    assert_eq!(count(&client, "shop").await.unwrap(), 2);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_switchover_needs_every_tenant_key_that_the_leader_gets() {
    let (set, client) = start().await;
    add_far_region(&set).await;
    until_failing(&set, &[]).await;
    let region = Region::parse("ap-south-1").unwrap();
    let key = set.kms_admin().create(&region, false).unwrap().to_string();
    let request = CreateTenantRequest {
        name: "acme".to_owned(),
        key,
        databases: vec!["acme_*".to_owned()],
        ..Default::default()
    };
    client.tenants().create(request).await.unwrap();
    insert(&client, "acme_shop", vec![doc! {}]).await;

    set.kms_admin().set_fault_for(MemberId(4), &region, LocalFault::Denied).unwrap();
    let refusal = client.admin().switch_over(FAR).await.unwrap_err().to_string();
    assert!(refusal.contains("1 of 1 tenants would not be served: acme"), "{refusal}");
    set.kms_admin().restore(&region).unwrap();
    until_failing(&set, &[]).await;
    assert_eq!(voters(&client.admin().switch_over(FAR).await.unwrap()), [4]);
    assert_eq!(count(&client, "acme_shop").await.unwrap(), 1);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_switchover_leaves_a_region_whose_key_service_is_down() {
    let (set, client) = start().await;
    add_far_region(&set).await;
    until_failing(&set, &[]).await;
    set.kms_admin().outage(&Region::parse(HOME).unwrap()).unwrap();
    assert_eq!(voters(&client.admin().switch_over(FAR).await.unwrap()), [4]);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_shows_what_a_silent_standby_lacks_and_raises_an_alert() {
    let (mut set, client) = start().await;
    let behind = async || client.admin().describe_members().await.unwrap()[3].behind_seconds;
    set.kill(4);
    insert(&client, "shop", vec![doc! {}]).await;
    let leader = set.leader().await.id;
    until("the alert", || async { set.member(leader).has_alert("standby_behind") }).await;
    assert!(behind().await >= Some(10));
    let notices = client.admin().status(&set.member(leader).address).await.unwrap().notices;
    assert!(notices.iter().any(|notice| notice.contains("standby 4 in eu-west-1 would lose")), "{notices:?}");

    set.start_member(4).await;
    until("the end of the alert", || async { !set.member(leader).has_alert("standby_behind") }).await;
    until("a standby that has all writes", || async { behind().await == Some(0) }).await;
    set.stop().await;
}
