//! Shows the reports of a member's background jobs to operators.

use std::time::Duration;

use coffer_proto::{message, v1};
use coffer_replica::Member;
use coffer_replica::jobs::Report;
use tokio::time::Instant;

/// How long a job must fail before the member's status has a warning. Most failures end with the next attempt.
const TOLERANCE: Duration = Duration::from_secs(10);

/// The answer to `Admin/ListJobs`.
pub fn list(member: &Member) -> v1::ListJobsResponse {
    let now_ms = member.now_ms();
    let time_ms = |at: Option<Instant>| at.map_or(0, |at| now_ms - at.elapsed().as_millis() as i64);
    let public = |report: Report| {
        message!(v1::BackgroundJob {
            kind: report.kind.name().to_owned(),
            state: report.state().name().to_owned(),
            running_since_ms: time_ms(report.running_since),
            last_success_ms: time_ms(report.last_success),
            last_error_ms: time_ms(report.last_error.as_ref().map(|error| error.at)),
            failing_since_ms: time_ms(report.failing_since),
            failures: report.failures,
            name: report.name,
            last_error: report.last_error.map(|error| error.text).unwrap_or_default(),
        })
    };
    let jobs = member.runner().reports().into_iter().map(public).collect();
    message!(v1::ListJobsResponse { member_id: member.identity().member_id.0, jobs })
}

/// The warning that names the member's failing jobs, except those that the alert `job_failing` already names.
pub fn warning(member: &Member) -> Option<String> {
    let is_failing = |report: &Report| {
        report.failing_since.is_some_and(|since| since.elapsed() > TOLERANCE) && report.alert().is_none()
    };
    let names =
        Vec::from_iter(member.runner().reports().into_iter().filter(is_failing).map(|report| report.name));
    (!names.is_empty())
        .then(|| format!("background jobs are failing: {}; see `coffer status --jobs`", names.join(", ")))
}
