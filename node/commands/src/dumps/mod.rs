//! What `mongodump`, `mongorestore` and `coffer migrate` need beyond ordinary commands.
//!
//! | file | content |
//! | --- | --- |
//! | `admin` | `system.users`, `system.roles` and `system.version`, for reading |
//! | `staging` | `tempusers` and `temproles`, from which `_mergeAuthzCollections` takes them back |
//! | `buckets` | `system.buckets.NAME`, in which a time series is dumped and restored |
//! | `oplog`, `bucket_oplog` | `applyOps` |
//! | `fence` | the refusal of a `coffer migrate` that has been replaced |
//!
//! Invariant: each needs the rights of the ordinary commands that would have the same effect.

pub mod admin;
mod bucket_oplog;
mod buckets;
pub mod fence;
pub mod oplog;
pub mod staging;

use coffer_replica::ServiceError;

use crate::arguments::Arguments;
use crate::call::Call;
use crate::handlers::profile;
use crate::monitor::profiler;
use crate::reply::Reply;
use crate::system_collections;

/// Before the name of a time series.
pub const BUCKETS: &str = "system.buckets.";

/// The parameter that the tools ask for before they dump or restore users.
const SCHEMA_PARAMETER: &str = "authSchemaVersion";

/// That of MongoDB's users since 3.0.
const SCHEMA_VERSION: i32 = 5;

/// A command that is answered here.
pub enum Request<'a> {
    SchemaVersion,
    System(&'a str),
    Profile,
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
                if system_collections::is_one(database, collection) =>
            {
                Some(Self::System(collection))
            }
            ("create" | "drop", _) if collection == profiler::COLLECTION => Some(Self::Profile),
            ("drop" | "insert", "admin") => {
                staging::COLLECTIONS.contains(&collection).then_some(Self::Staging(collection))
            }
            ("collMod" | "createIndexes" | "drop" | "dropIndexes" | "find" | "insert", _) => {
                collection.strip_prefix(BUCKETS).map(Self::Buckets)
            }
            _ => None,
        }
    }

    pub async fn run(self, call: &Call, arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
        if call.transaction.is_some() {
            return Err(coffer_storage::transaction::not_supported(
                "a transaction can't use MongoDB's internal collections",
            )
            .into());
        }
        match self {
            Self::SchemaVersion => staging::announce(call, arguments),
            Self::Profile => profile::define(call, arguments).await,
            Self::System(collection) => system_collections::run(call, collection, arguments).await,
            Self::Staging(collection) => staging::run(call, collection, arguments).await,
            Self::Buckets(series) => buckets::run(call, series, arguments).await,
        }
    }
}

/// Whether a command needs rights on users instead of its usual ones.
pub fn checks_own_rights(name: &str, database: &str, arguments: &Arguments<'_>) -> bool {
    matches!(Request::of(name, database, arguments), Some(Request::SchemaVersion | Request::Staging(_)))
}
