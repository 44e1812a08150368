//! Random values, documents and filters for the tests of this crate, reproducible from a seed.

mod filters;
mod hostile;
mod memory_host;
mod numbers;
mod thresholds;
mod values;

pub(crate) use filters::{random_condition, random_filter};
pub(crate) use memory_host::MemoryHost;
pub(crate) use thresholds::widen;
pub(crate) use values::{random_document, random_value};
