//! Change streams, which track their position as the drivers' specification says
//! (<https://github.com/mongodb/specifications/blob/master/source/change-streams/change-streams.md>).
//!
//! Invariants:
//! - The position is after the last event that was returned, and before the next one.
//! - A response is awaited only when all events of the one before are returned.
//! - Nothing follows an error or the end.

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bson::Document;
use bytes::Bytes;
use coffer_proto::v1::WatchResponse;
use futures::Stream;
use futures::future::BoxFuture;

use crate::operation::Plan;
use crate::watch_call::{Call, Source};
use crate::{Error, Result, WatchStart};

/// A stream of change events. It ends after `invalidate`; dropping it also closes it on the member.
///
/// If its member fails, stops or is overloaded, it continues on another, without losing or repeating an event. If none
/// serves it within the client's deadline, it fails, and [`ChangeStream::resume_token`] says where to start again.
pub struct ChangeStream {
    source: Arc<Source>,
    state: State,
    position: WatchStart,
    batch: VecDeque<Bytes>,
    /// The position after the batch.
    batch_token: Option<Document>,
}

enum State {
    Open(Box<Call>),
    Waiting(BoxFuture<'static, Result<(Call, WatchResponse)>>),
    /// No response follows.
    Closed,
}

impl ChangeStream {
    pub(crate) async fn open(source: Source, plan: Plan, position: WatchStart) -> Result<Self> {
        let (call, first) = source.open(plan, &position).await?;
        let source = Arc::new(source);
        let mut stream =
            Self { source, state: State::Closed, position, batch: VecDeque::new(), batch_token: None };
        stream.accept(call, first)?;
        Ok(stream)
    }

    /// The position after the last returned event, for [`WatchStart::StartAfter`]. It also advances while the stream is
    /// polled without events. `None` only before the first event of a stream that was opened without a token.
    pub fn resume_token(&self) -> Option<&Document> {
        match &self.position {
            WatchStart::ResumeAfter(token) | WatchStart::StartAfter(token) => Some(token),
            WatchStart::Now | WatchStart::AtOperationTime(_) => None,
        }
    }

    fn accept(&mut self, call: Call, response: WatchResponse) -> Result<()> {
        let WatchResponse { events, resume_token, invalidated } = response;
        let has_token = !(invalidated && resume_token.is_empty());
        self.batch_token = has_token.then(|| decode("resume token", &resume_token)).transpose()?;
        self.batch = events.into();
        self.state = if invalidated { State::Closed } else { State::Open(Box::new(call)) };
        self.pass_finished_batch();
        Ok(())
    }

    /// The token of a batch can be far ahead of its last event, if the pipeline has removed the following ones.
    fn pass_finished_batch(&mut self) {
        if self.batch.is_empty()
            && let Some(token) = self.batch_token.take()
        {
            self.position = match self.position {
                // Until the first event, it may still be the token of an `invalidate`.
                WatchStart::StartAfter(_) => WatchStart::StartAfter(token),
                _ => WatchStart::ResumeAfter(token),
            };
        }
    }

    fn deliver(&mut self, event: &[u8]) -> Result<Document> {
        let event = decode("event", event)?;
        let token =
            event.get_document("_id").map_err(|_| Error::BadAnswer("an event has no resume token".into()))?;
        self.position = WatchStart::ResumeAfter(token.clone());
        self.pass_finished_batch();
        if event.get_str("operationType").is_ok_and(|operation| operation == "invalidate") {
            self.close();
        }
        Ok(event)
    }

    fn close(&mut self) {
        self.state = State::Closed;
        self.batch.clear();
    }

    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Document>>> {
        loop {
            if let Some(event) = self.batch.pop_front() {
                return Poll::Ready(self.deliver(&event).map(Some));
            }
            let mut next = match std::mem::replace(&mut self.state, State::Closed) {
                State::Closed => return Poll::Ready(Ok(None)),
                State::Waiting(next) => next,
                State::Open(call) => {
                    let source = self.source.clone();
                    let position = self.position.clone();
                    Box::pin(async move { source.next(*call, &position).await })
                }
            };
            let Poll::Ready((call, response)) = next.as_mut().poll(cx)? else {
                self.state = State::Waiting(next);
                return Poll::Pending;
            };
            self.accept(call, response)?;
        }
    }
}

fn decode(what: &str, bytes: &[u8]) -> Result<Document> {
    Document::from_reader(bytes)
        .map_err(|_| Error::BadAnswer(format!("the {what} of a change stream is invalid BSON")))
}

impl Stream for ChangeStream {
    type Item = Result<Document>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        Poll::Ready(ready!(this.poll_event(cx)).inspect_err(|_| this.close()).transpose())
    }
}

/// Without its events.
impl fmt::Debug for ChangeStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChangeStream").field("position", &self.position).finish_non_exhaustive()
    }
}
