//! The load of a cluster as lines. Each chart has its figures as text too.

use std::fmt::Write;

use askama::Template;
use askama::filters::HtmlSafe;

use super::widgets::number;
use crate::fleet::{Incident, Point};
use crate::model::Moment;

/// The size of the drawing, which is stretched to its place.
const SIZE: f32 = 1000.0;

/// A name, and the value of a point if it has one.
type Measure = (&'static str, fn(&Point) -> Option<f32>);

/// A title, a unit, the lowest top of the scale, and the lines.
const CHARTS: [(&str, &str, f32, &[Measure]); 6] = [
    (
        "Operations",
        "per second",
        1.0,
        &[("Reads", |at| Some(at.reads / at.seconds)), ("Writes", |at| Some(at.writes / at.seconds))],
    ),
    (
        "Read latency",
        "ms",
        1.0,
        &[("p50", |at| Some(at.read_millis?.0)), ("p99", |at| Some(at.read_millis?.1))],
    ),
    (
        "Write latency",
        "ms",
        1.0,
        &[("p50", |at| Some(at.write_millis?.0)), ("p99", |at| Some(at.write_millis?.1))],
    ),
    ("Replication lag", "entries", 10.0, &[("Slowest member", |at| Some(at.lag))]),
    ("Disk", "% in use", 100.0, &[("Fullest disk", |at| (at.disk > 0.0).then_some(at.disk))]),
    (
        "KMS probes",
        "per minute",
        10.0,
        &[
            ("Passed", |at| Some(60.0 * (at.probes - at.failed_probes).max(0.0) / at.seconds)),
            ("Failed", |at| Some(60.0 * at.failed_probes / at.seconds)),
        ],
    ),
];

#[derive(Template)]
#[template(path = "widgets/chart.html")]
pub struct Chart {
    title: &'static str,
    unit: &'static str,
    top: f32,
    /// The first and the last time.
    times: [String; 2],
    /// Round times, after the percentage of the width at which each is.
    ticks: Vec<(i32, String)>,
    marks: Vec<Mark>,
    lines: Vec<Line>,
}

/// An incident, as a line through all charts.
#[derive(Clone)]
pub struct Mark {
    x: i32,
    pub class: &'static str,
    pub name: &'static str,
    pub time: String,
}

impl HtmlSafe for Chart {}

struct Line {
    name: &'static str,
    path: String,
    /// The last value, the mean and the peak.
    figures: [String; 3],
}

/// `points` are `step` seconds apart, but for gaps.
pub fn charts(points: &[Point], incidents: &[(Moment, Incident)], step: i64, now: Moment) -> Vec<Chart> {
    let Some(first) = points.first().map(|point| point.start) else { return Vec::new() };
    let seconds = (now.0 - now.0 % step - first.0).max(step) as f32;
    let mark = |&(at, incident): &(Moment, Incident)| {
        let (class, name) = match incident {
            Incident::Election => ("election", "Election"),
            Incident::Rotation => ("rotation", "Rotation of master keys"),
            Incident::Denial => ("denial", "Key denied"),
        };
        let x = (SIZE * (at.0 - first.0) as f32 / seconds).min(SIZE) as i32;
        Mark { x, class, name, time: at.time_of_day() }
    };
    let marks: Vec<_> = incidents.iter().filter(|(at, _)| *at >= first).map(mark).collect();
    let chart = |(title, unit, least, measures): (_, _, f32, &[Measure])| {
        let top = round_up(
            measures.iter().flat_map(|(_, value)| points.iter().filter_map(value)).fold(least, f32::max),
        );
        let line = |&(name, value): &Measure| {
            let values: Vec<_> =
                points.iter().filter_map(|point| Some((point.start.0 - first.0, value(point)?))).collect();
            let mut path = String::new();
            let mut before = None;
            for &(time, value) in &values {
                let x = (SIZE * time as f32 / seconds) as i32;
                let y = (SIZE - SIZE * value / top) as i32;
                // A point after a gap is drawn as a dot.
                let _ = if before.replace(time) == Some(time - step) {
                    write!(path, "L{x} {y}")
                } else {
                    write!(path, "M{x} {y}h1")
                };
            }
            let all = || values.iter().map(|(_, value)| f64::from(*value));
            let figures = [
                all().next_back(),
                all().reduce(|sum, value| sum + value).map(|sum| sum / values.len() as f64),
                all().reduce(f64::max),
            ];
            Line { name, path, figures: figures.map(|figure| figure.map_or("None".to_owned(), number)) }
        };
        Chart {
            title,
            unit,
            top,
            times: [first, now].map(Moment::time_of_day),
            ticks: ticks(first, seconds as i64),
            marks: marks.clone(),
            lines: measures.iter().map(line).collect(),
        }
    };
    CHARTS.map(chart).into()
}

/// At most four, so that their labels don't touch on a phone.
fn ticks(first: Moment, seconds: i64) -> Vec<(i32, String)> {
    let steps = [10, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10_800, 21_600];
    let step = steps.into_iter().find(|step| seconds < 4 * step).unwrap_or(28_800);
    let label = |time| Moment(time).readable()[11..if step < 60 { 19 } else { 16 }].to_owned();
    let times = (first.0 + (-first.0).rem_euclid(step)..=first.0 + seconds).step_by(step as usize);
    times.map(|time| ((100 * (time - first.0) / seconds) as i32, label(time))).collect()
}

impl Chart {
    pub fn marks(&self) -> &[Mark] {
        &self.marks
    }

    fn scale(&self) -> [String; 3] {
        [1.0, 0.5, 0.0].map(|part| number(f64::from(self.top) * part))
    }
}

/// The next number that is round, as its half is.
fn round_up(value: f32) -> f32 {
    let unit = 10_f32.powf(value.log10().floor());
    [1.0, 2.0, 4.0, 6.0, 8.0]
        .into_iter()
        .map(|digit| digit * unit)
        .find(|round| *round >= value)
        .unwrap_or(10.0 * unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_broken_where_no_member_answered() {
        let point = |(start, reads)| Point { start: Moment(start), seconds: 10.0, reads, ..Point::default() };
        let all = charts(
            &[(0, 100.0), (10, 300.0), (40, 200.0)].map(point),
            &[(Moment(20), Incident::Denial)],
            10,
            Moment(45),
        );
        assert_eq!((all[0].marks[0].x, all[0].ticks[1].clone()), (500, (75, "00:00:30".to_owned())));
        assert_eq!(all[0].scale(), ["40", "20", "0"]);
        assert_eq!(all[0].lines[0].path, "M0 750h1L250 250M1000 500h1");
        assert_eq!(
            (all[0].lines[0].figures.join(" "), all[1].lines[1].path.as_str()),
            ("20 20 30".to_owned(), "")
        );
    }
}
