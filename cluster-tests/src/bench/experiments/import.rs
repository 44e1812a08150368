//! Imports many documents at full speed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;

use super::super::floors;
use super::super::keys::{Choice, Keys};
use super::super::systems::{Coffer, System};
use super::super::workload::value;
use super::{Finding, Number};

/// How often the members' memory is measured.
const LOOK: Duration = Duration::from_millis(500);

/// An import, and the same records written to RocksDB alone.
#[derive(Clone, Copy, Debug)]
pub struct Import {
    /// Documents.
    pub records: u64,
    /// Value size in bytes.
    pub value_size: usize,
    /// Calls at once.
    pub clients: usize,
    /// Documents of a call.
    pub batch: u64,
}

impl Import {
    /// Runs it: Coffer encrypted, Coffer unencrypted, RocksDB encrypted.
    ///
    /// # Errors
    /// The first failed call.
    pub async fn run(&self) -> anyhow::Result<Finding> {
        let mut numbers = Vec::new();
        let mut rates = Vec::new();
        for sealed in [true, false] {
            let mut coffer = Coffer::start(sealed, 3).await?;
            let (seconds, memory) = self.into(&mut coffer).await?;
            let name = coffer.name();
            rates.push(self.records as f64 / seconds);
            numbers.push(Number::new(&name, self.records as f64 / seconds, "documents/s"));
            let mib = |bytes: u64| bytes as f64 / f64::from(1 << 20);
            let half = memory.len() / 2;
            let most = |part: &[u64]| mib(part.iter().copied().max().unwrap_or(0));
            numbers.push(Number::new(
                format!("{name}: maximum memory of a member in the first half"),
                most(&memory[..half]),
                "MiB",
            ));
            numbers.push(Number::new(
                format!("{name}: maximum memory of a member in the second half"),
                most(&memory[half..]),
                "MiB",
            ));
            Box::new(coffer).stop().await?;
        }
        let Self { records, value_size, .. } = *self;
        let alone = tokio::task::spawn_blocking(move || floors::import(records, value_size, false)).await??;
        numbers.push(Number::new(
            "RocksDB alone, encrypted, one instance",
            alone.per_second(),
            "documents/s",
        ));
        numbers.push(Number::new("Coffer / RocksDB alone", rates[0] / alone.per_second(), "×"));
        numbers.push(Number::new("with / without encryption", rates[0] / rates[1], "×"));
        Ok(Finding {
            experiment: "import".into(),
            what: format!(
                "{} documents with values of {} bytes, {} concurrent calls with {} documents each",
                self.records, self.value_size, self.clients, self.batch
            ),
            numbers,
        })
    }

    /// Seconds, and the memory of the largest member over time.
    async fn into(&self, coffer: &mut Coffer) -> anyhow::Result<(f64, Vec<u64>)> {
        let targets = coffer.targets_in(self.clients, "bench", "import")?;
        let next = Arc::new(Keys::new(0, Choice::Uniform)?);
        let done = Arc::new(AtomicBool::new(false));
        let start = Instant::now();
        let mut clients = Vec::new();
        for (index, target) in targets.iter().cycle().take(self.clients).enumerate() {
            let target = Arc::clone(target);
            let next = Arc::clone(&next);
            let plan = *self;
            clients.push(tokio::spawn(async move {
                let mut rng = ChaCha8Rng::seed_from_u64(index as u64);
                loop {
                    let first = next.new_keys(plan.batch);
                    if first >= plan.records {
                        return anyhow::Ok(());
                    }
                    let count = plan.batch.min(plan.records - first);
                    let values: Vec<Vec<u8>> = (0..count).map(|_| value(&mut rng, plan.value_size)).collect();
                    target.insert_many(first, &values).await?;
                }
            }));
        }
        let all = {
            let done = Arc::clone(&done);
            tokio::spawn(async move {
                let mut result = Ok(());
                for client in clients {
                    let ended = client.await.context("a client of the import").and_then(|result| result);
                    result = result.and(ended);
                }
                done.store(true, Ordering::Release);
                result.map(|()| start.elapsed())
            })
        };
        let mut memory = Vec::new();
        while !done.load(Ordering::Acquire) {
            let mut largest = 0;
            for member in coffer.cluster().members_mut() {
                largest = largest.max(member.resident_bytes()?);
            }
            memory.push(largest);
            tokio::time::sleep(LOOK).await;
        }
        Ok((all.await??.as_secs_f64(), memory))
    }
}
