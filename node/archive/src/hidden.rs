//! Finds the objects of a chain that somebody has deleted or overwritten in a bucket with versions.

use crate::chain::ChainPlace;
use crate::error::Result;

impl ChainPlace {
    /// All its hidden objects.
    ///
    /// # Errors
    /// The store fails.
    pub fn hidden(&self) -> Result<Vec<String>> {
        self.store.hidden(&self.name(""), "")
    }

    /// Those among its heads, its manifests, and its segments that start at `log_index` or later: what a catalog shows.
    ///
    /// # Errors
    /// The store fails.
    pub fn hidden_from(&self, log_index: u64) -> Result<Vec<String>> {
        let mut hidden = self.store.hidden(&self.name("chain."), "")?;
        hidden.extend(self.store.hidden(&self.name("backups/"), "")?);
        hidden
            .extend(self.store.hidden(&self.name("log/"), &self.name(format_args!("log/{log_index:012}")))?);
        Ok(hidden)
    }
}

/// The message for operators about hidden objects; `None` if there are none.
pub fn hidden_text(names: &[String]) -> Option<String> {
    Some(format!(
        "objects of backups were deleted or overwritten: {}, such as {}; restores use their first versions, and \
         `cofferd backup undelete URL --config FILE` makes those current again (CK0087)",
        names.len(),
        names.first()?
    ))
}
