//! Cursors.
//!
//! Invariants:
//! - All documents are from the snapshot at [`Cursor::applied_index`].
//! - Nothing follows an error or the end.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bson::{Document, RawDocumentBuf};
use bytes::Bytes;
use coffer_proto::v1::FindResponse;
use futures::Stream;
use tokio::time::{Instant, Sleep, sleep};
use tonic::{Response, Status, Streaming};

use crate::channels::CursorPlace;
use crate::documents::{Client, Sender, documents};
use crate::operation::Plan;
use crate::verdict::classify;
use crate::{Error, Result};

/// A stream of documents. Dropping it also ends the query on the member.
#[derive(Debug)]
pub struct Cursor {
    /// With its slot on the connection; `None` after the end.
    stream: Option<(Streaming<FindResponse>, CursorPlace)>,
    batch: VecDeque<Bytes>,
    applied_index: u64,
    delivered: u64,
    /// Time limit of the next batch.
    limit: Duration,
    waiting: Pin<Box<Sleep>>,
    /// Whether `waiting` is active.
    armed: bool,
}

impl Cursor {
    /// Opens a cursor; `send` makes the call.
    pub(crate) async fn open<Fut>(sender: &Sender, plan: Plan, send: impl Fn(Client) -> Fut) -> Result<Self>
    where
        Fut: Future<Output = Result<Response<Streaming<FindResponse>>, Status>>,
    {
        let caller = &sender.caller;
        let (stream, first, place) = sender
            .call(plan, |plan| {
                caller.open_cursor(plan, move |channel, place, _| {
                    // Without a `grpc-timeout`, which would cover all batches together, and the time that the caller needs
                    // to read them.
                    let answer = send(documents(channel));
                    async move {
                        let mut stream = answer.await?.into_inner();
                        let first = stream.message().await?;
                        Ok((stream, first, place))
                    }
                })
            })
            .await?;
        let limit = caller.options.deadline;
        let ended = first.is_none();
        let first = first.unwrap_or_default();
        Ok(Self {
            stream: (!ended).then_some((stream, place)),
            batch: first.documents.into(),
            applied_index: first.applied_index,
            delivered: 0,
            limit,
            waiting: Box::pin(sleep(limit)),
            armed: false,
        })
    }

    /// An empty cursor at `applied_index`.
    pub(crate) fn empty(applied_index: u64) -> Self {
        let limit = Duration::ZERO;
        let waiting = Box::pin(sleep(limit));
        Self {
            stream: None,
            batch: VecDeque::new(),
            applied_index,
            delivered: 0,
            limit,
            waiting,
            armed: false,
        }
    }

    /// The log index of the snapshot.
    pub fn applied_index(&self) -> u64 {
        self.applied_index
    }

    /// The next batch as undecoded BSON; `None` at the end. The member chooses the batch size.
    ///
    /// # Errors
    /// [`Error::CursorBroken`] if the stream ends early.
    pub async fn next_batch(&mut self) -> Result<Option<Vec<RawDocumentBuf>>> {
        std::future::poll_fn(|cx| self.poll_batch(cx)).await?;
        if self.batch.is_empty() {
            return Ok(None);
        }
        let mut documents = Vec::with_capacity(self.batch.len());
        while let Some(bytes) = self.batch.pop_front() {
            documents.push(RawDocumentBuf::from_bytes(bytes.into()).map_err(|error| self.malformed(&error))?);
            self.delivered += 1;
        }
        Ok(Some(documents))
    }

    /// Waits until `batch` holds a document or the stream has ended.
    fn poll_batch(&mut self, cx: &mut Context<'_>) -> Poll<Result<()>> {
        while self.batch.is_empty() {
            let Some((stream, _)) = &mut self.stream else { return Poll::Ready(Ok(())) };
            let next = match Pin::new(stream).poll_next(cx) {
                Poll::Ready(next) => next,
                Poll::Pending => {
                    if !self.armed {
                        self.waiting.as_mut().reset(Instant::now() + self.limit);
                        self.armed = true;
                    }
                    ready!(self.waiting.as_mut().poll(cx));
                    return Poll::Ready(
                        Err(self.broken(format!("no batch arrived within {:?}", self.limit))),
                    );
                }
            };
            self.armed = false;
            match next {
                None => self.stream = None,
                Some(Err(status)) => return Poll::Ready(Err(self.broken(classify(&status).reason))),
                Some(Ok(answer)) if answer.applied_index != self.applied_index => {
                    self.end();
                    let message = "a query returned two different snapshots".into();
                    return Poll::Ready(Err(Error::BadAnswer(message)));
                }
                Some(Ok(answer)) => self.batch = answer.documents.into(),
            }
        }
        Poll::Ready(Ok(()))
    }

    fn end(&mut self) {
        self.stream = None;
        self.batch.clear();
    }

    fn broken(&mut self, reason: String) -> Error {
        self.end();
        Error::CursorBroken { delivered: self.delivered, reason }
    }

    fn malformed(&mut self, error: &bson::error::Error) -> Error {
        self.end();
        Error::BadAnswer(format!("document {} of a reply is invalid BSON: {error}", self.delivered))
    }
}

impl Stream for Cursor {
    type Item = Result<Document>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if let Err(error) = ready!(this.poll_batch(cx)) {
            return Poll::Ready(Some(Err(error)));
        }
        let Some(bytes) = this.batch.pop_front() else { return Poll::Ready(None) };
        Poll::Ready(Some(match Document::from_reader(bytes.as_ref()) {
            Ok(document) => {
                this.delivered += 1;
                Ok(document)
            }
            Err(error) => Err(this.malformed(&error)),
        }))
    }
}
