//! The page of docs is the page that is served.

use std::collections::BTreeSet;

use coffer_storage::write_stages::Stage;

use super::sample::{GAUGES, Series};
use super::{COUNTERS, HISTOGRAMS};

const DOCS: &str = include_str!("../../../docs/metrics.md");

#[test]
fn the_docs_list_every_metric_and_no_other() {
    let counters = COUNTERS.iter().map(|(name, _)| (*name, "counter"));
    let histograms = HISTOGRAMS.iter().map(|(name, _, _)| (*name, "histogram"));
    let gauges = GAUGES.iter().map(|(name, _)| (*name, "gauge"));
    let expected: BTreeSet<_> = counters.chain(histograms).chain(gauges).collect();
    let rows = DOCS.lines().filter(|line| line.starts_with("| `coffer_"));
    let cells = rows.map(|row| row.split('|').map(str::trim).collect::<Vec<_>>());
    let listed: Vec<_> =
        cells.map(|cells| (cells[1].trim_matches('`').to_owned(), cells[2].to_owned())).collect();
    let listed: BTreeSet<_> = listed.iter().map(|(name, kind)| (name.as_str(), kind.as_str())).collect();
    assert_eq!(listed, expected);
}

#[test]
fn the_docs_explain_every_stage() {
    let (_, table) = DOCS.split_once("| stage | ").expect("a table of stages");
    let (table, _) = table.split_once("\n\n").expect("its end");
    let names: Vec<_> = table.lines().filter_map(|row| row.strip_prefix("| `")?.split('`').next()).collect();
    assert_eq!(names, Stage::ALL.map(Stage::name));
}

#[test]
fn bounds_grow() {
    for (name, _, bounds) in HISTOGRAMS {
        assert!(bounds.is_sorted_by(|one, next| one < next), "{name}");
    }
}

#[test]
fn a_series_ends_once() {
    let peers = Series::new();
    assert!(peers.replace([1, 2, 3]).is_empty());
    assert_eq!(peers.replace([2, 4]), [1, 3]);
    assert_eq!(peers.replace([]), [2, 4]);
    assert!(peers.replace([]).is_empty());
}
