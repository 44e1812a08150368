//! The background jobs of each member, for `coffer status --jobs`.

use coffer_client::status::BackgroundJob;
use coffer_client::{Admin, MemberReport};
use futures::future::join_all;
use serde_json::{Value, json};

use crate::commands::reach::reason;
use crate::table::{span, table};

/// The first release whose members list their jobs.
const FIRST_RELEASE: [u64; 2] = [0, 5];

/// The jobs of one member.
pub struct MemberJobs {
    member_id: u64,
    /// The jobs, or why the member hasn't listed them.
    jobs: Result<Vec<BackgroundJob>, String>,
}

/// Asks for the jobs of the member of each report; `None` for a member that has not answered the status call.
pub async fn of_members(admin: &Admin, reports: &[MemberReport]) -> Vec<Option<MemberJobs>> {
    let ask = async |report: &MemberReport| {
        let status = report.status.as_ref().ok()?;
        // An older member would record the unknown call as a refusal in its access log.
        let jobs = if lists_jobs(&status.version) {
            admin.jobs(&report.endpoint).await.map(|listed| listed.jobs).map_err(|error| reason(&error))
        } else {
            Err(format!("release {} doesn't list its jobs", status.version))
        };
        Some(MemberJobs { member_id: status.member_id, jobs })
    };
    join_all(reports.iter().map(ask)).await
}

fn lists_jobs(version: &str) -> bool {
    version.split('.').map_while(|number| number.parse::<u64>().ok()).ge(FIRST_RELEASE)
}

impl MemberJobs {
    /// Adds the jobs to the JSON object of their member.
    pub fn add_to_json(&self, member: &mut Value) {
        let time = |ms: i64| (ms != 0).then_some(ms);
        let to_json = |job: &BackgroundJob| {
            json!({
                "name": job.name,
                "kind": job.kind,
                "state": job.state,
                "running_since_ms": time(job.running_since_ms),
                "last_success_ms": time(job.last_success_ms),
                "last_error_ms": time(job.last_error_ms),
                "last_error": (job.last_error_ms != 0).then_some(&job.last_error),
                "failing_since_ms": time(job.failing_since_ms),
                "failures": job.failures,
            })
        };
        member["jobs"] = self.jobs.as_ref().map_or(Value::Null, |jobs| jobs.iter().map(to_json).collect());
        member["jobs_error"] = json!(self.jobs.as_ref().err());
    }

    /// The table of the jobs, with times relative to `now_ms`.
    pub fn render(&self, now_ms: i64) -> String {
        let id = self.member_id;
        let jobs = match &self.jobs {
            Ok(jobs) => jobs,
            Err(why) => return format!("! member {id} has not listed its jobs: {why}\n"),
        };
        let since = |ms: i64| span((now_ms.saturating_sub(ms) / 1000).try_into().unwrap_or(0));
        let ago = |ms: i64| (ms != 0).then(|| format!("{} ago", since(ms)));
        let mut rows = table(&["JOB", "KIND", "STATE", "LAST SUCCESS", "LAST ERROR"], &[]);
        for job in jobs {
            let state = match job.state.as_str() {
                "failing" => format!("FAILING for {}", since(job.failing_since_ms)),
                "stuck" => format!("STUCK for {}", since(job.running_since_ms)),
                "running" => format!("running for {}", since(job.running_since_ms)),
                other => other.to_owned(),
            };
            let success = ago(job.last_success_ms).unwrap_or_else(|| "never".to_owned());
            let error = ago(job.last_error_ms)
                .map_or_else(|| "-".to_owned(), |ago| format!("{ago}: {}", job.last_error));
            rows.add_row([&job.name, &job.kind, &state, &success, &error]);
        }
        format!("jobs of member {id}\n{rows}\n")
    }
}

#[cfg(test)]
mod tests {
    use coffer_proto::message;

    use super::*;

    #[test]
    fn members_before_0_5_0_are_not_asked() {
        assert_eq!(["0.4.0", "0.5.0", "0.10.1", "1.0.0"].map(lists_jobs), [false, true, true, true]);
    }

    #[test]
    fn a_failing_job_shows_since_when_and_why() {
        let job = message!(BackgroundJob {
            name: "backup_log".to_owned(),
            state: "failing".to_owned(),
            failing_since_ms: 10_000,
            last_error_ms: 99_000,
            last_error: "the store is gone".to_owned(),
        });
        let listed = MemberJobs { member_id: 2, jobs: Ok(vec![job]) };
        let text = listed.render(100_000);
        for expected in ["jobs of member 2", "FAILING for 1m 30s", "never", "1s ago: the store is gone"] {
            assert!(text.contains(expected), "{text}");
        }
        let mut member = json!({});
        listed.add_to_json(&mut member);
        let job = &member["jobs"][0];
        assert_eq!(
            (&job["last_success_ms"], &job["last_error"]),
            (&Value::Null, &json!("the store is gone"))
        );
    }
}
