//! Streams that wait on collections which nobody writes to, in the database of the load.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, ensure};
use bson::Document;
use tokio::task::JoinSet;

use super::super::systems::WIRE_DATABASE;
use crate::change_stream::{ChangeStream, Scope};

/// Within a member's default limits: 20,000 connections, 10,000 cursors, and 2,000 cursors of one client.
pub(super) const STREAMS: usize = 1000;

/// The streams, each with its own collection and connection.
pub(super) struct Waiting {
    tasks: JoinSet<anyhow::Result<()>>,
    stop: Arc<AtomicBool>,
}

impl Waiting {
    /// Opens them one after the other, so that their waits don't end all at once.
    pub(super) async fn start(address: &str) -> anyhow::Result<Self> {
        let mut waiting = Self { tasks: JoinSet::new(), stop: Arc::default() };
        for number in 0..STREAMS {
            let collection = format!("idle-{number}");
            let opened =
                ChangeStream::open(address, Scope::Collection(WIRE_DATABASE, &collection), Document::new());
            let mut stream = opened.await.with_context(|| format!("opening stream {number}"))?;
            let stop = Arc::clone(&waiting.stop);
            waiting.tasks.spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    ensure!(stream.more(1, None).await?.is_empty(), "an idle collection has an event");
                }
                stream.close().await
            });
        }
        Ok(waiting)
    }

    /// Closes them. Fails if one has ended early, and so cost nothing.
    pub(super) async fn stop(mut self) -> anyhow::Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        while let Some(ended) = self.tasks.join_next().await {
            ended?.context("a waiting stream")?;
        }
        Ok(())
    }
}
