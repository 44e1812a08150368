//! Members whose configuration is older than the encryption of their replica set, and so says `encryption.enabled = false`.

use bson::doc;
use coffer_client::Client;
use coffer_proto::v1::kms_change_request::Change;
use coffer_proto::v1::{KmsChangeRequest, SetCmk};

use crate::config::MemberAddress;
use crate::tests::tenants::{count, eventually, insert, set_rule};
use crate::tests::{ReplicaSet, limits};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_member_starts_encrypted_and_one_that_has_not_is_refused() {
    let (mut set, client) = start_unencrypted().await;
    let early = set.start_member(2).await.address.clone();
    encrypt_and_add_tenant(&mut set, &client).await;
    let refusal = client.admin().add_member(2, &early).await.unwrap_err().to_string();
    assert!(refusal.contains("its encryption is off"), "{refusal}");
    set.kill(2);

    // The configuration can also be older than the choice of the key.
    set.config.encryption.cmk_arn.clear();
    let address = set.start_member(3).await.address.clone();
    assert!(set.member(3).serving().keyring.encryption_enabled());
    client.admin().add_member(3, &address).await.unwrap();
    check_serves_tenant(&client, 3).await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_has_a_tenants_writes_can_still_encrypt_its_data() {
    let (mut set, client) = start_unencrypted().await;
    let address = set.start_member(2).await.address.clone();
    client.admin().add_member(2, &address).await.unwrap();
    set.kill(2);
    let round = encrypt_and_add_tenant(&mut set, &client).await;

    // Without access to the customer key, the member refuses the leader's order to encrypt, and applies the log first.
    let empty_kms = set.folder().join("empty-kms");
    std::fs::create_dir(&empty_kms).unwrap();
    let kms = std::mem::replace(&mut set.config.encryption.local_dir, empty_kms);
    set.start_member(2).await;
    set.applied_everywhere(set.member(1).last_index()).await;
    set.member(2).serving().keyring.order_form_change(true, round).unwrap();
    set.kill(2);

    set.config.encryption.local_dir = kms;
    assert!(set.start_member(2).await.serving().keyring.encryption_enabled());
    check_serves_tenant(&client, 2).await;
    set.stop().await;
}

/// Starts one member without encryption.
async fn start_unencrypted() -> (ReplicaSet, Client) {
    let mut set = ReplicaSet::new(limits(), 1 << 30, false);
    set.config.encryption.enabled = false;
    // `elect` would wait for reports on keys, which members make only once the replica set has a key.
    set.config.cluster.members = vec![MemberAddress { id: 1, address: set.give_new_address(1) }];
    set.start_member(1).await;
    set.leader().await;
    let client = set.client();
    (set, client)
}

/// Encrypts the member 1, and writes a document of a new tenant. Returns the round of the order to encrypt.
async fn encrypt_and_add_tenant(set: &mut ReplicaSet, client: &Client) -> u64 {
    let change = Change::SetCmk(SetCmk { cmk_arn: set.cmk().to_string(), regions: Vec::new() });
    let request =
        KmsChangeRequest { change: Some(change), allow_absent: vec![2], ..KmsChangeRequest::default() };
    client.key_admin().kms_change(request).await.unwrap();
    let round = client.key_admin().set_encryption(true).await.unwrap();
    set.member(1).until_ended().await;
    set.kill(1);
    set.start_member(1).await;
    set_rule(client).await;
    insert(client, "acme_shop", vec![doc! {}]).await;
    round
}

/// Makes the learner `id` the leader, and reads the tenant's document from it.
async fn check_serves_tenant(client: &Client, id: u64) {
    eventually(async || client.admin().promote_member(id).await).await;
    eventually(async || client.admin().transfer_leader(Some(id)).await).await;
    assert_eq!(eventually(async || count(client, "acme_shop").await).await, 1);
}
