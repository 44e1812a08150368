//! The parts of `coffer import`: reading files, deriving ids, writing, showing progress.

mod arrays;
pub mod batch;
pub mod column;
pub mod earlier;
mod header;
pub mod ids;
mod insert;
pub mod json;
pub mod layout;
mod modes;
pub mod pointer;
pub mod progress;
pub mod reader;
mod records;
pub mod table;
pub mod tally;
mod title;
