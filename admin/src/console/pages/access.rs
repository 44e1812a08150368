//! People, API keys and service accounts, of the organization or of a project.

use askama::Template;

use crate::actions::accounts::{self, Created, Roles};
use crate::actions::sign_in;
use crate::console::html;
use crate::console::visit::{Done, Visit};
use crate::console::widgets::choices;
use crate::model::{Account, AccountKind, OrgRole, ProjectRole, Right, Role, Secret, listed};
use crate::problem::{Problem, Result};
use crate::web::Response;

#[derive(Template)]
#[template(path = "access.html")]
struct AccessPage<'a> {
    v: &'a Visit,
    level: Level,
    accounts: Vec<&'a Account>,
    /// Who can be added to the project.
    others: Vec<(String, String)>,
    can_become_owner: bool,
}

#[derive(Template)]
#[template(path = "account.html")]
struct AccountPage<'a> {
    v: &'a Visit,
    level: Level,
    account: &'a Account,
    strongest_role: String,
}

/// What differs between the organization and a project.
struct Level {
    is_project: bool,
    right: Right,
    roles: Vec<(String, String)>,
}

fn level(v: &Visit) -> Level {
    match v.scope.project_id {
        Some(_) => Level { is_project: true, right: Right::ManageProject, roles: choices(ProjectRole::ALL) },
        None => Level { is_project: false, right: Right::ManageOrganization, roles: choices(OrgRole::ALL) },
    }
}

fn roles_of(v: &Visit, account: &Account) -> String {
    v.scope.project_id.map_or_else(|| listed(&account.org_roles), |project| listed(account.roles_in(project)))
}

fn chosen_role(v: &Visit) -> Roles {
    fn named<R: Role>(name: &str) -> Vec<R> {
        R::ALL.iter().copied().filter(|role| role.to_string() == name).collect()
    }
    let name = v.form.get("role");
    if v.scope.project_id.is_some() {
        named::<ProjectRole>(name).into()
    } else {
        named::<OrgRole>(name).into()
    }
}

fn named(v: &Visit) -> Result<&Account> {
    let id = v.path.required("account")?;
    accounts::list(&v.scope)?
        .into_iter()
        .find(|account| account.id == id)
        .ok_or_else(|| Problem::not_found("RESOURCE_NOT_FOUND", "account"))
}

pub fn show(v: &Visit) -> Result<Response> {
    let level = level(v);
    let scope = &v.scope;
    let project = scope.project_id.filter(|_| scope.require(Right::ManageProject).is_ok());
    let others = scope
        .organization
        .accounts
        .values()
        .filter(|account| project.is_some_and(|id| !account.project_roles.contains_key(&id)));
    let others = others.map(|account| (account.id.to_string(), account.to_string())).collect();
    let can_become_owner = project.is_some() && scope.require(Right::OwnKey).is_err();
    html(&AccessPage { v, level, accounts: accounts::list(scope)?, others, can_become_owner })
}

pub fn show_one(v: &Visit) -> Result<Response> {
    let account = named(v)?;
    let strongest_role = roles_of(v, account).rsplit(", ").take(1).collect();
    html(&AccountPage { v, level: level(v), account, strongest_role })
}

pub async fn act(v: &mut Visit) -> Result<Done> {
    match v.form.get("action") {
        "own" => {
            let id = v.scope.account.id;
            accounts::update(&mut v.scope, id, Some(&vec![ProjectRole::Owner].into()), None, None).await?;
            Ok(Done::new("You now own this project. An alert was triggered for its owners."))
        }
        "grant" => {
            let role = chosen_role(v);
            accounts::update(&mut v.scope, v.form.required("account")?, Some(&role), None, None).await?;
            Ok(Done::new("The role was granted."))
        }
        action @ ("require-factor" | "waive-factor") => {
            sign_in::require_factor(&mut v.scope, action == "require-factor")
                .await
                .map(|()| Done::new("The rule was saved."))
        }
        "invite" => add(v, accounts::new_person(v.form.get("email"))?)
            .await
            .map(|(person, token)| invitation(v, &person, &token)),
        "key" => {
            let (key, private) = add(v, accounts::new_api_key(v.form.get("description"))?).await?;
            Ok(Done::new("The API key was created.")
                .with_value("Public key", key.name)
                .with_value("Private key", private.0))
        }
        "service" => {
            let (account, secret) =
                add(v, accounts::new_service(v.form.get("name"), "", v.form.required("hours")?)?).await?;
            Ok(Done::new("The service account was created.")
                .with_value("Client ID", account.client_id())
                .with_value("Client secret", secret.0))
        }
        _ => Done::unknown(),
    }
}

pub async fn act_on_one(v: &mut Visit) -> Result<Done> {
    let account = named(v)?.clone();
    let role = chosen_role(v);
    if v.form.get("action") == "role" && v.form.get("had") != roles_of(v, &account) {
        // The form preselects the role that the account had, so saving a stale form would give a revoked role back.
        v.form.0.clear();
        return Err(Problem::changed_meanwhile());
    }
    let id = account.id;
    let scope = &mut v.scope;
    let saved = |()| Done::new("The change was saved.");
    match v.form.get("action") {
        "role" => accounts::update(scope, id, Some(&role), None, None).await.map(saved),
        "allow" => accounts::list_networks(scope, id, &v.form.words("network"), true).await.map(saved),
        "disallow" => accounts::list_networks(scope, id, &v.form.words("network"), false).await.map(saved),
        "delete-secret" => accounts::delete_secret(scope, id, v.form.get("secret")).await.map(saved),
        "add-secret" => {
            let (_, secret) = accounts::add_secret(scope, id, v.form.required("hours")?).await?;
            Ok(Done::new("A secret was added.").with_value("Client secret", secret.0))
        }
        "reset" => accounts::invite_again(scope, id).await.map(|token| invitation(v, &account, &token)),
        "remove" => {
            v.confirm(&account.name)?;
            accounts::remove(&mut v.scope, id).await?;
            let page = if id == v.scope.account.id { "/".to_owned() } else { v.base() + "/access" };
            Ok(Done::new(format!("Removed {account}.")).go(page))
        }
        _ => Done::unknown(),
    }
}

async fn add(v: &mut Visit, mut created: Created) -> Result<Created> {
    let role = chosen_role(v);
    accounts::add(&mut v.scope, &mut created.0, &role).await.map(|()| created)
}

fn invitation(v: &Visit, person: &Account, token: &Secret) -> Done {
    let link = format!("{}/join?token={}", v.scope.app.config.origin(), token.0);
    Done::new(format!("Give this link to {person}. It sets a password once, within three days."))
        .with_value("Link", link)
}
