//! An application's everyday work with MongoDB's Rust driver, which decodes replies into structs and so checks the
//! types of their fields.

use anyhow::{Context as _, Result};
use futures_util::{AsyncReadExt as _, AsyncWriteExt as _, TryStreamExt as _};
use mongodb::bson::{DateTime, Decimal128, Document, Regex, doc};
use mongodb::error::{Error, ErrorKind, WriteFailure};
use mongodb::options::{
    ClientOptions, Collation, CollationStrength, Compressor, IndexOptions, ReadPreference, ReturnDocument,
    WriteModel,
};
use mongodb::{Client, Database, IndexModel};
use serde::{Deserialize, Serialize};

const MANY: i32 = 100_000;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Reading {
    #[serde(rename = "_id")]
    id: i32,
    sensor: i32,
}

fn reading(id: i32) -> Reading {
    Reading { id, sensor: id % 100 }
}

fn is_duplicate(error: Error) -> bool {
    matches!(*error.kind, ErrorKind::Write(WriteFailure::WriteError(error)) if error.code == 11000)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let mut options = ClientOptions::parse(std::env::var("MONGODB_URI").context("MONGODB_URI")?).await?;
    options.compressors = Some(vec![Compressor::Snappy]);
    let logs_in = options.credential.is_some();
    let db = Client::with_options(options)?.database("rust");
    if logs_in {
        return login(db.client()).await;
    }
    crud(&db).await.context("CRUD")?;
    long_cursors_and_aggregation(&db).await.context("cursors and aggregation")?;
    bulk_writes(&db).await.context("bulk writes")?;
    indexes(&db).await.context("indexes")?;
    gridfs(&db).await.context("GridFS")?;
    causal_sessions(&db).await.context("causal sessions")?;
    decimals_dates_and_regular_expressions(&db).await.context("types")?;
    listings(&db).await.context("listings")?;
    collations(&db).await.context("collations")
}

/// The user of the connection string may write to `shop`, and nothing else.
async fn login(client: &Client) -> Result<()> {
    client.database("shop").collection("logins").insert_one(doc! { "by": "Rust" }).await?;
    let refused = client.database("staff").collection::<Document>("pay").find_one(doc! {}).await;
    assert!(refused.is_err_and(|error| matches!(*error.kind, ErrorKind::Command(error) if error.code == 13)));
    Ok(())
}

async fn crud(db: &Database) -> Result<()> {
    let readings = db.collection::<Reading>("crud");
    readings.insert_one(reading(1)).await?;
    let upsert = readings.replace_one(doc! { "_id": 2 }, reading(2)).upsert(true).await?;
    assert_eq!(upsert.upserted_id, Some(2.into()));
    let add = doc! { "$inc": { "sensor": 10 } };
    assert_eq!(readings.update_many(doc! {}, add.clone()).await?.modified_count, 2);
    let updated = readings.find_one_and_update(doc! { "_id": 1 }, add).return_document(ReturnDocument::After);
    assert_eq!(updated.await?, Some(Reading { id: 1, sensor: 21 }));
    assert_eq!(readings.delete_one(doc! { "_id": 1 }).await?.deleted_count, 1);
    assert_eq!(readings.distinct("sensor", doc! {}).await?, [12.into()]);
    Ok(())
}

async fn long_cursors_and_aggregation(db: &Database) -> Result<()> {
    let readings = db.collection::<Reading>("readings");
    readings.insert_many((0..MANY).map(reading)).await?;
    assert_eq!(readings.estimated_document_count().await?, u64::try_from(MANY)?);
    let mut cursor = readings.find(doc! {}).sort(doc! { "_id": 1 }).batch_size(5000).await?;
    for id in 0..MANY {
        assert_eq!(cursor.try_next().await?, Some(reading(id)));
    }
    assert_eq!(cursor.try_next().await?, None);

    let buckets = doc! { "$bucket": { "groupBy": "$sensor", "boundaries": [0, 10, 100] } };
    let counts: Vec<Document> = readings.aggregate([buckets]).await?.try_collect().await?;
    assert_eq!(counts, [doc! { "_id": 0, "count": MANY / 10 }, doc! { "_id": 10, "count": MANY / 10 * 9 }]);
    Ok(())
}

