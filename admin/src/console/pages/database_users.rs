//! The database users of one cluster.

use std::collections::BTreeSet;

use askama::Template;

use crate::actions::database_users::{self as users, UserChange};
use crate::console::html;
use crate::console::visit::{Done, Visit};
use crate::console::widgets::choices;
use crate::model::database_user::{DatabaseUser, UserName, UserRole};
use crate::model::{Cluster, Right, Secret};
use crate::problem::{Problem, Result};
use crate::web::{Fields, Response};

/// The names of the fields for a role and its database.
const ROLE_FIELDS: [(&str, &str); 2] = [("role-1", "database-1"), ("role-2", "database-2")];

/// What a user administrator may grant. The API takes any role.
const OF_ONE_DATABASE: [&str; 5] = ["read", "readWrite", "dbAdmin", "userAdmin", "dbOwner"];
const OF_ALL_DATABASES: [&str; 4] =
    ["readAnyDatabase", "readWriteAnyDatabase", "dbAdminAnyDatabase", "userAdminAnyDatabase"];

#[derive(Template)]
#[template(path = "database_users.html")]
struct UsersPage<'a> {
    v: &'a Visit,
    cluster: &'a Cluster,
    users: Result<Vec<DatabaseUser>>,
}

impl UsersPage<'_> {
    fn id(user: &DatabaseUser) -> String {
        format!("{}.{}", user.name.database, user.name.name)
    }

    fn chosen(&self, action: &str) -> Option<&DatabaseUser> {
        self.users.iter().flatten().find(|user| Self::id(user) == self.v.chosen(action, "user"))
    }

    fn keeps(&self, role: &UserRole) -> bool {
        !self.v.has_sent("change") || self.v.form.all("keep").contains(&role.to_string())
    }

    fn label(&self, name: &str, number: impl std::fmt::Display) -> String {
        format!("{name} {number}")
    }

    /// The built-in ones, and the custom ones that a user has.
    fn roles(&self) -> Vec<(String, String)> {
        let held = self.users.iter().flatten().flat_map(|user| &user.wording.roles);
        let others: BTreeSet<_> = held
            .filter(|role| {
                role.database_name != "admin" && !OF_ONE_DATABASE.contains(&role.role_name.as_str())
            })
            .collect();
        [choices(OF_ONE_DATABASE), choices(OF_ALL_DATABASES), choices(others)].concat()
    }
}

pub async fn show(v: &Visit) -> Result<Response> {
    v.scope.require(Right::ManageUsers)?;
    let cluster = v.cluster()?;
    let listed = users::list(&v.scope, std::slice::from_ref(&cluster.name)).await;
    let users = listed.map(|all| all.into_values().flat_map(|copies| copies.into_values()).collect());
    html(&UsersPage { v, cluster, users })
}

/// The roles that a form asks for; `None` if it leaves them as they are.
fn wanted_roles(form: &Fields) -> Result<Option<Vec<UserRole>>> {
    let mut roles: Vec<_> = form.all("keep").iter().map(|role| UserRole::parse(role)).collect();
    let kept = roles.len();
    for (role, database) in ROLE_FIELDS.map(|(role, database)| (form.get(role), form.get(database).trim())) {
        match (OF_ONE_DATABASE.contains(&role), database.is_empty()) {
            (true, true) => return Err(Problem::invalid(format!("Enter the database for the role {role}."))),
            (true, false) => roles.push(UserRole::parse(&format!("{role}@{database}"))),
            (false, true) => roles.extend((!role.is_empty()).then(|| UserRole::parse(role))),
            (false, false) => {
                return Err(Problem::invalid(format!(
                    "Choose a role of one database for {database}, such as readWrite."
                )));
            }
        }
    }
    Ok((roles.len() != kept || kept != form.all("had").len()).then_some(roles))
}

/// Refuses a form that shows other roles than `user` has now. Saving that form would undo a revocation or a grant.
async fn check_form_is_current(v: &mut Visit, clusters: &[String], user: &UserName) -> Result<()> {
    let copies = users::find(&v.scope, clusters, user).await?;
    let present = copies.values().flat_map(|copy| &copy.wording.roles).map(ToString::to_string);
    if BTreeSet::from_iter(present) == BTreeSet::from_iter(v.form.all("had")) {
        return Ok(());
    }
    v.form.0.clear();
    Err(Problem::changed_meanwhile())
}

pub async fn act(v: &mut Visit) -> Result<Done> {
    let here = [v.cluster()?.name.clone()];
    let (database, name) = v.form.get("user").split_once('.').unwrap_or_default();
    let mut user = UserName { name: name.to_owned(), database: database.to_owned() };
    let roles = wanted_roles(&v.form)?;
    let (text, password) = match v.form.get("action") {
        "create" => {
            user.name = v.form.get("name").trim().to_owned();
            user.database = if user.name.contains('=') { "$external" } else { "admin" }.to_owned();
            let password = (!user.is_certificate()).then(Secret::generate);
            let new = UserChange {
                password: password.clone(),
                roles,
                clusters: Some(here.to_vec()),
                ..UserChange::default()
            };
            users::create(&mut v.scope, &here, &user, new).await?;
            ("The user was created. The project's owners are told.", password)
        }
        "change" => {
            if roles.is_some() {
                check_form_is_current(v, &here, &user).await?;
            }
            let password = (v.form.get("renew") == "true").then(Secret::generate);
            users::update(
                &mut v.scope,
                &here,
                &user,
                UserChange { password: password.clone(), roles, ..UserChange::default() },
            )
            .await?;
            ("The user was changed.", password)
        }
        "delete" => {
            v.confirm(&user.name)?;
            users::delete(&mut v.scope, &here, &user).await?;
            ("The user was deleted.", None)
        }
        _ => return Done::unknown(),
    };
    Ok(password.into_iter().fold(Done::new(text), |done, password| done.with_value("Password", password.0)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::listed;

    #[test]
    fn a_form_changes_roles_only_if_it_says_so_and_never_widens_one() {
        let wanted =
            |form: &str| wanted_roles(&Fields::decode(form.as_bytes())).map(|roles| roles.map(listed)).ok();
        let set = |roles: &str| Some(Some(roles.to_owned()));
        assert_eq!(wanted("had=read@a&keep=read@a&role-1=&renew=true"), Some(None));
        assert_eq!(wanted("had=read@a&had=read@b&keep=read@a"), set("read@a"));
        assert_eq!(wanted("role-1=read&database-1=+b&role-2=clerk@shop"), set("read@b, clerk@shop"));
        assert_eq!([wanted("role-1=read"), wanted("role-1=readAnyDatabase&database-1=b")], [None, None]);
    }
}
