//! `usersInfo`, `rolesInfo` and `connectionStatus`. Keys of passwords are never returned.

use std::collections::BTreeSet;

use bson::raw::RawBsonRef;
use bson::spec::BinarySubtype;
use bson::{Binary, Document, doc};
use coffer_access::login::SCRAM;
use coffer_access::{EXTERNAL, ROLES, Right, Role, UserName, manage};
use coffer_document::{DocumentError, Filter, MAX_DOCUMENT_BYTES, decode_document};
use coffer_proto::internal::v1::{GrantedRole, UserRecord};
use coffer_replica::ServiceError;

use super::users::qualified_names;
use crate::arguments::{Arguments, whole};
use crate::call::Call;
use crate::reply::Reply;

/// `usersInfo`. Everybody may see their own user.
pub async fn users(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let filter = Filter::parse(&arguments.decoded("filter")?.unwrap_or_default())?;
    let with_privileges = arguments.flag("showPrivileges")?;
    let with_custom_data = arguments.optional_flag("showCustomData")?.unwrap_or(true);
    // Databases and names; `None` for any.
    let wanted: BTreeSet<(Option<&str>, Option<&str>)> = match arguments.take("usersInfo") {
        Some(RawBsonRef::Document(all)) if all.get_bool("forAllDBs").unwrap_or(false) => {
            [(None, None)].into()
        }
        Some(names) if whole(names).is_none() => {
            let names = qualified_names(call, "usersInfo", "user", names)?;
            names.into_iter().map(|(database, name)| (Some(database), Some(name))).collect()
        }
        _ => [(Some(call.database.as_str()), None)].into(),
    };
    let own = call.caller.identity.login.as_ref().map(|login| &login.name);
    for (database, name) in &wanted {
        let database = database.unwrap_or("*");
        if name.is_none_or(|name| own != Some(&UserName::new(database, name))) {
            call.require(Right::ListUsers, database).await?;
        }
    }
    let access = call.context.access.clone();
    let mut shown = Vec::new();
    for user in call.read("the users were listed", move |_| manage::list(&access)).await? {
        let (database, name) = (Some(user.database.as_str()), Some(user.name.as_str()));
        if [(None, None), (database, None), (database, name)].iter().any(|way| wanted.contains(way)) {
            let user = show_user(&user, with_privileges, with_custom_data)?;
            if filter.matches(&user)? {
                shown.push(user);
            }
        }
    }
    let reply = Reply::new(doc! { "users": shown }, 0)?;
    if reply.bytes.len() > MAX_DOCUMENT_BYTES {
        return Err(
            DocumentError::bson_object_too_large("too many users for one reply: add a 'filter'").into()
        );
    }
    Ok(reply)
}

fn show_user(
    user: &UserRecord,
    with_privileges: bool,
    with_custom_data: bool,
) -> Result<Document, DocumentError> {
    let mut shown = doc! {
        "_id": format!("{}.{}", user.database, user.name),
        "userId": Binary { subtype: BinarySubtype::Uuid, bytes: user.id.to_vec() },
        "user": &user.name,
        "db": &user.database,
        "roles": show_roles(&user.roles),
        "mechanisms": [if user.database == EXTERNAL { "external" } else { SCRAM }],
    };
    if with_custom_data && !user.custom_data.is_empty() {
        shown.insert("customData", decode_document(&user.custom_data)?);
    }
    if with_privileges {
        shown.extend(doc! { "inheritedRoles": show_roles(&user.roles), "inheritedPrivileges": privileges(&user.roles) });
    }
    Ok(shown)
}

