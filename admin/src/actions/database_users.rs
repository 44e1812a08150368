//! The users of a project's clusters.
//!
//! Invariants:
//! - Access to data is announced to all owners before it is given.
//! - Members refuse the console every role that reaches keys or members, and every user who has one.
//! - A new user that one cluster refuses is removed from the others. Any other change is completed by retrying it.

use std::collections::BTreeMap;

use bson::{Bson, Document, doc};
use coffer_client::ErrorKind;
use futures::future::{join_all, try_join_all};

use super::Scope;
use crate::model::database_user::{DatabaseUser, Label, UserName, UserRole, Wording};
use crate::model::{self, DAY, Moment, Project, Right, Secret, Topic, listed};
use crate::problem::{Problem, Result};

/// Atlas's minimum.
const MIN_PASSWORD: usize = 8;

/// One user, by the names of the clusters that have it. Never empty.
pub type Copies = BTreeMap<String, DatabaseUser>;

/// What is left out stays.
#[derive(Default)]
pub struct UserChange {
    pub password: Option<Secret>,
    pub roles: Option<Vec<UserRole>>,
    pub labels: Option<Vec<Label>>,
    pub description: Option<String>,
    /// Empty: all of the project.
    pub clusters: Option<Vec<String>>,
}

/// The names of the project's clusters.
pub fn everywhere(scope: &Scope) -> Result<Vec<String>> {
    Ok(scope.project()?.clusters.values().map(|cluster| cluster.name.clone()).collect())
}

pub async fn list(scope: &Scope, clusters: &[String]) -> Result<BTreeMap<UserName, Copies>> {
    read(scope, clusters, doc! { "forAllDBs": true }.into()).await
}

pub async fn find(scope: &Scope, clusters: &[String], name: &UserName) -> Result<Copies> {
    look_up(scope, clusters, name)
        .await?
        .ok_or_else(|| Problem::not_found("USERNAME_NOT_FOUND", "database user"))
}

/// Creates a user that none of `clusters` has.
pub async fn create(
    scope: &mut Scope,
    clusters: &[String],
    name: &UserName,
    mut new: UserChange,
) -> Result<()> {
    scope.may_change(Right::ManageUsers)?;
    if model::text("A user's name", &name.name, 512)? != name.name || name.name.is_empty() {
        return Err(Problem::missing("a user's name without spaces around it"));
    }
    if look_up(scope, clusters, name).await?.is_some() {
        return Err(Problem::conflict(
            "USER_ALREADY_EXISTS",
            format!("The database user {} already exists.", name.name),
        ));
    }
    new.clusters.get_or_insert_default();
    save(scope, name, &Copies::new(), new).await
}

/// Changes a user on those of `clusters` that have it.
pub async fn update(
    scope: &mut Scope,
    clusters: &[String],
    name: &UserName,
    change: UserChange,
) -> Result<()> {
    scope.may_change(Right::ManageUsers)?;
    let copies = find(scope, clusters, name).await?;
    save(scope, name, &copies, change).await
}

/// It needs no records: access must be revocable while another cluster is down.
pub async fn delete(scope: &mut Scope, clusters: &[String], name: &UserName) -> Result<()> {
    let copies = find(scope, clusters, name).await?;
    let dropped = drop_from(scope, name, copies.keys().collect()).await;
    let verb = if dropped.is_ok() { "Deleted" } else { "Tried to delete" };
    let deed = (
        "MONGODB_USER_DELETED",
        format!("{verb} the database user {} on {}", name.name, listed(copies.keys())),
    );
    if scope.change(Right::ManageUsers, |_| Ok(deed.clone())).await.is_err() {
        scope.note(Topic::Access, deed);
    }
    dropped
}

async fn save(scope: &mut Scope, name: &UserName, copies: &Copies, change: UserChange) -> Result<()> {
    let clusters = match &change.clusters {
        None => copies.keys().cloned().collect(),
        Some(none) if none.is_empty() => everywhere(scope)?,
        Some(named) => named.clone(),
    };
    let mut commands = BTreeMap::new();
    for cluster in &clusters {
        scope.project()?.cluster(cluster)?;
        commands.insert(cluster, command(name, copies, cluster, &change)?);
    }
    if commands.is_empty() {
        return Err(Problem::conflict(
            "CLUSTER_NOT_FOUND",
            "Database users are stored on clusters. Adopt one first.",
        ));
    }
    announce(scope, name, copies.is_empty(), &change, &listed(commands.keys())).await?;
    let results =
        join_all(commands.iter().map(|(cluster, command)| run(scope, cluster, &name.database, command)))
            .await;
    if let Some(problem) = results.iter().find_map(|result| result.clone().err()) {
        let created = commands
            .into_keys()
            .zip(results)
            .filter(|(cluster, result)| result.is_ok() && !copies.contains_key(*cluster));
        let undone = drop_from(scope, name, created.map(|(cluster, _)| cluster).collect()).await;
        // The reason can name a database.
        scope.note(
            Topic::Access,
            ("MONGODB_USER_FAILED", format!("The change of the database user {} has failed", name.name)),
        );
        return Err(Problem {
            findings: Vec::from_iter(
                undone.err().map(|left| format!("The user remains on a cluster: delete it. {left}")),
            ),
            ..problem
        });
    }
    drop_from(scope, name, copies.keys().filter(|cluster| !clusters.contains(cluster)).collect()).await
}

