//! The summary of a run, as text.

use std::collections::BTreeMap;
use std::fmt::Write;

use comfy_table::presets::UTF8_FULL_CONDENSED;
use comfy_table::{CellAlignment, Table};

use super::units::{clock, grouped, span};
use super::{FaultSpan, RunReport};
use crate::checkers::Verdict;

/// Most events listed per violation.
const EVENTS: usize = 12;

/// The summary of a run: any violations, the clients' results, the injected faults, and how to reproduce it. Ends with
/// a line feed.
pub fn summary(report: &RunReport) -> String {
    let mut text = String::new();
    let timeline = &report.timeline;
    let _ = writeln!(
        text,
        "Chaos run of {} with seed {} and {} members: {}",
        span(timeline.length),
        report.seed,
        timeline.members.len(),
        result(report)
    );
    let _ = writeln!(text, "Repeat with: {}", report.command);
    for (name, value) in &report.options {
        let _ = writeln!(text, "  {name} = {value}");
    }
    let _ = writeln!(text, "\n{}", findings(report));
    violations(&mut text, report);
    let _ = writeln!(text, "\n{}", operations(report));
    let (from, to) = report.longest_silence;
    let _ = writeln!(
        text,
        "Longest time without an acknowledged write: {}, from {} to {}{}",
        span(to.saturating_sub(from)),
        clock(from),
        clock(to),
        meanwhile(&timeline.faults, from, to)
    );
    let terms: std::collections::BTreeSet<u64> = timeline.leaders.iter().map(|leader| leader.term).collect();
    let _ = writeln!(text, "Terms with a leader: {}", terms.len());
    if !timeline.faults.is_empty() {
        let _ = writeln!(text, "\n{}", faults(&timeline.faults));
    }
    text
}

fn result(report: &RunReport) -> String {
    let violated = report.findings.iter().filter(|found| found.verdict.is_violated()).count();
    let seen = report.timeline.violations.len();
    match (violated, seen, report.undecided()) {
        (0, 0, 0) if report.findings.is_empty() => "nothing was checked".to_owned(),
        (0, 0, 0) => "no violation".to_owned(),
        (0, 0, undecided) => format!("no violation, but {undecided} of {} undecided", report.findings.len()),
        (0, seen, _) => format!("VIOLATED: {seen} violations during the run"),
        _ => format!("VIOLATED: {violated} of {} invariants", report.findings.len()),
    }
}

fn table(header: &[&str], numbers: std::ops::Range<usize>) -> Table {
    let mut table = Table::new();
    table.load_style(UTF8_FULL_CONDENSED);
    table.set_header(header.to_vec());
    for column in numbers {
        if let Some(column) = table.column_mut(column) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    table
}

fn findings(report: &RunReport) -> Table {
    let mut table = table(&["of", "invariant", "verdict", "checked"], 3..4);
    for found in &report.findings {
        let (verdict, looked_at) = match &found.verdict {
            Verdict::Holds { looked_at: 0 } => ("holds (nothing to check)".to_owned(), "0".to_owned()),
            Verdict::Holds { looked_at } => ("holds".to_owned(), grouped(*looked_at)),
            Verdict::Violated(violations) => (format!("VIOLATED ({})", violations.len()), String::new()),
            Verdict::Undecided(_) => ("undecided".to_owned(), String::new()),
        };
        table.add_row([found.subject.clone(), found.name.clone(), verdict, looked_at]);
    }
    table
}

/// All violations in full, the reasons for undecided checks, and the notes of checkers.
fn violations(text: &mut String, report: &RunReport) {
    for (time, what) in &report.timeline.violations {
        let _ = writeln!(text, "VIOLATED during the run, at {}: {what}", clock(*time));
    }
    for found in &report.findings {
        let of = format!("{} {}", found.subject, found.name);
        match &found.verdict {
            Verdict::Holds { .. } => {
                if let Some(note) = &found.note {
                    let _ = writeln!(text, "{of}: {note}");
                }
            }
            Verdict::Undecided(why) => {
                let _ = writeln!(text, "undecided {of}: {why}");
            }
            Verdict::Violated(violations) => {
                for violation in violations {
                    let events = &violation.events;
                    let listed: Vec<String> = events.iter().take(EVENTS).map(u64::to_string).collect();
                    let more = if events.len() > EVENTS { ", …" } else { "" };
                    let shown = match listed.len() {
                        0 => String::new(),
                        _ => format!(" (events {}{more})", listed.join(", ")),
                    };
                    let _ = writeln!(text, "VIOLATED {of}: {}{shown}", violation.what);
                }
                let _ = writeln!(text, "  from: {}", found.source);
            }
        }
    }
}

fn operations(report: &RunReport) -> Table {
    let header = ["workload", "acknowledged", "refused", "unknown", "median", "99 %", "longest"];
    let mut table = table(&header, 1..7);
    for count in &report.workloads {
        let mut row = vec![count.workload.clone()];
        row.extend([count.ok, count.failed, count.unknown].map(grouped));
        row.extend([count.p50, count.p99, count.longest].map(span));
        table.add_row(row);
    }
    table
}

/// The faults that were active between `from` and `to`.
fn meanwhile(faults: &[FaultSpan], from: u64, to: u64) -> String {
    let mut names: Vec<&str> = faults
        .iter()
        .filter(|fault| fault.outcome != "skipped" && fault.from < to && fault.to > from)
        .map(|fault| fault.fault.as_str())
        .collect();
    names.sort_unstable();
    names.dedup();
    if names.is_empty() { String::new() } else { format!(" (meanwhile: {})", names.join(", ")) }
}

fn faults(faults: &[FaultSpan]) -> Table {
    #[derive(Default)]
    struct Count {
        installed: u64,
        skipped: u64,
        unknown: u64,
        in_force: u64,
        why: String,
    }
    let mut counts: BTreeMap<&str, Count> = BTreeMap::new();
    for fault in faults {
        let count = counts.entry(&fault.fault).or_default();
        match fault.outcome {
            "installed" => count.installed += 1,
            "skipped" => {
                count.skipped += 1;
                count.why.clone_from(&fault.detail);
            }
            _ => count.unknown += 1,
        }
        count.in_force += fault.to.saturating_sub(fault.from);
    }
    let mut table =
        table(&["fault", "installed", "skipped", "unknown", "in force", "last skipped because"], 1..5);
    for (name, count) in counts {
        let mut row = vec![name.to_owned()];
        row.extend([count.installed, count.skipped, count.unknown].map(grouped));
        row.extend([span(count.in_force), shortened(&count.why)]);
        table.add_row(row);
    }
    table
}

/// The first line of a text, shortened to fit into a table.
fn shortened(text: &str) -> String {
    const MOST: usize = 60;
    let line = text.lines().next().unwrap_or_default();
    if line.chars().count() <= MOST {
        return line.to_owned();
    }
    format!("{}…", line.chars().take(MOST - 1).collect::<String>())
}
