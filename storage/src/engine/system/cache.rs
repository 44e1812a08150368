//! A value that is read from system records, and kept until one of them changes.

use parking_lot::Mutex;

use crate::{engine::databases::Databases, error::StorageError};

/// The value, with the number of changes to system records at which it was read.
pub struct SystemCache<T>(Mutex<Option<(u64, T)>>);

impl<T> Default for SystemCache<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T: Clone> SystemCache<T> {
    /// The current value.
    ///
    /// # Errors
    /// Those of `read`.
    pub fn get(
        &self,
        databases: &Databases,
        read: impl FnOnce() -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let cached = || self.0.lock();
        let changes = databases.system_change_count();
        if let Some((_, value)) = cached().as_ref().filter(|(then, _)| *then == changes) {
            return Ok(value.clone());
        }
        let value = read()?;
        *cached() = Some((changes, value.clone()));
        Ok(value)
    }
}
