//! Executes `$out` and `$merge`: the leader computes the rows, and proposes them as regular writes.
//!
//! Invariants:
//! - The pipeline reads one snapshot, so it never reads its own output.
//! - `$out` replaces its target in the last entry: until then the old collection exists, and an error leaves it
//!   unchanged. All entries have the same term; the remains of an interrupted `$out` are recognized by an older term.
//! - `$merge` writes row by row. An error stops it, and earlier writes remain, as in MongoDB.
//! - No row that was read before a restore of the target's tenant is written after that restore.

mod capped_copy;
mod merge;
mod relocate;
mod replace;
mod rows;
mod staging;

use coffer_document::{Output, Target};
use coffer_replica::ServiceError;

use crate::write::{Write, in_collection};

pub use capped_copy::CappedCopy;
pub use relocate::Relocation;
pub use rows::OutputRows;

/// A collection with its database.
pub struct Namespace {
    /// The name of the database.
    pub database: String,
    /// The name within it.
    pub collection: String,
}

impl Namespace {
    /// The target of a pipeline that reads from `database`.
    fn of(target: &Target, database: &str) -> Self {
        let database = target.database.as_deref().unwrap_or(database).to_owned();
        Self { database, collection: target.collection.clone() }
    }
}

/// Writes all rows; answers the log index of the last change, 0 for none. `database` is that of the pipeline.
///
/// # Errors
/// A row is refused, or the call fails.
pub async fn write_rows(
    write: &mut Write,
    rows: OutputRows,
    output: &Output,
    database: &str,
    bypass_validation: bool,
) -> Result<u64, ServiceError> {
    let target = match output {
        Output::Replace(target) => Namespace::of(target, database),
        Output::Merge(stage) => Namespace::of(&stage.into, database),
    };
    write.prepare_copy(database, &target.database).await?;
    let written = match output {
        Output::Replace(out) => {
            replace::run(write, rows, &target, out.time_series.as_ref(), bypass_validation).await
        }
        Output::Merge(stage) => merge::run(write, rows, stage, &target, bypass_validation).await,
    };
    written.map_err(|error| in_collection(error, &target.database, &target.collection))
}
