//! Scripted change streams.

use std::collections::VecDeque;
use std::sync::Arc;

use bson::{Document, doc};
use bytes::Bytes;
use coffer_proto::v1::change_streams_server::ChangeStreams;
use coffer_proto::v1::watch_request::Start;
use coffer_proto::v1::{WatchRequest, WatchResponse};
use futures::StreamExt;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Request, Response, Status};

type Answer = Result<WatchResponse, Status>;

/// Answers each call with the next script, and is unavailable without one.
#[derive(Clone, Debug, Default)]
pub struct FakeChanges {
    scripts: Arc<Mutex<VecDeque<mpsc::UnboundedReceiver<Answer>>>>,
    requests: Arc<Mutex<Vec<WatchRequest>>>,
}

impl FakeChanges {
    /// Adds the script of a call, which stays open as long as the returned sender exists.
    pub fn answer(&self, answers: impl IntoIterator<Item = Answer>) -> mpsc::UnboundedSender<Answer> {
        let (sender, script) = mpsc::unbounded_channel();
        answers.into_iter().for_each(|answer| sender.send(answer).unwrap());
        self.scripts.lock().push_back(script);
        sender
    }

    pub fn requests(&self) -> Vec<WatchRequest> {
        self.requests.lock().clone()
    }

    /// Where each call has started.
    pub fn starts(&self) -> Vec<Option<Start>> {
        self.requests().into_iter().map(|request| request.start).collect()
    }
}

impl ChangeStreams for FakeChanges {
    type WatchStream = BoxStream<'static, Answer>;

    async fn watch(&self, request: Request<WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        self.requests.lock().push(request.into_inner());
        let script = self.scripts.lock().pop_front();
        let script = script.ok_or_else(|| super::failure(Code::Unavailable, "NOT_SERVING", &[]))?;
        Ok(Response::new(UnboundedReceiverStream::new(script).boxed()))
    }
}

pub fn bytes(document: &Document) -> Bytes {
    document.to_vec().unwrap().into()
}

pub fn token(position: u8) -> Document {
    doc! { "_data": format!("{position:02X}") }
}

pub fn event(position: u8) -> Document {
    doc! { "_id": token(position), "operationType": "insert" }
}

/// A response with the events at these positions, and the token of position `after`.
pub fn response(events: &[u8], after: u8) -> WatchResponse {
    let events = events.iter().map(|position| bytes(&event(*position))).collect();
    WatchResponse { events, resume_token: bytes(&token(after)), invalidated: false }
}

/// A refusal with MongoDB's code.
pub fn refused(code: &str) -> Status {
    super::failure(Code::FailedPrecondition, "REFUSED", &[("code", code)])
}
