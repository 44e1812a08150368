//! Real `cofferd` processes, one at a time: starts, failed starts, sealing and shutdown.
//!
//! Replica sets of several members are tested in `cluster-tests`.

mod chaos_build;
mod cursors;
mod directory;
mod failing;
mod first_start;
mod priority;
mod process;
mod refusals;
mod sealing;
mod stopping;

// The package's build script wraps `free` in every program, and this crate has the wrapper.
use coffer_storage as _;
