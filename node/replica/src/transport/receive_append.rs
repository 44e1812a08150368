//! The follower's side of an append stream: validates the leader's requests, passes them to Raft, and sends the
//! answers.
//!
//! Invariants:
//! - An answer that acknowledges a log id means that all entries up to that id are on this member's stable storage.
//! - A heartbeat is answered when Raft has processed it, without waiting until other entries are flushed. Otherwise the
//!   leader would take a member with a slow disk for dead.
//! - Entries for which the disk has no room are refused, while heartbeats are still answered. The member then lags,
//!   instead of failing on its next write.

use std::pin::pin;
use std::sync::{Arc, OnceLock};

use coffer_proto::internal::v1 as pb;
use coffer_storage::Room;
use coffer_storage::raft::wire::{log_id_to_pb, vote_to_pb};
use coffer_storage::raft::{LogId, Raft, TypeConfig, Vote};
use futures::future::ready;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, stream};
use openraft::raft::{AppendEntriesRequest, AppendResult};
use tokio::sync::oneshot;
use tonic::{Code, Status, Streaming};

use super::append_check::AppendCheck;
use super::convert;
use super::service::stopped;
use crate::member::Member;
use crate::serving::Serving;

/// The state that the request half and the answer half of one stream share. It is dropped when the stream has ended.
struct Shared {
    member: Arc<Member>,
    /// The vote of the stream's leader, set by the first valid request.
    vote: OnceLock<pb::RecordVote>,
    /// The error that ended the requests. The leader gets it after the answers to all earlier requests.
    fault: OnceLock<Status>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        // The end of a leader's stream can mean that the leader has died.
        if let Some(vote) = self.vote.get() {
            self.member.leader_streams().ended(vote.term);
        }
    }
}

/// The validated requests of one stream.
type Requests = BoxStream<'static, AppendEntriesRequest<TypeConfig>>;

/// Raft's answer to one request, or the gRPC error that ends the stream, as when Raft has stopped.
type Answer = Result<AppendResult<TypeConfig>, Status>;

/// Passes the append requests of member `from` to Raft, and returns the stream of answers, in the same order. An
/// invalid or refused request ends the stream with an error, after the answers to the earlier requests. The stream also
/// ends when this member drains.
pub fn answers(
    member: Arc<Member>,
    raft: &Raft,
    from: u64,
    incoming: Streaming<pb::AppendRequest>,
) -> BoxStream<'static, Result<pb::AppendResponse, Status>> {
    let shared = Arc::new(Shared { member: member.clone(), vote: OnceLock::new(), fault: OnceLock::new() });
    let input = requests(member.clone(), from, incoming, shared.clone());
    let draining = member.draining().clone().cancelled_owned();
    let results = results(member.clone(), raft.clone(), input.boxed());
    let vote_of = shared.clone();
    let answers = results.map(move |result: Answer| {
        let result = result?;
        let stamp = stamp(&member, vote_of.vote.get(), &result);
        let is_short_of_space =
            member.serving().is_ok_and(|serving| serving.engine.databases().space().room() != Room::Enough);
        Ok(pb::AppendResponse { is_short_of_space, ..convert::append_result_to_pb(&result, stamp) })
    });
    let end =
        stream::once(async move { shared.fault.get().cloned() }).filter_map(|fault| ready(fault.map(Err)));
    answers.chain(end).take_until(draining).boxed()
}

