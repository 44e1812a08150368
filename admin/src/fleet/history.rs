//! The recent load of a cluster, from the totals in its members' statuses. It is kept in memory.

use std::collections::{BTreeMap, VecDeque};

use coffer_client::status::MemberUsage;
use coffer_proto::latency;

use super::{MemberView, View};
use crate::model::{DAY, HOUR, Moment};

/// What is kept, and the seconds of each point. Together about 40 KiB.
const RESOLUTIONS: [(i64, i64); 2] = [(HOUR, 10), (DAY, 300)];

const MAX_INCIDENTS: usize = 100;

/// What happened on all members in one step of time.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Point {
    pub start: Moment,
    /// How much of the step was watched.
    pub seconds: f32,
    pub reads: f32,
    pub writes: f32,
    /// The median and the 99th percentile; `None` without operations.
    pub read_millis: Option<(f32, f32)>,
    pub write_millis: Option<(f32, f32)>,
    pub probes: f32,
    pub failed_probes: f32,
    /// Of the member that is worst off: entries behind the leader, and the percentage of the disk in use.
    pub lag: f32,
    pub disk: f32,
}

/// Something that explains a change of the load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Incident {
    Election,
    Rotation,
    Denial,
}

#[derive(Default)]
pub struct History {
    series: [Series; 2],
    /// The last look, by member.
    last: (Moment, BTreeMap<u64, Totals>),
    incidents: VecDeque<(Moment, Incident)>,
    /// As last known: the term, the versions of the members' master keys, and whether one was denied the key.
    term: Option<u64>,
    master_versions: BTreeMap<u64, u64>,
    is_denied: bool,
}

#[derive(Default)]
struct Series {
    points: VecDeque<Point>,
    /// The histograms of reads and of writes in the newest point.
    latencies: [Vec<u64>; 2],
}

/// What a member has counted since it started.
struct Totals {
    starts: u64,
    usage: MemberUsage,
    latencies: [Vec<u64>; 2],
}

impl History {
    pub fn add(&mut self, view: &View, now: Moment) {
        self.note_incidents(view, now);
        let of = |member: &MemberView| {
            let status = member.current()?;
            let latencies = [status.read_latencies.clone(), status.write_latencies.clone()];
            Some((member.id, Totals { starts: status.incarnation, usage: status.usage?, latencies }))
        };
        let (then, before) =
            std::mem::replace(&mut self.last, (now, view.members.iter().filter_map(of).collect()));
        if before.is_empty() || self.last.1.is_empty() || now < then {
            return;
        }
        let lag = view.members.iter().filter_map(|member| view.lag(member)).max().unwrap_or(0);
        for (Series { points, latencies }, (kept, step)) in self.series.iter_mut().zip(RESOLUTIONS) {
            let start = Moment(now.0 - now.0 % step);
            let mut point = points.pop_back_if(|last| last.start >= start).unwrap_or_else(|| {
                *latencies = Default::default();
                Point { start, ..Point::default() }
            });
            point.seconds += (now.0 - then.0) as f32;
            point.lag = point.lag.max(lag as f32);
            for (id, totals) in &self.last.1 {
                let before = before.get(id).filter(|before| before.starts == totals.starts).unwrap_or(totals);
                point.add(&totals.usage, &before.usage);
                for (kind, sum) in latencies.iter_mut().enumerate() {
                    add_growth(sum, &totals.latencies[kind], &before.latencies[kind]);
                }
            }
            [point.read_millis, point.write_millis] = latencies.each_ref().map(|histogram| {
                let millis = |part| Some((latency::quantile(histogram, part)? / 1000.0) as f32);
                millis(0.5).zip(millis(0.99))
            });
            points.push_back(point);
            while points.pop_front_if(|oldest| oldest.start.plus(kept) < start).is_some() {}
        }
    }

    /// The points of the last hour or day, and the seconds of each.
    pub fn points(&self, of_day: bool, now: Moment) -> (Vec<Point>, i64) {
        let (kept, step) = RESOLUTIONS[usize::from(of_day)];
        let all = self.series[usize::from(of_day)].points.iter();
        (all.filter(|point| point.start.plus(kept) >= now && point.seconds > 0.0).copied().collect(), step)
    }

    /// The oldest first.
    pub fn incidents(&self) -> Vec<(Moment, Incident)> {
        self.incidents.iter().copied().collect()
    }

    fn note_incidents(&mut self, view: &View, now: Moment) {
        let term = view.leader().and_then(MemberView::current).map(|status| status.term);
        let is_elected = term.is_some_and(|term| self.term.replace(term).is_some_and(|before| before < term));
        let mut has_rotated = false;
        let reports = view.details.iter().flat_map(|details| &details.work.members);
        // A member without encryption has version 0, and its first key is no rotation.
        for report in reports.filter(|report| report.master_version > 0) {
            let version = report.master_version.into();
            has_rotated |=
                self.master_versions.insert(report.member_id, version).is_some_and(|old| old < version);
        }
        let was_denied =
            std::mem::replace(&mut self.is_denied, view.members.iter().any(MemberView::was_denied));
        let news = [
            (is_elected, Incident::Election),
            (has_rotated, Incident::Rotation),
            (self.is_denied && !was_denied, Incident::Denial),
        ];
        for (_, incident) in news.into_iter().filter(|(is_new, _)| *is_new) {
            // Members rotate one after the other, and elections come in bursts.
            if !self.incidents.iter().any(|(at, known)| *known == incident && at.plus(60) > now) {
                self.incidents.push_back((now, incident));
            }
        }
        self.incidents.drain(..self.incidents.len().saturating_sub(MAX_INCIDENTS));
    }
}

fn add_growth(sum: &mut Vec<u64>, now: &[u64], before: &[u64]) {
    sum.resize(sum.len().max(now.len()), 0);
    for (bucket, count) in now.iter().enumerate() {
        sum[bucket] += count.saturating_sub(before.get(bucket).copied().unwrap_or(0));
    }
}

impl Point {
    fn add(&mut self, now: &MemberUsage, before: &MemberUsage) {
        let growth = |of: fn(&MemberUsage) -> u64| of(now).saturating_sub(of(before)) as f32;
        self.reads += growth(|usage| usage.reads);
        self.writes += growth(|usage| usage.writes);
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
        assert_eq!(history.series.each_ref().map(|series| series.points.len()), [361, 289]);
        let (points, _) = history.points(false, Moment(2 * DAY));
        assert!(points.iter().all(|point| [1.5, 3.0].contains(&(point.reads / point.seconds))));
    }

    #[test]
    fn percentiles_are_of_their_own_step_and_a_denial_is_marked_once() {
        let mut history = History::default();
        let mut histogram = Vec::new();
        for (second, micros, verdict) in [(0, 1, "accessible"), (5, 100_000, "denied"), (15, 1000, "denied")]
        {
            (0..100).for_each(|_| latency::count(&mut histogram, micros));
            let mut member = member(1, verdict);
            let status = member.status.as_mut().unwrap();
            (status.usage, status.read_latencies) = (Some(MemberUsage::default()), histogram.clone());
            history.add(&view([member]), Moment(second));
        }
        let (points, _) = history.points(false, Moment(15));
        for (point, exact) in points.iter().zip([100.0, 1.0]) {
            assert!((0.7..1.4).contains(&(point.read_millis.unwrap().0 / exact)), "{point:?}");
        }
        assert_eq!((points.len(), points[1].write_millis), (2, None));
        assert_eq!(history.incidents(), [(Moment(5), Incident::Denial)]);
    }
}
