//! No user hurts another: by the memory of its cursors, by slow updates, by idle transactions, or by all that it can think of at once.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bson::{Document, doc};
use coffer_cluster_tests::faults::clients::{Abuse, ClientGreedy, DATABASE, Heavy, in_new_transaction};
use coffer_cluster_tests::mongo_connection::{MongoConnection, message, refusal_code};
use coffer_cluster_tests::{Cluster, ClusterBuilder};
use coffer_tls::{ClientTls, Stream};

const SOON: Duration = Duration::from_secs(30);

const BUDGET: u64 = 1 << 30;

/// How long the greedy user goes on. With it, the test needs an idle machine: it compares latencies, and allows no byte more.
const SECONDS: &str = "COFFER_TEST_GREEDY_SECONDS";

/// Success; a database's share of roles; `MaxTimeMSExpired`; `ExceededMemoryLimit`; a role that exists; the refusal of a full queue.
const CLEAR_ANSWERS: [i32; 6] = [0, 2, 50, 146, 462, 51002];

type Connection = MongoConnection<Box<dyn Stream>>;

async fn replica_set(name: &str, members: u64, transactions: u32) -> anyhow::Result<(Cluster, u64)> {
    let builder = ClusterBuilder::new(name).quick_elections().members(members).settings(|settings| {
        settings.text("limits.memory", "1GiB").raw("limits.max_open_transactions", transactions.to_string());
    });
    let mut cluster = builder.start_secured().await?;
    for (user, role) in [("greedy", format!("dbOwner@{DATABASE}")), ("modest", "readWrite@shop".to_owned())] {
        cluster.certs(&["create-client", user]).await?;
        cluster.coffer(&["user", "create", &format!("CN={user}"), &role]).await?.succeeded()?;
    }
    let leader = cluster.wait_serving(SOON).await?;
    Ok((cluster, leader))
}

fn login(cluster: &Cluster, user: &str) -> ClientTls {
    ClientTls { ca: Some(cluster.pem("ca").into()), certificate: Some(cluster.pem(user).into()) }
}

async fn connect(cluster: &Cluster, member: u64, user: &str) -> anyhow::Result<Connection> {
    MongoConnection::open_as(cluster.member(member).address(), &login(cluster, user)).await
}

/// The user of another database, with a change stream whose filter has some size.
struct Modest {
    connection: Connection,
    stream: i64,
}

impl Modest {
    const KINDS: [&str; 5] = ["update", "find", "transaction", "change event", "connectionStatus"];

    async fn open(mut connection: Connection) -> anyhow::Result<Self> {
        let large = doc! { "_id": 0, "text": "x".repeat(4 << 20) };
        connection.run(&doc! { "insert": "files", "documents": [large], "$db": "shop" }, None).await?;
        let filter = doc! { "$match": { "documentKey._id": { "$in": (0..1_000).collect::<Vec<i32>>() } } };
        let watch = doc! { "aggregate": "things", "pipeline": [{ "$changeStream": {} }, filter], "cursor": {}, "$db": "shop" };
        let stream = connection.run(&watch, None).await?.get_document("cursor")?.get_i64("id")?;
        Ok(Self { connection, stream })
    }

    /// One of each kind, and their latencies.
    async fn round(&mut self) -> anyhow::Result<Vec<Duration>> {
        let increment = doc! { "q": { "_id": 1 }, "u": { "$inc": { "n": 1 } }, "upsert": true };
        let insert = in_new_transaction(doc! { "insert": "orders", "documents": [{}], "$db": "shop" });
        let commit = doc! { "commitTransaction": 1, "lsid": insert.get("lsid"), "txnNumber": 1_i64, "autocommit": false, "$db": "admin" };
        let kinds: [Vec<Document>; 5] = [
            vec![doc! { "update": "things", "updates": [increment], "$db": "shop" }],
            vec![doc! { "find": "things", "filter": { "n": { "$gt": 0 } }, "$db": "shop" }],
            vec![insert, commit],
            vec![doc! { "getMore": self.stream, "collection": "things", "$db": "shop" }],
            vec![doc! { "connectionStatus": 1, "$db": "admin" }],
        ];
        let mut latencies = Vec::new();
        for (name, commands) in Self::KINDS.iter().zip(kinds) {
            let start = Instant::now();
            for command in commands {
                self.connection.run(&command, None).await.context(*name)?;
            }
            latencies.push(start.elapsed());
        }
        Ok(latencies)
    }

