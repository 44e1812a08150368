//! A replica set with many tenants as a SaaS application has them, and their calls. `make scale` measures with it.

use std::cell::Cell;
use std::future::ready;
use std::time::{Duration, Instant};

use bson::{DateTime, Document, doc};
use coffer_client::tenants::CreateTenantRequest;
use coffer_client::{Client, ClientOptions, FindOptions, InsertManyOptions, UpdateOptions};
use coffer_keyring::kms::Region;
use futures::{StreamExt, TryStreamExt, stream};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::meters::{Meters, Usage};
use crate::{Cluster, ClusterBuilder, wait_for};

/// How long a call may take on a busy machine.
pub const SOON: Duration = Duration::from_secs(120);

/// Calls in flight.
pub const CLIENTS: usize = 16;

/// Each tenant's collections, and the documents that each begins with.
pub const COLLECTIONS: usize = 8;
const DOCUMENTS: i32 = 10;

/// With more written databases than this, members use a pause of the writes for a checkpoint.
const FLUSHED_IN_A_PAUSE: usize = 64;

/// The variable `COFFER_SCALE_<name>`, with which a step can be made smaller or larger.
pub fn size(name: &str, default: usize) -> anyhow::Result<usize> {
    Ok(std::env::var(format!("COFFER_SCALE_{name}")).map_or(Ok(default), |text| text.parse())?)
}

/// A replica set with its meters, and a client that waits for a busy machine.
pub struct TenantSet {
    /// The members.
    pub cluster: Cluster,
    /// Those of the first members.
    pub meters: Meters,
    /// A client of all members.
    pub client: Client,
}

/// A call of the workload: half are reads, and a quarter each updates and inserts.
pub enum Call {
    /// Finds one document by this filter.
    Find(Document),
    /// Changes the document that a filter finds.
    Update(Document, Document),
    /// Adds this document.
    Insert(Document),
}

impl Call {
    /// The call with this number, with the random one of the first `tenants` and the collection that it goes to.
    pub fn numbered(number: usize, tenants: usize) -> (usize, String, Self) {
        let mut random = ChaCha8Rng::seed_from_u64(number as u64);
        let tenant = random.random_range(0..tenants);
        let collection = collection(random.random_range(0..COLLECTIONS));
        let id = random.random_range(0..DOCUMENTS);
        let call = match number % 4 {
            0 => Self::Find(doc! { "_id": id }),
            1 => Self::Find(doc! { "owner": id }),
            2 => Self::Update(doc! { "_id": id }, doc! { "$inc": { "visits": 1 } }),
            _ => Self::Insert(document(100 + number as i64, Duration::from_hours(24))),
        };
        (tenant, collection, call)
    }

    async fn make(client: &Client, number: usize, tenants: usize) -> anyhow::Result<()> {
        let (number, collection, call) = Self::numbered(number, tenants);
        let collection = client.database(tenant(number)).collection(collection);
        match call {
            Self::Find(filter) => _ = collection.find_one(&filter, FindOptions::default()).await?,
            Self::Update(filter, change) => {
                _ = collection.update_one(&filter, &change, UpdateOptions::default()).await?
            }
            Self::Insert(document) => _ = collection.insert_one(document).await?,
        }
        Ok(())
    }
}

/// Calls at a fixed rate.
pub struct SteadyLoad {
    client: Client,
    tenants: usize,
    pause: Duration,
    made: usize,
}

impl SteadyLoad {
    /// Leaves out the first calls, whose documents were inserted already.
    #[must_use]
    pub fn after(self, calls: usize) -> Self {
        Self { made: calls, ..self }
    }

    /// Makes calls until `work` is done, and prints how long both took. A call counts from when it was due.
    pub async fn beside<T>(
        &mut self,
        what: &str,
        work: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        let began = Instant::now();
        let took = Cell::new(None);
        let call = async |number: u32| {
            let due = began + self.pause * number;
            tokio::time::sleep_until(due.into()).await;
            Call::make(&self.client, self.made + number as usize, self.tenants).await.map(|()| due.elapsed())
        };
        let numbers = stream::iter(0..).take_while(|_| ready(took.get().is_none()));
        let calls = numbers.map(call).buffer_unordered(CLIENTS).try_collect::<Vec<_>>();
        let work = async { work.await.inspect(|_| took.set(Some(began.elapsed()))) };
        let (mut times, result) = tokio::try_join!(calls, work)?;
        self.made += times.len();
        times.sort();
        let [median, p99] = [50, 99].map(|percent| times[times.len() * percent / 100]);
        eprintln!(
            "{what}: {:.0?}; {} calls, median {median:.0?}, p99 {p99:.0?}",
            took.get().unwrap_or_default(),
            times.len()
        );
        Ok(result)
    }
}

impl TenantSet {
    /// Starts the members.
    pub async fn start(builder: ClusterBuilder) -> anyhow::Result<Self> {
        let mut cluster = builder.prepare().await?;
        let meters = Meters::attach(&mut cluster)?;
        cluster.start_all()?;
        cluster.wait_serving(SOON).await?;
        let client = cluster.client_with(ClientOptions { deadline: SOON, ..ClientOptions::default() })?;
        // Tenants need the release to be in force, which it is after the first write.
        client.database("plain").collection("c").insert_one(doc! {}).await?;
        Ok(Self { cluster, meters, client })
    }

    /// With the members' own times, and this memory budget.
    pub async fn with_memory(name: &str, mebibytes: usize) -> anyhow::Result<Self> {
        let builder = ClusterBuilder::new(name).members(size("MEMBERS", 3)? as u64).default_clocks();
        Self::start(
            builder.settings(|settings| _ = settings.text("limits.memory", &format!("{mebibytes}MiB"))),
        )
        .await
    }