/// `rolesInfo`. All roles are built in.
pub fn roles(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let with_privileges = arguments.flag("showPrivileges")?;
    let names = match arguments.take("rolesInfo") {
        Some(names) if whole(names).is_none() => qualified_names(call, "rolesInfo", "role", names)?,
        _ if arguments.flag("showBuiltinRoles")? => {
            ROLES.iter().map(|role| (call.database.as_str(), role.name)).collect()
        }
        _ => Vec::new(),
    };
    let exists = |(database, name): &(&str, &str)| {
        Role::named(name).is_some_and(|role| role.is_of_database() || *database == "admin")
    };
    let shown = names.into_iter().filter(exists).map(|(database, name)| {
        let mut shown =
            doc! { "role": name, "db": database, "isBuiltin": true, "roles": [], "inheritedRoles": [] };
        if with_privileges {
            let all = privileges(&[GrantedRole { role: name.to_owned(), database: database.to_owned() }]);
            shown.extend(doc! { "privileges": all.clone(), "inheritedPrivileges": all });
        }
        shown
    });
    Reply::new(doc! { "roles": shown.collect::<Vec<_>>() }, 0)
}

/// `connectionStatus`: who is logged in.
pub fn connection_status(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let identity = &call.caller.identity;
    let users =
        identity.login.iter().map(|login| doc! { "user": &login.name.name, "db": &login.name.database });
    let roles = call.context.access.roles(identity);
    let mut info = doc! { "authenticatedUsers": users.collect::<Vec<_>>(), "authenticatedUserRoles": show_roles(&roles) };
    if arguments.flag("showPrivileges")? {
        info.insert("authenticatedUserPrivileges", privileges(&roles));
    }
    Reply::new(doc! { "authInfo": info }, 0)
}

fn show_roles(roles: &[GrantedRole]) -> Vec<Document> {
    roles.iter().map(|granted| doc! { "role": &granted.role, "db": &granted.database }).collect()
}

/// Rights as MongoDB's privileges, from which GUIs learn what to offer.
fn privileges(roles: &[GrantedRole]) -> Vec<Document> {
    let mut privileges = Vec::new();
    for (granted, role) in roles.iter().filter_map(|granted| Some((granted, Role::named(&granted.role)?))) {
        let database = if role.is_of_database() { granted.database.as_str() } else { "" };
        for (of_database, resource) in
            [(true, doc! { "db": database, "collection": "" }), (false, doc! { "cluster": true })]
        {
            let rights = role.rights().filter(|right| right.is_of_database() == of_database);
            let actions: BTreeSet<&str> = rights.flat_map(actions).copied().collect();
            if !actions.is_empty() {
                privileges.push(doc! { "resource": resource, "actions": Vec::from_iter(actions) });
            }
        }
    }
    privileges
}

fn actions(right: Right) -> &'static [&'static str] {
    match right {
        Right::Read => &["dbHash", "find", "killCursors"],
        Right::Write => &["insert", "remove", "update"],
        Right::List => &["listCollections", "listIndexes"],
        Right::Define => {
            &["createCollection", "createIndex", "dropCollection", "dropIndex", "renameCollectionSameDB"]
        }
        Right::Administer => &["bypassDocumentValidation", "collMod", "dropDatabase", "validate"],
        Right::Statistics => &["collStats", "dbStats", "indexStats"],
        Right::ListUsers => &["viewUser"],
        Right::ManageUsers => &["changePassword", "createUser", "dropUser", "grantRole", "revokeRole"],
        Right::Status => &[
            "getParameter",
            "hostInfo",
            "inprog",
            "listDatabases",
            "replSetGetStatus",
            "serverStatus",
            "top",
        ],
        Right::Operate => &["killAnySession", "killop", "replSetConfigure", "replSetStateChange"],
        Right::OwnKey => &["manageCustomerKey"],
        Right::BackUp => &["takeBackup"],
        Right::ManageBackups => &["manageBackups"],
        Right::Audit => &["verifyAuditLog"],
        Right::Acknowledge => &["acknowledgeAlert"],
        Right::Anyone | Right::Login | Right::Override | Right::Join | Right::Peer | Right::UnsealedPeer => {
            &[]
        }
    }
}
