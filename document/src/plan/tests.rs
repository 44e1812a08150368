//! Plans, executed on an in-memory store with real index entries.

mod choices;
mod index_ranges;
mod large;
mod random;
mod searches;
mod store;
mod trials;
