//! Reads one change stream into its mirror, and resumes it on random members.

use std::time::Duration;

use anyhow::Context as _;
use bson::{Document, Timestamp, doc};
use rand::RngExt as _;
use rand::seq::IteratorRandom as _;
use rand_chacha::ChaCha8Rng;
use tokio::time::timeout;

use super::super::WorkloadContext;
use super::super::transactions::database;
use super::mirror::Mirror;
use super::{COLLECTION, HISTORY_LOST};
use crate::change_stream::{self, ChangeStream, Scope, resume_after};
use crate::history::{EventKind, Process, Value};
use crate::mongo_connection::{MongoConnection, refusal_code};

/// The timeout for greetings and goodbyes, so that a frozen member delays a client only briefly.
const GREETING: Duration = Duration::from_secs(1);

/// The timeout for a batch, which may have to skip the megabytes that faults write.
const ANSWER: Duration = Duration::from_secs(5);

/// The most events of a batch during the run: so few that batches end within transactions.
const SMALL_BATCH: i32 = 6;

/// The wait of a `getMore` during the run: long enough for a write to end it.
const SHORT_WAIT: Duration = Duration::from_millis(20);

/// The most batches of a step: several times what a step writes, so that streams catch up after a fault.
const BATCHES: usize = 12;

/// A stream and its mirror.
#[derive(Debug)]
pub(super) struct Reader {
    /// Its place in [`super::COVERED`].
    stream: usize,
    start: Timestamp,
    /// The cursor, and the id of its member.
    open: Option<(u64, ChangeStream)>,
    event_token: Option<String>,
    batch_token: Option<String>,
    has_ended: bool,
    mirror: Mirror,
}

impl Reader {
    pub(super) fn new(stream: usize, start: Timestamp) -> Self {
        let mirror = Mirror::default();
        Self { stream, start, open: None, event_token: None, batch_token: None, has_ended: false, mirror }
    }

    pub(super) fn stream(&self) -> usize {
        self.stream
    }

    pub(super) fn mirror(&self) -> &Mirror {
        &self.mirror
    }

    /// Whether its history is lost.
    pub(super) fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Reads small batches while they are full, and often moves to another member in between.
    pub(super) async fn advance(
        &mut self,
        context: &WorkloadContext,
        process: &mut Process,
        rng: &mut ChaCha8Rng,
    ) {
        for _ in 0..BATCHES {
            if let Some((_, stream)) = self.open.take_if(|_| rng.random_ratio(1, 4)) {
                // A cursor that stays behind expires.
                let _ = timeout(GREETING, stream.close()).await;
            }
            // Only a first batch may be asked to be empty.
            let size = rng.random_range(i32::from(self.open.is_some())..=SMALL_BATCH);
            let changes = self.batch(context, process, size, Some(SHORT_WAIT), rng).await;
            if changes.is_none_or(|changes| changes.len() < size as usize) {
                return;
            }
        }
    }

    /// Reads until the change `last` arrives. False after a failure, or if nothing more comes.
    pub(super) async fn drain(
        &mut self,
        context: &WorkloadContext,
        process: &mut Process,
        last: i64,
        rng: &mut ChaCha8Rng,
    ) -> bool {
        loop {
            let has_waited = self.open.is_some();
            match self.batch(context, process, 1000, None, rng).await {
                Some(changes) if changes.contains(&Some(last)) => return true,
                Some(changes) if !changes.is_empty() || !has_waited => {}
                _ => return false,
            }
        }
    }

    /// Reads and records one batch, and returns the numbers of its changes. After a failure, the next one resumes.
    async fn batch(
        &mut self,
        context: &WorkloadContext,
        process: &mut Process,
        size: i32,
        wait: Option<Duration>,
        rng: &mut ChaCha8Rng,
    ) -> Option<Vec<Option<i64>>> {
        if self.has_ended {
            return None;
        }
        let number = Value::Int(self.stream as i64);
        let call =
            |member: u64, how| Value::list([number.clone(), Value::Int(member as i64), Value::keyword(how)]);
        let (member, answer) = if let Some((member, mut stream)) = self.open.take() {
            process.invoke("watch", call(member, "more"));
            let more = async move { stream.more(size, wait).await.map(|events| (stream, events)) };
            (member, timeout(ANSWER, more).await)
        } else {
            let (member, address) = context.members.addresses().into_iter().choose(rng)?;
            let (how, options) = match (&self.event_token, &self.batch_token) {
                (Some(token), _) if rng.random() => ("event-token", resume_after(token)),
                (_, Some(token)) => ("batch-token", resume_after(token)),
                (_, None) => ("time", doc! { "startAtOperationTime": self.start }),
            };
            process.invoke("watch", call(member, how));
            (member, timeout(ANSWER, self.open_at(context, &address, options, size)).await)
        };
        match answer.context("no answer").and_then(|answer| answer) {
            Ok((stream, events)) => {
                let (changes, recorded): (Vec<_>, _) = events.iter().map(|event| self.receive(event)).unzip();
                process.ok(Value::list([
                    number,
                    Value::List(recorded),
                    Value::Text(stream.token().to_owned()),
                ]));
                self.batch_token = Some(stream.token().to_owned());
                self.open = Some((member, stream));
                Some(changes)
            }
            Err(error) => {
                let code = refusal_code(&error);
                self.has_ended = code == Some(change_stream::HISTORY_LOST);
                match code {
                    _ if self.has_ended => process.end(EventKind::Fail, HISTORY_LOST),
                    Some(code) => process.end(EventKind::Fail, &format!("code-{code}")),
                    None => process.end(EventKind::Fail, "Unreachable"),
                }
                None
            }
        }
    }

    async fn open_at(
        &self,
        context: &WorkloadContext,
        address: &str,
        options: Document,
        size: i32,
    ) -> anyhow::Result<(ChangeStream, Vec<Document>)> {
        let connection = timeout(GREETING, MongoConnection::open(address)).await??;
        let first = database(context, 0);
        let second = database(context, 1);
        let (scope, filter) = match self.stream {
            // The filter keeps the drops of other databases from ending this stream.
            0 => (Scope::Set, Some(doc! { "ns.db": { "$in": [&first, &second] } })),
            1 => (Scope::Database(&first), None),
            _ => (Scope::Collection(&second, COLLECTION), None),
        };
        ChangeStream::open_on(connection, scope, options, filter, size).await
    }

    /// Applies an event. Returns its change, and `[change time token]` with `nil` for what it lacks.
    fn receive(&mut self, event: &Document) -> (Option<i64>, Value) {
        let change = self.mirror.apply(event);
        let time = event.get_timestamp("clusterTime").ok().map(ordinal);
        let token = event.get_document("_id").and_then(|token| token.get_str("_data"));
        self.event_token = token.ok().map(str::to_owned);
        let token = self.event_token.clone().map_or(Value::Nil, Value::Text);
        (
            change,
            Value::list([change.map_or(Value::Nil, Value::Int), time.map_or(Value::Nil, Value::Int), token]),
        )
    }
}

/// A number of the history in the order of timestamps, which are unsigned.
fn ordinal(time: Timestamp) -> i64 {
    i64::MIN.wrapping_add_unsigned(u64::from(time.time) << 32 | u64::from(time.increment))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_keep_their_order_beyond_2038() {
        let times = [(1, 7), ((1 << 31) - 1, u32::MAX), (1 << 31, 0), (u32::MAX, u32::MAX)];
        assert!(
            times.map(|(time, increment)| ordinal(Timestamp { time, increment })).is_sorted_by(|a, b| a < b)
        );
    }
}
