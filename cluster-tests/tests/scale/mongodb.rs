//! What the calls of the step `spread` cost in MongoDB.

use std::time::{Duration, Instant};

use anyhow::Context;
use bson::{Document, Uuid, doc};
use coffer_cluster_tests::meters::Usage;
use coffer_cluster_tests::mongo_connection::MongoConnection;
use coffer_cluster_tests::mongod::MongoDb;
use coffer_cluster_tests::tenant_set::{
    CLIENTS, COLLECTIONS, Call, collection, create_indexes, first_documents, size, tenant,
};
use futures::future::try_join_all;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// MongoDB keeps a file open for each collection and each index, and exits if it can't.
const FILES_PER_TENANT: u64 = 4 * COLLECTIONS as u64;
const OTHER_FILES: u64 = 1000;

/// Sends each number's commands to their tenant, from as many clients as Coffer has. Writes are retryable, as Coffer's are.
async fn run(
    primary: &str,
    numbers: std::ops::Range<usize>,
    commands: impl Fn(usize) -> (usize, Vec<Document>),
) -> anyhow::Result<()> {
    let client = async |first: usize| {
        let mut connection = MongoConnection::open(primary).await?;
        let session = doc! { "id": Uuid::new() };
        let mut transaction = 0_i64;
        for (number, commands) in numbers.clone().skip(first).step_by(CLIENTS).map(&commands) {
            for mut command in commands {
                command.extend(doc! { "$db": tenant(number), "lsid": &session });
                if command.contains_key("insert") || command.contains_key("update") {
                    transaction += 1;
                    command.insert("txnNumber", transaction);
                }
                connection.run(&command, None).await?;
            }
        }
        anyhow::Ok(())
    };
    try_join_all((0..CLIENTS).map(client)).await.map(drop)
}

async fn add_tenants(primary: &str, numbers: std::ops::Range<usize>) -> anyhow::Result<()> {
    let fill =
        |name: String| [create_indexes(&name), doc! { "insert": name, "documents": first_documents() }];
    run(primary, numbers, |number| (number, (0..COLLECTIONS).map(collection).flat_map(fill).collect())).await
}

async fn cost(set: &MongoDb, tenants: usize, calls: std::ops::Range<usize>) -> anyhow::Result<Usage> {
    let before = set.usage().await?;
    let count = calls.len();
    let command = |number| {
        let (tenant, collection, call) = Call::numbered(number, tenants);
        let command = match call {
            Call::Find(filter) => {
                doc! { "find": collection, "filter": filter, "limit": 1, "singleBatch": true }
            }
            Call::Update(filter, change) => {
                doc! { "update": collection, "updates": [{ "q": filter, "u": change }] }
            }
            Call::Insert(document) => doc! { "insert": collection, "documents": [document] },
        };
        (tenant, vec![command])
    };
    run(&set.primary().await?, calls, command).await?;
    Ok((set.usage().await? - before).per_call(count))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes: `make scale STEP=mongodb MONGOD=mongod`"]
async fn the_same_calls_run_in_mongodb() -> anyhow::Result<()> {
    let files = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: files, maximum: files })?;
    let room = files.unwrap_or(u64::MAX).saturating_sub(OTHER_FILES) / FILES_PER_TENANT;
    let wanted = size("TENANTS", 1500)?.min(room as usize);
    let calls = size("CALLS", 200_000)?;
    let set = MongoDb::start().await?.context("there is no mongod: set MONGOD to its path")?;
    let primary = set.primary().await?;
    add_tenants(&primary, 0..1).await?;
    let one = cost(&set, 1, 0..calls).await?;
    let began = Instant::now();
    let mut tenants = 1;
    while tenants < wanted && began.elapsed() < Duration::from_mins(10) {
        let more = wanted.min(tenants + 2 * CLIENTS);
        add_tenants(&primary, tenants..more).await?;
        tenants = more;
    }
    eprintln!(
        "{} has created {tenants} tenants in {:.0?}; its limit of files allows {room}",
        set.name,
        began.elapsed()
    );
    cost(&set, tenants, calls..2 * calls).await?.compare(one, tenants);
    eprintln!("resident memory of its members: {:?} MiB", set.numbers(&["mem", "resident"]).await?);
    set.finish()
}
