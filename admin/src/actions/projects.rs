//! Projects and their maintenance windows.

use std::collections::BTreeMap;

use super::Scope;
use crate::model::{self, Feature, Moment, Organization, Project, ProjectRole, Right, Window};
use crate::problem::{Problem, Result};

pub type Tags = BTreeMap<String, String>;

/// Its creator owns it. The scope moves into it.
pub async fn create(scope: &mut Scope, name: &str, tags: Tags) -> Result<()> {
    let mut project = Project::new(model::name(name)?);
    let creator = scope.account.id;
    project.tags = checked(tags)?;
    let create = |organization: &mut Organization| {
        check_free(organization, &project.name)?;
        organization.account_mut(creator)?.project_roles.insert(project.id, [ProjectRole::Owner].into());
        organization.projects.insert(project.id, project.clone());
        Ok(("GROUP_CREATED", format!("Created the project {}", project.name)))
    };
    scope.change(Right::CreateProject, create).await?;
    scope.project_id = Some(project.id);
    Ok(())
}

pub async fn rename(scope: &mut Scope, name: &str) -> Result<()> {
    let id = scope.project()?.id;
    let name = model::name(name)?;
    let rename = |organization: &mut Organization| {
        let old = std::mem::take(&mut organization.project_mut(id)?.name);
        check_free(organization, &name)?;
        organization.project_mut(id)?.name.clone_from(&name);
        Ok(("GROUP_NAME_CHANGED", format!("Renamed the project {old} to {name}")))
    };
    scope.change(Right::ManageProject, rename).await
}

pub async fn delete(scope: &mut Scope) -> Result<()> {
    let id = scope.project()?.id;
    let delete = |organization: &mut Organization| {
        let project = organization.projects.remove(&id).ok_or_else(Project::not_found)?;
        if !project.clusters.is_empty() {
            return Err(Problem::conflict(
                "CANNOT_CLOSE_GROUP_ACTIVE_ATLAS_CLUSTERS",
                "This project has clusters. Release them first.",
            ));
        }
        organization.accounts.values_mut().for_each(|account| drop(account.project_roles.remove(&id)));
        Ok(("GROUP_DELETED", format!("Deleted the project {}", project.name)))
    };
    scope.change(Right::ManageProject, delete).await
}

/// `None` lets scheduled rotations start at any time.
pub async fn set_window(scope: &mut Scope, window: Option<Window>) -> Result<()> {
    let set = |project: &mut Project| {
        project.window = window;
        project.revisions.window += 1;
        Ok(match window {
            Some(window) => {
                ("ATLAS_MAINTENANCE_WINDOW_MODIFIED", format!("Set the maintenance window to {window}"))
            }
            None => ("ATLAS_MAINTENANCE_WINDOW_REMOVED", "Removed the maintenance window".to_owned()),
        })
    };
    scope.change_project(Right::OwnKey, set).await
}

pub async fn defer(scope: &mut Scope) -> Result<()> {
    let defer = |project: &mut Project| {
        project.defer(Moment::now())?;
        Ok((
            "ATLAS_MAINTENANCE_DEFERRED",
            format!("Deferred scheduled rotations until {}", project.deferred_until.readable()),
        ))
    };
    scope.change_project(Right::OwnKey, defer).await
}

pub async fn set_tags(scope: &mut Scope, tags: Tags) -> Result<()> {
    let tags = checked(tags)?;
    let set = |project: &mut Project| {
        project.tags.clone_from(&tags);
        Ok(("GROUP_TAGS_MODIFIED", "Changed the tags of the project".to_owned()))
    };
    scope.change_project(Right::ManageProject, set).await
}

/// What is left out stays.
pub async fn set_features(scope: &mut Scope, features: &BTreeMap<Feature, bool>) -> Result<()> {
    let set = |project: &mut Project| {
        project.features.extend(features);
        let on = Feature::ALL
            .into_iter()
            .filter(|feature| project.has(*feature))
            .map(|feature| format!("{feature:?}"));
        Ok((
            "PROJECT_COLLECT_DATABASE_STATISTICS_UPDATED",
            format!("Saved the settings of the project. Switched on: {}", model::listed(on)),
        ))
    };
    scope.change_project(Right::ManageProject, set).await
}

fn checked(tags: Tags) -> Result<Tags> {
    tags.iter()
        .map(|(key, value)| Ok((model::text("A tag", key, 255)?, model::text("A tag", value, 255)?)))
        .collect()
}

fn check_free(organization: &Organization, name: &str) -> Result<()> {
    match organization.projects.values().any(|project| project.name.to_lowercase() == name.to_lowercase()) {
        true => {
            Err(Problem::conflict("GROUP_ALREADY_EXISTS", format!("A project named {name} already exists.")))
        }
        false => Ok(()),
    }
}
