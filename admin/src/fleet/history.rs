//! The recent load of a cluster, from the totals in its members' statuses. It is kept in memory.

use std::collections::{BTreeMap, VecDeque};

use coffer_client::status::MemberUsage;

use super::{MemberView, View};
use crate::model::{DAY, HOUR, Moment};

/// What is kept, and the seconds of each point. Together about 30 KiB.
const RESOLUTIONS: [(i64, i64); 2] = [(HOUR, 10), (DAY, 300)];

/// What happened on all members in one step of time.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Point {
    pub start: Moment,
    /// How much of the step was watched.
    pub seconds: f32,
    pub reads: f32,
    pub writes: f32,
    pub read_millis: f32,
    pub write_millis: f32,
    pub probes: f32,
    pub failed_probes: f32,
    /// Of the member that is worst off: entries behind the leader, and the percentage of the disk in use.
    pub lag: f32,
    pub disk: f32,
}

#[derive(Default)]
pub struct History {
    points: [VecDeque<Point>; 2],
    /// The last look, with each member's number of starts.
    last: (Moment, BTreeMap<u64, (u64, MemberUsage)>),
}

impl History {
    pub fn add(&mut self, view: &View, now: Moment) {
        let of = |member: &MemberView| {
            Some((member.id, (member.current()?.incarnation, member.current()?.usage?)))
        };
        let (then, before) =
            std::mem::replace(&mut self.last, (now, view.members.iter().filter_map(of).collect()));
        if before.is_empty() || self.last.1.is_empty() || now < then {
            return;
        }
        let lag = view.members.iter().filter_map(|member| view.lag(member)).max().unwrap_or(0);
        for (points, (kept, step)) in self.points.iter_mut().zip(RESOLUTIONS) {
            let start = Moment(now.0 - now.0 % step);
            let mut point =
                points.pop_back_if(|last| last.start >= start).unwrap_or(Point { start, ..Point::default() });
            point.seconds += (now.0 - then.0) as f32;
            point.lag = point.lag.max(lag as f32);
            for (id, (starts, usage)) in &self.last.1 {
                point.add(
                    usage,
                    before
                        .get(id)
                        .filter(|(earlier, _)| earlier == starts)
                        .map_or(usage, |(_, before)| before),
                );
            }
            points.push_back(point);
            while points.pop_front_if(|oldest| oldest.start.plus(kept) < start).is_some() {}
        }
    }

    /// The points of the last hour or day, and the seconds of each.
    pub fn points(&self, of_day: bool, now: Moment) -> (Vec<Point>, i64) {
        let (kept, step) = RESOLUTIONS[usize::from(of_day)];
        let recent = self.points[usize::from(of_day)]
            .iter()
            .filter(|point| point.start.plus(kept) >= now && point.seconds > 0.0);
        (recent.copied().collect(), step)
    }
}

impl Point {
    fn add(&mut self, now: &MemberUsage, before: &MemberUsage) {
        let growth = |of: fn(&MemberUsage) -> u64| of(now).saturating_sub(of(before)) as f32;
        self.reads += growth(|usage| usage.reads);
        self.writes += growth(|usage| usage.writes);
        self.read_millis += growth(|usage| usage.read_micros) / 1000.0;
        self.write_millis += growth(|usage| usage.write_micros) / 1000.0;
        self.probes += growth(|usage| usage.kms_probes);
        self.failed_probes += growth(|usage| usage.failed_kms_probes);
        self.disk = self.disk.max(
            100.0 * now.disk_bytes.saturating_sub(now.free_disk_bytes) as f32 / now.disk_bytes.max(1) as f32,
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fleet::examples::{member, view};

    #[test]
    fn totals_become_points_without_a_spike_at_a_restart_and_are_bounded() {
        let mut history = History::default();
        for second in (0..2 * DAY).step_by(5) {
            let mut member = member(1, "accessible");
            let status = member.status.as_mut().unwrap();
            status.incarnation = second as u64 / 1000;
            status.usage = Some(MemberUsage { reads: 3 * (second as u64 % 1000), ..Default::default() });
            history.add(&view([member]), Moment(second));
        }
        assert_eq!(history.points.each_ref().map(VecDeque::len), [361, 289]);
        let (points, _) = history.points(false, Moment(2 * DAY));
        assert!(points.iter().all(|point| [1.5, 3.0].contains(&(point.reads / point.seconds))));
    }
}
