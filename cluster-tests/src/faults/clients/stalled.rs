//! A client stops reading.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use bson::doc;
use coffer_client::{Cursor, FindOptions};
use futures::future::join_all;
use rand_chacha::ChaCha8Rng;

use super::{driver, target, things};
use crate::faults::{ClusterUnderTest, Fault, Injection};

const NAME: &str = "client-stalled";

/// Open queries.
const QUERIES: usize = 48;

/// A client starts queries with long results and reads only their start, as if its process or machine hung.
#[derive(Debug, Default)]
pub struct ClientStalled {
    begun: Vec<Cursor>,
}

#[async_trait]
impl Fault for ClientStalled {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "a client starts 48 queries with large results, and stops reading"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_secs(1)..=Duration::from_secs(6)
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        _: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        let (member, address) = match target(field).await {
            Ok(target) => target,
            Err(injection) => return Ok(injection),
        };
        let things = things(&driver(&address)?);
        let all = doc! {};
        let queries =
            (0..QUERIES).map(|_| things.find(&all, FindOptions { batch_size: 1, ..FindOptions::default() }));
        self.begun = join_all(queries).await.into_iter().flatten().collect();
        if self.begun.is_empty() {
            return Ok(Injection::Skipped(format!("member {member} answered no query")));
        }
        Ok(Injection::Installed(format!(
            "a client of member {member} stopped reading {} results",
            self.begun.len()
        )))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        self.begun.clear();
        field.release(NAME);
        Ok(())
    }
}
