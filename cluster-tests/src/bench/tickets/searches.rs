//! Text search, geospatial queries and a time series. Every query has the same number of results at any size.

use std::time::Duration;

use bson::{DateTime, Document, doc};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::{DATABASE, MongoDb, MongoWire, Report, Sides, System, TICKETS, inserts};

const READINGS: &str = "readings";
const SENSORS: i32 = 50;
const MINUTE_MS: i64 = 60_000;
const VOCABULARY: f64 = 20_000.0;

/// Runs it with `all` tickets and readings, and stops both systems.
///
/// # Errors
/// If a command fails, or the answers differ.
pub async fn run(coffer: MongoWire, mongodb: MongoDb, all: i32) -> anyhow::Result<Report> {
    let mut sides =
        Sides::open(&[coffer.leader_address().await?, mongodb.primary().await?], DATABASE).await?;
    let series = doc! { "create": READINGS, "timeseries": { "timeField": "at", "metaField": "of", "granularity": "minutes" } };
    for command in inserts(TICKETS, all, |number| ticket(number, all)).chain([series]) {
        sides.turn(command, Duration::ZERO).await?;
    }
    sides.measure("insert 10,000 readings", inserts(READINGS, all, reading), Duration::ZERO).await?;
    for (field, kind) in [("place", "2dsphere"), ("text", "text")] {
        let build = doc! { "createIndexes": TICKETS, "indexes": [{ "key": { field: kind }, "name": field }] };
        sides.measure(&format!("build a {kind} index"), [build], Duration::ZERO).await?;
    }
    sides.read(reads(all)).await?;
    Box::new(coffer).stop().await?;
    Box::new(mongodb).stop().await?;
    Ok(Report { ratios: sides.ratios, ..Report::new("searches") })
}

/// With a product that a thousand tickets have, and words whose frequencies follow Zipf's law.
fn ticket(number: i32, all: i32) -> Document {
    let mut random = ChaCha8Rng::seed_from_u64(number.unsigned_abs().into());
    let mut text = format!("the product{}", random.random_range(0..(all / 1000).max(1)));
    for _ in 0..random.random_range(4..16) {
        text += &format!(" word{}ing", VOCABULARY.powf(random.random()) as u32);
    }
    let coordinates = vec![random.random_range(5.0..15.0), random.random_range(45.0..55.0)];
    doc! { "_id": number, "text": text, "place": { "type": "Point", "coordinates": coordinates } }
}

/// In the order in which MongoDB returns the fields.
fn reading(number: i32) -> Document {
    let at = DateTime::from_millis(i64::from(number / SENSORS) * MINUTE_MS);
    doc! { "at": at, "of": { "sensor": number % SENSORS }, "_id": number, "value": f64::from(number % 97) / 4.0 }
}

fn reads(all: i32) -> Vec<(&'static str, Document)> {
    let find = |filter: Document| doc! { "find": TICKETS, "filter": filter };
    let with = |command: Document, options: Document| command.into_iter().chain(options).collect();
    let text = |search: &str| find(doc! { "$text": { "$search": search } });
    // A square with about a thousand tickets.
    let side = 10.0 * (1000.0 / f64::from(all)).sqrt();
    let ring = [(0.0, 0.0), (side, 0.0), (side, side), (0.0, side), (0.0, 0.0)]
        .map(|(x, y)| vec![9.0 + x, 49.0 + y]);
    let within = |shape: Document| find(doc! { "place": { "$geoWithin": shape } });
    let near = find(
        doc! { "place": { "$near": { "$geometry": { "type": "Point", "coordinates": [10.1, 50.1] } } } },
    );
    let day = doc! { "of.sensor": 7, "at": { "$gte": DateTime::from_millis(0), "$lt": DateTime::from_millis(1440 * MINUTE_MS) } };
    let mean = doc! { "$group": { "_id": null, "mean": { "$avg": "$value" } } };
    vec![
        ("text: 1,000 with a word", text("product7")),
        (
            "text: best ten of three words",
            with(
                text("product1 product2 product3"),
                doc! { "sort": { "s": { "$meta": "textScore" }, "_id": 1 }, "limit": 10 },
            ),
        ),
        ("text: a phrase and a negation", text("\"the product7\" -word1ing")),
        ("nearest ten", with(near, doc! { "limit": 10 })),
        (
            "1,000 in a polygon",
            within(doc! { "$geometry": { "type": "Polygon", "coordinates": [ring.to_vec()] } }),
        ),
        ("1,200 in a circle", within(doc! { "$centerSphere": [[10, 50], side.to_radians() / 2.0] })),
        ("a day of one series", doc! { "find": READINGS, "filter": &day, "projection": { "_id": 0 } }),
        ("its mean", doc! { "aggregate": READINGS, "pipeline": [{ "$match": day }, mean], "cursor": {} }),
    ]
}
