//! Hybrid search: `$score` gives rows a score, and `$rankFusion` and `$scoreFusion` combine the rankings of several pipelines.
//!
//! | file | content |
//! | --- | --- |
//! | `score` | `$score` |
//! | `fusion`, `input` | the syntax of both fusions, and of their input pipelines |
//! | `fusing` | a fusion at work |
//! | `normalization` | scales scores to the range from 0 to 1 |
//! | `details` | `{$meta: "scoreDetails"}` |

mod details;
mod fusing;
mod fusion;
mod input;
mod normalization;
mod score;

pub(super) use fusing::Fusing;
pub(super) use fusion::Fusion;
pub(super) use score::{Score, Scoring};

/// Whether a stage with this name is a fusion.
pub(crate) fn is_fusion(name: &str) -> bool {
    matches!(name, "$rankFusion" | "$scoreFusion")
}
