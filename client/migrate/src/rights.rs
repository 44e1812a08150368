//! Whether a login may see all that moves. Coffer lists and streams only what a login may read, so without a right a
//! database looks empty, or unchanged.

use std::collections::BTreeSet;

use bson::{Bson, Document, doc};

use crate::catalog::Selection;
use crate::server::documents_in;
use crate::{Error, Migration, Server};

const NEEDED: [&str; 4] = ["find", "changeStream", "listCollections", "listIndexes"];

/// Stands for all databases, as in a privilege.
const ANY: &str = "";

impl Selection {
    /// The databases that can have something of it.
    pub(crate) fn databases(&self) -> BTreeSet<&str> {
        let named: BTreeSet<_> =
            self.include.iter().filter_map(|pattern| pattern.split('.').next()).collect();
        if named.is_empty() || named.iter().any(|name| name.contains(['*', '?'])) {
            [ANY].into()
        } else {
            named
        }
    }
}

impl Server {
    /// Refuses a login that can't read and watch all of these `databases`.
    pub(crate) async fn require_rights(&self, databases: BTreeSet<&str>) -> Result<(), Error> {
        let status = self.run("admin", doc! { "connectionStatus": 1, "showPrivileges": true }).await?;
        let login = status.get_document("authInfo")?;
        // A server that admits a client without a login admits it to everything.
        if documents_in(login, "authenticatedUsers").next().is_none() {
            return Ok(());
        }
        let privileges: Vec<_> = documents_in(login, "authenticatedUserPrivileges").collect();
        for database in databases {
            let missing = missing_actions(&privileges, database).join(", ");
            let advice = match database {
                _ if missing.is_empty() => continue,
                ANY => "all databases: grant it the role readAnyDatabase, or name databases with --include"
                    .to_owned(),
                _ => format!("the database {database}: grant it the role read there, or readAnyDatabase"),
            };
            return Err(Error::Refused(format!("the login of {} lacks {missing} on {advice}", self.side)));
        }
        Ok(())
    }
}

impl Migration {
    /// Those on which a comparison relies.
    pub(crate) async fn require_rights(&self) -> Result<(), Error> {
        self.source.require_rights(self.selection.databases()).await?;
        if let Some(router) = &self.router {
            return self.target.require_rights(router.in_target().databases()).await;
        }
        let copies = self.target.copies().await?;
        self.target.require_rights(copies.iter().map(|copy| copy.name.database.as_str()).collect()).await
    }
}

fn missing_actions(privileges: &[&Document], database: &str) -> Vec<&'static str> {
    let covers = |resource: &Document| {
        resource.contains_key("anyResource")
            || (resource.get_str("collection").is_ok_and(str::is_empty)
                && resource.get_str("db").is_ok_and(|name| name == ANY || name == database))
    };
    let granted: BTreeSet<_> = privileges
        .iter()
        .filter(|privilege| privilege.get_document("resource").is_ok_and(covers))
        .flat_map(|privilege| privilege.get_array("actions").into_iter().flatten().filter_map(Bson::as_str))
        .collect();
    NEEDED.into_iter().filter(|action| !granted.contains(action) && !granted.contains("anyAction")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_right_counts_only_for_what_its_resource_covers() {
        let privileges = [
            &doc! { "resource": { "anyResource": true }, "actions": ["listCollections", "listIndexes"] },
            &doc! { "resource": { "db": "", "collection": "" }, "actions": ["find"] },
            &doc! { "resource": { "db": "shop", "collection": "" }, "actions": ["anyAction"] },
            &doc! { "resource": { "db": "bank", "collection": "accounts" }, "actions": ["changeStream"] },
            &doc! { "resource": { "cluster": true }, "actions": ["anyAction"] },
        ];
        let missing = ["shop", "bank", ANY].map(|database| missing_actions(&privileges, database).join(" "));
        assert_eq!(missing, ["", "changeStream", "changeStream"]);
    }

    #[test]
    fn a_wildcard_needs_all_databases() {
        for (include, expected) in [("", &[ANY][..]), ("a.* b a.c", &["a", "b"]), ("a sh*.orders", &[ANY])] {
            let include = include.split_whitespace().map(str::to_owned).collect();
            assert_eq!(Vec::from_iter(Selection { include, ..Selection::default() }.databases()), expected);
        }
    }
}
