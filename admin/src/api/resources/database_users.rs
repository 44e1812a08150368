//! Database users.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::actions::database_users::{self as users, Copies, UserChange, everywhere};
use crate::api::call::{Call, Page};
use crate::api::operation::{Operation, operation};
use crate::model::database_user::{Label, UserName, UserRole};
use crate::model::{Id, Secret};
use crate::problem::{Problem, Result};

const NONE: &str = "NONE";

pub fn operations() -> Vec<Operation> {
    vec![
        operation("GET G/databaseUsers", "List the users of a project's clusters", list),
        operation("POST G/databaseUsers", "Create a database user", create).status(201),
        operation(
            "GET G/databaseUsers/{databaseName}/{username}",
            "Get a database user",
            |call, ()| async move { get(&call, &named(&call)).await },
        ),
        operation("PATCH G/databaseUsers/{databaseName}/{username}", "Change a database user", update),
        operation("DELETE G/databaseUsers/{databaseName}/{username}", "Delete a database user", delete),
    ]
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct UserView {
    group_id: Id,
    username: String,
    database_name: String,
    /// Those that it has on any cluster.
    roles: Vec<UserRole>,
    /// Empty: all clusters have it.
    scopes: Vec<UserScope>,
    labels: Vec<Label>,
    #[serde(skip_serializing_if = "Option::is_none")]
    description: Option<String>,
    #[serde(flatten)]
    mechanisms: Mechanisms,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct UserBody {
    /// It can't be changed.
    username: Option<String>,
    /// `admin`, or `$external` for a certificate. It can't be changed.
    database_name: Option<String>,
    password: Option<String>,
    roles: Option<Vec<UserRole>>,
    /// Empty: all clusters that the project has now.
    scopes: Option<Vec<UserScope>>,
    labels: Option<Vec<Label>>,
    description: Option<String>,
    /// Not supported.
    delete_after_date: Option<String>,
    #[serde(flatten)]
    mechanisms: Mechanisms,
}

/// Each must be `NONE`, but `x509Type` can be `CUSTOMER`.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct Mechanisms {
    x509_type: Option<String>,
    #[serde(rename = "awsIAMType")]
    aws_iam_type: Option<String>,
    ldap_auth_type: Option<String>,
    oidc_auth_type: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct UserScope {
    name: String,
    r#type: ScopeType,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
enum ScopeType {
    Cluster,
}

impl UserBody {
    fn into_change(self) -> Result<UserChange> {
        let Mechanisms { x509_type, aws_iam_type, ldap_auth_type, oidc_auth_type } = self.mechanisms;
        let others = [
            x509_type.filter(|kind| kind != "CUSTOMER"),
            aws_iam_type,
            ldap_auth_type,
            oidc_auth_type,
            self.delete_after_date,
        ];
        if others.into_iter().flatten().any(|given| !given.is_empty() && given != NONE) {
            return Err(Problem::unsupported(
                "Database users have a password or a certificate of your own (x509Type CUSTOMER), and don't expire.",
            ));
        }
        Ok(UserChange {
            password: self.password.filter(|password| !password.is_empty()).map(Secret),
            roles: self.roles,
            labels: self.labels,
            description: self.description,
            clusters: self.scopes.map(|scopes| scopes.into_iter().map(|scope| scope.name).collect()),
        })
    }
}

fn named(call: &Call) -> UserName {
    UserName {
        name: call.path.get("username").to_owned(),
        database: call.path.get("databaseName").to_owned(),
    }
}

fn view(call: &Call, copies: Copies) -> Result<UserView> {
    let project = call.scope.project()?;
    let first = copies.values().next().cloned().unwrap_or_default();
    let is_scoped = first.wording.is_scoped || copies.len() < project.clusters.len();
    let mut roles = Vec::new();
    for role in copies.values().flat_map(|copy| &copy.wording.roles) {
        roles.extend((!roles.contains(role)).then(|| role.clone()));
    }
    let none = || Some(NONE.to_owned());
    let x509_type = Some(if first.name.is_certificate() { "CUSTOMER" } else { NONE }.to_owned());
    Ok(UserView {
        group_id: project.id,
        username: first.name.name,
        database_name: first.name.database,
        roles,
        scopes: copies
            .into_keys()
            .filter(|_| is_scoped)
            .map(|name| UserScope { name, r#type: ScopeType::Cluster })
            .collect(),
        labels: first.wording.labels,
        description: first.wording.description,
        mechanisms: Mechanisms {
            x509_type,
            aws_iam_type: none(),
            ldap_auth_type: none(),
            oidc_auth_type: none(),
        },
    })
}

async fn list(call: Call, (): ()) -> Result<Page<UserView>> {
    let all = users::list(&call.scope, &everywhere(&call.scope)?).await?;
    call.page(all.into_values().map(|copies| view(&call, copies)).collect::<Result<Vec<_>>>()?)
}

async fn get(call: &Call, name: &UserName) -> Result<UserView> {
    view(call, users::find(&call.scope, &everywhere(&call.scope)?, name).await?)
}

async fn create(mut call: Call, new: UserBody) -> Result<UserView> {
    let name = UserName {
        name: new.username.clone().unwrap_or_default(),
        database: new.database_name.clone().unwrap_or_else(|| "admin".to_owned()),
    };
    let clusters = everywhere(&call.scope)?;
    users::create(&mut call.scope, &clusters, &name, new.into_change()?).await?;
    get(&call, &name).await
}

async fn update(mut call: Call, change: UserBody) -> Result<UserView> {
    let name = named(&call);
    let clusters = everywhere(&call.scope)?;
    if [(&change.username, &name.name), (&change.database_name, &name.database)]
        .iter()
        .any(|(sent, own)| sent.as_ref().is_some_and(|sent| sent != *own))
    {
        return Err(Problem::bad(
            "DATABASE_USERNAME_CANNOT_BE_CHANGED",
            "A user can't be renamed. Create another one.",
        ));
    }
    users::update(&mut call.scope, &clusters, &name, change.into_change()?).await?;
    get(&call, &name).await
}

async fn delete(mut call: Call, (): ()) -> Result<()> {
    let name = named(&call);
    let clusters = everywhere(&call.scope)?;
    users::delete(&mut call.scope, &clusters, &name).await
}
