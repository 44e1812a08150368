//! `writeConcern`: the number of members that must have a write before it is acknowledged.
//!
//! Every write is on stable storage on a majority before it is acknowledged, so only greater numbers require waiting.
//! Those wait until the members have also applied it, since applications use them to read it from a follower.
//! If a write concern isn't satisfied, the reply contains MongoDB's `writeConcernError`, but the write stays. After a
//! change of leader, a retryable write also gets the label by which drivers retry it, to wait at the new leader.
//! Source: "Write Concern" in MongoDB's manual, and the drivers' specifications "Read and Write Concern" and "Retryable
//! Writes".

use std::time::Duration;

use bson::raw::{RawBsonRef, cstr};
use bson::{Document, RawDocumentBuf, doc};
use coffer_document::DocumentError;
use coffer_document::ErrorCode;
use coffer_replica::RaftView;
use coffer_replica::RaftWatch;
use coffer_replica::{Deadline, Member, PeerCall, Refusal, ServiceError};
use coffer_storage::raft::Raft;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{sleep, timeout_at};

use crate::arguments::{Arguments, whole};
use crate::context::Context;
use crate::reply::Reply;

/// The maximum number of members, as in MongoDB.
const MOST: i64 = 50;

/// The pause before a member is asked again whether it has applied a write.
const PAUSE: Duration = Duration::from_millis(100);

/// The write concern of a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteConcern {
    /// The number of members that must have the write; 0 if a majority suffices.
    members: usize,
    /// The timeout; that of the call if not set.
    limit: Option<Duration>,
}

/// Why a write concern isn't satisfied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unmet {
    /// There are not enough members.
    TooFewMembers,
    /// `wtimeout` is over.
    TimedOut,
    /// The time of the call is over.
    Deadline,
    /// Another member leads now, and knows.
    SteppedDown,
}

impl WriteConcern {
    /// Takes the argument.
    ///
    /// # Errors
    /// `FailedToParse` for a number that cannot be; `UnknownReplWriteConcern` for names and tags, of which there are none.
    pub fn read(arguments: &mut Arguments<'_>) -> Result<Self, Refusal> {
        let Some(concern) = arguments.document("writeConcern")? else { return Ok(Self::default()) };
        let mut fields = Arguments::read("writeConcern", &concern)?;
        // Writes are always on stable storage.
        if fields.flag("j")? & fields.flag("fsync")? {
            return Err(DocumentError::failed_to_parse("fsync and j options cannot be used together").into());
        }
        fields.ignore(&["provenance", "wElectionId", "wOpTime", "getLastError"]);
        let members = match fields.take("w") {
            None | Some(RawBsonRef::String("majority")) => 0,
            Some(RawBsonRef::String(name)) => return Err(unknown_mode(name)),
            Some(RawBsonRef::Document(_)) => return Err(unknown_mode("tags are not supported")),
            Some(other) => match whole(other) {
                Some(number @ 0..=MOST) => usize::try_from(number).unwrap_or(0),
                Some(number) => {
                    return Err(DocumentError::failed_to_parse(format!(
                        "w has to be a non-negative number and not greater than {MOST}; found: {number}"
                    ))
                    .into());
                }
                None => {
                    return Err(DocumentError::failed_to_parse(
                        "w must be 'majority' or a number of members",
                    )
                    .into());
                }
            },
        };
        let limit = fields.number("wtimeout")?.unwrap_or(0);
        fields.finish()?;
        if i32::try_from(limit.max(0)).is_err() {
            return Err(DocumentError::failed_to_parse("wtimeout must be a 32-bit integer").into());
        }
        let limit = u64::try_from(limit).ok().filter(|limit| *limit > 0);
        Ok(Self { members, limit: limit.map(Duration::from_millis) })
    }

