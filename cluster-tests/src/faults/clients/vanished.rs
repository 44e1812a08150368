//! A client dies with cursors open.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use bson::spec::BinarySubtype;
use bson::{Binary, doc};
use coffer_client::{Client, Error};
use futures::{StreamExt, stream};
use rand_chacha::ChaCha8Rng;
use tokio::time::timeout;

use super::{DATABASE, Line, driver, target};
use crate::faults::{ClusterUnderTest, Fault, Injection};

const NAME: &str = "client-vanished";

/// More than an application with several processes uses.
const CURSORS: usize = 400;

/// Concurrent calls.
const AT_ONCE: usize = 16;

/// How long it opens cursors.
const OPENING: Duration = Duration::from_secs(15);

/// A client opens cursors, each in its own session, as drivers do, and dies.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClientVanished;

/// Opens a cursor with more results on `collection`, in its own session. Returns whether it stays open.
async fn open_cursor(client: &Client, database: &str, collection: &str) -> Result<bool, Error> {
    let session = Binary { subtype: BinarySubtype::Uuid, bytes: uuid::Uuid::new_v4().into_bytes().to_vec() };
    let command =
        doc! { "find": collection, "projection": { "_id": 1 }, "batchSize": 1, "lsid": { "id": session } };
    let reply = client.database(database).run_command(&command).await?;
    Ok(reply.get_document("cursor").is_ok_and(|cursor| cursor.get_i64("id").is_ok_and(|id| id != 0)))
}

/// Opens `count` cursors on a collection of several documents, each in its own session, and abandons them; returns how
/// many were opened, and the last error.
pub async fn open_cursors(
    client: &Client,
    database: &str,
    collection: &str,
    count: usize,
) -> (usize, Option<Error>) {
    let calls = (0..count).map(|_| open_cursor(client, database, collection));
    let mut answers = stream::iter(calls).buffer_unordered(AT_ONCE);
    let mut opened = 0;
    let mut last = None;
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(stays) => opened += usize::from(stays),
            Err(error) => last = Some(error),
        }
    }
    (opened, last)
}

#[async_trait]
impl Fault for ClientVanished {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "a client opens 400 cursors, each in its own session, and exits without closing them"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::ZERO..=Duration::ZERO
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
        let line = Line::to(&address).await?;
        let client = driver(line.address())?;
        let opened = timeout(OPENING, open_cursors(&client, DATABASE, "things", CURSORS)).await;
        // It dies before its driver can send anything.
        drop(line);
        Ok(match opened {
            Ok((0, Some(error))) => Injection::Skipped(format!("no cursor was opened: {error}")),
            Ok((opened, _)) => {
                Injection::Installed(format!("a client of member {member} exited with {opened} open cursors"))
            }
            Err(_) => {
                Injection::Installed(format!("a client of member {member} exited while opening cursors"))
            }
        })
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        // Members keep the remains until their timeouts.
        field.release(NAME);
        Ok(())
    }
}
