//! The collections of MongoDB's `admin` database, with the users and roles that the caller may dump.

use bson::{Document, doc};
use coffer_access::{Resource, Right, manage};
use coffer_replica::ServiceError;

use crate::call::Call;
use crate::internal_collections::{ADMIN_COLLECTIONS, ADMIN_ROLES, ADMIN_USERS, SCHEMA_VERSION};
use crate::user_documents::{dump_role, dump_user};

/// Whether listings show the database. Only MongoDB's tools look there.
pub fn is_listed(call: &Call) -> Result<bool, ServiceError> {
    let access = &call.context.access;
    let on = Resource::database("admin");
    Ok(call.caller.driver.is_some()
        && call.may(Right::Find, on)
        && call.may(Right::ViewUser, on)
        && (manage::has_users(access)? || manage::custom_roles(access)?.iter().next().is_some()))
}

/// Its entries of `listCollections`.
pub fn listing(call: &Call) -> Result<Vec<Document>, ServiceError> {
    let entry =
        |name| doc! { "name": name, "type": "collection", "options": {}, "info": { "readOnly": true } };
    Ok(if call.database == "admin" && is_listed(call)? {
        ADMIN_COLLECTIONS.map(entry).into()
    } else {
        Vec::new()
    })
}

/// The documents of one of [`ADMIN_COLLECTIONS`].
pub fn documents(call: &Call, collection: &str) -> Result<Vec<Document>, ServiceError> {
    let access = &call.context.access;
    Ok(match collection {
        ADMIN_USERS => manage::dumped_users(access, &call.caller.identity)?
            .iter()
            // Asked again, so that the cursor ends with the right.
            .filter(|user| {
                call.may(Right::DumpUsers, Resource::SET)
                    || call.may(Right::ChangePassword, Resource::database(&user.database))
            })
            .map(|user| dump_user(user))
            .collect::<Result<_, _>>()?,
        ADMIN_ROLES => manage::custom_roles(access)?
            .iter()
            .filter(|role| call.may(Right::ViewRole, Resource::database(&role.database)))
            .map(dump_role)
            .collect::<Result<_, _>>()?,
        _ => vec![doc! { "_id": "authSchema", "currentVersion": SCHEMA_VERSION }],
    })
}
