//! A user of a project's clusters. It is stored on them alone, so that the names in its roles stay under their key.

use bson::{Bson, Document, doc};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::problem::{Problem, Result};

/// The field of a user's `customData` with its [`Wording`].
const WORDING: &str = "cofferAdmin";

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct UserName {
    pub name: String,
    /// Where it logs in: `$external` for a certificate.
    pub database: String,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UserRole {
    pub role_name: String,
    pub database_name: String,
    /// Must be empty: a custom role limits a user to collections.
    #[serde(default, skip_serializing)]
    pub collection_name: Option<String>,
}

/// A tag of a project, or a label of a user.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Label {
    pub key: String,
    pub value: String,
}

/// A user as it was written. Terraform reports any other words as a change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Wording {
    pub roles: Vec<UserRole>,
    pub labels: Vec<Label>,
    pub description: Option<String>,
    /// Whether its clusters were named.
    pub is_scoped: bool,
}

/// On one cluster.
#[derive(Clone, Debug, Default)]
pub struct DatabaseUser {
    pub name: UserName,
    pub wording: Wording,
    custom_data: Document,
}

impl UserName {
    pub fn is_certificate(&self) -> bool {
        self.database == "$external"
    }
}

impl UserRole {
    /// Reads `ROLE@DATABASE`, or a role on `admin`.
    pub fn parse(typed: &str) -> Self {
        let (role, database) = typed.split_once('@').unwrap_or((typed, "admin"));
        Self { role_name: role.to_owned(), database_name: database.to_owned(), collection_name: None }
    }
}

impl std::fmt::Display for UserRole {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}@{}", self.role_name, self.database_name)
    }
}

impl DatabaseUser {
    /// From the reply of `usersInfo`. Roles that were changed on the cluster are shown as they are.
    pub fn read(info: &Bson) -> Option<Self> {
        let info = info.as_document()?;
        let text = |of: &Document, field| of.get_str(field).ok().map(str::to_owned);
        let role = |role: &Document| {
            Some(UserRole {
                role_name: text(role, "role")?,
                database_name: text(role, "db")?,
                collection_name: None,
            })
        };
        let roles: Vec<_> =
            info.get_array("roles").ok()?.iter().filter_map(|one| role(one.as_document()?)).collect();
        let custom_data = info.get_document("customData").cloned().unwrap_or_default();
        let mut wording: Wording =
            text(&custom_data, WORDING).and_then(|json| serde_json::from_str(&json).ok()).unwrap_or_default();
        if granted(&wording.roles) != granted(&roles) {
            wording.roles = roles;
        }
        Some(Self {
            name: UserName { name: text(info, "user")?, database: text(info, "db")? },
            wording,
            custom_data,
        })
    }

    /// The arguments of `createUser` or `updateUser` that give it `wording`. Other custom data stays.
    pub fn arguments(&self, wording: &Wording) -> Result<Document> {
        if wording.roles.is_empty() {
            return Err(Problem::missing("at least one role"));
        }
        if wording.roles.iter().any(|role| role.collection_name.as_ref().is_some_and(|name| !name.is_empty()))
        {
            return Err(Problem::unsupported(
                "collectionName is not supported. Create a custom role on the cluster, and grant that.",
            ));
        }
        let mut custom_data = self.custom_data.clone();
        custom_data.insert(WORDING, serde_json::json!(wording).to_string());
        let roles =
            granted(&wording.roles).into_iter().map(|(role, database)| doc! { "role": role, "db": database });
        Ok(doc! { "roles": roles.collect::<Vec<_>>(), "customData": custom_data })
    }
}

/// The roles that members have for these.
fn granted(roles: &[UserRole]) -> std::collections::BTreeSet<(&str, &str)> {
    roles
        .iter()
        .flat_map(|role| match (role.role_name.as_str(), role.database_name.as_str()) {
            ("atlasAdmin", "admin") => {
                vec![("readWriteAnyDatabase", "admin"), ("dbAdminAnyDatabase", "admin")]
            }
            own => vec![own],
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_read_back_as_written_until_they_change_on_the_cluster() {
        let wording = Wording { roles: vec![UserRole::parse("atlasAdmin")], ..Wording::default() };
        let mut info = DatabaseUser::default().arguments(&wording).unwrap();
        info.extend(doc! { "user": "ada", "db": "admin" });
        assert_eq!(DatabaseUser::read(&info.clone().into()).unwrap().wording, wording);
        info.insert("roles", vec![doc! { "role": "root", "db": "admin" }]);
        assert_eq!(DatabaseUser::read(&info.into()).unwrap().wording.roles, [UserRole::parse("root")]);
    }
}
