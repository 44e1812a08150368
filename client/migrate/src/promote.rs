//! `promote`: ends a migration whose source is lost, with what the target has.

use coffer_document::ErrorCode;
use serde::Serialize;

use crate::catalog::Namespace;
use crate::definition::{EXPIRY, NEVER, whole};
use crate::error::unless;
use crate::target::state::{Copy, Stage, State};
use crate::target::{Claim, Target};
use crate::{Error, Finding, Pending};

/// What a target is like after [`Target::promote`].
#[derive(Debug, Serialize)]
pub struct Promotion {
    /// Whether the first copy was complete. If not, collections, indexes and users can be missing.
    pub is_copied: bool,
    /// The collections that the operator must see to.
    pub incomplete: Vec<Finding>,
}

impl Target {
    /// Gives the copies the expiry and the caps of the source, and ends the migration. It takes over from `run`.
    /// `earlier_run_ended` is as in [`FinishOptions`](crate::FinishOptions).
    ///
    /// # Errors
    /// There is no migration, an earlier process may still write, or the target stays unavailable.
    pub fn promote(&self, earlier_run_ended: bool) -> Pending<'_, Promotion> {
        Box::pin(async move {
            self.as_owner(Claim::Finish, async |_| {
                let (state, incomplete) =
                    self.progress.retry(async || self.limit_all(earlier_run_ended).await).await?;
                let is_copied = state.is_copied;
                self.hand_over(state).await.map(|()| Promotion { is_copied, incomplete })
            })
            .await
        })
    }

    async fn limit_all(&self, earlier_run_ended: bool) -> Result<(State, Vec<Finding>), Error> {
        if !earlier_run_ended {
            self.require_sole_writer().await?;
        }
        let state = self.state().await?;
        let mut incomplete = Vec::new();
        let databases = self.ready_places().await?;
        for copy in self.copies().await? {
            if copy.stage != Stage::Complete {
                incomplete.push(Finding {
                    name: copy.name.to_string(),
                    what: "its copy was not complete".to_owned(),
                });
            }
            let places = match state.selection.split {
                Some(_) => databases.iter().map(|database| copy.name.within(database)).collect(),
                None => vec![copy.name.clone()],
            };
            for place in places {
                let defects = self.limit(&copy, &place).await?.into_iter();
                incomplete.extend(defects.map(|what| Finding { name: place.to_string(), what }));
            }
        }
        Ok((state, incomplete))
    }

    /// Gives the collection `name` the limits of a copy, and returns what is wrong with it.
    async fn limit(&self, copy: &Copy, name: &Namespace) -> Result<Vec<String>, Error> {
        let mut defects = Vec::new();
        for change in copy.limits.iter().flatten() {
            let modified = self.modify(name, change.clone()).await;
            if unless(&[ErrorCode::NamespaceNotFound, ErrorCode::IndexNotFound], modified)?.is_none() {
                defects.push("it lacks an index by which documents expire".to_owned());
            }
        }
        let definition = self.definition(name).await?.unwrap_or_default();
        for (name, index) in &definition.indexes {
            if index.contains_key("prepareUnique") {
                defects.push(format!("its index {name} refuses new duplicates, but may have old ones"));
            }
        }
        let is_off = |index: &bson::Document| index.get(EXPIRY).and_then(whole) == Some(NEVER.into());
        let can_expire =
            ["timeseries", "clusteredIndex"].iter().any(|kind| definition.options.contains_key(kind));
        if copy.limits.is_none() && (can_expire || definition.indexes.values().any(is_off)) {
            defects.push(format!("an older version has not saved its {EXPIRY}: set that with collMod"));
        }
        Ok(defects)
    }
}
