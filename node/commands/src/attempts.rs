//! Runs a command at most once for each retry token, if the command's effects can't carry the token: the commands for users and roles,
//! `applyOps` and `setClusterParameter`.
//!
//! Invariant: the token is stored before the command begins. So a retry never runs the command again, even if the first attempt was
//! interrupted. A second `grantRolesToUser` could otherwise undo a revocation.

use bytes::Bytes;
use coffer_proto::internal::v1::{CommandAttempt, CommandAttemptsRecord};
use coffer_replica::system_records::{Expect, PutError, put};
use coffer_replica::{LeaderHint, Refusal, RetryToken, ServiceError, Serving, Uncertainty, linearize};
use coffer_storage::SystemKind;
use coffer_storage::raft::wire;
use prost::Message;

use crate::call::Call;
use crate::reply::Reply;
use crate::spec::Trait;

/// The id of the record of attempts. The record has the kind `Backup`, which a restored replica set doesn't inherit.
const RECORD: &str = "commandAttempts";

/// How long an attempt is remembered, which is as long as the session of any other write.
const KEPT_MS: i64 = 30 * 60_000;

/// The most attempts in the record, which can have 64 KiB. One user may have half of them.
const MAX_ATTEMPTS: usize = 750;

/// The longest reply that is stored for retries. The replies of the commands for users and roles are shorter.
const MAX_REPLY_BYTES: usize = 32;

/// The retry token of `call`, if the command writes and doesn't store the token with its own effects.
pub fn token_to_store(call: &Call) -> Option<&RetryToken> {
    let spec = call.spec;
    call.token.as_ref().filter(|_| {
        spec.has(Trait::Writes) && !spec.has(Trait::RecordsToken) && !spec.has(Trait::EndsTransaction)
    })
}

/// Awaits `command` unless an earlier attempt had the same `token`, and returns the reply of whichever attempt has run.
///
/// # Errors
/// The errors of `command`. `OutcomeUnknown` if an earlier attempt has left no reply, and `StaleRetryToken` if the session has gone on.
pub async fn run_once(
    call: &Call,
    token: &RetryToken,
    command: impl Future<Output = Result<Reply, ServiceError>>,
) -> Result<Reply, ServiceError> {
    let serving = call.context.serving()?;
    let owner = call.caller.identity.owner().unwrap_or_default();
    let attempt = CommandAttempt {
        session: Bytes::copy_from_slice(token.session()),
        sequence: token.sequence(),
        user: u32::from_be_bytes(std::array::from_fn(|place| owner[place])),
        began_ms: serving.now_ms(),
        reply: Bytes::new(),
    };
    match edit(call, &serving, |attempts| begin(attempts, &attempt)).await? {
        Some(reply) if reply.is_empty() => {
            return Err(ServiceError::OutcomeUnknown(Uncertainty::Interrupted(LeaderHint::default())));
        }
        Some(reply) => {
            call.note_write();
            return Ok(Reply {
                bytes: reply.to_vec().into(),
                applied_index: serving.engine.databases().published_index(),
                documents: 0,
            });
        }
        None => {}
    }
    let result = command.await;
    let end = |attempts: &mut Vec<CommandAttempt>| {
        let Some(place) = attempts.iter().position(|known| *known == attempt) else { return Ok(()) };
        match &result {
            Ok(reply) => {
                attempts[place].reply = Some(reply.bytes.joined())
                    .filter(|reply| reply.len() <= MAX_REPLY_BYTES)
                    .unwrap_or_default()
            }
            Err(ServiceError::OutcomeUnknown(_)) => {}
            Err(_) if call.has_written() => {}
            // The command has done nothing, so a retry may run.
            Err(_) => drop(attempts.remove(place)),
        }
        Ok(())
    };
    // If the end is not stored, a retry reports an unknown outcome, which is safe.
    drop(edit(call, &serving, end).await);
    result
}

