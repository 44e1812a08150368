//! Proposing while older members are in the replica set.

use coffer_proto::internal::v1::CommandResult;
use coffer_proto::internal::v1::command::Action;
use coffer_storage::Feature;
use coffer_storage::required_feature;
use coffer_storage::sequencer::Grouping;

use crate::error::ServiceError;
use crate::feature::require_version;
use crate::propose::Proposer;
use crate::refusal::Refusal;
use crate::validation_warnings::warned;

impl Proposer {
    /// Whether [`Proposer::share_entries`] can be used: all members know effects.
    pub fn can_share_entries(&self) -> bool {
        self.serving.features().has(Feature::Effects)
    }

    /// Proposes the next parts of the call's write concurrently. In an `ordered` batch, which needs a retry token, each
    /// takes effect only if the previous one has: otherwise its result says that it did not run. Only for replica
    /// sets that [can't share entries](Proposer::can_share_entries), and so have no locks.
    ///
    /// # Errors
    /// As [`Proposer::next_part`]. Parts without a result may have taken effect.
    pub async fn next_parts(
        &mut self,
        actions: Vec<Action>,
        ordered: bool,
    ) -> Result<Vec<CommandResult>, ServiceError> {
        let mut answers = Vec::with_capacity(actions.len());
        for (place, action) in actions.into_iter().enumerate() {
            let submitted = self.submit(vec![action], Grouping::Pipelined, ordered && place > 0).await;
            answers.push(submitted.map_err(|error| self.after_begin(error))?);
            self.part += 1;
            self.begun.set();
        }
        let mut results = Vec::with_capacity(answers.len());
        for answer in answers {
            let result = answer.result(&self.serving, &self.deadline, Some(&mut self.permit)).await;
            let result = result.map_err(|error| self.after_begin(error))?;
            warned(&result);
            results.push(result);
        }
        Ok(results)
    }

    /// Takes back the numbers of the last parts, which have not run.
    pub fn take_back(&mut self, parts: usize) {
        self.part = self.part.saturating_sub(u32::try_from(parts).unwrap_or(u32::MAX));
    }

    /// Checks that all members support an action, before the first part of its call is proposed.
    ///
    /// # Errors
    /// `CommandNotSupported`.
    pub fn check_supported(&self, action: &Action) -> Result<(), Refusal> {
        require_version(self.serving.features(), required_feature(action))
    }
}
