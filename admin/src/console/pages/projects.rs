//! The list of projects, and a project's settings.

use askama::Template;

use super::members::ClusterRow;
use crate::actions::projects;
use crate::console::html;
use crate::console::visit::{Done, Visit};
use crate::console::widgets::State;
use crate::model::{Feature, Project, Right};
use crate::problem::Result;
use crate::web::Response;

/// With their fields and labels.
const FEATURES: [(Feature, &str, &str); 3] = [
    (Feature::Charts, "charts", "Charts"),
    (Feature::Databases, "databases", "Sizes of databases"),
    (Feature::Queries, "queries", "Queries, with the names of their fields"),
];

#[derive(Template)]
#[template(path = "projects.html")]
struct ProjectsPage<'a> {
    v: &'a Visit,
    /// With the worst state and the number of open alerts.
    projects: Vec<(&'a Project, State, usize)>,
}

#[derive(Template)]
#[template(path = "settings.html")]
struct SettingsPage<'a> {
    v: &'a Visit,
    project: &'a Project,
}

pub fn show(v: &Visit) -> Result<Response> {
    let worst = |project: &Project| {
        let all = project.clusters.values().map(|cluster| ClusterRow::new(v, project, cluster).worst());
        all.max_by_key(|(rank, _)| *rank)
    };
    let mut all: Vec<_> = v.scope.visible_projects().map(|project| (worst(project), project)).collect();
    all.sort_by_cached_key(|(worst, project)| {
        (std::cmp::Reverse(worst.map(|(rank, _)| rank)), project.name.to_lowercase())
    });
    let projects = all.into_iter().map(|(worst, project)| {
        (
            project,
            worst.map_or(State::neutral("No clusters"), |(_, state)| state),
            v.scope.app.books.with(project.id, |book| book.open().count()),
        )
    });
    html(&ProjectsPage { v, projects: projects.collect() })
}

pub fn show_settings(v: &Visit) -> Result<Response> {
    html(&SettingsPage { v, project: v.scope.project()? })
}

pub async fn act(v: &mut Visit) -> Result<Done> {
    match (v.form.get("action"), v.scope.project_id) {
        ("create", None) => {
            projects::create(&mut v.scope, v.form.get("name"), projects::Tags::new()).await?;
            Ok(Done::new("The project was created, and you own it.").go(v.base()))
        }
        ("rename", Some(_)) => projects::rename(&mut v.scope, v.form.get("name"))
            .await
            .map(|()| Done::new("The project was renamed.")),
        ("features", Some(_)) => {
            let chosen = FEATURES.map(|(feature, field, _)| (feature, v.form.get(field) == "true"));
            projects::set_features(&mut v.scope, &chosen.into())
                .await
                .map(|()| Done::new("The settings were saved."))
        }
        ("delete", Some(_)) => {
            v.confirm(&v.scope.project()?.name)?;
            projects::delete(&mut v.scope).await?;
            Ok(Done::new("The project was deleted.").go("/".to_owned()))
        }
        _ => Done::unknown(),
    }
}
