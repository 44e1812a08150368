//! The timeline of a run as a picture: faults, leaders, operations and violations over one time axis.
//!
//! It is self-contained, with a legend, units and tooltips. It stays readable for runs of minutes and hours: bars have
//! a minimum width, and seconds are merged if there are many.

mod elements;
mod fault_lanes;
mod leader_lanes;
mod rates;
mod scale;
mod style;

use elements::{line, rectangle, text, tip};
use scale::Time;
use svg::node::element::{Group, Polygon, Style};
use svg::{Document, Node};

use super::Timeline;
use super::units::{clock, span};

/// Width of the picture, in pixels.
const WIDTH: f64 = 1200.0;

/// The start of the time axis, after the names of faults.
const LEFT: f64 = 212.0;

/// Space after the time axis.
const RIGHT: f64 = 24.0;

/// Most violations listed below the picture.
const MAX_LISTED: usize = 8;

/// Most characters of a violation in the list: what fits in a line.
const MAX_LETTERS: usize = 180;

/// Draws a timeline.
pub fn timeline_svg(timeline: &Timeline, title: &str) -> String {
    let time = Time { left: LEFT, width: WIDTH - LEFT - RIGHT, length: timeline.length.max(1) };
    let mut lanes = Group::new();
    let top = 92.0;
    let mut y = headed(&mut lanes, top, "Faults");
    y = fault_lanes::draw(&mut lanes, &time, y, &timeline.faults);
    y = headed(&mut lanes, y + 12.0, "Leader, with its term");
    y = leader_lanes::draw(&mut lanes, &time, y, timeline);
    y = rates::draw(&mut lanes, &time, y + 22.0, &timeline.operations);
    let bottom = y;

    let mut front = Group::new();
    draw_violations(&mut front, &time, top, bottom, timeline);
    let axis = draw_axis(&time, top, bottom);
    y = list_violations(&mut front, bottom + 52.0, timeline);

    let height = y + 8.0;
    let document = Document::new()
        .set("viewBox", (0, 0, WIDTH, elements::round(height)))
        .set("width", WIDTH)
        .set("height", elements::round(height))
        .set("role", "img")
        .add(tip(title))
        .add(Style::new(style::STYLE))
        .add(rectangle(0.0, 0.0, WIDTH, height, "page"))
        .add(text(16.0, 26.0, "start", "title", title))
        .add(text(16.0, 44.0, "start", "soft", subtitle(timeline)))
        .add(legend())
        // The grid is drawn over the bands of the lanes.
        .add(lanes)
        .add(axis)
        .add(front);
    document.to_string()
}

fn headed(group: &mut Group, y: f64, head: &str) -> f64 {
    group.append(text(16.0, y + 11.0, "start", "head", head));
    y + 16.0
}

fn subtitle(timeline: &Timeline) -> String {
    let done = timeline.faults.iter().filter(|fault| fault.outcome != "skipped").count();
    let violations = match timeline.violations.len() {
        0 => "no violation".to_owned(),
        1 => "one violation".to_owned(),
        count => format!("{count} violations"),
    };
    let length = span(timeline.length);
    let members = timeline.members.len();
    let skipped = timeline.faults.len() - done;
    format!("{length}, {members} members, {done} faults ({skipped} skipped), {violations}")
}

/// What the marks mean.
fn legend() -> Group {
    let y = 66.0;
    let mut group = Group::new();
    let mut x = 16.0;
    let entries = [
        ("f0 bar", "active fault, coloured by family"),
        ("f0 unknown", "fault that may be in force"),
        ("skipped", "skipped fault"),
        ("term0", "leads"),
        ("ok", "acknowledged"),
        ("silence", "nothing acknowledged"),
        ("refused", "refused"),
        ("lost", "unknown outcome"),
        ("violation", "violation"),
    ];
    for (class, label) in entries {
        match class {
            "skipped" => group.append(line((x + 7.0, y - 7.0), (x + 7.0, y - 1.0), class)),
            "violation" => group.append(line((x + 7.0, y - 9.0), (x + 7.0, y + 2.0), class)),
            _ => group.append(rectangle(x, y - 9.0, 14.0, 10.0, class)),
        }
        group.append(text(x + 19.0, y, "start", "", label));
        // About six pixels per character.
        x += 19.0 + 5.9 * label.chars().count() as f64 + 20.0;
    }
    group
}

fn draw_axis(time: &Time, top: f64, bottom: f64) -> Group {
    let mut group = Group::new();
    let short = time.length < 120_000_000_000;
    for tick in time.ticks() {
        let x = time.x(tick);
        group.append(line((x, top), (x, bottom + 4.0), "grid"));
        let label = if short { (tick / 1_000_000_000).to_string() } else { clock(tick) };
        group.append(text(x, bottom + 17.0, "middle", "soft", label));
    }
    let unit = if short { "seconds" } else { "minutes:seconds" };
    let name = format!("time since the start of the run, {unit}");
    group.append(text(time.left + time.width / 2.0, bottom + 32.0, "middle", "soft", name));
    group
}

fn draw_violations(group: &mut Group, time: &Time, top: f64, bottom: f64, timeline: &Timeline) {
    for (place, (moment, what)) in timeline.violations.iter().take(MAX_LISTED * 10).enumerate() {
        let x = time.x(*moment);
        let said = tip(format!("violation {} at {}: {what}", place + 1, clock(*moment)));
        let points = format!("{:.1},{top} {:.1},{top} {x:.1},{:.1}", x - 5.0, x + 5.0, top + 9.0);
        let mark = Polygon::new().set("points", points).set("class", "bad").add(said.clone());
        group.append(line((x, top), (x, bottom), "violation").add(said));
        group.append(mark);
        if place < MAX_LISTED {
            group.append(text(x, top - 3.0, "middle", "bad", (place + 1).to_string()));
        }
    }
}

/// Writes the violations starting at `y` and returns their end.
fn list_violations(group: &mut Group, y: f64, timeline: &Timeline) -> f64 {
    let mut y = y;
    let mut add = |line: String| {
        group.append(text(16.0, y, "start", "bad", line));
        y += 15.0;
    };
    for (place, (moment, what)) in timeline.violations.iter().take(MAX_LISTED).enumerate() {
        let what: String = match what.char_indices().nth(MAX_LETTERS) {
            Some((end, _)) => format!("{}…", &what[..end]),
            None => what.clone(),
        };
        add(format!("{} at {}: {what}", place + 1, clock(*moment)));
    }
    if timeline.violations.len() > MAX_LISTED {
        add(format!("and {} more", timeline.violations.len() - MAX_LISTED));
    }
    y
}
