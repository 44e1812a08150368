//! The whole replica set starts while one member stays away, and gets a leader that may never have heard from it.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use bson::doc;
use coffer_client::{Client, Isolation, UpdateOptions};
use rand::seq::SliceRandom as _;
use rand_chacha::ChaCha8Rng;
use tokio::time::{Instant, sleep, timeout};

use super::super::calls::operator;
use super::super::{ClusterUnderTest, Fault, Injection, leader};
use super::change::{add_learner, retire, unfit};
use crate::wait::POLL;

/// The database of the transaction that shows the majority to work.
const DATABASE: &str = "chaos-absent";

/// The timeout for the start, an election, a transfer and that transaction.
const WORKS: Duration = Duration::from_secs(20);

/// All members are killed, all but one start, and a former follower leads them. They must commit a transaction.
#[derive(Clone, Copy, Debug)]
pub struct StartWithout {
    /// Whether the absent member is a learner that was just added, instead of a voter.
    is_learner: bool,
    absent: Option<u64>,
}

impl StartWithout {
    /// The fault in which a follower stays away, and returns later.
    pub fn follower() -> Self {
        Self { is_learner: false, absent: None }
    }

    /// The fault in which a new learner stays away, and is removed later.
    pub fn learner() -> Self {
        Self { is_learner: true, absent: None }
    }
}

#[async_trait]
impl Fault for StartWithout {
    fn name(&self) -> &'static str {
        if self.is_learner { "member-dead-learner" } else { "member-absent-at-start" }
    }

    fn summary(&self) -> &'static str {
        if self.is_learner {
            "a learner is added, all members are killed, the voters start, and a former follower leads"
        } else {
            "all members are killed, all but a follower start, and another former follower leads"
        }
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_secs(1)..=Duration::from_secs(3)
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        if let Some(why) = unfit(field).await? {
            return Ok(Injection::Skipped(why));
        }
        let Some(old) = leader(field).await else {
            return Ok(Injection::Skipped("there is no leader".into()));
        };
        let mut followers = field.free();
        followers.retain(|id| *id != old);
        followers.shuffle(rng);
        let [successor, follower, ..] = followers[..] else {
            return Ok(Injection::Skipped("this fault needs two followers".into()));
        };
        field.hold_everybody(self.name());
        let absent = if self.is_learner { field.next_id() } else { follower };
        if self.is_learner
            && let Err(injection) = add_learner(field, absent).await?
        {
            return Ok(injection);
        }
        self.absent = Some(absent);
        field.cluster.kill_all()?;
        for member in field.cluster.members_mut().iter_mut().filter(|member| member.id() != absent) {
            member.start()?;
        }
        let client = operator(field)?;
        let by = Instant::now() + WORKS;
        while let Ok(result) =
            timeout(by.saturating_duration_since(Instant::now()), commit_under(&client, successor)).await
        {
            match result {
                Ok(()) => {
                    return Ok(Injection::Installed(format!(
                        "member {successor} leads without member {absent}"
                    )));
                }
                Err(_) => sleep(POLL).await,
            }
        }
        // Faults of KMS or the network can be the reason.
        Ok(Injection::Unknown(format!("member {successor} has committed nothing without member {absent}")))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        match self.absent.take() {
            Some(id) if self.is_learner => drop(retire(field, id).await?),
            Some(id) => field.cluster.member_mut(id).start()?,
            None => {}
        }
        field.release(self.name());
        Ok(())
    }
}

/// Makes `leader` lead, and commits a transaction.
async fn commit_under(client: &Client, leader: u64) -> coffer_client::Result<()> {
    client.admin().transfer_leader(Some(leader)).await?;
    let transaction = client.begin_transaction(Isolation::Snapshot).await?;
    let filter = doc! { "_id": 0 };
    let update = doc! { "$inc": { "commits": 1 } };
    let counters = transaction.database(DATABASE).collection("counters");
    counters.update_one(&filter, &update, UpdateOptions::upsert()).await?;
    transaction.commit().await.map(drop)
}
