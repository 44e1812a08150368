//! The output of a pipeline that ends with `$out` or `$merge`. The caller executes these stages.

mod merge;
mod target;

pub use merge::{MergeStage, WhenMatched, WhenNotMatched};
pub use target::Target;
pub(super) use target::parse_out;

/// The last stage of a pipeline that writes.
#[derive(Clone, Debug)]
pub enum Output {
    /// `$out`: the rows replace a collection.
    Replace(Target),
    /// `$merge`: the rows are merged into a collection.
    Merge(MergeStage),
}