    /// Waits until the requested number of members have the write, or adds the error to the reply.
    ///
    /// # Errors
    /// The reply can't be parsed, which is an internal error.
    pub async fn wait(
        &self,
        context: &Context,
        deadline: &Deadline,
        is_retryable: bool,
        reply: Reply,
    ) -> Result<Reply, ServiceError> {
        if self.members < 2 {
            return Ok(reply);
        }
        let unmet = match context.serving() {
            Err(_) => Some(Unmet::SteppedDown),
            Ok(serving) => {
                // What has changed nothing was decided by all that was written before.
                let last = if reply.applied_index > 0 {
                    reply.applied_index
                } else {
                    serving.engine.databases().published_index()
                };
                self.unmet(&context.member, &serving.raft, last, deadline).await
            }
        };
        match unmet {
            None => Ok(reply),
            Some(unmet) => {
                with_error(reply, self.error_document(unmet), is_retryable && unmet == Unmet::SteppedDown)
            }
        }
    }

    async fn unmet(&self, member: &Member, raft: &Raft, index: u64, deadline: &Deadline) -> Option<Unmet> {
        let (ends_at, over) = match self.limit.filter(|limit| *limit < deadline.left()) {
            Some(limit) => (deadline.within(limit).at(), Unmet::TimedOut),
            None => (deadline.at(), Unmet::Deadline),
        };
        let mut watch = RaftWatch::new(raft);
        loop {
            let now = watch.current();
            if self.members > now.membership().voter_ids().count() {
                return Some(Unmet::TooFewMembers);
            }
            if !now.leads() {
                return Some(Unmet::SteppedDown);
            }
            if holders(&now, index) >= self.members {
                let voters: Vec<u64> = now.membership().voter_ids().collect();
                if self.members <= voters.len() / 2 + 1 {
                    return None;
                }
                let others = voters.into_iter().filter(|id| *id != now.id());
                let applying: FuturesUnordered<_> = others.map(|id| applied_at(member, id, index)).collect();
                let applied = timeout_at(ends_at, applying.take(self.members - 1).count());
                return match member.draining().run_until_cancelled(applied).await {
                    Some(applied) => applied.err().map(|_| over),
                    None => Some(Unmet::SteppedDown),
                };
            }
            match timeout_at(ends_at, watch.changed()).await {
                Ok(true) => {}
                Ok(false) => return Some(Unmet::SteppedDown),
                Err(_) => return Some(over),
            }
        }
    }

    fn error_document(&self, unmet: Unmet) -> Document {
        let (code, message) = match unmet {
            Unmet::TooFewMembers => (ErrorCode::UnsatisfiableWriteConcern, "Not enough data-bearing nodes"),
            Unmet::TimedOut => (ErrorCode::WriteConcernTimeout, "waiting for replication timed out"),
            Unmet::Deadline => {
                (ErrorCode::MaxTimeMSExpired, "the command timed out before enough members had the write")
            }
            Unmet::SteppedDown => {
                (ErrorCode::PrimarySteppedDown, "Primary stepped down while waiting for replication")
            }
        };
        let limit = self.limit.map_or(0, |limit| i64::try_from(limit.as_millis()).unwrap_or(i64::MAX));
        let asked = doc! {
            "w": i32::try_from(self.members).unwrap_or(i32::MAX),
            "wtimeout": coffer_document::int_or_long(limit),
            "provenance": "clientSupplied",
        };
        let mut info = doc! { "writeConcern": asked };
        if unmet == Unmet::TimedOut {
            info.insert("wtimeout", true);
        }
        doc! { "code": code.number(), "codeName": code.name(), "errmsg": message, "errInfo": info }
    }
}

/// Returns when `peer` has applied the entry at `index`, which it holds.
async fn applied_at(member: &Member, peer: u64, index: u64) {
    loop {
        let ask = async {
            PeerCall::new(member, peer, member.limits().default_deadline)?.await_applied(index).await
        };
        if ask.await.is_ok() {
            return;
        }
        sleep(PAUSE).await;
    }
}

/// How many voters hold the entry at `index` on stable storage. This one, the leader, has applied it, and applies nothing that it does not hold.
fn holders(raft: &RaftView<'_>, index: u64) -> usize {
    raft.membership().voter_ids().filter(|id| *id == raft.id() || raft.matched(*id) >= Some(index)).count()
}

fn unknown_mode(name: &str) -> Refusal {
    let message = format!(
        "No write concern mode named '{name}' found in replica set configuration: 'w' must be 'majority' \
         or a number of members"
    );
    Refusal::new(ErrorCode::UnknownReplWriteConcern, message)
}

