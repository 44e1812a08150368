//! The call `Members/Introduce`: both ends.
//!
//! ```text
//! caller                                 callee
//! statement                          →
//!                                    ←   statement; a challenge, if it doesn't know the caller's key
//! statement, answer; a challenge     →                          (only if somebody lacks a key)
//!                                    ←   statement, answer
//! ```

use std::collections::BTreeSet;
use std::time::Duration;

use coffer_proto::internal::v1::Introduction;
use coffer_replica::{has_cluster, introduce};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Status;

use super::challenges::{Cause, Failure};
use crate::Access;

/// For one call, in which the peer may wait for KMS in several Regions.
const LIMIT: Duration = Duration::from_secs(30);

/// How long the addition of a member waits for its verification, and the pause between attempts.
const NEW_MEMBER_LIMIT: Duration = Duration::from_secs(3);
const NEW_MEMBER_PAUSE: Duration = Duration::from_millis(100);

/// Longest text of a peer that is shown.
const MAX_REASON: usize = 800;

impl Access {
    /// Answers the introduction of `peer`.
    ///
    /// # Errors
    /// This member is sealed or has no TLS, or the introduction is malformed.
    pub async fn answer_introduction(&self, peer: u64, heard: &Introduction) -> Result<Introduction, Status> {
        let accepts = self.hear(peer, heard).map_err(|failure| Status::invalid_argument(failure.reason))?;
        self.reply(peer, heard, accepts).await.map_err(|failure| Status::unavailable(failure.reason))
    }

    /// Verifies a member that is about to be added, if this member requires keys.
    ///
    /// # Errors
    /// Why it would never get data. After an outage of KMS it will, so that is no error.
    pub async fn verify_new_member(&self, id: u64, address: &str) -> Result<(), String> {
        let trust = self.member.trust();
        if !trust.calls_with_tls() || !trust.watch().borrow().is_required() {
            return Ok(());
        }
        let until = Instant::now() + NEW_MEMBER_LIMIT;
        loop {
            match timeout_at(until, self.meet(id, address)).await {
                // It has just been started, and is being unsealed.
                Ok(Err(Failure { cause: Cause::Silence, .. }))
                    if Instant::now() + NEW_MEMBER_PAUSE < until =>
                {
                    sleep(NEW_MEMBER_PAUSE).await;
                }
                Ok(Err(Failure { cause: Cause::Refusal, reason })) => return Err(reason),
                // It gets no data until it is verified, and the status says why.
                Ok(_) | Err(_) => return Ok(()),
            }
        }
    }

    /// Makes this member and `peer` at `address` know each other's keys, or says why one of them still doesn't.
    pub(super) async fn meet(&self, peer: u64, address: &str) -> Result<(), Failure> {
        let call = async |sent| match introduce(&self.member, peer, address, LIMIT, sent).await {
            Ok(heard) => Ok((self.hear(peer, &heard)?, heard)),
            Err(error) => Err(Failure::new(Cause::Silence, error)),
        };
        let (mut accepts, mut heard) = call(self.introduction()?).await?;
        if !(accepts && heard.accepts) {
            let reply = self.reply(peer, &heard, accepts).await?;
            let own_failure = failure_in(&reply, self.member.identity().member_id.0);
            if reply.challenge.is_some() || !reply.answer.is_empty() {
                (accepts, heard) = call(reply).await?;
            }
            if !(accepts && heard.accepts) {
                let failure = own_failure.or_else(|| failure_in(&heard, peer));
                return Err(failure.unwrap_or_else(|| {
                    Failure::new(Cause::Silence, "a key changed during its verification")
                }));
            }
        }
        Ok(())
    }

    /// Takes in what `peer` says. Returns whether this member accepts its key now.
    fn hear(&self, peer: u64, heard: &Introduction) -> Result<bool, Failure> {
        let member = &self.member;
        let trust = self.member.trust();
        let claim =
            trust.read(peer, heard).ok_or_else(|| Failure::refusal("the introduction is not signed"))?;
        let members: BTreeSet<u64> = member.peers().into_keys().collect();
        // A new member must require keys before it gets data, even if KMS fails it now. It has nothing to lose by a lie.
        if claim.requires_keys() && member.log().is_some_and(|log| !has_cluster(log)) {
            trust.require();
        }
        if !trust.learn(&claim, &members) && self.challenges.accept(&claim.key, &heard.answer) {
            tracing::info!(peer, "a peer has shown that it can use the customer key");
            trust.verified(&claim, &members);
        }
        Ok(trust.learn(&claim, &members))
    }

    async fn reply(&self, peer: u64, heard: &Introduction, accepts: bool) -> Result<Introduction, Failure> {
        let trust = self.member.trust();
        let mut reply = Introduction { accepts, ..self.introduction()? };
        let own = trust.own().unwrap_or_default();
        let mut failure = None;
        if let Some(challenge) = &heard.challenge {
            match self.challenges.answer(&self.keys, peer, challenge, &own).await {
                Ok(answer) => reply.answer = answer.to_vec().into(),
                Err(failed) => failure = Some(failed),
            }
        }
        if !accepts {
            match self.challenges.issue(&self.keys).await {
                Ok(challenge) => reply.challenge = Some(challenge),
                Err(failed) => failure = failure.or(Some(failed)),
            }
        }
        if let Some(Failure { reason, cause }) = failure {
            (reply.failure, reply.outage) = (reason, cause == Cause::Outage);
        }
        Ok(reply)
    }

    fn introduction(&self) -> Result<Introduction, Failure> {
        self.keys
            .member
            .trust()
            .introduction()
            .ok_or_else(|| Failure::new(Cause::Silence, "this member is sealed, or has no TLS"))
    }
}

/// What went wrong on member `sender`.
fn failure_in(introduction: &Introduction, sender: u64) -> Option<Failure> {
    let text: String = introduction.failure.chars().filter(|c| !c.is_control()).take(MAX_REASON).collect();
    let reason = format!("member {sender} can't use the replica set's customer key: {text}");
    let cause = if introduction.outage { Cause::Outage } else { Cause::Refusal };
    (!text.is_empty()).then_some(Failure { reason, cause })
}