/// Adds `attempt` to `attempts`, and returns `None`. If an attempt with the same token exists, returns that attempt's reply instead.
fn begin(
    attempts: &mut Vec<CommandAttempt>,
    attempt: &CommandAttempt,
) -> Result<Option<Bytes>, ServiceError> {
    match attempts.iter().find(|known| known.session == attempt.session) {
        Some(known) if known.sequence == attempt.sequence => return Ok(Some(known.reply.clone())),
        Some(known) if known.sequence > attempt.sequence => return Err(ServiceError::StaleRetryToken),
        _ => {}
    }
    attempts.retain(|known| known.session != attempt.session && attempt.began_ms - known.began_ms < KEPT_MS);
    let of_user = attempts.iter().filter(|known| known.user == attempt.user).count();
    if attempts.len() >= MAX_ATTEMPTS || of_user >= MAX_ATTEMPTS / 2 {
        let why = "too many sessions have sent such commands with retry tokens in the last 30 minutes: reuse sessions, or send no token";
        return Err(Refusal::not_now(why).into());
    }
    attempts.push(attempt.clone());
    Ok(None)
}

/// Applies `change` to the stored attempts, and repeats that if another command has changed the record meanwhile.
async fn edit<T>(
    call: &Call,
    serving: &Serving,
    change: impl Fn(&mut Vec<CommandAttempt>) -> Result<T, ServiceError>,
) -> Result<T, ServiceError> {
    const READING: &str = "read the retry tokens of commands";
    loop {
        linearize(&serving.raft, &call.deadline).await?;
        let stored = serving.engine.system().record(SystemKind::Backup, RECORD);
        let (before, expect) = match stored.map_err(|error| ServiceError::from_storage(READING, &error))? {
            Some(stored) => {
                let record = wire::decode(
                    "the attempts of commands",
                    &stored.value,
                    |record: &CommandAttemptsRecord| record.format,
                );
                (
                    record.map_err(|error| ServiceError::internal(READING, &error))?.attempts,
                    Expect::Revision(stored.revision),
                )
            }
            None => (Vec::new(), Expect::Absent),
        };
        let mut attempts = before.clone();
        let outcome = change(&mut attempts)?;
        if attempts == before {
            return Ok(outcome);
        }
        let value = CommandAttemptsRecord { format: wire::FORMAT, attempts }.encode_to_vec();
        match put(&serving.raft, SystemKind::Backup.number(), RECORD, expect, value, call.deadline.left())
            .await
        {
            Err(PutError::Conflict { .. }) => {}
            stored => return Ok(stored.map(|_| outcome)?),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(user: u32, session: usize, began_ms: i64) -> CommandAttempt {
        let session = Bytes::copy_from_slice(&(session as u128).to_be_bytes());
        CommandAttempt { session, sequence: u64::MAX, user, began_ms, reply: vec![0; MAX_REPLY_BYTES].into() }
    }

    #[test]
    fn a_full_record_fits_its_limit_and_one_user_gets_half_until_attempts_expire() {
        const NOW_MS: i64 = 1 << 42;
        let mut attempts = Vec::new();
        let is_refused = |result: Result<_, ServiceError>| {
            result.is_err_and(|error| error.to_string().contains("reuse sessions"))
        };
        for session in 0..MAX_ATTEMPTS {
            if session == MAX_ATTEMPTS / 2 {
                assert!(is_refused(begin(&mut attempts, &attempt(1, session, NOW_MS))));
            }
            let user = if session < MAX_ATTEMPTS / 2 { 1 } else { 2 };
            assert_eq!(begin(&mut attempts, &attempt(user, session, NOW_MS)).unwrap(), None);
        }
        assert!(
            CommandAttemptsRecord { format: wire::FORMAT, attempts: attempts.clone() }.encoded_len()
                <= 64 << 10
        );
        assert!(is_refused(begin(&mut attempts, &attempt(3, MAX_ATTEMPTS, NOW_MS))));
        assert_eq!(begin(&mut attempts, &attempt(3, MAX_ATTEMPTS, NOW_MS + KEPT_MS)).unwrap(), None);
        assert_eq!(attempts.len(), 1);
    }
}
