//! Thirty clients at once ask for much memory or processor time. The leader stays within its budget and in office, and
//! another client's small requests all succeed.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bson::doc;
use coffer_cluster_tests::ClusterBuilder;
use coffer_cluster_tests::faults::clients::{ClientHeavy, Heavy};
use coffer_cluster_tests::faults::{ClusterUnderTest, Fault, Injection};
use coffer_cluster_tests::mongo_connection::MongoConnection;
use coffer_testkit::seeded;

const SOON: Duration = Duration::from_secs(30);

/// The budget and a quarter.
const MOST_BYTES: u64 = 1280 << 20;

/// `MaxTimeMSExpired`, `ExceededMemoryLimit`, and the refusal of a full queue.
const CLEAR_REFUSALS: [i32; 3] = [50, 146, 462];

/// Writes and reads a small document until one of them fails, and notes the longest time for both.
async fn small_requests(address: &str, slowest: &mut Duration) -> anyhow::Result<!> {
    let mut connection = MongoConnection::open(address).await?;
    let mut pace = tokio::time::interval(Duration::from_millis(20));
    let update = doc! { "q": { "_id": 1 }, "u": { "$inc": { "n": 1 } }, "upsert": true };
    loop {
        pace.tick().await;
        let start = Instant::now();
        connection.run(&doc! { "update": "things", "updates": [&update], "$db": "shop" }, None).await?;
        connection
            .run(&doc! { "find": "things", "filter": { "n": { "$gt": 0 } }, "$db": "shop" }, None)
            .await?;
        *slowest = start.elapsed().max(*slowest);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn heavy_requests_stay_within_the_budget_and_cause_no_election() -> anyhow::Result<()> {
    let builder = ClusterBuilder::new("heavy-clients").quick_elections().settings(|settings| {
        settings.text("limits.memory", "1GiB");
    });
    let mut field = ClusterUnderTest::new(builder.start().await?);
    let leader = field.cluster.wait_serving(SOON).await?;
    let address = field.cluster.member(leader).address().to_owned();
    let term = field.cluster.member(leader).status().await?.term;

    for request in Heavy::ALL {
        let mut fault = ClientHeavy::new(request);
        let injection = fault.install(&mut field, &mut seeded()).await?;
        ensure!(matches!(injection, Injection::Installed(_)), "{request:?}: {injection:?}");
        let start = Instant::now();
        let mut slowest = Duration::ZERO;
        let refusals = tokio::select! {
            refusals = fault.refusals() => refusals.with_context(|| format!("{request:?}"))?,
            Err(error) = small_requests(&address, &mut slowest) => {
                return Err(error.context(format!("a small request beside {request:?}")));
            }
        };
        fault.lift(&mut field).await?;

        let codes: Vec<_> =
            refusals.iter().map(|refusal| refusal.get_i32("code")).collect::<Result<_, _>>()?;
        let peak = field.cluster.member_mut(leader).peak_resident_bytes()?;
        let mib = peak >> 20;
        let elapsed = start.elapsed();
        eprintln!(
            "{request:?}: {elapsed:.1?}, {mib} MiB so far, small requests within {slowest:.1?}, {codes:?}"
        );
        ensure!(codes.iter().all(|code| CLEAR_REFUSALS.contains(code)), "{request:?}: {refusals:?}");
        ensure!(peak < MOST_BYTES, "{request:?} took {mib} MiB");
        ensure!(field.cluster.member(leader).status().await?.term == term, "{request:?} caused an election");
    }
    field.cluster.finish()
}
