//! What wraps what, rotations, and the maintenance window.

use askama::Template;
use futures::future::join_all;

use super::hierarchy::customer_keys;
use super::members::{ClusterRow, cluster_choices, cluster_rows};
use crate::actions::{clusters, projects};
use crate::console::html;
use crate::console::visit::{Done, Visit};
use crate::model::{Moment, Project, Right, Window};
use crate::problem::Result;
use crate::web::Response;

#[derive(Template)]
#[template(path = "keys.html")]
struct KeysPage<'a> {
    v: &'a Visit,
    project: &'a Project,
    rows: Vec<ClusterRow<'a>>,
    clusters: Vec<(String, String)>,
    days: Vec<(String, String)>,
    window: Window,
    is_deferred: bool,
}

pub async fn show(v: &Visit) -> Result<Response> {
    let project = v.scope.project()?;
    join_all(project.clusters.values().map(|cluster| v.scope.app.fleet.link(cluster).refresh_contents()))
        .await;
    html(&KeysPage {
        v,
        project,
        rows: cluster_rows(v)?,
        clusters: cluster_choices(project),
        days: Window::DAYS.iter().zip(1..).map(|(name, day)| (day.to_string(), (*name).to_owned())).collect(),
        window: project.window.unwrap_or(Window { day: 0, hour: 0 }),
        is_deferred: project.deferrals(Moment::now()) > 0,
    })
}

pub async fn act(v: &mut Visit) -> Result<Done> {
    match v.form.get("action") {
        "rotate" => {
            let database = Some(v.form.get("database").trim()).filter(|name| !name.is_empty());
            clusters::rotate(&mut v.scope, v.form.get("cluster"), database).await?;
            Ok(Done::new("The rotation has started."))
        }
        "window" => {
            let window = match v.form.required("day")? {
                0 => None,
                day => Some(Window::new(day, v.form.required("hour")?)?),
            };
            projects::set_window(&mut v.scope, window)
                .await
                .map(|()| Done::new("The maintenance window was saved."))
        }
        "defer" => projects::defer(&mut v.scope)
            .await
            .map(|()| Done::new("Scheduled rotations were deferred by a week.")),
        _ => Done::unknown(),
    }
}
