//! Proposes batches in a replica set with members of an older release. These members evaluate each command themselves
//! instead of applying the leader's effects, so commands can't share log entries.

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
    /// Whether [`Proposer::share_entries`] can be used, which requires that all members can apply effects.
    pub fn can_share_entries(&self) -> bool {
        self.serving.features().has(Feature::Effects)
    }

    /// Submits all `actions` as the next parts of the call without waiting in between, and then returns their results
    /// in order.
    ///
    /// In an `ordered` batch, which needs a retry token, a part takes effect only if the previous part has succeeded;
    /// otherwise its result says that it did not run. Use this only in replica sets that [can't share
    /// entries](Proposer::can_share_entries). These have no locks either, which could reorder the parts.
    ///
    /// # Errors
    /// As [`Proposer::next_part`]. Any of the parts may then have taken effect.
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

    /// Lowers the number of the next part by `parts`. Call this for the last parts of an ordered batch that did not
    /// run, so that their numbers are used again.
    pub fn take_back(&mut self, parts: usize) {
        self.part = self.part.saturating_sub(u32::try_from(parts).unwrap_or(u32::MAX));
    }

    /// Checks that all members support `action`. Call this before proposing the first part of a call, so that the call
    /// doesn't fail halfway.
    ///
    /// # Errors
    /// `CommandNotSupported` if the action needs a higher feature version than the one in force.
    pub fn check_supported(&self, action: &Action) -> Result<(), Refusal> {
        require_version(self.serving.features(), required_feature(action))
    }
}
