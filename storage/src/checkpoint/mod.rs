//! Flushes databases, records their progress, and allows the log to be purged. All flushes are decided here.

mod checkpointer;
mod upkeep;

pub use checkpointer::Checkpointer;
pub use upkeep::Upkeep;
