//! The collections that MongoDB stores for itself, and the commands that are meant for them.

use crate::arguments::Arguments;
use crate::monitor::profiler;

pub const ADMIN_USERS: &str = "system.users";
pub const ADMIN_ROLES: &str = "system.roles";
pub const ADMIN_COLLECTIONS: [&str; 3] = [ADMIN_ROLES, ADMIN_USERS, "system.version"];

/// Where `mongorestore` inserts users and roles before it has them merged.
pub const STAGED_USERS: &str = "tempusers";
pub const STAGED_ROLES: &str = "temproles";

/// Where MongoDB keeps the definitions of views.
pub const VIEWS: &str = "system.views";

/// Before the name of a time series.
pub const BUCKETS: &str = "system.buckets.";

/// The parameter that the tools ask for before they dump or restore users.
pub const SCHEMA_PARAMETER: &str = "authSchemaVersion";

/// That of MongoDB's users since 3.0.
pub const SCHEMA_VERSION: i32 = 5;

/// A command on one of them.
pub enum Request<'a> {
    SchemaVersion,
    System(&'a str),
    Profile,
    DropViews,
    Staging(&'a str),
    Buckets(&'a str),
}

impl<'a> Request<'a> {
    pub fn of(name: &str, database: &str, arguments: &Arguments<'a>) -> Option<Self> {
        if name == "getParameter" {
            return arguments.peek(SCHEMA_PARAMETER).map(|_| Self::SchemaVersion);
        }
        let collection = arguments.peek(name)?.as_str()?;
        match (name, database) {
            ("count" | "distinct" | "find" | "listIndexes", _)
                if is_made_on_request(database, collection) =>
            {
                Some(Self::System(collection))
            }
            ("create" | "drop", _) if collection == profiler::COLLECTION => Some(Self::Profile),
            ("listIndexes", _) if collection == VIEWS => Some(Self::System(collection)),
            ("drop", _) if collection == VIEWS => Some(Self::DropViews),
            ("drop" | "insert", "admin") => {
                [STAGED_USERS, STAGED_ROLES].contains(&collection).then_some(Self::Staging(collection))
            }
            ("collMod" | "createIndexes" | "drop" | "dropIndexes" | "find" | "insert", _) => {
                collection.strip_prefix(BUCKETS).map(Self::Buckets)
            }
            _ => None,
        }
    }
}

/// Whether a command needs rights on users instead of its usual ones.
pub fn checks_own_rights(name: &str, database: &str, arguments: &Arguments<'_>) -> bool {
    matches!(Request::of(name, database, arguments), Some(Request::SchemaVersion | Request::Staging(_)))
}

/// Whether Coffer makes the documents of a collection when they are read.
pub fn is_made_on_request(database: &str, collection: &str) -> bool {
    collection == profiler::COLLECTION || (database == "admin" && ADMIN_COLLECTIONS.contains(&collection))
}