async fn bulk_writes(db: &Database) -> Result<()> {
    let new = db.collection::<Reading>("new");
    let old = db.collection::<Reading>("old");
    let writes: [WriteModel; 3] = [
        new.insert_one_model(reading(1))?.into(),
        old.insert_one_model(reading(1))?.into(),
        new.replace_one_model(doc! { "_id": 1 }, Reading { id: 1, sensor: 5 })?.into(),
    ];
    let result = db.client().bulk_write(writes).verbose_results().await?;
    assert_eq!((result.summary.inserted_count, result.update_results[&2].modified_count), (2, 1));
    assert_eq!(old.find_one(doc! {}).await?, Some(reading(1)));
    Ok(())
}

async fn indexes(db: &Database) -> Result<()> {
    let sensors = db.collection::<Reading>("sensors");
    sensors.insert_many((0..100).map(reading)).await?;
    let unique = IndexOptions::builder().unique(true).build();
    sensors.create_index(IndexModel::builder().keys(doc! { "sensor": 1 }).options(unique).build()).await?;
    assert_eq!(sensors.list_index_names().await?, ["_id_", "sensor_1"]);
    assert!(sensors.insert_one(reading(100)).await.is_err_and(is_duplicate));
    sensors.drop_index("sensor_1").await?;
    sensors.insert_one(reading(100)).await?;
    Ok(())
}

async fn gridfs(db: &Database) -> Result<()> {
    let bucket = db.gridfs_bucket(None);
    let content: Vec<u8> = (0..250_000_u32).flat_map(u32::to_le_bytes).collect();
    let mut upload = bucket.open_upload_stream("numbers").await?;
    upload.write_all(&content).await?;
    upload.close().await?;
    let mut downloaded = Vec::new();
    bucket.open_download_stream_by_name("numbers").await?.read_to_end(&mut downloaded).await?;
    assert!(downloaded == content);
    Ok(())
}

async fn causal_sessions(db: &Database) -> Result<()> {
    let readings = db.collection::<Reading>("causal");
    let mut session = db.client().start_session().causal_consistency(true).await?;
    for id in 0..100 {
        readings.insert_one(reading(id)).session(&mut session).await?;
        let secondary = ReadPreference::Secondary { options: None };
        let found = readings.find_one(doc! { "_id": id }).selection_criteria(secondary.into());
        assert_eq!(found.session(&mut session).await?, Some(reading(id)));
    }
    Ok(())
}

async fn decimals_dates_and_regular_expressions(db: &Database) -> Result<()> {
    let bills = db.collection::<Document>("bills");
    let decimal = str::parse::<Decimal128>;
    let due = DateTime::parse_rfc3339_str("2024-02-29T12:00:00.123Z")?;
    bills.insert_one(doc! { "_id": "INV-7", "due": due, "sum": decimal("0.10")? }).await?;
    let number = Regex { pattern: r"^inv-\d$".try_into()?, options: "i".try_into()? };
    let filter = doc! { "_id": number, "due": { "$gte": due } };
    bills.update_one(filter, doc! { "$inc": { "sum": decimal("0.20")? } }).await?;
    assert_eq!(
        bills.find_one(doc! {}).await?,
        Some(doc! { "_id": "INV-7", "due": due, "sum": decimal("0.30")? })
    );
    Ok(())
}

async fn listings(db: &Database) -> Result<()> {
    db.create_collection("listed").await?;
    let collections: Vec<_> = db.list_collections().await?.try_collect().await?;
    assert!(collections.iter().any(|collection| collection.name == "listed" && !collection.info.read_only));
    assert!(db.client().list_databases().await?.iter().any(|database| database.name == db.name()));
    Ok(())
}

async fn collations(db: &Database) -> Result<()> {
    let users = db.collection::<Document>("users");
    let any_case = Collation::builder().locale("en").strength(CollationStrength::Secondary).build();
    let unique = IndexOptions::builder().unique(true).collation(any_case.clone()).build();
    users.create_index(IndexModel::builder().keys(doc! { "email": 1 }).options(unique).build()).await?;
    assert_eq!(users.list_index_names().await?, ["_id_", "email_1"]);
    users.insert_one(doc! { "email": "Ada@example.org" }).await?;
    let upper = doc! { "email": "ADA@EXAMPLE.ORG" };
    assert!(users.insert_one(&upper).await.is_err_and(is_duplicate));
    assert_eq!(users.count_documents(upper.clone()).await?, 0);
    assert_eq!(users.count_documents(upper).collation(any_case).await?, 1);
    Ok(())
}
