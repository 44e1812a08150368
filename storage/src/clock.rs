//! A member's wall clock.

use std::sync::Arc;

use bson::DateTime;

/// The source of the date and time for one member. Clones read the same source.
///
/// Code that dates, schedules or deletes something reads this clock instead of the system's, so that a test can give each member of a
/// replica set a time of its own.
#[derive(Clone)]
pub struct Clock(Arc<dyn Fn() -> i64 + Send + Sync>);

impl Clock {
    /// The operating system's clock.
    pub fn system() -> Self {
        Self::new(|| DateTime::now().timestamp_millis())
    }

    /// A clock that shows what `read_ms` returns, in milliseconds since 1970.
    pub fn new(read_ms: impl Fn() -> i64 + Send + Sync + 'static) -> Self {
        Self(Arc::new(read_ms))
    }

    /// The current time in milliseconds since 1970.
    pub fn now_ms(&self) -> i64 {
        (self.0)()
    }
}
