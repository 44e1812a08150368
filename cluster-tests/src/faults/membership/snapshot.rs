//! A member is down for so long that it needs a snapshot.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use bson::spec::BinarySubtype;
use bson::{Binary, doc};
use coffer_client::{Client, UpdateOptions};
use rand::{Rng as _, RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tokio::time::Instant;

use super::super::calls::operator;
use super::super::{ClusterUnderTest, Fault, Injection};
use super::change::victim;

const NAME: &str = "snapshot-forced";

/// The database that is written to.
const DATABASE: &str = "chaos_bulk";

/// Documents of one MiB that are repeatedly overwritten: the log grows, the database doesn't.
const DOCUMENTS: i64 = 8;

/// Bytes of a document.
const SIZE: usize = 1 << 20;

/// Most writes of one such document. The smallest configurable log has 32 MiB.
const MOST_WRITES: i64 = 96;

/// The timeout for writing.
const WRITTEN: Duration = Duration::from_secs(25);

/// One member is stopped until the log has been purged past it; it then needs a snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub struct Snapshot {
    away: Option<u64>,
}

#[async_trait]
impl Fault for Snapshot {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "a member is stopped until the log is purged past its position, so that it needs a snapshot"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::ZERO..=Duration::from_secs(2)
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        let victim = match victim(field, rng, NAME).await? {
            Ok(id) => id,
            Err(why) => return Ok(Injection::Skipped(why)),
        };
        let Ok(status) = field.cluster.member(victim).status().await else {
            field.release(NAME);
            return Ok(Injection::Skipped(format!("member {victim} does not answer")));
        };
        field.cluster.member_mut(victim).kill();
        self.away = Some(victim);

        let client = operator(field)?;
        let mut content = ChaCha8Rng::seed_from_u64(rng.random());
        let by = Instant::now() + WRITTEN;
        let mut purged = 0;
        for number in 0..MOST_WRITES {
            if Instant::now() > by {
                break;
            }
            // A write that fails during an election is skipped.
            let _ = write(&client, number % DOCUMENTS, &mut content).await;
            purged = purged_index(field).await;
            if purged > status.last_log_index {
                return Ok(Injection::Installed(format!(
                    "member {victim} has the log up to {}, the others start at {purged}",
                    status.last_log_index
                )));
            }
        }
        Ok(Injection::Unknown(format!(
            "member {victim} was down with the log up to {}; the others have purged only up to {purged}",
            status.last_log_index
        )))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        if let Some(id) = self.away.take() {
            field.cluster.member_mut(id).start()?;
        }
        field.release(NAME);
        Ok(())
    }
}

async fn write(client: &Client, id: i64, rng: &mut ChaCha8Rng) -> coffer_client::Result<()> {
    let mut bytes = vec![0; SIZE];
    rng.fill_bytes(&mut bytes);
    let content = Binary { subtype: BinarySubtype::Generic, bytes };
    let options = UpdateOptions::upsert();
    let update = doc! { "$set": { "content": content } };
    client
        .database(DATABASE)
        .collection("c")
        .update_one(&doc! { "_id": id }, &update, options)
        .await
        .map(drop)
}

/// The lowest index up to which all reachable members have purged their logs: any of them may lead when the member
/// returns.
async fn purged_index(field: &ClusterUnderTest) -> u64 {
    let mut least = None;
    for member in field.cluster.members() {
        if let Ok(status) = member.status().await {
            least = Some(least.unwrap_or(u64::MAX).min(status.purged_index));
        }
    }
    least.unwrap_or_default()
}
