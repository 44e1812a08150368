//! The time until the event of a write arrives at a stream that waits on the leader.

use std::time::Instant;

use bson::Document;

use super::super::experiments::{Finding, Number};
use super::super::systems::WIRE_DATABASE;
use super::super::target::{Target, text};
use super::{ROUNDS, Side, VALUE_SIZE};
use crate::change_stream::{ChangeStream, Scope};

const COLLECTION: &str = "watched";

/// Writes per round: all rounds have twenty beyond the 99th percentile.
const WRITES: u64 = 400;

const QUANTILES: [(&str, usize); 2] = [("median", 50), ("p99", 99)];

/// Milliseconds until events arrived.
#[derive(Default)]
struct Delays {
    /// Negative if the event came first, so these have no ratio.
    after_acknowledgement: Vec<f64>,
    after_call: Vec<f64>,
}

pub(super) async fn measure(sides: &[Side<'_>]) -> anyhow::Result<Finding> {
    let mut all = Vec::new();
    for side in sides {
        let target = side.system.targets(1, COLLECTION).await?.remove(0);
        // It creates the collection.
        target.insert(0, &[]).await?;
        all.push((side, target, Delays::default()));
    }
    for round in 0..ROUNDS {
        for (side, target, delays) in &mut all {
            let scope = Scope::Collection(WIRE_DATABASE, COLLECTION);
            let mut stream = ChangeStream::open(&side.leader, scope, Document::new()).await?;
            for key in round * WRITES + 1..=(round + 1) * WRITES {
                sample(&**target, &mut stream, key, delays).await?;
            }
            stream.close().await?;
        }
    }
    let mut numbers = Vec::new();
    for (name, percent) in QUANTILES {
        let mut after_call = Vec::new();
        for (side, _, delays) in &mut all {
            let system = side.system.name();
            let delay = quantile(&mut delays.after_acknowledgement, percent);
            numbers.push(Number::new(format!("{system}: after the acknowledgement, {name}"), delay, "ms"));
            let delay = quantile(&mut delays.after_call, percent);
            numbers.push(Number::new(format!("{system}: after the call, {name}"), delay, "ms"));
            after_call.push(delay);
        }
        if let [coffer, mongodb] = after_call[..] {
            numbers.push(Number::new(
                format!("Coffer / MongoDB: after the call, {name}"),
                coffer / mongodb,
                "×",
            ));
        }
    }
    let what =
        "time until an insert's event arrives from the leader; negative if it overtakes the acknowledgement";
    Ok(Finding { experiment: "events".into(), what: what.into(), numbers })
}

async fn sample(
    target: &dyn Target,
    stream: &mut ChangeStream,
    key: u64,
    delays: &mut Delays,
) -> anyhow::Result<()> {
    let value = [0; VALUE_SIZE];
    let called = Instant::now();
    let elapsed = || called.elapsed().as_secs_f64() * 1000.0;
    let event = async {
        // A new stream of MongoDB may begin with the last write before it.
        while stream.take(1).await?[0].get_document("documentKey")?.get_str("_id")? != text(key) {}
        anyhow::Ok(elapsed())
    };
    let write = async { target.insert(key, &value).await.map(|()| elapsed()) };
    // The `getMore` is sent first, and is waiting long before the write is synced.
    let (arrived, acknowledged) = futures::try_join!(event, write)?;
    delays.after_acknowledgement.push(arrived - acknowledged);
    delays.after_call.push(arrived);
    Ok(())
}

fn quantile(values: &mut [f64], percent: usize) -> f64 {
    values.sort_by(f64::total_cmp);
    values[(values.len() * percent).div_ceil(100) - 1]
}
