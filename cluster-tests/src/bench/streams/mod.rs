//! Change streams: how soon events arrive, and what waiting streams and recording cost writes.

mod delay;
mod waiting;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bson::{Document, doc};

use self::waiting::{STREAMS, Waiting};
use super::cell::{Cell, Column, Round};
use super::experiments::{Finding, Number};
use super::keys::Keys;
use super::load::{Arrivals, Load};
use super::report::Report;
use super::systems::{MongoDb, MongoWire, System};
use super::{Workload, compare};
use crate::change_stream::set_retention;
use crate::mongo_connection::MongoConnection;

const ROUNDS: u64 = 5;
/// The time of a load under one condition, in all its turns.
const LOAD_TIME: Duration = Duration::from_secs(12);
const RECORDS: u64 = 10_000;
const VALUE_SIZE: usize = 1024;

/// The default, which turns recording on again.
const RETENTION_SECONDS: i32 = 86_400;

/// A system, and the address of its leader.
struct Side<'a> {
    system: &'a dyn System,
    leader: String,
}

impl Side<'_> {
    async fn administer(&self, mut command: Document) -> anyhow::Result<Document> {
        command.insert("$db", "admin");
        MongoConnection::open(&self.leader).await?.run(&command, None).await
    }

    async fn resident_mib(&self) -> anyhow::Result<f64> {
        let status = self.administer(doc! { "serverStatus": 1 }).await?;
        let memory = status.get_document("mem")?;
        let mib = memory.get_i64("resident").or_else(|_| memory.get_i32("resident").map(i64::from));
        Ok(mib.context("serverStatus has no resident memory")? as f64)
    }
}

/// What surrounds a load.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition {
    NotRecording,
    Default,
    WaitingStreams,
}

/// Runs it.
///
/// # Errors
/// If a stream or a write fails.
pub async fn run(coffer: &MongoWire, mongodb: Option<&MongoDb>) -> anyhow::Result<Report> {
    let mut sides = vec![Side { system: coffer, leader: coffer.leader_address().await? }];
    if let Some(mongodb) = mongodb {
        sides.push(Side { system: mongodb, leader: mongodb.primary().await? });
    }
    let mut report = Report::new("streams");
    report.findings.push(delay::measure(&sides).await?);
    // Before the loads, whose freed memory the streams would use.
    report.findings.push(memory(&sides).await?);
    for clients in [1, 64] {
        for side in &sides {
            let conditions = [Condition::Default, Condition::WaitingStreams];
            report.cells.push(alternate(side, "waiting", Workload::Insert, clients, conditions).await?);
        }
    }
    // MongoDB can't stop recording. Batches come last, because their compactions would disturb later loads.
    let loads = [(Workload::Insert, 1), (Workload::Insert, 64), (Workload::Update, 16), (Workload::Batch, 8)];
    for (workload, clients) in loads {
        let conditions = [Condition::NotRecording, Condition::Default];
        report.cells.push(alternate(&sides[0], "recording", workload, clients, conditions).await?);
    }
    Ok(report)
}

async fn memory(sides: &[Side<'_>]) -> anyhow::Result<Finding> {
    let mut numbers = Vec::new();
    for side in sides {
        let before = side.resident_mib().await?;
        let waiting = Waiting::start(&side.leader).await?;
        numbers.push(Number::new(side.system.name(), side.resident_mib().await? - before, "MiB"));
        waiting.stop().await?;
    }
    let what = format!("growth of the leader's resident memory by {STREAMS} streams and their connections");
    Ok(Finding { experiment: "waiting streams".into(), what, numbers })
}

/// Measures one load under both conditions, in turns.
async fn alternate(
    side: &Side<'_>,
    name: &str,
    workload: Workload,
    clients: usize,
    conditions: [Condition; 2],
) -> anyhow::Result<Cell> {
    let targets = side.system.targets(clients, &format!("{name}-{workload}-{clients}")).await?;
    compare::load(&targets, RECORDS, VALUE_SIZE, 1).await?;
    let keys = Arc::new(Keys::new(RECORDS, workload.choice())?);
    let mut columns = conditions.map(|condition| {
        let system = match condition {
            Condition::NotRecording => format!("{}, recording off", side.system.name()),
            Condition::Default => side.system.name(),
            Condition::WaitingStreams => format!("{}, {STREAMS} waiting streams", side.system.name()),
        };
        Column { system, rounds: Vec::new() }
    });
    let length = Duration::from_millis(match conditions.contains(&Condition::WaitingStreams) {
        // Each stream asks again exactly once in it.
        true => 1000,
        // Shorter than a flush, which can halve the throughput and should meet both conditions.
        false => 250,
    });
    for seed in 0..LOAD_TIME.div_duration_f64(length) as u64 {
        let value_size = VALUE_SIZE;
        let arrivals = Arrivals::Closed;
        let load = Load { workload, clients, value_size, arrivals, warm_up: length / 4, length, seed };
        // The later one has more data, and the compactions of the earlier one.
        for place in if seed % 2 == 0 { [0, 1] } else { [1, 0] } {
            let column = &mut columns[place];
            let condition = conditions[place];
            let measure = load.run(targets.clone(), &keys);
            let measured = match condition {
                Condition::Default => measure.await?,
                Condition::NotRecording => {
                    side.administer(set_retention(doc! { "seconds": 0 })).await?;
                    let measured = measure.await?;
                    side.administer(set_retention(doc! { "seconds": RETENTION_SECONDS })).await?;
                    measured
                }
                Condition::WaitingStreams => {
                    let waiting = Waiting::start(&side.leader).await?;
                    let measured = measure.await?;
                    waiting.stop().await?;
                    measured
                }
            };
            ensure!(measured.failures() == 0, "{}: {:?}", column.system, measured.first_failure());
            column.rounds.push(Round::from(&measured));
        }
    }
    Ok(Cell {
        workload: workload.to_string(),
        clients,
        value_size: VALUE_SIZE,
        rate: None,
        columns: columns.into(),
    })
}
