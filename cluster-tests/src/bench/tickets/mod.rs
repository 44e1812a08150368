//! An application's queries, pipelines and bulk writes, on Coffer and on MongoDB in turns. Their answers must be equal.

mod data;
pub mod growth;
pub mod searches;
mod work;

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bson::{Bson, Document, RawDocumentBuf, doc};

use self::work::{ACCOUNTS, TICKETS};
use super::cell::Spread;
use super::compare::Plan;
use super::load::Arrivals;
use super::report::{Ratio, Report};
use super::systems::{MongoDb, MongoWire, System, WIRE_DATABASE as DATABASE};
use super::{Freshness, Workload, idle};
use crate::mongo_connection::{MongoConnection, message};

const TURNS: i32 = 3;

/// Of reads and single documents, where a turn is short enough for one stall of the machine to decide it.
const SHORT_TURNS: usize = 9;

/// How long a read is repeated in a turn.
const READ_TURN: Duration = Duration::from_millis(150);

/// The documents of one insert.
const BATCH: i32 = 10_000;

/// The jobs that are taken from the queue.
const JOBS: usize = 200;

/// The leaders of Coffer and of MongoDB, and the results so far.
struct Sides {
    leaders: [MongoConnection; 2],
    database: &'static str,
    ratios: Vec<Ratio>,
}

/// Runs it with `all` tickets, and stops both systems.
///
/// # Errors
/// If a command fails, or the answers differ.
pub async fn run(coffer: MongoWire, mongodb: MongoDb, all: i32) -> anyhow::Result<Report> {
    let addresses = [coffer.leader_address().await?, mongodb.primary().await?];
    let systems: [Box<dyn System>; 2] = [Box::new(coffer), Box::new(mongodb)];
    let ratios = single_documents(&systems).await?;
    let mut sides = Sides { ratios, ..Sides::open(&addresses, DATABASE).await? };
    sides.turn(work::first_indexes(), Duration::ZERO).await?;
    for accounts in inserts(ACCOUNTS, all / data::PER_ACCOUNT, data::account) {
        sides.turn(accounts, Duration::ZERO).await?;
    }
    let tickets = inserts(TICKETS, all, |number| data::ticket(number, all));
    sides.measure("insert 10,000 with two indexes", tickets, Duration::ZERO).await?;
    for (name, keys) in work::builds() {
        sides.build(name, &keys).await?;
    }
    sides.read(work::reads(all)).await?;
    for (place, (name, _)) in work::writes(all, 0).into_iter().enumerate() {
        sides
            .measure(
                name,
                (0..TURNS).map(|turn| work::writes(all, turn).swap_remove(place).1),
                Duration::ZERO,
            )
            .await?;
    }
    sides.measure("take a job", vec![work::next_job(); JOBS], Duration::ZERO).await?;
    sides.turn(work::finish_jobs(), Duration::ZERO).await?;
    sides.measure("take a job behind 100,000 finished", vec![work::next_job(); JOBS], Duration::ZERO).await?;
    for system in systems {
        system.stop().await?;
    }
    Ok(Report { ratios: sides.ratios, ..Report::new("mongodb") })
}

/// With many clients, the time of an operation is the inverse of the throughput.
async fn single_documents(systems: &[Box<dyn System>]) -> anyhow::Result<Vec<Ratio>> {
    let mut ratios = Vec::new();
    for (name, workload) in [
        ("insert one", Workload::Insert),
        ("update one", Workload::Update),
        ("read one, linearizable", Workload::Read(Freshness::Linearizable)),
        ("read one, local", Workload::Read(Freshness::Local)),
    ] {
        for (clients, who) in [(1, "1 client"), (64, "64 clients")] {
            let length = Duration::from_millis(500);
            let arrivals = Arrivals::Closed;
            let plan = Plan {
                workload,
                clients,
                value_size: 1024,
                records: 10_000,
                rounds: SHORT_TURNS,
                length,
                arrivals,
                seed: 1,
            };
            let cell = plan.run(systems).await?;
            let rounds = cell.columns[0].rounds.iter().zip(&cell.columns[1].rounds);
            let turns: Vec<[f64; 2]> =
                rounds.map(|(a, b)| [a, b].map(|round| 1e3 / round.throughput)).collect();
            ratios.push(ratio(&format!("{name}, {who}"), &turns)?);
        }
    }
    Ok(ratios)
}

fn inserts(collection: &str, all: i32, make: impl Fn(i32) -> Document) -> impl Iterator<Item = Document> {
    (0..all).step_by(BATCH as usize).map(move |first| {
        doc! { "insert": collection, "documents": (first..all.min(first + BATCH)).map(&make).collect::<Vec<_>>() }
    })
}

