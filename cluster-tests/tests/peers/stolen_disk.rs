//! A member's files without the customer key, and a member whose certificate was revoked.

use std::error::Error;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, ensure};
use coffer_cluster_tests::files::copy_folder;
use coffer_cluster_tests::{Cluster, ClusterBuilder, invariants, wait_for};
use coffer_proto::internal::v1 as pb;
use coffer_proto::internal::v1::members_client::MembersClient;
use coffer_proto::v1::MemberState;
use parking_lot::Mutex;
use prost::Message;
use tonic::Code;

use super::thief::{Guise, Overheard, PEER_NAME, Thief};
use super::{SOON, keys_required, logged, restart, run};

/// What a sealed member needs. None of their messages has a field for data.
const WITHOUT_DATA: [&str; 5] =
    ["BackupPeers/NameOrigin", "Members/Introduce", "Members/NameKey", "Members/TellDenied", "Raft/Recall"];

/// The thief has the certificate of this member.
const STOLEN: u64 = 3;

async fn start(name: &str) -> anyhow::Result<(Cluster, String)> {
    let mut cluster = ClusterBuilder::new(name).quick_elections().default_probes().prepare_secured().await?;
    for id in cluster.ids() {
        std::fs::remove_file(cluster.pem(&format!("member-{id}")))?;
        cluster.certs(&["create-member", &id.to_string(), "127.0.0.1", PEER_NAME]).await?;
    }
    // It keeps the first revocation list, and so would a thief.
    let own_list = cluster.pem("first-crl");
    std::fs::copy(cluster.pem("crl"), &own_list)?;
    cluster.member_mut(STOLEN).configure(|settings| _ = settings.text("tls.crl", &own_list))?;
    cluster.start_secured().await?;
    run(&cluster, &["insert", "shop.orders", r#"{"card": "4111"}"#]).await?;
    let id = cluster.member(1).status().await?.cluster_id;
    Ok((cluster, id))
}

/// Makes every call in every guise.
async fn only_calls_without_data_pass(cluster: &Cluster, cluster_id: &str) -> anyhow::Result<()> {
    for guise in [Guise::Sealed, Guise::WithOwnKey, Guise::WithoutProof] {
        for member in [1, 2].map(|id| cluster.member(id)) {
            let errors = Thief::new(cluster, cluster_id, STOLEN, guise)?.call_all(member).await?;
            let passed = errors.iter().filter(|(_, error)| {
                error.as_ref().is_none_or(|error| error.code() != Code::PermissionDenied)
            });
            let passed: Vec<&String> = passed.map(|(name, _)| name).collect();
            ensure!(passed == WITHOUT_DATA, "as {guise:?}, member {} answers {passed:?}", member.id());
        }
    }
    Ok(())
}

/// Introduces a key of its own, and answers the challenge with what it can see of it.
async fn guess_the_answer(cluster: &Cluster, cluster_id: &str) -> anyhow::Result<()> {
    let thief = Thief::new(cluster, cluster_id, STOLEN, Guise::WithOwnKey)?;
    let member = cluster.member(1);
    let public_key = thief.prove(b"")[..32].to_vec().into();
    let key = pb::PeerKeyRecord { member_id: STOLEN, public_key, incarnation: u64::MAX, master_version: 9 };
    let statement = pb::PeerKeys { keys: vec![key], ..Default::default() }.encode_to_vec();
    let signed = [b"coffer statement v1", cluster_id.as_bytes(), &STOLEN.to_be_bytes(), &statement].concat();
    let mut sent = pb::Introduction {
        proof: thief.prove(&signed).into(),
        statement: statement.into(),
        ..Default::default()
    };
    let mut members = MembersClient::new(thief.channel(member)?);
    for _ in 0..2 {
        let heard = members.introduce(thief.request(member, sent.clone())?).await?.into_inner();
        ensure!(!heard.accepts);
        let ciphertext = heard.challenge.context("a challenge")?.ciphertext;
        sent.answer = ciphertext.slice(ciphertext.len() - 32..);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stolen_disk_gets_nothing_from_the_running_set() -> anyhow::Result<()> {
    let (mut cluster, cluster_id) = start("stolen-disk").await?;
    keys_required(&cluster).await?;
    // While the real member runs, and after its peers have restarted without it.
    only_calls_without_data_pass(&cluster, &cluster_id).await?;
    cluster.member_mut(STOLEN).kill();
    restart(&mut cluster, 1, |_| {}).await?;
    guess_the_answer(&cluster, &cluster_id).await?;
    only_calls_without_data_pass(&cluster, &cluster_id).await?;

    // With the traffic redirected.
    cluster.client()?.admin().transfer_leader(Some(1)).await?;
    for guise in [Guise::Sealed, Guise::WithOwnKey] {
        let thief = Thief::new(&cluster, &cluster_id, STOLEN, guise)?;
        let heard = Arc::<Mutex<Overheard>>::default();
        let mut server = thief.listen(cluster.member(STOLEN).address(), heard.clone()).await?;
        // Not through a client of the whole set, which would call the thief too.
        let leader = cluster.member(1).client()?;
        leader.database("shop").collection("orders").insert_one(bson::doc! {}).await?;
        wait_for("the leader to try often", SOON, async || {
            let heard = heard.lock();
            if heard.connections >= 8 || heard.calls.contains("Raft/Append") {
                Ok(())
            } else {
                Err(format!("{heard:?}"))
            }
        })
        .await?;
        server.shutdown().await;
        let heard = heard.lock();
        ensure!(
            heard.calls.iter().all(|call| WITHOUT_DATA.contains(&call.as_str())),
            "as {guise:?}: {heard:?}"
        );
    }

    // The directory itself stays sealed without KMS, and is a member again with it.
    let kms = cluster.kms().dir().to_owned();
    let no_kms = cluster.folder().join("no-kms");
    copy_folder(&kms, &no_kms)?;
    coffer_keyring::kms::local::LocalKmsAdmin::new(&no_kms).disable(cluster.kms().cmk())?;
    for (dir, state) in [(no_kms, MemberState::Sealed), (kms, MemberState::Serving)] {
        let member = cluster.member_mut(STOLEN);
        member.kill();
        member.configure(|settings| _ = settings.text("encryption.local_dir", &dir.display().to_string()))?;
        member.start()?;
        member.wait_state(state, SOON).await?;
    }
    invariants::identical_members(&mut cluster, SOON).await?;
    cluster.finish_expecting(&["CK0001", "CK0033"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_member_gets_nothing_within_a_minute() -> anyhow::Result<()> {
    let (cluster, cluster_id) = start("revoked-member").await?;
    cluster.client()?.admin().transfer_leader(Some(1)).await?;
    // The newer list is appended to the older one.
    let list = cluster.pem("crl");
    let since = Instant::now();
    let older = std::fs::read_to_string(&list)?;
    cluster.certs(&["revoke", &cluster.pem(&format!("member-{STOLEN}"))]).await?;
    let appended = cluster.pem("appended");
    std::fs::write(&appended, older + &std::fs::read_to_string(&list)?)?;
    std::fs::rename(appended, list)?;

    let thief = Thief::new(&cluster, &cluster_id, STOLEN, Guise::Sealed)?;
    for member in [1, 2].map(|id| cluster.member(id)) {
        wait_for("every call to fail in its handshake", SOON, async || {
            let errors = thief.call_all(member).await.map_err(|error| format!("{error:#}"))?;
            // Only errors of the connection have a source.
            let is_cut =
                errors.values().all(|error| error.as_ref().is_some_and(|error| error.source().is_some()));
            if is_cut { Ok(()) } else { Err(format!("{errors:?}")) }
        })
        .await?;
    }
    logged(cluster.member(1), "closed a connection to a peer").await?;
    ensure!(since.elapsed() < SOON);
    eprintln!("cut off after {:.0?}", since.elapsed());

    let before = cluster.member(1).status().await?.last_log_index;
    let orders = cluster.member(1).client()?.database("shop").collection("orders");
    for _ in 0..20 {
        orders.insert_one(bson::doc! {}).await?;
    }
    wait_for("the leader to miss it", SOON, async || {
        let reason = cluster.member(1).status().await.map_err(|error| format!("{error:#}"))?.state_reason;
        if reason.contains("member 3 does not respond") { Ok(()) } else { Err(reason) }
    })
    .await?;
    ensure!(cluster.member(STOLEN).status().await?.last_log_index <= before);
    cluster.finish()
}
