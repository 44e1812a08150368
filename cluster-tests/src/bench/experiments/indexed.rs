//! Whether finds by an index slow down with more data, and whether writes continue during an index build.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bson::{Bson, Document, doc};
use coffer_client::{ClientOptions, Collection, Database, Error, FindOptions, IndexModel, InsertManyOptions};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::super::cell::Spread;
use super::super::systems::{Coffer, System};
use super::{Finding, Number};

/// Documents with the same value in the first field of the index: the result size of a find.
pub(super) const GROUP: i64 = 10;

/// Documents per call of an import.
const BATCH: i64 = 1000;

/// Concurrent calls of an import.
const AT_ONCE: usize = 8;

/// A small and a large collection, in two databases of one replica set.
#[derive(Clone, Copy, Debug)]
pub struct Indexed {
    /// Documents of the smaller collection.
    pub small: i64,
    /// Documents of the larger one.
    pub large: i64,
    /// Turns of each.
    pub rounds: usize,
    /// Consecutive finds per round.
    pub finds: usize,
}

impl Indexed {
    /// Runs it.
    ///
    /// # Errors
    /// If a call fails, or a find examines more than it returns, or sorts.
    pub async fn run(&self) -> anyhow::Result<Finding> {
        let mut coffer = Coffer::start(true, 3).await?;
        let options = ClientOptions { deadline: Duration::from_secs(50), ..ClientOptions::default() };
        let client = coffer.cluster().client_with(options)?;
        let databases = [client.database("small"), client.database("large")];
        let [small, large] = databases.each_ref().map(|database| database.collection("rows"));
        fill_with(&small, self.small, document).await?;
        fill_with(&large, self.large, document).await?;
        build(&small).await?;
        let mut numbers = build_under_writes(&large).await?;
        for database in &databases {
            look_at_plan(database).await?;
        }
        let mut medians: [Vec<f64>; 2] = [Vec::new(), Vec::new()];
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        for _ in 0..self.rounds {
            for ((collection, records), medians) in
                [(&small, self.small), (&large, self.large)].into_iter().zip(&mut medians)
            {
                medians.push(self.median_of_finds(collection, records, &mut rng).await?);
            }
        }
        let [few, many] = &medians;
        let ms = Spread::of(many.iter().copied()).context("no round")?;
        let ratio = Spread::of(few.iter().zip(many).map(|(few, many)| many / few)).context("no round")?;
        numbers.push(Number::new("indexed find in the large collection, median", ms.median, "ms"));
        let ms = Spread::of(few.iter().copied()).context("no round")?;
        numbers.push(Number::new("indexed find in the small collection, median", ms.median, "ms"));
        numbers.push(Number::new("indexed find, median, large / small", ratio.median, "×"));
        Box::new(coffer).stop().await?;
        Ok(Finding {
            experiment: "indexed".into(),
            what: format!(
                "databases with {} and {} documents and an index on two fields; each find returns {GROUP} \
                 documents sorted by the second, without a sort stage, and examines no others",
                self.small, self.large
            ),
            numbers,
        })
    }

    async fn median_of_finds(
        &self,
        collection: &Collection,
        records: i64,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<f64> {
        let mut took = Vec::with_capacity(self.finds);
        for _ in 0..self.finds {
            let group = rng.random_range(0..records / GROUP);
            let options = FindOptions { sort: Some(doc! { "at": -1 }), ..FindOptions::default() };
            let began = Instant::now();
            let found: Vec<Document> =
                collection.find(&doc! { "group": group }, options).await?.try_collect().await?;
            took.push(began.elapsed().as_secs_f64() * 1000.0);
            ensure!(found.len() as i64 == GROUP, "{} documents of group {group} were found", found.len());
        }
        Ok(Spread::of(took).context("no find")?.median)
    }
}

fn document(id: i64) -> Document {
    doc! { "_id": id, "group": id / GROUP, "at": id % GROUP, "text": "sixty bytes or so, as a small row of a table would have them" }
}

pub(super) async fn fill_with(
    collection: &Collection,
    records: i64,
    document: fn(i64) -> Document,
) -> anyhow::Result<()> {
    let calls = (0..records).step_by(BATCH as usize).map(|first| async move {
        let documents = (first..records.min(first + BATCH)).map(document);
        collection.insert_many(documents, InsertManyOptions::default()).await.map(drop)
    });
    stream::iter(calls).buffer_unordered(AT_ONCE).try_collect::<Vec<()>>().await?;
    Ok(())
}

/// Builds the index, without a time limit.
pub(super) async fn build(collection: &Collection) -> anyhow::Result<()> {
    loop {
        match collection.create_index(IndexModel::new(doc! { "group": 1, "at": -1 })).await {
            Ok(_) => return Ok(()),
            // The build continues, and the next call waits for it.
            Err(Error::OutcomeUnknown { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Builds the index while a client inserts documents sequentially.
async fn build_under_writes(collection: &Collection) -> anyhow::Result<Vec<Number>> {
    let began = Instant::now();
    let mut building = std::pin::pin!(build(collection));
    let mut took = Vec::new();
    let built = loop {
        // Outside of every group that is searched.
        let row = document(i64::MAX / 2 + took.len() as i64);
        let insert_began = Instant::now();
        tokio::select! {
            built = &mut building => break built,
            inserted = collection.insert_one(row) => inserted.context("an insert while the index is built")?,
        };
        took.push(insert_began.elapsed().as_secs_f64() * 1000.0);
    };
    built?;
    let slowest = took.iter().copied().fold(0.0, f64::max);
    Ok(vec![
        Number::new("index build of the large collection", began.elapsed().as_secs_f64(), "s"),
        Number::new("inserts during the build, none of which failed", took.len() as f64, ""),
        Number::new(
            "median insert during the build",
            Spread::of(took).map_or(0.0, |spread| spread.median),
            "ms",
        ),
        Number::new("slowest insert during the build", slowest, "ms"),
    ])
}

/// Checks that a find only reads its matches, in the order of the index.
async fn look_at_plan(database: &Database) -> anyhow::Result<()> {
    let find = doc! { "find": "rows", "filter": { "group": 7_i64 }, "sort": { "at": -1 } };
    let plan = database.run_command(&doc! { "explain": find, "verbosity": "executionStats" }).await?;
    let stats = plan.get_document("executionStats")?;
    let number = |name: &str| match stats.get(name) {
        Some(Bson::Int32(number)) => Ok(i64::from(*number)),
        Some(Bson::Int64(number)) => Ok(*number),
        _ => Err(anyhow::anyhow!("explain has no {name}")),
    };
    let looked_at = (number("nReturned")?, number("totalKeysExamined")?, number("totalDocsExamined")?);
    ensure!(looked_at == (GROUP, GROUP, GROUP), "returned, keys and documents examined are {looked_at:?}");
    ensure!(!plan.to_string().contains("\"SORT\""), "the find sorts");
    Ok(())
}
