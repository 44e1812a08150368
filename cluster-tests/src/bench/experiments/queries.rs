//! Finds, sorts and groups over many documents, beside SQLite's JSON functions and PostgreSQL's `jsonb`.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bson::{Document, doc};
use coffer_client::{AggregateOptions, ClientOptions, Collection, ReadConcern};
use futures::TryStreamExt as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::super::cell::Spread;
use super::super::systems::{Coffer, Sql, System};
use super::indexed::{GROUP, build, fill_with};
use super::{Finding, Number};

/// The same documents and queries in three systems, which take turns.
#[derive(Clone, Copy, Debug)]
pub struct Queries {
    /// Documents.
    pub records: i64,
    /// Turns of each system with each query.
    pub rounds: usize,
}

/// One question in each system's language. `?` stands for a random group, `{field}` for the number in a document's field.
struct Query {
    name: &'static str,
    /// Executions per turn.
    times: usize,
    pipeline: fn(i64) -> Vec<Document>,
    sql: &'static str,
    /// The field of Coffer's results that must equal the first column of the others'.
    first: &'static str,
}

const QUERIES: [Query; 4] = [
    Query {
        name: "find ten by an index, sorted",
        times: 300,
        pipeline: |group| vec![doc! { "$match": { "group": group } }, doc! { "$sort": { "at": -1 } }],
        sql: "SELECT id, doc FROM docs WHERE {group} = ? ORDER BY {at} DESC",
        first: "_id",
    },
    Query {
        name: "count matches without an index",
        times: 1,
        pipeline: |_| vec![doc! { "$match": { "city": 7 } }, doc! { "$count": "n" }],
        sql: "SELECT count(*) FROM docs WHERE {city} = 7",
        first: "n",
    },
    Query {
        name: "sort without an index, first ten",
        times: 1,
        pipeline: |_| vec![doc! { "$sort": { "price": -1 } }, doc! { "$limit": 10 }],
        sql: "SELECT id, doc FROM docs ORDER BY {price} DESC LIMIT 10",
        first: "_id",
    },
    Query {
        name: "sums of 100 groups",
        times: 1,
        pipeline: |_| {
            vec![
                doc! { "$group": { "_id": "$city", "sum": { "$sum": "$price" } } },
                doc! { "$sort": { "_id": 1 } },
            ]
        },
        sql: "SELECT sum({price}), {city} FROM docs GROUP BY 2 ORDER BY 2",
        first: "sum",
    },
];

/// Prices are distinct and in no order.
fn document(id: i64) -> Document {
    doc! {
        "_id": id, "group": id / GROUP, "at": id % GROUP, "city": id * 31 % 100, "price": id * 48_271 % 100_000_007,
        "text": "sixty bytes or so, as a small row of a table would have them",
    }
}

impl Queries {
    /// Runs it.
    ///
    /// # Errors
    /// If a system does not start, a query fails, or the answers differ.
    pub async fn run(&self) -> anyhow::Result<Finding> {
        let mut coffer = Coffer::start(true, 3).await?;
        let options = ClientOptions { deadline: Duration::from_secs(50), ..ClientOptions::default() };
        let collection = coffer.cluster().client_with(options)?.database("bench").collection("docs");
        fill_with(&collection, self.records, document).await?;
        build(&collection).await?;
        let mut peers = [Sql::sqlite().await?, Sql::postgres().await?];
        for peer in &mut peers {
            peer.load((0..self.records).map(document), "({group}), ({at}) DESC").await?;
        }
        let mut numbers = Vec::new();
        for query in &QUERIES {
            let mut turns = Vec::new();
            for round in 0..self.rounds {
                turns.push(self.turn(query, round as u64, &collection, &mut peers).await?);
            }
            let median = |of: &dyn Fn(&[f64; 3]) -> f64| Spread::of(turns.iter().map(of)).context("no round");
            for (place, system) in ["Coffer", peers[0].name(), peers[1].name()].into_iter().enumerate() {
                numbers.push(Number::new(
                    format!("{}: {system}", query.name),
                    median(&|ms| ms[place])?.median,
                    "ms",
                ));
            }
            let ratio = median(&|ms| ms[0] / ms[1].min(ms[2]))?.median;
            numbers.push(Number::new(format!("{}: Coffer / the faster one", query.name), ratio, "×"));
        }
        Box::new(coffer).stop().await?;
        let what =
            format!("one client's queries over {} documents, with equal answers; medians", self.records);
        Ok(Finding { experiment: "queries".into(), what, numbers })
    }

    /// The median milliseconds of each system.
    async fn turn(
        &self,
        query: &Query,
        seed: u64,
        collection: &Collection,
        peers: &mut [Sql; 2],
    ) -> anyhow::Result<[f64; 3]> {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let groups: Vec<i64> = (0..query.times).map(|_| rng.random_range(0..self.records / GROUP)).collect();
        let mut took = [const { Vec::new() }; 3];
        let mut answers = Vec::new();
        for group in &groups {
            // The others have no members to ask either.
            let options =
                AggregateOptions { read_concern: ReadConcern::Local, ..AggregateOptions::default() };
            let began = Instant::now();
            let found: Vec<Document> =
                collection.aggregate((query.pipeline)(*group), options).await?.try_collect().await?;
            took[0].push(began.elapsed());
            let first = |row: &Document| row.get(query.first).map(ToString::to_string).unwrap_or_default();
            answers.push(found.iter().map(first).collect::<Vec<_>>());
        }
        for (peer, took) in peers.iter_mut().zip(&mut took[1..]) {
            for (group, answer) in groups.iter().zip(&answers) {
                let began = Instant::now();
                let rows = peer.query(&query.sql.replace('?', &group.to_string())).await?;
                took.push(began.elapsed());
                let same = rows.iter().filter_map(|row| row.split('|').next()).eq(answer);
                ensure!(same, "{} answers \"{}\" differently from Coffer", peer.name(), query.name);
            }
        }
        let median = |took: Vec<Duration>| Spread::of(took.iter().map(|took| took.as_secs_f64() * 1000.0));
        Ok(took.map(|took| median(took).map_or(0.0, |spread| spread.median)))
    }
}
