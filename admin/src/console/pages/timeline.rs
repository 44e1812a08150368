//! What can be restored, on a line from the oldest backup until now.

use askama::Template;
use askama::filters::HtmlSafe;
use coffer_client::backups::ListBackupsResponse;
use coffer_proto::check::Outcome;

use crate::fleet::checks::reported;
use crate::model::Moment;

/// Places are percentages of its width.
#[derive(Template)]
#[template(path = "widgets/timeline.html")]
pub struct Timeline {
    start: Moment,
    /// Whether every key was tried. Members then leave out the periods of those that failed.
    is_confirmed: bool,
    /// The place and the width of each period in which every moment can be restored, and its times.
    periods: Vec<(f64, f64, Moment, Moment)>,
    /// The place and the time of each, and whether it was tested.
    backups: Vec<(f64, Moment, bool)>,
}

impl HtmlSafe for Timeline {}

impl Timeline {
    /// `None` without backups.
    pub fn of(listed: &ListBackupsResponse, now: Moment) -> Option<Self> {
        let times = || {
            listed
                .backups
                .iter()
                .map(|backup| backup.time_ms)
                .chain(listed.ranges.iter().flat_map(|range| [range.from_ms, range.to_ms]))
        };
        let start = times().min()?;
        let end = times().max()?.max(now.0 * 1000);
        let width = |milliseconds: i64| (milliseconds * 10_000 / (end - start).max(1)) as f64 / 100.0;
        let periods = listed.ranges.iter().map(|range| {
            (
                width(range.from_ms - start),
                width(range.to_ms - range.from_ms).max(0.3),
                Moment::of_millis(range.from_ms),
                Moment::of_millis(range.to_ms),
            )
        });
        let backups = listed
            .backups
            .iter()
            .map(|backup| (width(backup.time_ms - start), Moment::of_millis(backup.time_ms), backup.tested));
        let mut encrypted = listed.backups.iter().filter(|backup| !backup.cmk_arn.is_empty());
        let is_confirmed =
            encrypted.all(|backup| reported(backup.key_check.as_ref()).outcome() != Outcome::Unknown);
        Some(Self {
            start: Moment::of_millis(start),
            is_confirmed,
            periods: periods.collect(),
            backups: backups.collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use coffer_client::backups::{BackupInfo, RestorableRange};

    use super::*;

    #[test]
    fn no_moment_is_promised_under_a_key_that_was_not_tried() {
        let listed = ListBackupsResponse {
            backups: vec![BackupInfo { cmk_arn: "arn".to_owned(), ..Default::default() }],
            ranges: vec![RestorableRange::default()],
            ..Default::default()
        };
        let shown = Timeline::of(&listed, Moment(200)).unwrap().to_string();
        assert!(shown.contains("unconfirmed") && !shown.contains("Every moment"), "{shown}");
    }

    #[test]
    fn gaps_and_what_is_not_stored_yet_stay_empty() {
        let ranges = [(100_000, 120_000), (150_000, 190_000)].map(|(from_ms, to_ms)| RestorableRange {
            from_ms,
            to_ms,
            ..Default::default()
        });
        let line =
            Timeline::of(&ListBackupsResponse { ranges: ranges.into(), ..Default::default() }, Moment(200))
                .unwrap();
        assert_eq!(
            Vec::from_iter(line.periods.iter().map(|period| (period.0, period.1))),
            [(0.0, 20.0), (50.0, 40.0)]
        );
    }
}
