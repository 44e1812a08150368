//! The database users of one cluster.

use askama::Template;

use crate::actions::database_users::{self as users, UserChange};
use crate::console::html;
use crate::console::visit::{Done, Visit};
use crate::model::database_user::{DatabaseUser, UserName, UserRole};
use crate::model::{Cluster, Right, Secret};
use crate::problem::Result;
use crate::web::Response;

#[derive(Template)]
#[template(path = "database_users.html")]
struct UsersPage<'a> {
    v: &'a Visit,
    cluster: &'a Cluster,
    users: Result<Vec<DatabaseUser>>,
    choices: Vec<(String, String)>,
}

pub async fn show(v: &Visit) -> Result<Response> {
    v.scope.require(Right::ManageUsers)?;
    let cluster = v.cluster()?;
    let listed = users::list(&v.scope, std::slice::from_ref(&cluster.name)).await;
    let users =
        listed.map(|all| all.into_values().flat_map(|copies| copies.into_values()).collect::<Vec<_>>());
    let choice = |UserName { name, database }: &UserName| {
        (format!("{database}.{name}"), format!("{name} ({database})"))
    };
    let choices = users.iter().flatten().map(|user| choice(&user.name)).collect();
    html(&UsersPage { v, cluster, users, choices })
}

pub async fn act(v: &mut Visit) -> Result<Done> {
    let here = [v.cluster()?.name.clone()];
    let (database, name) = v.form.get("user").split_once('.').unwrap_or_default();
    let mut user = UserName { name: name.to_owned(), database: database.to_owned() };
    let roles = Some(v.form.words("roles"))
        .filter(|typed| !typed.is_empty())
        .map(|typed| typed.iter().map(|role| UserRole::parse(role)).collect());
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
