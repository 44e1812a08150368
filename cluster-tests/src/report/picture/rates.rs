//! The number of operations completed in each second.

use svg::Node;
use svg::node::element::path::Data;
use svg::node::element::{Group, Path};

use super::elements::{line, rectangle, round, text, tip};
use super::scale::{SECOND, Time, round_up};
use crate::report::OperationCount;
use crate::report::units::{clock, grouped};

/// Height of a panel.
const PANEL: f64 = 84.0;

/// The minimum width of a bar in pixels, which determines the seconds per bin.
const BAR: f64 = 2.0;

/// The operations of several seconds.
struct Bin {
    from: u64,
    to: u64,
    count: OperationCount,
}

impl Bin {
    /// Operations per second.
    fn rate(&self, count: u64) -> f64 {
        count as f64 * SECOND / (self.to - self.from).max(1) as f64
    }

    fn said(&self) -> String {
        let OperationCount { ok, failed, unknown } = self.count;
        let counts = [ok, failed, unknown].map(grouped);
        let [ok, failed, unknown] = counts;
        format!(
            "{} to {}: {ok} acknowledged, {failed} refused, {unknown} of unknown outcome",
            clock(self.from),
            clock(self.to)
        )
    }
}

/// Draws two panels starting at `top` and returns their end.
pub(super) fn draw(group: &mut Group, time: &Time, top: f64, operations: &[OperationCount]) -> f64 {
    let bins = bins(time, operations);
    let greatest = bins.iter().map(|bin| bin.rate(bin.count.ok)).fold(0.0, f64::max);
    let panel = Panel { time, top, most: round_up(greatest) };
    panel.frame(group, "acknowledged", "operations per second");
    if !bins.is_empty() {
        group.append(panel.area(&bins));
    }
    for (from, to) in silences(time, operations) {
        let x = time.x(from);
        let said = format!("nothing was acknowledged from {} to {}", clock(from), clock(to));
        group.append(rectangle(x, top, (time.x(to) - x).max(1.0), PANEL, "silence").add(tip(said)));
    }
    // Above the area, so that each second has a tooltip.
    for bin in &bins {
        let (x, width) = panel.span(bin);
        group.append(rectangle(x, top, width, PANEL, "").set("fill-opacity", 0).add(tip(bin.said())));
    }

    let top = top + PANEL + 16.0;
    let greatest = bins.iter().map(|bin| bin.rate(bin.count.failed + bin.count.unknown)).fold(0.0, f64::max);
    let panel = Panel { time, top, most: round_up(greatest) };
    panel.frame(group, "refused, unknown", "operations per second");
    for bin in &bins {
        let (x, width) = panel.span(bin);
        let refused = panel.height(bin.rate(bin.count.failed));
        let unknown = panel.height(bin.rate(bin.count.unknown));
        let bottom = top + PANEL;
        for (class, y, height) in
            [("lost", bottom - unknown, unknown), ("refused", bottom - unknown - refused, refused)]
        {
            if height > 0.0 {
                group.append(rectangle(x, y, width, height, class).add(tip(bin.said())));
            }
        }
    }
    top + PANEL
}

fn bins(time: &Time, operations: &[OperationCount]) -> Vec<Bin> {
    let seconds = time.length as f64 / SECOND;
    let per_bin = (BAR * seconds / time.width).ceil().max(1.0) as usize;
    let second = SECOND as u64;
    let chunks = operations.chunks(per_bin).enumerate();
    let all = chunks.map(|(place, chunk)| {
        let from = (place * per_bin) as u64 * second;
        let count = chunk.iter().fold(OperationCount::default(), |sum, count| OperationCount {
            ok: sum.ok + count.ok,
            failed: sum.failed + count.failed,
            unknown: sum.unknown + count.unknown,
        });
        Bin { from, to: (from + chunk.len() as u64 * second).min(time.length), count }
    });
    all.filter(|bin| bin.from < bin.to).collect()
}

/// The periods without acknowledgements, in whole seconds: wide bins would hide them.
fn silences(time: &Time, operations: &[OperationCount]) -> Vec<(u64, u64)> {
    let second = SECOND as u64;
    let mut found: Vec<(u64, u64)> = Vec::new();
    for (from, _) in (0..).step_by(SECOND as usize).zip(operations).filter(|(_, count)| count.ok == 0) {
        let to = (from + second).min(time.length);
        match found.last_mut() {
            Some((_, end)) if *end == from => *end = to,
            _ => found.push((from, to)),
        }
    }
    found
}

/// One panel with its axis.
struct Panel<'a> {
    time: &'a Time,
    top: f64,
    /// The value at its upper edge.
    most: f64,
}

impl Panel<'_> {
    fn height(&self, rate: f64) -> f64 {
        PANEL * rate / self.most
    }

    fn span(&self, bin: &Bin) -> (f64, f64) {
        let x = self.time.x(bin.from);
        (x, self.time.x(bin.to) - x)
    }

    fn frame(&self, group: &mut Group, name: &str, unit: &str) {
        let left = self.time.left;
        let right = self.time.right();
        let bottom = self.top + PANEL;
        for part in [0.0, 0.5, 1.0] {
            let y = bottom - PANEL * part;
            group.append(line((left, y), (right, y), if part == 0.0 { "edge" } else { "grid" }));
            let value = self.most * part;
            let label = if value.fract() == 0.0 { grouped(value as u64) } else { format!("{value:.1}") };
            group.append(text(left - 10.0, y + 4.0, "end", "soft", label));
        }
        group.append(text(left - 60.0, self.top + PANEL / 2.0 - 3.0, "end", "head", name));
        group.append(text(left - 60.0, self.top + PANEL / 2.0 + 11.0, "end", "soft", unit));
    }

    /// The rate of acknowledgements, as a stepped area.
    fn area(&self, bins: &[Bin]) -> Path {
        let bottom = self.top + PANEL;
        let mut data = Data::new().move_to((round(self.time.left), round(bottom)));
        for bin in bins {
            let y = round(bottom - self.height(bin.rate(bin.count.ok)));
            let (x, width) = self.span(bin);
            data = data.line_to((round(x), y)).line_to((round(x + width), y));
        }
        let end = bins.last().map_or(self.time.left, |bin| self.time.x(bin.to));
        data = data.line_to((round(end), round(bottom))).close();
        Path::new().set("d", data).set("class", "ok")
    }
}
