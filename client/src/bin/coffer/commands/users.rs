//! `coffer user`.

use coffer_client::bson::{Bson, Document, doc};
use serde_json::json;

use super::Context;
use crate::args::{Account, Assignment, User};
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::login::new_password;
use crate::table::table;

const EXTERNAL: &str = "$external";

/// The roles that apply to one database, which must be named.
const DATABASE_ROLES: [&str; 5] = ["read", "readWrite", "dbAdmin", "userAdmin", "dbOwner"];

/// Runs it.
pub async fn run(cx: &mut Context, args: User) -> Result<(), Failure> {
    let (account, command, done) = match args {
        User::List { db } => return list(cx, db).await,
        User::Roles => return roles(cx).await,
        User::Whoami => return whoami(cx).await,
        User::Create { assignment, password } => {
            let mut command = with_roles("createUser", &assignment)?;
            let account = assignment.account;
            if database(&account) != EXTERNAL {
                command.insert("pwd", new_password(password.new_password_file.as_deref(), &account.name)?);
            }
            (account, command, "created user")
        }
        User::Password { account, password } => {
            let password = new_password(password.new_password_file.as_deref(), &account.name)?;
            let command = doc! { "updateUser": &account.name, "pwd": password };
            (account, command, "set the password of")
        }
        User::Grant(assignment) => {
            let command = with_roles("grantRolesToUser", &assignment)?;
            (assignment.account, command, "granted the roles to")
        }
        User::Revoke(assignment) => {
            let command = with_roles("revokeRolesFromUser", &assignment)?;
            (assignment.account, command, "revoked the roles of")
        }
        User::Drop { account, yes } => {
            confirm(&format!("drop user {}", account.name), yes)?;
            let command = doc! { "dropUser": &account.name };
            (account, command, "dropped user")
        }
    };
    cx.client.database(database(&account)).run_command(&command).await?;
    Ok(cx.output.print(
        format!("{done} {}", account.name),
        &json!({ "user": account.name, "db": database(&account) }),
    )?)
}

fn database(account: &Account) -> &str {
    account.db.as_deref().unwrap_or(if account.name.contains('=') { EXTERNAL } else { "admin" })
}

fn with_roles(command: &str, assignment: &Assignment) -> Result<Document, Failure> {
    let parse = |text: &String| match text.split_once('@') {
        Some((role, database)) => Ok(doc! { "role": role, "db": database }),
        None if DATABASE_ROLES.contains(&text.as_str()) => {
            Err(Failure::Usage(format!("the role {text} needs a database, such as {text}@shop")))
        }
        None => Ok(doc! { "role": text, "db": "admin" }),
    };
    let roles = assignment.roles.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
    Ok(doc! { command: &assignment.account.name, "roles": roles })
}

async fn list(cx: &mut Context, database: Option<String>) -> Result<(), Failure> {
    let command = if database.is_some() {
        doc! { "usersInfo": 1 }
    } else {
        doc! { "usersInfo": { "forAllDBs": true } }
    };
    let reply = cx.client.database(database.as_deref().unwrap_or("admin")).run_command(&command).await?;
    print_users(cx, documents(&reply, "users").map(|user| (user, role_names(user, "roles"))), "no users")
}

async fn whoami(cx: &mut Context) -> Result<(), Failure> {
    let reply = cx.client.database("admin").run_command(&doc! { "connectionStatus": 1 }).await?;
    let info = reply.get_document("authInfo").cloned().unwrap_or_default();
    let users = documents(&info, "authenticatedUsers")
        .map(|user| (user, role_names(&info, "authenticatedUserRoles")));
    print_users(cx, users, "not logged in")
}

fn print_users<'a>(
    cx: &mut Context,
    users: impl Iterator<Item = (&'a Document, Vec<String>)>,
    none: &str,
) -> Result<(), Failure> {
    let mut rows = table(&["USER", "DATABASE", "ROLES"], &[]);
    let mut json = Vec::new();
    for (user, roles) in users {
        rows.add_row([text(user, "user"), text(user, "db"), &roles.join(", ")]);
        json.push(json!({ "user": text(user, "user"), "db": text(user, "db"), "roles": roles }));
    }
    let shown = if json.is_empty() { none.to_owned() } else { rows.to_string() };
    Ok(cx.output.print(shown, &json!({ "users": json }))?)
}

async fn roles(cx: &mut Context) -> Result<(), Failure> {
    let command = doc! { "rolesInfo": 1, "showBuiltinRoles": true, "showPrivileges": true };
    let reply = cx.client.database("admin").run_command(&command).await?;
    let mut lines = Vec::new();
    let mut json = Vec::new();
    for role in documents(&reply, "roles") {
        let actions =
            documents(role, "privileges").flat_map(|privilege| privilege.get_array("actions")).flatten();
        let name = text(role, "role");
        let actions: Vec<&str> = actions.filter_map(Bson::as_str).collect();
        lines.push(format!("{name}{}", if DATABASE_ROLES.contains(&name) { "@DB" } else { "" }));
        lines.extend(actions.chunks(6).map(|some| format!("    {}", some.join(" "))));
        json.push(json!({ "role": name, "actions": actions }));
    }
    Ok(cx.output.print(lines.join("\n"), &json!({ "roles": json }))?)
}

/// Roles as the commands take them.
fn role_names(holder: &Document, field: &str) -> Vec<String> {
    let name = |role| match text(role, "role") {
        name if DATABASE_ROLES.contains(&name) || text(role, "db") != "admin" => {
            format!("{name}@{}", text(role, "db"))
        }
        name => name.to_owned(),
    };
    documents(holder, field).map(name).collect()
}

fn documents<'a>(document: &'a Document, field: &str) -> impl Iterator<Item = &'a Document> {
    document.get_array(field).into_iter().flatten().filter_map(Bson::as_document)
}

fn text<'a>(document: &'a Document, field: &str) -> &'a str {
    document.get_str(field).unwrap_or_default()
}
