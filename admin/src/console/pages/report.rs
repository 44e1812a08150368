//! The report for an auditor, as a page and as a file that needs nothing else.

use std::collections::BTreeMap;

use askama::Template;
use askama::filters::HtmlSafe;
use coffer_proto::check::{Check, Outcome};

use crate::actions::audit;
use crate::activity::Filter;
use crate::activity::report::{Report, Revocation, Tenure};
use crate::console::visit::Visit;
use crate::console::widgets::{State, span};
use crate::console::{STYLE, html};
use crate::fleet::checks;
use crate::model::{DAY, Event, Fact, Id, Moment, Project, Source};
use crate::problem::Result;
use crate::sync::lock;
use crate::web::Response;

/// A quarter.
const DEFAULT_PERIOD: i64 = 90 * DAY;

/// The lines of a member that answers reach the activity within this time. The report says up to when it has them.
const COPY_SECONDS: i64 = 15;

#[derive(Template)]
#[template(path = "widgets/report.html")]
struct Content<'a> {
    v: &'a Visit,
    project: &'a Project,
    from: Moment,
    until: Moment,
    report: Report,
    /// Whether each member's audit logs were verified through the period.
    chains: BTreeMap<Source, Check>,
    /// Whether the activity has their lines.
    copied: BTreeMap<Source, Check>,
    /// By cluster: whether its database users and operators are known now.
    role_holders: BTreeMap<Id, Check>,
}

impl HtmlSafe for Content<'_> {}

#[derive(Template)]
#[template(path = "report.html")]
struct ReportPage<'a> {
    v: &'a Visit,
    content: Content<'a>,
}

#[derive(Template)]
#[template(path = "report_file.html")]
struct ReportFile<'a> {
    content: Content<'a>,
    style: &'static str,
}

impl<'a> Content<'a> {
    async fn read(v: &'a Visit) -> Result<Self> {
        let (from, until) = Filter::read(&v.query, 0)?.period.into_inner();
        let until = until.min(Moment::now());
        let from = if from == Moment::default() {
            Moment(until.0 - until.0 % DAY - DEFAULT_PERIOD)
        } else {
            from.min(until)
        };
        let project = v.scope.project()?;
        // Before the journal is read, which then has at least that much.
        let mut copied = BTreeMap::new();
        let mut role_holders = BTreeMap::new();
        for (cluster, view) in v.scope.views(project) {
            let recorded = lock(&v.scope.app.fleet.link(cluster).recorded).clone();
            for member in &view.members {
                let check =
                    recorded.lines.get(&member.id).map_or(Check::UNKNOWN, |at| Check::good(at.millis()));
                let delay = if member.current().is_some() { COPY_SECONDS } else { 0 };
                copied.insert(Source::new(cluster, member.id), check.since(until.plus(-delay).millis()));
            }
            role_holders.insert(cluster.id, checks::current(recorded.role_holders.unwrap_or(Check::UNKNOWN)));
        }
        let (report, chains) = audit::report(&v.scope, from..=until, !v.is_refresh).await?;
        Ok(Self { v, project, from, until, report, chains, copied, role_holders })
    }

    fn time(at: &Option<Moment>, otherwise: &str) -> String {
        at.map_or(otherwise.to_owned(), Moment::readable)
    }

    fn time_to_stop(one: &Revocation) -> String {
        one.stopped.map_or("No stop was seen".to_owned(), |at| format!("After {}", span(at.0 - one.denied.0)))
    }

    fn result(event: &Event) -> Option<State> {
        let Some(Fact::Passed(passed)) = event.fact else { return None };
        Some(State::good("Passed", Check::of(passed, event.created.millis())).or(State::bad("Failed")))
    }

    /// Who held a role when its cluster was last read may not hold it now.
    fn end(&self, tenure: &Tenure) -> String {
        let is_current = |cluster: Id| self.role_holders.get(&cluster).is_some_and(|check| check.is_good());
        Self::time(&tenure.until, if tenure.cluster.is_none_or(is_current) { "Now" } else { "Unknown" })
    }

    fn unlisted_clusters(&self) -> Vec<&str> {
        let unlisted = self.role_holders.iter().filter(|(_, check)| !check.is_good());
        unlisted.filter_map(|(id, _)| self.project.clusters.get(id)).map(|one| one.name.as_str()).collect()
    }

    fn chains_state(&self) -> (State, String) {
        let check = Check::all(self.chains.values().copied());
        match check.outcome() {
            Outcome::Bad => (State::bad("Invalid"), String::new()),
            _ => (State::good("Verified", check).or(State::warning("Not all verified")), up_to(check)),
        }
    }

    fn copied_state(&self) -> (State, String) {
        let check = Check::all(self.copied.values().copied());
        (State::good("Recorded", check).or(State::warning("Not all recorded")), up_to(check))
    }

    fn unverified(&self) -> Vec<String> {
        unknown(&self.chains)
    }

    fn uncopied(&self) -> Vec<String> {
        unknown(&self.copied)
    }

    /// What an empty list of events means.
    fn none(&self) -> &'static str {
        match Check::all(self.copied.values().copied()).is_good() {
            true => "None in this period.",
            false => "None is known, but events of members may be missing.",
        }
    }
}

fn up_to(check: Check) -> String {
    Moment::of_check(check).map(|at| format!("up to {}", at.readable())).unwrap_or_default()
}

/// The members whose checks are unknown, with how far each is known.
fn unknown(checks: &BTreeMap<Source, Check>) -> Vec<String> {
    let unknown = checks.iter().filter(|(_, check)| check.outcome() == Outcome::Unknown);
    let line = |(member, check): (&Source, &Check)| match Moment::of_check(*check) {
        Some(at) => format!("{member}, after {}", at.readable()),
        None => member.to_string(),
    };
    unknown.map(line).collect()
}

pub async fn show(v: &Visit) -> Result<Response> {
    html(&ReportPage { v, content: Content::read(v).await? })
}

pub async fn save(v: &Visit) -> Result<Response> {
    let content = Content::read(v).await?;
    let name =
        format!(r#"attachment; filename="report-{}-to-{}.html""#, content.from.date(), content.until.date());
    Ok(html(&ReportFile { content, style: STYLE })?.with("content-disposition", name))
}
