//! The client: one per replica set, shared by all its users.

use std::sync::Arc;

use coffer_proto::v1::{ListDatabasesRequest, ReadConcern as WireConcern};

use crate::call::Caller;
use crate::documents::Sender;
use crate::operation::Plan;
use crate::{Admin, BackupAdmin, ClientOptions, Credentials, Database, DatabaseSummary, KeyAdmin, Result};

/// A client of a replica set. Cheap to clone; clones share connections, sessions and the known topology.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) caller: Arc<Caller>,
}

impl Client {
    /// Creates a client. Connections are opened by the first call, which needs a Tokio runtime.
    ///
    /// # Errors
    /// [`Error::Invalid`](crate::Error::Invalid) if there is no endpoint, or an invalid one.
    pub fn connect(options: ClientOptions) -> Result<Self> {
        Self::connect_with(options, Credentials::default())
    }

    /// As [`Client::connect`], with TLS or a login.
    ///
    /// # Errors
    /// Also if a file of the credentials can't be used.
    pub fn connect_with(options: ClientOptions, credentials: Credentials) -> Result<Self> {
        Ok(Self { caller: Arc::new(Caller::new(options, credentials)?) })
    }

    /// A handle to a database, which need not exist.
    pub fn database(&self, name: impl Into<String>) -> Database {
        Database::new(Sender::new(self.caller.clone()), name.into())
    }

    /// Key management calls.
    pub fn key_admin(&self) -> KeyAdmin {
        KeyAdmin::new(self.caller.clone())
    }

    /// Calls about backups.
    pub fn backups(&self) -> BackupAdmin {
        BackupAdmin::new(self.caller.clone())
    }

    /// Calls about tenants.
    pub fn tenants(&self) -> crate::tenants::Tenants {
        crate::tenants::Tenants(self.caller.clone())
    }

    /// Operator calls.
    pub fn admin(&self) -> Admin {
        Admin::new(self.caller.clone())
    }

    /// Lists the databases.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn list_databases(&self) -> Result<Vec<DatabaseSummary>> {
        let request = ListDatabasesRequest { read_concern: WireConcern::Linearizable.into() };
        let answer =
            Sender::new(self.caller.clone())
                .read(Plan::READ, request, |mut client, request| async move {
                    client.list_databases(request).await
                })
                .await?;
        Ok(answer.databases.into_iter().map(DatabaseSummary::from).collect())
    }
}