/// How the requests of a stream are currently answered.
enum Phase {
    /// No request has had entries yet, and each is answered by `heartbeat` before the next is read. A leader's
    /// heartbeat stream stays in this phase.
    Heartbeats(Requests),
    /// A request with entries has arrived. openraft's pipeline answers that request and all later ones.
    Entries(BoxStream<'static, Answer>),
    /// A heartbeat was not answered with a success, which ends the stream.
    Over,
}

/// Returns Raft's answer to each request in `input`. Requests without entries at the start of the stream take the fast
/// path of `heartbeat`, and their commit index updates how fresh this member's data is known to be.
fn results(member: Arc<Member>, raft: Raft, input: Requests) -> impl Stream<Item = Answer> + Send + 'static {
    stream::unfold(Phase::Heartbeats(input), move |phase| {
        let member = member.clone();
        let raft = raft.clone();
        async move {
            let mut answers = match phase {
                Phase::Heartbeats(mut input) => {
                    let first = input.next().await?;
                    if first.entries.is_empty() {
                        let committed = first.leader_commit.map_or(0, |id| id.index);
                        let answer = heartbeat(&member, &raft, first).await;
                        let goes_on = matches!(answer, Ok(Ok(_)));
                        if goes_on {
                            member.freshness().committed(committed, member.now_ms());
                        }
                        return Some((answer, if goes_on { Phase::Heartbeats(input) } else { Phase::Over }));
                    }
                    let all = stream::once(ready(first)).chain(input);
                    let answers =
                        raft.stream_append(all).map(|answer| answer.map_err(|fatal| stopped(&fatal)));
                    answers.take_until(next_shredding_order(&member)).boxed()
                }
                Phase::Entries(answers) => answers,
                Phase::Over => return None,
            };
            let answer = answers.next().await?;
            Some((answer, Phase::Entries(answers)))
        }
    })
}

/// Completes when this member has applied a later order to shred former keys than the one that it has now. The buffers of a
/// stream and its connection may still have such keys, so the stream must end then. The leader continues on a new connection.
fn next_shredding_order(member: &Member) -> impl Future<Output = ()> + Send + use<> {
    let engine = member.serving().ok().map(|serving| serving.engine.clone());
    let present = engine.as_ref().and_then(|engine| engine.keys().shredding_order());
    async move {
        if let Some(engine) = engine {
            let mut changes = engine.system().changes();
            while engine.keys().shredding_order() <= present && changes.changed().await.is_ok() {}
        } else {
            std::future::pending::<()>().await;
        }
    }
}

/// Answers an append without entries, if possible without waiting for the disk.
///
/// openraft delays the answer to every append until everything it has accepted is flushed
/// (`Engine::handle_append_entries`, in its `engine/engine_impl.rs`). But an openraft leader waits only one heartbeat
/// interval for the answer (`core/heartbeat/worker.rs`), so with slow disks the leader would seem to have lost its
/// majority.
///
/// Answering earlier is safe. To the leader, the answer means that this member followed it when the heartbeat was sent
/// (`HeartbeatProgress`). The leader's lease and the read index depend on that fact, and neither needs a log on stable
/// storage (Raft dissertation, 6.4; etcd's followers also answer heartbeats before their disks do). So the early answer
/// needs only these conditions:
/// - Raft has processed the heartbeat, and has thereby promised not to vote for others for a while.
/// - The vote for this leader is on stable storage.
/// - The entry at `prev_log_id` is on stable storage, because the answer acknowledges that log id.
///
/// If a condition doesn't hold, this function waits for openraft's own answer.
async fn heartbeat(member: &Member, raft: &Raft, request: AppendEntriesRequest<TypeConfig>) -> Answer {
    let vote = request.vote;
    let prev = request.prev_log_id;
    let mut appended = pin!(raft.append_entries(request));
    let (sender, receiver) = oneshot::channel();
    // Raft processes messages in order, and the biased `select!` below submits the heartbeat first. So this request
    // runs after the heartbeat, and sees whether Raft has accepted the leader's vote.
    let taken = async {
        let ask = move |follows: bool| {
            // The receiver is gone if openraft has answered first, or if the leader has disconnected.
            let _ = sender.send(follows);
        };
        raft.external_request(move |state| ask(*state.vote_ref() == vote)).await.ok()?;
        receiver.await.ok()
    };
    tokio::select! {
        biased;
        answer = &mut appended => return answer.map_err(|error| stopped(&error)),
        follows = taken => {
            if follows == Some(true) && is_stored(member, vote, prev) {
                return Ok(Ok(prev));
            }
        }
    }
    appended.await.map_err(|error| stopped(&error))
}