/// What gives the user of `cluster` the change. A new copy is like the others.
fn command(name: &UserName, copies: &Copies, cluster: &str, change: &UserChange) -> Result<Document> {
    let exists = copies.contains_key(cluster);
    let old = copies.get(cluster).or(copies.values().next()).cloned().unwrap_or_default();
    let Wording { roles, labels, description, is_scoped } = old.wording.clone();
    let mut command = doc! { (if exists { "updateUser" } else { "createUser" }): &name.name };
    command.extend(old.arguments(&Wording {
        roles: change.roles.clone().unwrap_or(roles),
        labels: change.labels.clone().unwrap_or(labels),
        description: change.description.clone().or(description),
        is_scoped: change.clusters.as_ref().map_or(is_scoped, |named| !named.is_empty()),
    })?);
    match &change.password {
        Some(Secret(password)) if password.chars().count() >= MIN_PASSWORD => {
            _ = command.insert("pwd", password)
        }
        None if exists || name.is_certificate() => {}
        _ => {
            return Err(Problem::missing(&format!(
                "a password of at least {MIN_PASSWORD} characters for the user on {cluster}"
            )));
        }
    }
    Ok(command)
}

async fn announce(
    scope: &mut Scope,
    name: &UserName,
    is_new: bool,
    change: &UserChange,
    clusters: &str,
) -> Result<()> {
    let (kind, verb) =
        if is_new { ("MONGODB_USER_ADDED", "create") } else { ("MONGODB_USER_UPDATED", "change") };
    let mut what = format!("{verb} the database user {} on {clusters}", name.name);
    if let Some(roles) = &change.roles {
        // Their databases belong under the cluster's key, not into the records.
        let names: std::collections::BTreeSet<_> = roles.iter().map(|role| &role.role_name).collect();
        what += &format!(", with the roles {}", model::text("The list of roles", &listed(names), 2000)?);
    }
    if change.password.is_some() && !is_new {
        what += ", with a new password";
    }
    let author = scope.author().name;
    let gives_access = change.password.is_some() || change.roles.is_some() || change.clusters.is_some();
    let record = |project: &mut Project| {
        if gives_access {
            project.announce(
                format!("{author} requested to {what}"),
                Vec::new(),
                Moment::now().plus(DAY),
                true,
            );
        }
        Ok((kind, format!("Requested to {what}")))
    };
    scope.change_project(Right::ManageUsers, record).await
}

async fn drop_from(scope: &Scope, name: &UserName, clusters: Vec<&String>) -> Result<()> {
    let command = doc! { "dropUser": &name.name };
    let results =
        join_all(clusters.into_iter().map(|cluster| run(scope, cluster, &name.database, &command))).await;
    results.into_iter().try_for_each(|result| result.map(drop))
}

async fn look_up(scope: &Scope, clusters: &[String], name: &UserName) -> Result<Option<Copies>> {
    Ok(read(scope, clusters, doc! { "user": &name.name, "db": &name.database }.into()).await?.remove(name))
}

async fn read(scope: &Scope, clusters: &[String], wanted: Bson) -> Result<BTreeMap<UserName, Copies>> {
    scope.require(Right::ManageUsers)?;
    let command = doc! { "usersInfo": wanted };
    let mut all = BTreeMap::<_, Copies>::new();
    let replies = try_join_all(clusters.iter().map(|cluster| run(scope, cluster, "admin", &command))).await?;
    for (cluster, reply) in clusters.iter().zip(replies) {
        for user in reply.get_array("users").into_iter().flatten().filter_map(DatabaseUser::read) {
            all.entry(user.name.clone()).or_default().insert(cluster.clone(), user);
        }
    }
    Ok(all)
}

async fn run(scope: &Scope, cluster: &str, database: &str, command: &Document) -> Result<Document> {
    let link = scope.app.fleet.link(scope.project()?.cluster(cluster)?);
    link.leader().await?;
    link.client()?.database(database).run_command(command).await.map_err(|error| match (error.kind(), error.code()) {
        // MongoDB's Unauthorized.
        (_, Some(13)) if command.contains_key("usersInfo") => Problem::conflict(
            "CLUSTER_ACCESS_DENIED",
            format!("Cluster {cluster} doesn't let the console manage its users. An operator allows that with `coffer-admin enroll --database-users`."),
        ),
        (_, Some(13)) => Problem::unsupported("The console manages only roles on databases. An operator manages the others with `coffer user`."),
        (ErrorKind::Refused, _) => Problem::invalid(format!("Cluster {cluster} refused: {error}")),
        _ => error.into(),
    })
}
