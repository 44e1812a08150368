//! The report for an auditor, as a page and as a file that needs nothing else.

use askama::Template;
use askama::filters::HtmlSafe;

use crate::activity::Filter;
use crate::activity::report::{Report, Revocation};
use crate::console::visit::Visit;
use crate::console::widgets::{State, span};
use crate::console::{STYLE, html};
use crate::model::{DAY, Event, Fact, Moment, Project, Source};
use crate::problem::Result;
use crate::web::Response;

/// A quarter.
const DEFAULT_PERIOD: i64 = 90 * DAY;

#[derive(Template)]
#[template(path = "widgets/report.html")]
struct Content<'a> {
    v: &'a Visit,
    project: &'a Project,
    from: Moment,
    until: Moment,
    report: Report,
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
        Ok(Self { v, project: v.scope.project()?, from, until, report: v.scope.report(from..=until).await? })
    }

    fn time(at: &Option<Moment>, otherwise: &str) -> String {
        at.map_or(otherwise.to_owned(), Moment::readable)
    }

    fn time_to_stop(one: &Revocation) -> String {
        one.stopped.map_or("No stop was seen".to_owned(), |at| format!("After {}", span(at.0 - one.denied.0)))
    }

    fn result(event: &Event) -> Option<State> {
        let Some(Fact::Passed(passed)) = event.fact else { return None };
        Some(if passed { State::good("Passed") } else { State::bad("Failed") })
    }

    fn unverified(&self) -> Vec<Source> {
        let verified: Vec<_> = self
            .report
            .audit_logs
            .iter()
            .filter(|event| event.fact.is_some())
            .filter_map(|event| event.source.as_ref())
            .collect();
        let members = self
            .project
            .clusters
            .values()
            .flat_map(|cluster| cluster.endpoints.keys().map(|id| Source::new(cluster, *id)));
        members.filter(|member| !verified.contains(&member)).collect()
    }

    fn chains(&self) -> State {
        match &self.report.audit_logs {
            all if all.iter().any(|event| event.fact == Some(Fact::Passed(false))) => State::bad("Invalid"),
            all if all.is_empty() || !self.unverified().is_empty() => State::warning("Not all verified"),
            _ => State::good("Verified"),
        }
    }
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
