//! The `Watch` calls behind a change stream: when one breaks, the next continues on another member.

use std::sync::Arc;
use std::time::Duration;

use coffer_proto::ErrorCode;
use coffer_proto::v1::change_streams_client::ChangeStreamsClient;
use coffer_proto::v1::watch_request::Start;
use coffer_proto::v1::{ClusterTime, WatchRequest, WatchResponse};
use coffer_proto::wire::MAX_CLIENT_MESSAGE_BYTES;
use tokio::time::{sleep, timeout};
use tonic::{Request, Status, Streaming};

use crate::backoff::Backoff;
use crate::batch::encode;
use crate::call::Caller;
use crate::channels::CursorPlace;
use crate::credentials::Channel;
use crate::operation::{Plan, Route};
use crate::verdict::{Verdict, classify};
use crate::{Error, Result, WatchStart};

/// What all calls of a stream share.
#[derive(Debug)]
pub(crate) struct Source {
    pub(crate) caller: Arc<Caller>,
    /// Without its start.
    pub(crate) request: WatchRequest,
    pub(crate) max_silence: Duration,
}

/// An open call.
pub(crate) struct Call {
    responses: Streaming<WatchResponse>,
    address: String,
    /// Grows while calls break right after their first response.
    backoff: Backoff,
    _place: CursorPlace,
}

impl Source {
    /// Makes a call, and returns it with its first response.
    pub(crate) async fn open(&self, plan: Plan, start: &WatchStart) -> Result<(Call, WatchResponse)> {
        let request = WatchRequest { start: wire(start)?, ..self.request.clone() };
        let attempt = |channel, _place, address: String| {
            // Without a `grpc-timeout`: the call has no end.
            let request = self.caller.addressed(Request::new(request.clone()));
            async move {
                let (responses, first) = begin(channel, request).await.inspect_err(|status| {
                    // Other calls wait for a busy member; a stream would stay there.
                    if plan.route == Route::Any && matches!(classify(status).verdict, Verdict::Busy) {
                        self.caller.topology().failed(&address);
                    }
                })?;
                Ok((Call { responses, address, backoff: self.backoff(), _place }, first))
            }
        };
        self.caller.open_cursor(plan, attempt).await
    }

    /// The next response of `call`, or, if that breaks, the first of a new call from `position`.
    pub(crate) async fn next(&self, mut call: Call, position: &WatchStart) -> Result<(Call, WatchResponse)> {
        let status = match timeout(self.max_silence, receive(&mut call.responses)).await {
            Ok(Ok(response)) => return Ok((Call { backoff: self.backoff(), ..call }, response)),
            Ok(Err(status)) => status,
            Err(_) => Status::deadline_exceeded("the member is silent"),
        };
        let Call { responses, address, mut backoff, _place: place } = call;
        // The member closes its cursor now, not after the search for another.
        drop((responses, place));
        let failure = classify(&status);
        match failure.verdict {
            Verdict::Final(error) if error.code() == Some(ErrorCode::CursorNotFound.number()) => {}
            Verdict::Final(error) | Verdict::Foreign(error) => return Err(error),
            Verdict::Fault | Verdict::Over => {
                return Err(Error::Fault { endpoint: address, message: failure.reason });
            }
            Verdict::NotLeader { .. }
            | Verdict::Sealed
            | Verdict::NotServing
            | Verdict::OtherCluster
            | Verdict::Busy
            | Verdict::NotSent
            | Verdict::NotConfirmed
            | Verdict::Lost => self.caller.topology().failed(&address),
        }
        sleep(backoff.pause(None)).await;
        let (call, first) = self.open(Plan::LOCAL_READ, position).await?;
        Ok((Call { backoff, ..call }, first))
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(self.caller.options.first_backoff, self.caller.options.max_backoff)
    }
}

async fn begin(
    channel: Channel,
    request: Request<WatchRequest>,
) -> Result<(Streaming<WatchResponse>, WatchResponse), Status> {
    let mut client = ChangeStreamsClient::new(channel)
        .max_decoding_message_size(MAX_CLIENT_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_CLIENT_MESSAGE_BYTES);
    let mut responses = client.watch(request).await?.into_inner();
    let first = receive(&mut responses).await?;
    Ok((responses, first))
}

/// Nothing is read after the response that is marked as the last, so any other end is a break.
async fn receive(responses: &mut Streaming<WatchResponse>) -> Result<WatchResponse, Status> {
    responses.message().await?.ok_or_else(|| Status::unavailable("the change stream ended early"))
}

fn wire(start: &WatchStart) -> Result<Option<Start>> {
    Ok(match start {
        WatchStart::Now => None,
        WatchStart::ResumeAfter(token) => Some(Start::ResumeAfter(encode("resume token", token)?)),
        WatchStart::StartAfter(token) => Some(Start::StartAfter(encode("resume token", token)?)),
        WatchStart::AtOperationTime(at) => {
            Some(Start::StartAtOperationTime(ClusterTime { seconds: at.time, increment: at.increment }))
        }
    })
}
