//! The follower's side of an append stream.
//!
//! Invariants:
//! - An answer with a log id means that everything up to it is on this member's stable storage.
//! - A heartbeat is answered when Raft has processed it, not when earlier entries are flushed: a member with a slow
//!   disk is alive.
//! - Entries for which the disk has no room are refused, and heartbeats are still answered. The member then lags, instead of
//!   failing on its next write.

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
use crate::member::{Member, Serving};

/// What the two ends of one stream have in common.
struct Shared {
    member: Arc<Member>,
    /// The vote of the stream's leader, known from the first request on.
    vote: OnceLock<pb::RecordVote>,
    /// Why the stream takes no more requests.
    fault: OnceLock<Status>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        if self.vote.get().is_some() {
            self.member.stream_ended().notify_one();
        }
    }
}

type Requests = BoxStream<'static, AppendEntriesRequest<TypeConfig>>;

/// What Raft answers, or that it has stopped.
type Answer = Result<AppendResult<TypeConfig>, Status>;

/// Passes the requests of member `from` to Raft and gives its answers, in order. The first request that is not one ends the
/// stream with an error, after the answers before it.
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

/// How far a stream is.
enum Phase {
    /// It brought no entries yet. A stream of heartbeats never does, and each of them is answered before the next one comes.
    Heartbeats(Requests),
    Entries(BoxStream<'static, Answer>),
    Over,
}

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
                    raft.stream_append(all).map(|answer| answer.map_err(|fatal| stopped(&fatal))).boxed()
                }
                Phase::Entries(answers) => answers,
                Phase::Over => return None,
            };
            let answer = answers.next().await?;
            Some((answer, Phase::Entries(answers)))
        }
    })
}

/// Answers an append without entries.
///
/// openraft delays the answer to every append until everything it has accepted is flushed
/// (`Engine::handle_append_entries`, in its `engine/engine_impl.rs`), but its leader gives a heartbeat one interval
/// (`core/heartbeat/worker.rs`): with slow disks it would seem to have lost its majority. For the leader, the answer
/// means that this member followed it when the heartbeat was sent (`HeartbeatProgress`), on which its lease and the
/// read index depend. Neither needs a log on stable storage, as in the Raft dissertation, 6.4; etcd's followers answer
/// heartbeats before their disks do too. So it is enough that Raft has processed the heartbeat, and with it the promise
/// not to vote for others for a while, under a vote that is on stable storage. Since the answer contains `prev_log_id`,
/// that must be durable too; otherwise it is sent after the flush.
async fn heartbeat(member: &Member, raft: &Raft, request: AppendEntriesRequest<TypeConfig>) -> Answer {
    let vote = request.vote;
    let prev = request.prev_log_id;
    let mut appended = pin!(raft.append_entries(request));
    let (notify, reported) = oneshot::channel();
    // Raft processes messages in order, so this one returns the result of the heartbeat.
    let taken = async {
        let ask = move |follows: bool| {
            // The caller may have disconnected.
            let _ = notify.send(follows);
        };
        raft.external_request(move |state| ask(*state.vote_ref() == vote)).await.ok()?;
        reported.await.ok()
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

/// Whether the vote for the leader, and the entry that its heartbeat names, are on stable storage here.
fn is_stored(member: &Member, vote: Vote, prev: Option<LogId>) -> bool {
    member.log().is_some_and(|log| {
        // The log reports its own errors.
        log.vote().is_some_and(|stored| stored.leader_id == vote.leader_id)
            && prev.is_none_or(|prev| log.has_flushed(prev).unwrap_or(false))
    })
}

/// The requests as Raft takes them; ends at the first that is none.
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
                let _ = shared.vote.set(vote_to_pb(&request.vote));
                Some((request, (member, incoming, check, shared)))
            }
            Err(fault) => {
                // A full disk has its alert, and must not get a line for each of the leader's attempts.
                if fault.code() != Code::ResourceExhausted {
                    tracing::warn!(peer = from, error = fault.message(), "append stream refused");
                }
                let _ = shared.fault.set(fault);
                None
            }
        }
    })
}

fn take(
    member: &Member,
    from: u64,
    message: pb::AppendRequest,
    check: &mut AppendCheck,
) -> Result<AppendEntriesRequest<TypeConfig>, Status> {
    if let Some(stamp) = &message.stamp {
        member.note(from, stamp);
    }
    // Heartbeats suffice, and are few.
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

/// The progress that this member reports with an answer. With a success it includes the acknowledged entries, if its
/// durable vote is still for the leader that it answers: a newer leader may truncate them.
fn stamp(member: &Member, vote: Option<&pb::RecordVote>, result: &AppendResult<TypeConfig>) -> pb::PeerStamp {
    let mut stamp = member.stamp();
    if let Ok(matched) = result
        && stamp.vote.as_ref() == vote
    {
        stamp.flushed = matched.as_ref().map(log_id_to_pb);
    }
    stamp
}
