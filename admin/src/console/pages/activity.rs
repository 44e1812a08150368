//! The activity as a page and as CSV, and the check of the members' audit logs.

use askama::Template;
use http::StatusCode;

use super::activity_rows::{Row, rows};
use super::members::cluster_choices;
use crate::actions::audit;
use crate::activity::{DatabaseNames, Filter, Found, Position};
use crate::console::html;
use crate::console::visit::{Done, Next, Visit};
use crate::model::{Event, Right, Topic};
use crate::problem::{Problem, Result};
use crate::web::Response;

const PAGE: usize = 50;

/// The rows of one file, which is made in memory.
const FILE: usize = 100_000;

#[derive(Template)]
#[template(path = "activity.html")]
struct ActivityPage<'a> {
    v: &'a Visit,
    rows: Vec<Row>,
    /// Where older events continue.
    next: Option<Position>,
    /// The filter, for links.
    query: String,
    topics: Vec<(String, String)>,
    clusters: Vec<(String, String)>,
}

/// The id stands for a deleted project.
fn project_name(v: &Visit, event: &Event) -> String {
    let name =
        |id| v.scope.organization.projects.get(&id).map_or(id.to_string(), |project| project.name.clone());
    event.project.map(name).unwrap_or_default()
}

async fn find(v: &Visit, limit: usize) -> Result<Found> {
    let mut found = v.scope.activity(Filter::read(&v.query, limit)?).await?;
    let clusters =
        found.events.iter().filter(|_| !v.is_refresh).filter_map(DatabaseNames::needed_by).collect();
    let names = audit::database_names(&v.scope, clusters).await;
    found.events.iter_mut().for_each(|event| names.fill_event(event));
    Ok(found)
}

pub async fn show(v: &Visit) -> Result<Response> {
    let found = find(v, PAGE).await?;
    let mut query = v.query.clone();
    query.0.retain(|(name, _)| name != "start");
    let topics = Topic::SHOWN.map(|(topic, label)| (topic.name(), label.to_owned())).into();
    html(&ActivityPage {
        v,
        rows: rows(found.events),
        next: found.next,
        query: query.encode(),
        topics,
        clusters: v.scope.project().map(cluster_choices).unwrap_or_default(),
    })
}

pub async fn export(v: &Visit) -> Result<Response> {
    let Found { events, next: None } = find(v, FILE).await? else {
        return Err(Problem::bad(
            "LIMIT_EXCEEDED",
            format!("A file has at most {FILE} events. Choose a shorter period, or a topic."),
        ));
    };
    // Without a byte order mark, Excel doesn't read UTF-8.
    let mut file =
        csv::WriterBuilder::new().quote_style(csv::QuoteStyle::Always).from_writer(Vec::from("\u{feff}"));
    file.write_record(["Time", "Project", "Who", "Address", "Type", "What", "Topic", "Member"])
        .map_err(Problem::internal)?;
    for event in events {
        let project = project_name(v, &event);
        let address = event.address();
        let topic = event.topic().name();
        let place = event.place();
        let row = [
            event.created.to_string(),
            project,
            event.author.name,
            address,
            event.kind,
            event.text,
            topic,
            place,
        ];
        file.write_record(row.map(|cell| inert(&cell))).map_err(Problem::internal)?;
    }
    let response = Response::new(
        StatusCode::OK,
        "text/csv; charset=utf-8",
        file.into_inner().map_err(Problem::internal)?,
    );
    Ok(response.with("content-disposition", r#"attachment; filename="activity.csv""#))
}

/// Keeps a spreadsheet from taking text for a formula, also where it splits cells at semicolons.
fn inert(cell: &str) -> String {
    let is_formula = |part: &str| {
        part.trim_start_matches([' ', '"']).starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
    };
    cell.split_inclusive(';').flat_map(|part| [if is_formula(part) { "'" } else { "" }, part]).collect()
}

pub async fn verify(v: &Visit) -> Result<Done> {
    let lines = audit::verify(&v.scope, v.form.get("cluster")).await?;
    Ok(Done::new("All audit logs are intact.").with_lines(lines).then(Next::Stay))
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_cell_is_a_formula() {
        let cells = ["=1+1", "@A1", "a;=1+1", "ada@example.com; a-b"].map(super::inert);
        assert_eq!(cells, ["'=1+1", "'@A1", "a;'=1+1", "ada@example.com; a-b"]);
    }
}