fn ratio(work: &str, turns: &[[f64; 2]]) -> anyhow::Result<Ratio> {
    let median = |side: usize| Spread::of(turns.iter().map(|turn| turn[side])).context("there was no turn");
    let ratio = Ratio { work: work.to_owned(), coffer_ms: median(0)?.median, mongodb_ms: median(1)?.median };
    eprintln!("{:6.2}  {work}", ratio.value());
    Ok(ratio)
}

impl Sides {
    async fn open(addresses: &[String; 2], database: &'static str) -> anyhow::Result<Self> {
        Ok(Self {
            leaders: [
                MongoConnection::open(&addresses[0]).await?,
                MongoConnection::open(&addresses[1]).await?,
            ],
            database,
            ratios: Vec::new(),
        })
    }

    async fn read(&mut self, reads: Vec<(&str, Document)>) -> anyhow::Result<()> {
        idle::wait().await?;
        for (name, command) in reads {
            self.measure(name, vec![work::local(command); SHORT_TURNS], READ_TURN).await?;
        }
        Ok(())
    }

    /// Builds indexes in each turn, and keeps those of the last.
    async fn build(&mut self, name: &str, keys: &[Document]) -> anyhow::Result<()> {
        let mut turns = vec![self.turn(work::indexes(keys), Duration::ZERO).await?];
        for _ in 1..TURNS {
            self.turn(work::drop_indexes(keys), Duration::ZERO).await?;
            turns.push(self.turn(work::indexes(keys), Duration::ZERO).await?);
        }
        self.ratios.push(ratio(name, &turns)?);
        Ok(())
    }

    /// Takes a turn for each of `commands`.
    async fn measure(
        &mut self,
        name: &str,
        commands: impl IntoIterator<Item = Document>,
        length: Duration,
    ) -> anyhow::Result<()> {
        let mut turns = Vec::new();
        for command in commands {
            turns.push(self.turn(command, length).await.context(name.to_owned())?);
        }
        self.ratios.push(ratio(name, &turns)?);
        Ok(())
    }

    /// The milliseconds of a command on each side, where it is repeated for `length`.
    async fn turn(&mut self, mut command: Document, length: Duration) -> anyhow::Result<[f64; 2]> {
        command.insert("$db", self.database);
        let request = message(1, &command, None)?;
        let mut times = [0.0; 2];
        let mut answers = Vec::new();
        for (leader, time) in self.leaders.iter_mut().zip(&mut times) {
            let begun = Instant::now();
            let mut count = 1.0;
            let first = replies(leader, &request).await?;
            while begun.elapsed() < length {
                replies(leader, &request).await?;
                count += 1.0;
            }
            *time = begun.elapsed().as_secs_f64() * 1e3 / count;
            answers.push(answer(first)?);
        }
        ensure!(answers[0] == answers[1], "the answers differ");
        Ok(times)
    }
}

/// The reply to `request`, and the further batches of its cursor.
async fn replies(leader: &mut MongoConnection, request: &[u8]) -> anyhow::Result<Vec<RawDocumentBuf>> {
    let mut replies = vec![leader.exchange_raw(request).await?];
    while let Some(cursor) = replies.last().and_then(|last| last.get_document("cursor").ok())
        && let (id, Some((database, collection))) =
            (cursor.get_i64("id")?, cursor.get_str("ns")?.split_once('.'))
        && id != 0
    {
        let more = message(1, &doc! { "getMore": id, "collection": collection, "$db": database }, None)?;
        replies.push(leader.exchange_raw(&more).await?);
    }
    Ok(replies)
}

/// The documents, values and counts of replies, in an order of their own.
fn answer(replies: Vec<RawDocumentBuf>) -> anyhow::Result<Vec<Vec<u8>>> {
    let mut items = Vec::new();
    for reply in replies {
        let reply = Document::try_from(reply)?;
        ensure!(reply.get_f64("ok")? == 1.0 && !reply.contains_key("writeErrors"), "refused: {reply}");
        let fields = reply.get_document("cursor").unwrap_or(&reply);
        for value in ["firstBatch", "nextBatch", "values", "value", "n", "nModified"]
            .iter()
            .filter_map(|name| fields.get(name))
        {
            let values: &[Bson] = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
            for value in values {
                items.push(doc! { "": value }.to_vec()?);
            }
        }
    }
    items.sort_unstable();
    Ok(items)
}
