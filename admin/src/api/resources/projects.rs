//! Organizations, projects and maintenance windows.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::actions::projects;
use crate::api::call::{Call, Page};
use crate::api::operation::{Operation, operation, unsupported};
use crate::api::version::Prefix;
use crate::model::database_user::Label;
use crate::model::{Id, Moment, Project, Window};
use crate::problem::{Problem, Result};

pub fn operations() -> Vec<Operation> {
    let mut all = vec![
        operation("GET /orgs", "List the caller's organizations", |call, ()| async move {
            call.page([organization(&call)])
        }),
        operation("GET O", "Get an organization", |call, ()| async move { Ok(organization(&call)) }),
        operation("GET O/groups", "List an organization's projects", list).filters(&["name"]),
        operation("GET /groups", "List the caller's projects", list),
        operation("POST /groups", "Create a project, which the caller then owns", create).status(201),
        operation("GET /groups/byName/{groupName}", "Find a project by its name", by_name),
        operation("GET G", "Get a project", get),
        operation("PATCH G", "Change a project's name or tags", rename),
        operation("DELETE G", "Delete a project without clusters", |mut call, ()| async move {
            projects::delete(&mut call.scope).await
        })
        .status(202),
        operation("GET G/maintenanceWindow", "Get the window for scheduled rotations", window),
        operation("PATCH G/maintenanceWindow", "Set the window for scheduled rotations", set_window),
        operation(
            "DELETE G/maintenanceWindow",
            "Let rotations start at any time",
            |mut call, ()| async move { projects::set_window(&mut call.scope, None).await },
        ),
        operation(
            "POST G/maintenanceWindow/defer",
            "Defer scheduled rotations by a week",
            |mut call, ()| async move { projects::defer(&mut call.scope).await },
        ),
    ];
    all.extend(access_list("accessList"));
    all.extend(access_list("whitelist").map(|operation| operation.under(&[Prefix::V1])));
    all
}

fn access_list(name: &str) -> [Operation; 3] {
    let reason = "Coffer doesn't manage networks. Limit access to clusters in your firewall.";
    [
        operation(&format!("GET G/{name}"), "List no network rules", |call, ()| async move {
            call.page(None::<Value>)
        }),
        unsupported(&format!("POST G/{name}"), reason),
        unsupported(&format!("DELETE G/{name}/{{entry}}"), reason),
    ]
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct OrganizationView {
    id: Id,
    name: String,
    is_deleted: bool,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct ProjectView {
    id: Id,
    org_id: Id,
    name: String,
    created: Moment,
    cluster_count: usize,
    tags: Vec<Label>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct NewProject {
    name: String,
    org_id: Option<Id>,
    tags: Option<Vec<Label>>,
}

#[derive(Deserialize, JsonSchema)]
struct ProjectChange {
    name: Option<String>,
    tags: Option<Vec<Label>>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
struct MaintenanceWindow {
    /// 1 is Sunday.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 7))]
    day_of_week: Option<u32>,
    /// In UTC.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 23))]
    hour_of_day: Option<u32>,
    /// Read-only.
    number_of_deferrals: u32,
    /// Must be false.
    #[serde(rename = "startASAP")]
    start_asap: bool,
    /// Must be false.
    auto_defer_once_enabled: bool,
}

fn organization(call: &Call) -> OrganizationView {
    OrganizationView {
        id: call.scope.organization.id,
        name: call.scope.organization.name.clone(),
        is_deleted: false,
    }
}

fn view(call: &Call, project: &Project) -> ProjectView {
    let id = project.id;
    let org_id = call.scope.organization.id;
    let created = project.created;
    ProjectView {
        id,
        org_id,
        name: project.name.clone(),
        created,
        cluster_count: project.clusters.len(),
        tags: project.tags.clone().into_iter().map(|(key, value)| Label { key, value }).collect(),
    }
}

fn tags(sent: Vec<Label>) -> projects::Tags {
    sent.into_iter().map(|tag| (tag.key, tag.value)).collect()
}

async fn list(call: Call, (): ()) -> Result<Page<ProjectView>> {
    let start = call.query.get("name").to_lowercase();
    let found =
        call.scope.visible_projects().filter(|project| project.name.to_lowercase().starts_with(&start));
    call.page(found.map(|project| view(&call, project)))
}

async fn get(call: Call, (): ()) -> Result<ProjectView> {
    Ok(view(&call, call.scope.project()?))
}

async fn by_name(call: Call, (): ()) -> Result<ProjectView> {
    let found = call.scope.visible_projects().find(|project| project.name == call.path.get("groupName"));
    Ok(view(&call, found.ok_or_else(Project::not_found)?))
}

async fn create(mut call: Call, new: NewProject) -> Result<ProjectView> {
    if new.org_id.is_some_and(|id| id != call.scope.organization.id) {
        return Err(Problem::not_found("ORG_NOT_FOUND", "organization"));
    }
    projects::create(&mut call.scope, &new.name, tags(new.tags.unwrap_or_default())).await?;
    get(call, ()).await
}

async fn rename(mut call: Call, change: ProjectChange) -> Result<ProjectView> {
    let name = change.name.unwrap_or(call.scope.project()?.name.clone());
    if change.tags.is_none() || name != call.scope.project()?.name {
        projects::rename(&mut call.scope, &name).await?;
    }
    if let Some(sent) = change.tags {
        projects::set_tags(&mut call.scope, tags(sent)).await?;
    }
    get(call, ()).await
}

async fn window(call: Call, (): ()) -> Result<MaintenanceWindow> {
    let project = call.scope.project()?;
    let (day_of_week, hour_of_day) = project.window.map(|window| (window.day, window.hour)).unzip();
    // Clients of v1.0 need a day. Without a window, a rotation can start today, at any hour.
    let today = call
        .url
        .contains(Prefix::V1.path())
        .then(|| time::OffsetDateTime::now_utc().weekday().number_from_sunday().into());
    Ok(MaintenanceWindow {
        day_of_week: day_of_week.or(today),
        hour_of_day,
        number_of_deferrals: project.deferrals(Moment::now()),
        ..MaintenanceWindow::default()
    })
}

async fn set_window(mut call: Call, new: MaintenanceWindow) -> Result<()> {
    if new.start_asap || new.auto_defer_once_enabled {
        return Err(Problem::unsupported(
            "startASAP and autoDeferOnceEnabled are not supported. Rotate or defer with their own calls.",
        ));
    }
    let (day, hour) = call.scope.project()?.window.map(|old| (old.day, old.hour)).unzip();
    let day = new.day_of_week.or(day).ok_or_else(|| Problem::missing("dayOfWeek"))?;
    projects::set_window(&mut call.scope, Some(Window::new(day, new.hour_of_day.or(hour).unwrap_or(0))?))
        .await
}