/// Whether this member's stable storage has both a vote for the leader of `vote` and the entry `prev`.
fn is_stored(member: &Member, vote: Vote, prev: Option<LogId>) -> bool {
    member.log().is_some_and(|log| {
        // A read error only rules out the early answer here. The log reports its own errors.
        log.vote().is_some_and(|stored| stored.leader_id == vote.leader_id)
            && prev.is_none_or(|prev| log.has_flushed(prev).unwrap_or(false))
    })
}

/// Decodes and validates the incoming messages of member `from`. The returned stream ends when the leader closes the
/// stream, at the first message that fails or is refused, or when this member drains. In the last two cases, the error
/// is left in `shared.fault`.
fn requests(
    member: Arc<Member>,
    from: u64,
    incoming: Streaming<pb::AppendRequest>,
    shared: Arc<Shared>,
) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + 'static {
    let state = (member, incoming, AppendCheck::new(from), shared);
    stream::unfold(state, move |(member, mut incoming, mut check, shared)| async move {
        let message = tokio::select! {
            () = member.draining().cancelled() => {
                let _ = shared.fault.set(Status::unavailable("this member is stopping"));
                return None;
            }
            message = incoming.message() => message,
        };
        match message
            .and_then(|message| message.map(|message| take(&member, from, message, &mut check)).transpose())
        {
            Ok(request) => {
                let request = request?;
                shared.vote.get_or_init(|| {
                    let vote = vote_to_pb(&request.vote);
                    member.leader_streams().opened(vote.term);
                    vote
                });
                Some((request, (member, incoming, check, shared)))
            }
            Err(fault) => {
                // A full disk has its own alert. Logging it here would add a line for each of the leader's retries.
                if fault.code() != Code::ResourceExhausted {
                    tracing::warn!(peer = from, error = fault.message(), "append stream refused");
                }
                let _ = shared.fault.set(fault);
                None
            }
        }
    })
}

/// Converts one message into a request for Raft. Also records the leader's stamp and, from a heartbeat, what the
/// slowest members need of the log.
///
/// # Errors
/// `RESOURCE_EXHAUSTED` if the disk has no room for the entries, `INVALID_ARGUMENT` if the message can't be decoded,
/// and `FAILED_PRECONDITION` if no correct leader can have sent the request.
fn take(
    member: &Member,
    from: u64,
    message: pb::AppendRequest,
    check: &mut AppendCheck,
) -> Result<AppendEntriesRequest<TypeConfig>, Status> {
    if let Some(stamp) = &message.stamp {
        member.note(from, stamp);
    }
    // Every message carries the needs, but heartbeats keep them current enough, and take the lock less often.
    if message.entries.is_empty()
        && let Ok(serving) = member.serving()
    {
        serving.engine.copies().set_needs(message.needs);
    }
    let bytes = message.entries.iter().map(|entry| entry.len() as u64).sum();
    let lacks_room = |serving: Arc<Serving>| !serving.engine.databases().space().has_room_for_entries(bytes);
    if bytes > 0 && member.serving().is_ok_and(lacks_room) {
        return Err(Status::resource_exhausted("this member's disk has no room for more entries (CK0100)"));
    }
    let request =
        convert::append_from_pb(message).map_err(|error| Status::invalid_argument(error.to_string()))?;
    check.check(&request).map_err(|fault| Status::failed_precondition(fault.to_string()))?;
    Ok(request)
}

/// Returns the stamp that this member sends with an answer, which the leader records for the rollback check.
///
/// After a success, the stamp includes the acknowledged log id, but only if the vote on this member's stable storage is
/// still `vote`, that of the stream's leader. A newer leader may truncate the entries, and that must not look like a
/// rollback.
fn stamp(member: &Member, vote: Option<&pb::RecordVote>, result: &AppendResult<TypeConfig>) -> pb::PeerStamp {
    let mut stamp = member.stamp();
    if let Ok(matched) = result
        && stamp.vote.as_ref() == vote
    {
        stamp.flushed = matched.as_ref().map(log_id_to_pb);
    }
    stamp
}