/// The reply with its `writeConcernError`.
fn with_error(reply: Reply, error: Document, retry: bool) -> Result<Reply, ServiceError> {
    let fault = |error: &dyn std::error::Error| ServiceError::internal("write a reply", error);
    let mut bytes = RawDocumentBuf::from_bytes(reply.bytes.joined().into()).map_err(|error| fault(&error))?;
    let error = RawDocumentBuf::try_from(&error).map_err(|error| fault(&error))?;
    bytes.append(cstr!("writeConcernError"), error);
    if retry {
        bytes.append(cstr!("errorLabels"), bson::rawbson!(["RetryableWriteError"]));
    }
    Ok(Reply { bytes: bytes.into_bytes().into(), ..reply })
}

#[cfg(test)]
mod tests {
    use bson::Bson;
    use bytes::Bytes;

    use super::*;

    fn read(concern: Bson) -> Result<WriteConcern, i32> {
        let command: Bytes = doc! { "ping": 1, "writeConcern": concern }.to_vec().unwrap().into();
        let (_, mut arguments) = crate::table::read(&command, Vec::new()).map_err(|refusal| refusal.code)?;
        WriteConcern::read(&mut arguments).map_err(|refusal| refusal.code)
    }

    #[test]
    fn numbers_and_majorities_are_understood_and_names_are_not() {
        let asked = |members, limit: u64| {
            Ok(WriteConcern { members, limit: (limit > 0).then_some(Duration::from_millis(limit)) })
        };
        for (concern, expected) in [
            (doc! {}, asked(0, 0)),
            (doc! { "w": "majority", "j": true, "wtimeout": 0 }, asked(0, 0)),
            (doc! { "w": null, "wtimeout": 7.9 }, asked(0, 7)),
            (doc! { "w": 0 }, asked(0, 0)),
            (doc! { "w": 3_i64, "wtimeout": -1 }, asked(3, 0)),
            (doc! { "w": 2.0, "wtimeout": 5000, "provenance": "clientSupplied" }, asked(2, 5000)),
            (doc! { "w": 50 }, asked(50, 0)),
            (doc! { "w": 51 }, Err(9)),
            (doc! { "w": -1 }, Err(9)),
            (doc! { "w": true }, Err(9)),
            (doc! { "w": [1] }, Err(9)),
            (doc! { "w": "majority/" }, Err(79)),
            (doc! { "w": { "dc": 1 } }, Err(79)),
            (doc! { "w": 1, "wtimeout": "5000" }, Err(14)),
            (doc! { "w": 1, "j": "yes" }, Err(14)),
            (doc! { "w": 1, "all": 1 }, Err(40415)),
            (doc! { "w": 1, "wtimeout": 1_i64 << 31 }, Err(9)),
            (doc! { "j": true, "fsync": 1 }, Err(9)),
            (doc! { "w": 1, "j": 1, "fsync": false, "wOpTime": 1 }, asked(1, 0)),
        ] {
            assert_eq!(read(concern.clone().into()), expected, "{concern}");
        }
        assert_eq!(read(1.into()), Err(14));
    }

    #[test]
    fn a_reply_keeps_what_it_says() {
        let reply = Reply::new(doc! { "n": 1 }, 7).unwrap();
        let concern = WriteConcern { members: 3, limit: Some(Duration::from_millis(20)) };
        let answer = with_error(reply, concern.error_document(Unmet::TimedOut), false).unwrap();
        let answer = Document::from_reader(&answer.bytes.joined()[..]).unwrap();
        let error = answer.get_document("writeConcernError").unwrap();
        assert_eq!((answer.get_i32("n").unwrap(), answer.get_f64("ok").unwrap()), (1, 1.0));
        assert_eq!(error.get_i32("code").unwrap(), 64);
        let info = doc! {
            "writeConcern": { "w": 3, "wtimeout": 20, "provenance": "clientSupplied" }, "wtimeout": true,
        };
        assert_eq!(error.get_document("errInfo").unwrap(), &info);
    }
}