    /// Creates a customer key.
    pub fn new_key(&self) -> anyhow::Result<String> {
        Ok(self.cluster.kms().admin().create(&Region::parse("ap-south-1")?, false)?.to_string())
    }

    /// Creates tenants as a SaaS application has them: one database, and two indexes on each collection, one of them for a TTL.
    pub async fn add_tenants(&self, numbers: std::ops::Range<usize>, key: &str) -> anyhow::Result<()> {
        let add = async |number: usize| {
            let name = tenant(number);
            let request = CreateTenantRequest {
                name: name.clone(),
                key: key.to_owned(),
                databases: vec![name.clone(), format!("{name}_*")],
                login: None,
            };
            self.client.tenants().create(request).await?;
            let database = self.client.database(&name);
            for collection in (0..COLLECTIONS).map(collection) {
                database.run_command(&create_indexes(&collection)).await?;
                database
                    .collection(collection)
                    .insert_many(first_documents(), InsertManyOptions::default())
                    .await?;
            }
            anyhow::Ok(())
        };
        stream::iter(numbers).map(add).buffer_unordered(CLIENTS).try_collect().await
    }

    /// Makes calls on random ones of the first `tenants`, as fast as they are answered.
    pub async fn call(&self, tenants: usize, calls: std::ops::Range<usize>) -> anyhow::Result<()> {
        let calls = stream::iter(calls).map(|number| Call::make(&self.client, number, tenants));
        calls.buffer_unordered(CLIENTS).try_collect().await
    }

    /// Makes such calls, and returns what the members use for one, with the flush of all tenants that follows them.
    pub async fn cost(&mut self, tenants: usize, calls: std::ops::Range<usize>) -> anyhow::Result<Usage> {
        let before = self.meters.usage(&mut self.cluster).await?;
        self.call(tenants, calls.clone()).await?;
        self.wait_for_flush(tenants).await?;
        Ok((self.meters.usage(&mut self.cluster).await? - before).per_call(calls.len()))
    }

    /// The same calls, so many each second.
    pub fn load(&self, tenants: usize, per_second: usize) -> SteadyLoad {
        SteadyLoad {
            client: self.client.clone(),
            tenants,
            pause: Duration::from_secs(1) / per_second as u32,
            made: 0,
        }
    }

    /// Gives each of the first `tenants` a document that is due now.
    pub async fn add_due_documents(&self, tenants: usize) -> anyhow::Result<()> {
        let add = async |number: usize| {
            let collection = self.client.database(tenant(number)).collection(collection(0));
            anyhow::Ok(collection.insert_one(document(-1, Duration::ZERO)).await.map(drop)?)
        };
        stream::iter(0..tenants).map(add).buffer_unordered(CLIENTS).try_collect().await
    }

    /// Waits until so many documents have expired. It reads a metric, because a request would wake the tenant.
    pub async fn wait_for_expiries(&self, count: usize, deadline: Duration) -> anyhow::Result<()> {
        wait_for("the documents to expire", deadline, async || {
            let expired =
                self.meters.sum("coffer_expired_documents_total").await.map_err(|error| error.to_string())?;
            if expired == count as f64 { Ok(()) } else { Err(format!("{expired} of {count}")) }
        })
        .await
    }

    /// Waits until all members have flushed the writes so far, if those went to enough `tenants` for a flush in a pause.
    pub async fn wait_for_flush(&self, tenants: usize) -> anyhow::Result<()> {
        if tenants <= FLUSHED_IN_A_PAUSE {
            return Ok(());
        }
        let written = self.meters.sum("coffer_raft_applied_index").await?;
        wait_for("checkpoints", Duration::from_mins(6), async || {
            match self.meters.sum("coffer_checkpoint_index").await {
                Ok(flushed) if flushed >= written => Ok(()),
                other => Err(format!("{other:?} of {written}")),
            }
        })
        .await
    }

    /// Prints the most memory that each member has had, and returns the largest in MiB.
    pub fn peak_memory(&mut self) -> anyhow::Result<usize> {
        let peaks =
            self.cluster.members_mut().iter_mut().map(|member| Ok(member.peak_resident_bytes()? >> 20));
        let peaks: Vec<u64> = peaks.collect::<anyhow::Result<_>>()?;
        eprintln!("peak memory of the members: {peaks:?} MiB");
        Ok(peaks.into_iter().max().unwrap_or(0) as usize)
    }
}

/// The command that creates a collection with its two indexes.
pub fn create_indexes(collection: &str) -> Document {
    let owner = doc! { "key": { "owner": 1 }, "name": "owner" };
    let ends = doc! { "key": { "ends": 1 }, "name": "ends", "expireAfterSeconds": 0 };
    doc! { "createIndexes": collection, "indexes": [owner, ends] }
}

/// The documents with which each collection begins.
pub fn first_documents() -> Vec<Document> {
    (0..DOCUMENTS).map(|id| document(id.into(), Duration::from_hours(24))).collect()
}

/// The name of a tenant, and of its database.
pub fn tenant(number: usize) -> String {
    format!("t{number}")
}

/// The name of one of its collections.
pub fn collection(number: usize) -> String {
    format!("c{number}")
}

/// A document of about 300 bytes that expires after `life`.
fn document(id: i64, life: Duration) -> Document {
    let ends = DateTime::now().saturating_add_duration(life);
    doc! { "_id": id, "owner": id, "ends": ends, "visits": 0, "text": format!("{:x}", id * 7919).repeat(60) }
}
