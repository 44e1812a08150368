//! Has the leader run a pipeline with `$out` or `$merge`. Drivers send those to a follower if the read preference allows
//! it ("CRUD" in their specifications, "Read preferences and server selection").
//!
//! Invariant: a command is forwarded once, and only after it has failed here without an effect.

use bson::RawDocument;
use bson::raw::RawBsonRef;
use coffer_access::Identity;
use coffer_commands::{Caller, Context, DriverConnection, Reply};
use coffer_proto::internal::v1::{ForwardRequest, ForwardResponse, ForwardedCaller};
use coffer_replica::{
    Deadline, LeaderHint, MAX_MESSAGE_BYTES, PeerCall, PeerCallError, ServiceError, Uncertainty, wait_applied,
};
use coffer_wire::Request;
use prost::Message as _;
use tonic::Code;

use super::errors::plain_error_reply;
use super::execute::{argument, execute};

/// Runs the command of a request: here, or on the leader if it writes the results of a read that was meant for a follower.
///
/// # Errors
/// Those of the command.
pub async fn execute_or_forward(
    context: &Context,
    caller: &Caller,
    request: &Request,
) -> Result<Reply, ServiceError> {
    match execute(context, caller, request).await {
        Err(ServiceError::NotLeader(hint)) if is_forwarded(request) => {
            Box::pin(forward(context, caller, request, hint)).await
        }
        result => result,
    }
}

fn is_forwarded(request: &Request) -> bool {
    let preference = argument(request, "$readPreference").and_then(RawBsonRef::as_document);
    let mode = preference.and_then(|preference| preference.get_str("mode").ok());
    let stages = argument(request, "pipeline").and_then(RawBsonRef::as_array);
    let last = stages.and_then(|stages| stages.into_iter().last()?.ok()?.as_document());
    let writes =
        |stage: &RawDocument| ["$out", "$merge"].iter().any(|name| matches!(stage.get(name), Ok(Some(_))));
    request.name() == "aggregate" && mode.is_some_and(|mode| mode != "primary") && last.is_some_and(writes)
}

async fn forward(
    context: &Context,
    caller: &Caller,
    request: &Request,
    hint: LeaderHint,
) -> Result<Reply, ServiceError> {
    let member = &context.member;
    let limits = context.member.limits();
    let database = request.database.clone();
    let command = request.command.clone();
    let ForwardedCaller { login, connection, .. } = caller.identity.to_forwarded();
    let message = ForwardRequest { database, command, login, connection };
    let leader = hint
        .id
        .filter(|id| *id != member.identity().member_id.0 && message.encoded_len() <= MAX_MESSAGE_BYTES);
    let Some(mut leader) = leader.and_then(|id| PeerCall::new(member, id, limits.max_deadline).ok()) else {
        return Err(ServiceError::NotLeader(hint));
    };
    let consumer = coffer_commands::tenants::consumer(context, caller.identity.owner(), &request.database);
    let _place = context.forwards.enter_for(consumer, 0, &Deadline::after(limits.default_deadline)).await?;
    match member.draining().run_until_cancelled(leader.forward(message)).await {
        Some(Ok(ForwardResponse { reply, applied_index })) => {
            // So that the client's next read here sees the result. If this member lags, the reply is still true.
            if let Ok(serving) = context.serving() {
                drop(
                    wait_applied(&serving.engine, applied_index, &Deadline::after(limits.default_deadline))
                        .await,
                );
            }
            Ok(Reply { bytes: reply.into(), applied_index, documents: 0 })
        }
        // The leader doesn't accept this member as a peer, and so has run nothing.
        Some(Err(PeerCallError::Refused(status))) if status.code() == Code::PermissionDenied => {
            Err(ServiceError::NotLeader(hint))
        }
        Some(Err(_)) | None => Err(ServiceError::OutcomeUnknown(Uncertainty::Interrupted(hint))),
    }
}

/// Runs what the follower `peer` has forwarded, with the rights of its client.
pub async fn answer_forwarded(
    context: &Context,
    peer: &Identity,
    forwarded: ForwardRequest,
) -> ForwardResponse {
    let ForwardRequest { database, command, login, connection } = forwarded;
    let request =
        Request { command, database, sequences: Vec::new(), exhaust_allowed: false, responder: None };
    let driver = Some(DriverConnection { id: 0, horizon: None });
    let caller = ForwardedCaller { login, connection, password_salt: None };
    let result = match Identity::from_forwarded(&peer.remote, caller) {
        Ok(identity) if is_forwarded(&request) => {
            execute(context, &Caller { identity, driver }, &request).await
        }
        Ok(_) => {
            Err(ServiceError::Unauthorized("only pipelines with $out or $merge are forwarded".to_owned()))
        }
        Err(refusal) => Err(refusal.into()),
    };
    let Reply { bytes, applied_index, .. } =
        result.unwrap_or_else(|error| plain_error_reply(context, &request, error));
    ForwardResponse { reply: bytes.joined(), applied_index }
}
