//! A lane for each fault, grouped by family.

use std::collections::{BTreeMap, BTreeSet};

use svg::Node;
use svg::node::element::Group;

use super::elements::{line, rectangle, text, tip};
use super::scale::Time;
use super::style::family_class;
use crate::report::FaultSpan;
use crate::report::units::{clock, span};

/// Height of a lane.
const LANE: f64 = 15.0;

/// Most bars in a picture, so that viewers stay fast.
const MAX_BARS: usize = 20_000;

/// The part of a fault's name before the first hyphen.
fn family(fault: &str) -> &str {
    fault.split('-').next().unwrap_or(fault)
}

/// Draws the lanes starting at `top` and returns their end.
pub(super) fn draw(group: &mut Group, time: &Time, top: f64, faults: &[FaultSpan]) -> f64 {
    // Sorted by name, so by family too.
    let mut lanes: BTreeMap<&str, Vec<&FaultSpan>> = BTreeMap::new();
    for fault in faults.iter().take(MAX_BARS) {
        lanes.entry(&fault.fault).or_default().push(fault);
    }
    let families: BTreeSet<&str> = lanes.keys().map(|fault| family(fault)).collect();
    let places: BTreeMap<&str, usize> = families.into_iter().zip(0..).collect();
    let mut y = top;
    for (fault, spans) in lanes {
        let place = places[family(fault)];
        let class = family_class(family(fault), place);
        if place.is_multiple_of(2) {
            group.append(rectangle(time.left, y, time.width, LANE, "band"));
        }
        group.append(rectangle(time.left - 4.0, y, 4.0, LANE, &format!("{class} bar")));
        let done = spans.iter().filter(|fault| fault.outcome != "skipped").count();
        let label = text(time.left - 10.0, y + LANE - 4.0, "end", "", format!("{fault} ×{done}"));
        group.append(label);
        for span in spans {
            draw_span(group, time, y, span, &class);
        }
        y += LANE;
    }
    if faults.len() > MAX_BARS {
        let more = format!("{} more faults are not shown", faults.len() - MAX_BARS);
        group.append(text(time.left, y + 12.0, "start", "soft", more));
        y += LANE;
    }
    y
}

fn draw_span(group: &mut Group, time: &Time, y: f64, fault: &FaultSpan, class: &str) {
    let said = tip(format!(
        "{}: {}\n{}, {} to {} ({})",
        fault.fault,
        fault.detail,
        fault.outcome,
        clock(fault.from),
        clock(fault.to),
        span(fault.to.saturating_sub(fault.from))
    ));
    let x = time.x(fault.from);
    if fault.outcome == "skipped" {
        let top = y + LANE / 2.0 - 3.0;
        let bottom = y + LANE / 2.0 + 3.0;
        group.append(line((x, top), (x, bottom), "skipped").add(said));
        return;
    }
    // A momentary fault is visible too.
    let width = (time.x(fault.to) - x).max(2.0);
    let outcome = if fault.outcome == "installed" { "bar" } else { "unknown" };
    group.append(rectangle(x, y + 2.0, width, LANE - 4.0, &format!("{class} {outcome}")).add(said));
}
