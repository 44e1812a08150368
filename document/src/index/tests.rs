//! Tables of specifications, documents and their entries.

mod entries;
mod golden;
mod specs;
