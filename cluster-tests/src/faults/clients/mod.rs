//! Misbehaving clients: they die, stop reading, flood, ask for too much, abandon calls, and leave everything open.
//!
//! No member is reserved for these: other clients must not be affected. Workloads check this during the fault, and
//! [`crate::chaos::serves_again`] afterwards, since leftovers can last for long.

mod abuses;
mod flood;
mod greedy;
mod heavy;
mod line;
mod sessions;
mod silent;
mod stalled;
mod vanished;

pub use abuses::{Abuse, in_new_transaction};
pub use flood::ClientFlood;
pub use greedy::{ClientGreedy, Outcomes};
pub use heavy::{ClientHeavy, Heavy};
pub use line::Line;
pub use sessions::ClientSessions;
pub use silent::ClientSilent;
pub use stalled::ClientStalled;
pub use vanished::{ClientVanished, open_cursors};

use std::time::Duration;

use bson::doc;
use coffer_client::{Client, ClientOptions, Collection, Error, FindOptions, InsertManyOptions};

use super::{ClusterUnderTest, Fault, Injection, leader};

/// The database that these clients use.
pub const DATABASE: &str = "chaos-clients";

/// Documents to read, and the text size of each: together far more than a connection buffers.
const DOCUMENTS: i64 = 64;
const PAD: usize = 16 * 1024;

/// The timeout of its calls. Other faults can be active.
const CALL: Duration = Duration::from_secs(5);

/// A fresh one of each.
pub fn client_faults() -> Vec<Box<dyn Fault>> {
    vec![
        Box::new(ClientVanished),
        Box::new(ClientStalled::default()),
        Box::new(ClientFlood::with_long_timeout()),
        Box::new(ClientFlood::with_short_timeout()),
        Box::new(ClientSessions),
        Box::new(ClientSilent::default()),
    ]
}

/// A fresh one of each fault that takes both cores of a small machine for seconds.
pub fn heavy_faults() -> Vec<Box<dyn Fault>> {
    let single = Heavy::ALL.map(|request| Box::new(ClientHeavy::new(request)) as Box<dyn Fault>);
    single.into_iter().chain([Box::new(ClientGreedy::default()) as Box<dyn Fault>]).collect()
}

/// A driver with a single address.
fn driver(address: &str) -> Result<Client, Error> {
    let endpoints = vec![address.to_owned()];
    Client::connect(ClientOptions {
        endpoints,
        learn_members: false,
        deadline: CALL,
        ..ClientOptions::default()
    })
}

/// The leader, to which drivers send their queries, and its address. Ensures that there is data to read.
async fn target(field: &ClusterUnderTest) -> Result<(u64, String), Injection> {
    let Some(leader) = leader(field).await else {
        return Err(Injection::Skipped("no leader".to_owned()));
    };
    let address = field.cluster.member(leader).address().to_owned();
    match driver(&address) {
        Ok(client) => fill(&things(&client)).await,
        Err(error) => Err(error),
    }
    .map_err(|error| Injection::Skipped(format!("member {leader} refuses writes: {error}")))?;
    Ok((leader, address))
}

fn things(client: &Client) -> Collection {
    client.database(DATABASE).collection("things")
}

async fn fill(things: &Collection) -> Result<(), Error> {
    if things.find_one(&doc! { "_id": DOCUMENTS - 1 }, FindOptions::default()).await?.is_some() {
        return Ok(());
    }
    let documents = (0..DOCUMENTS).map(|id| doc! { "_id": id, "pad": "x".repeat(PAD) });
    // Documents inserted by an earlier attempt are rejected.
    let options = InsertManyOptions { unordered: true };
    things.insert_many(documents, options).await.map(drop)
}