    /// The median latency of each kind in rounds until `is_over`. Some rounds also send and receive megabytes.
    async fn work(&mut self, is_over: impl Fn(usize) -> bool) -> anyhow::Result<Vec<Duration>> {
        let mut rounds = Vec::new();
        let mut pace = tokio::time::interval(Duration::from_millis(20));
        pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        while !is_over(rounds.len()) {
            pace.tick().await;
            rounds.push(self.round().await?);
            if rounds.len() % 50 == 0 {
                let find = doc! { "find": "files", "filter": { "text": { "$ne": "y".repeat(1 << 20) } }, "$db": "shop" };
                self.connection.run(&find, None).await.context("a large find")?;
            }
        }
        let median = |kind: usize| {
            rounds.sort_by_key(|round| round[kind]);
            rounds[rounds.len() / 2][kind]
        };
        Ok((0..Self::KINDS.len()).map(median).collect())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_one_user_leaves_open_is_measured_and_displaces_only_its_own() -> anyhow::Result<()> {
    const TRANSACTIONS: u32 = 40;
    let (mut cluster, leader) = replica_set("left-open", 1, TRANSACTIONS).await?;
    let mut modest = Modest::open(connect(&cluster, leader, "modest").await?).await?;
    let mut greedy = connect(&cluster, leader, "greedy").await?;
    Abuse::prepare(&mut greedy).await?;

    for abuse in [Abuse::UnreadStream, Abuse::UnreadTail, Abuse::UnreadUnwind] {
        for round in 0..35 {
            greedy.run(&abuse.command(0, round), None).await.with_context(|| format!("{abuse:?}"))?;
        }
    }
    // Each is a slice of its message.
    for _ in 0..TRANSACTIONS {
        let padded = doc! { "insert": "padded", "documents": [{ "_id": bson::oid::ObjectId::new() }], "comment": "x".repeat(15 << 20), "$db": DATABASE };
        greedy.run(&in_new_transaction(padded), None).await?;
    }
    let refused = greedy.run(&Abuse::IdleTransaction.command(0, 0), None).await.err();
    ensure!(refused.as_ref().and_then(refusal_code) == Some(462), "{refused:?}");
    for abuse in [Abuse::NestedLookups, Abuse::StarPolygon, Abuse::LargeRole] {
        greedy.run(&abuse.command(0, 0), None).await.with_context(|| format!("{abuse:?}"))?;
    }
    modest.round().await?;
    let peak = cluster.member_mut(leader).peak_resident_bytes()?;
    ensure!(peak < BUDGET / 2, "{} MiB", peak >> 20);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_greedy_user_stays_within_the_budget_and_fails_no_request_of_another() -> anyhow::Result<()> {
    let seconds: Option<u64> = std::env::var(SECONDS).ok().map(|text| text.parse()).transpose()?;
    let (mut cluster, leader) = replica_set("greedy", 3, 100).await?;
    let term = cluster.member(leader).status().await?.term;
    let mut modest = Modest::open(connect(&cluster, leader, "modest").await?).await?;
    let idle = modest.work(|rounds| rounds >= if seconds.is_some() { 500 } else { 20 }).await?;

    let mut greedy = ClientGreedy::logged_in(login(&cluster, "greedy"));
    greedy.start(cluster.member(leader).address().to_owned()).await?;
    let start = Instant::now();
    let has_answer = |request: Heavy| greedy.outcomes().contains_key(&format!("{request:?}"));
    let is_over = |rounds| match seconds {
        Some(seconds) => start.elapsed().as_secs() >= seconds,
        None => {
            rounds >= 400 && [Heavy::Group, Heavy::Sort, Heavy::LargeDocument].into_iter().all(has_answer)
        }
    };
    let beside = modest.work(is_over).await.context("beside the greedy user")?;
    greedy.stop().await?;

    let outcomes = greedy.outcomes();
    let peak = cluster.member_mut(leader).peak_resident_bytes()?;
    eprintln!("{:.0?}, at most {} MiB, codes {outcomes:?}", start.elapsed(), peak >> 20);
    let ratios: Vec<_> =
        beside.iter().zip(&idle).map(|(beside, idle)| beside.div_duration_f64(*idle)).collect();
    for (kind, name) in Modest::KINDS.iter().enumerate() {
        eprintln!("{name}: median {:.2?}, idle {:.2?}, ratio {:.1}", beside[kind], idle[kind], ratios[kind]);
    }
    ensure!(seconds.is_none() || outcomes.len() == Heavy::ALL.len() + Abuse::ALL.len(), "some got no answer");
    ensure!(outcomes.values().flat_map(|codes| codes.keys()).all(|code| CLEAR_ANSWERS.contains(code)));
    // On a busy machine the allocator returns memory late, for which the manual asks for a quarter more.
    let most = if seconds.is_some() { BUDGET } else { BUDGET + BUDGET / 4 };
    ensure!(peak <= most, "the leader took {} MiB", peak >> 20);
    ensure!(cluster.member(leader).status().await?.term == term, "there was an election");
    ensure!(seconds.is_none() || ratios.iter().all(|ratio| *ratio <= 5.0), "{ratios:.1?}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_update_is_not_evaluated_beyond_its_deadline() -> anyhow::Result<()> {
    let cluster = ClusterBuilder::new("slow-updates").members(1).start().await?;
    let mut connection = MongoConnection::open(cluster.member(1).address()).await?;
    Abuse::prepare(&mut connection).await?;
    let counters = doc! { "find": "counters", "filter": { "n": { "$ne": 0 } }, "$db": DATABASE };
    for abuse in [Abuse::SlowTransaction, Abuse::SlowUpdate] {
        let mut command = abuse.command(0, 0);
        command.insert("maxTimeMS", 20);
        let reply = connection.exchange(&message(1, &command, None)?).await?;
        ensure!(reply.to_string().contains("MaxTimeMSExpired"), "{abuse:?}: {reply}");
    }
    // It follows the slow one in its sequencer, which would have taken effect by then.
    connection.run(&doc! { "insert": "things", "documents": [{}], "$db": DATABASE }, None).await?;
    let changed = connection.run(&counters, None).await?;
    ensure!(changed.get_document("cursor")?.get_array("firstBatch")?.is_empty(), "{changed}");
    cluster.finish()
}
