//! `/readyz?quorum` is 200 only on a member that counts towards a working majority. `/readyz` says only that it serves.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use coffer_cluster_tests::{ClusterBuilder, Member, wait_for};
use coffer_testkit::ports::reserve_address;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const SOON: Duration = Duration::from_secs(60);
const QUORUM: &str = "/readyz?quorum";

/// Gives a member a port for its probes.
fn with_probes(member: &mut Member) -> anyhow::Result<(u64, SocketAddr)> {
    let address = reserve_address()?;
    member.configure(|settings| _ = settings.text("metrics.address", &address.to_string()))?;
    Ok((member.id(), address))
}

async fn get(address: SocketAddr, path: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    let mut answer = String::new();
    stream
        .write_all(format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").as_bytes())
        .await?;
    stream.read_to_string(&mut answer).await.map(|_| answer)
}

async fn expect(address: SocketAddr, path: &str, status: u16, text: &str) -> anyhow::Result<()> {
    wait_for(&format!("{status} {text} at {address}{path}"), SOON, async || {
        let answer = get(address, path).await.map_err(|error| error.to_string())?;
        if answer.starts_with(&format!("HTTP/1.1 {status}")) && answer.contains(text) {
            Ok(())
        } else {
            Err(answer)
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_voters_of_a_working_majority_are_ready() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("readiness").quick_elections().plaintext().prepare().await?;
    let mut ports: BTreeMap<_, _> =
        cluster.members_mut().iter_mut().map(with_probes).collect::<Result<_, _>>()?;
    cluster.start_all()?;
    for port in ports.values() {
        expect(*port, QUORUM, 200, "").await?;
    }

    ports.extend([with_probes(cluster.new_member(4)?)?]);
    cluster.member_mut(4).start()?;
    expect(ports[&4], QUORUM, 503, "not a member").await?;
    expect(ports[&4], "/readyz", 200, "").await?;
    let admin = cluster.client()?.admin();
    admin.add_member(4, cluster.member(4).address()).await?;
    expect(ports[&4], QUORUM, 503, "no vote").await?;
    wait_for("the promotion", SOON, async || {
        admin.promote_member(4).await.map_err(|error| error.to_string())
    })
    .await?;
    expect(ports[&4], QUORUM, 200, "").await?;

    // Two of four are left: the follower still hears its leader.
    let leader = cluster.leader().await?;
    let followers: Vec<_> = ports.keys().copied().filter(|id| *id != leader).collect();
    followers[1..].iter().for_each(|id| cluster.member_mut(*id).kill());
    for id in [leader, followers[0]] {
        assert!(get(ports[&id], QUORUM).await?.contains("no majority"), "member {id}");
        expect(ports[&id], "/readyz", 200, "").await?;
    }
    cluster.member_mut(followers[1]).start()?;
    for id in [leader, followers[0], followers[1]] {
        expect(ports[&id], QUORUM, 200, "").await?;
    }
    cluster.finish()
}
