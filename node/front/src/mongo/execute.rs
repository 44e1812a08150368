//! Runs a command so that a driver needs at most one retry for a change of leader.
//!
//! Raft refuses commands at moments when drivers have no better member to go to: while leadership is transferred, before
//! a new term has begun, or when heartbeats are late. Such a command is retried here until it succeeds or this member
//! stops calling itself primary.
//!
//! Invariant: a command is retried only if it has done nothing, or if its session makes it take effect once.

use std::time::Duration;

use bson::RawDocument;
use bson::raw::RawBsonRef;
use coffer_commands::{Caller, Command, Context, Reply, Sequence};
use coffer_commands::{Trait, has_trait};
use coffer_proto::v1::ReadConcern;
use coffer_proto::wire::MAX_BATCH_DOCUMENTS;
use coffer_replica::{Deadline, LeaderHint, ServiceError, Uncertainty, interrupted};
use coffer_wire::Request;
use tokio::time::{Instant, timeout};

/// The pause between retries, unless the topology changes earlier.
const PAUSE: Duration = Duration::from_millis(25);

/// How long a command is retried: several elections.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How long a former leader waits for the outcome of its writes. After a transfer, it learns it within milliseconds.
const DEPOSED_GRACE: Duration = Duration::from_secs(2);

/// A field of a request's command.
pub fn argument<'a>(request: &'a Request, name: &str) -> Option<RawBsonRef<'a>> {
    RawDocument::from_bytes(&request.command).ok()?.get(name).ok()?
}

/// Runs the command of a request.
///
/// # Errors
/// Those of the command.
pub async fn execute(context: &Context, caller: &Caller, request: &Request) -> Result<Reply, ServiceError> {
    context.access.check_transport(&caller.identity.remote)?;
    context.member.check_not_revoked()?;
    // Drivers expect no limit but their `maxTimeMS`, and disconnect when they give up.
    let deadline = Deadline::after(context.member.limits().max_deadline);
    let mut first_failure = None;
    let mut is_uncertain = false;
    loop {
        let error = tokio::select! {
            biased;
            result = run(context, caller, deadline, request) => match result {
                Ok(reply) => return Ok(reply),
                Err(error) => error,
            },
            () = deposed(context), if has_trait(request.name(), Trait::Writes) => interrupted(LeaderHint::default()),
        };
        is_uncertain |= matches!(error, ServiceError::OutcomeUnknown(_));
        let error = match error {
            // That this attempt did nothing says nothing about an earlier one.
            ServiceError::NotLeader(_)
            | ServiceError::NotServing(_)
            | ServiceError::ReadNotConfirmed(_)
            | ServiceError::Overloaded { .. }
                if is_uncertain =>
            {
                interrupted(LeaderHint::default())
            }
            error => error,
        };
        let may_repeat = match &error {
            ServiceError::NotLeader(_) => true,
            // A failed batch has closed its cursor.
            ServiceError::ReadNotConfirmed(_) => !has_trait(request.name(), Trait::Continues),
            ServiceError::OutcomeUnknown(Uncertainty::Interrupted(_)) => {
                argument(request, "txnNumber").is_some()
            }
            _ => false,
        };
        if !may_repeat {
            return Err(error);
        }
        let view = context.topology.current();
        if !view.standing.leads() || first_failure.get_or_insert_with(Instant::now).elapsed() > TIMEOUT {
            return Err(error);
        }
        timeout(PAUSE, context.topology.until(|now| now.counter > view.counter)).await.ok();
    }
}

async fn run(
    context: &Context,
    caller: &Caller,
    deadline: Deadline,
    request: &Request,
) -> Result<Reply, ServiceError> {
    let command = Command {
        database: request.database.clone(),
        body: request.command.clone(),
        retry_token: None,
        transaction: None,
        read_concern: ReadConcern::Linearizable,
    };
    let sequences = request.sequences.iter().map(|sequence| Sequence {
        name: sequence.name.clone(),
        // One too many is enough to refuse the batch.
        documents: sequence.documents().take(MAX_BATCH_DOCUMENTS + 1).collect(),
    });
    let sequences = sequences.collect();
    coffer_commands::run(context, caller.clone(), deadline, command, sequences).await
}

/// Returns when this member has not led for a while: without a majority, Raft would keep its writes waiting.
async fn deposed(context: &Context) {
    loop {
        context.topology.until(|view| !view.standing.leads()).await;
        if timeout(DEPOSED_GRACE, context.topology.until(|view| view.standing.leads())).await.is_err() {
            return;
        }
    }
}
