//! The report of a run.

use std::collections::BTreeMap;

use serde::Serialize;

use super::workload_count::longest_silence;
use super::{Timeline, WorkloadCount, timeline_svg};
use crate::checkers::{Finding, Verdict};
use crate::history::History;

/// The parameters, the events and the findings of a run. Written as JSON next to the summary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RunReport {
    /// The seed of everything random.
    pub seed: u64,
    /// The command that reproduces the run.
    pub command: String,
    /// The effective options, by name.
    pub options: BTreeMap<String, String>,
    /// The results of the operations, by workload.
    pub workloads: Vec<WorkloadCount>,
    /// Start and end of the longest period without an acknowledged write, in nanoseconds since the start of the run.
    pub longest_silence: (u64, u64),
    /// The findings of checkers and invariants.
    pub findings: Vec<Finding>,
    /// What happened when.
    pub timeline: Timeline,
}

impl RunReport {
    /// Counts the operations of `histories` in a new report, and in `timeline`, whose length must be set.
    pub fn new(seed: u64, command: impl Into<String>, mut timeline: Timeline, histories: &[History]) -> Self {
        timeline.operations.clear();
        for history in histories {
            timeline.count(history);
        }
        Self {
            seed,
            command: command.into(),
            options: BTreeMap::new(),
            workloads: histories.iter().map(WorkloadCount::of).collect(),
            longest_silence: longest_silence(histories, timeline.length),
            findings: Vec::new(),
            timeline,
        }
    }

    /// Whether there was any violation, including those found during the run.
    pub fn is_violated(&self) -> bool {
        !self.timeline.violations.is_empty() || self.findings.iter().any(|found| found.verdict.is_violated())
    }

    /// The number of undecided checks.
    pub fn undecided(&self) -> usize {
        self.findings.iter().filter(|found| matches!(found.verdict, Verdict::Undecided(_))).count()
    }

    /// The timeline as a picture, with the checkers' violations at their times.
    pub fn picture(&self) -> String {
        let mut timeline = self.timeline.clone();
        for found in &self.findings {
            if let Verdict::Violated(violations) = &found.verdict {
                let seen = found.times.iter().zip(violations);
                let described = seen.map(|(time, violation)| {
                    (*time, format!("{} {}: {}", found.subject, found.name, violation.what))
                });
                timeline.violations.extend(described);
            }
        }
        timeline.violations.sort();
        timeline_svg(&timeline, &format!("Chaos run with seed {}", self.seed))
    }

    /// The report as JSON, for programs.
    pub fn to_json(&self) -> serde_json::Value {
        serde_json::to_value(self).expect("a report has a form in JSON")
    }
}
