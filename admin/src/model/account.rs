//! People, API keys and service accounts.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use super::{Id, Moment, OrgRole, ProjectRole, Right, Secret};
use crate::problem::{Problem, Result};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Account {
    pub id: Id,
    /// An email address, a public key, or the name of a service account.
    pub name: String,
    pub description: String,
    pub created: Moment,
    /// Never empty.
    pub org_roles: BTreeSet<OrgRole>,
    pub project_roles: BTreeMap<Id, BTreeSet<ProjectRole>>,
    /// The networks that it may call from; empty: all.
    pub access_list: BTreeSet<String>,
    pub login: Login,
    #[serde(default)]
    pub second_factor: Option<SecondFactor>,
    /// The issuer and the subject of its first sign-in by OpenID Connect. An email address can pass to somebody else.
    #[serde(default)]
    pub provider_identity: Option<(String, String)>,
}

/// An authenticator app. The local copy has it too: it is needed in an outage, and is no login by itself.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SecondFactor {
    pub secret: Secret,
    /// Hashes of the unused ones.
    pub recovery_codes: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Login {
    /// `password` is an Argon2id hash. The invitation lets its holder set one.
    Person { password: Option<String>, invitation: Option<HashedSecret> },
    /// `digest` is as good as the private key, which ends with `ending`.
    ApiKey { digest: Secret, ending: String },
    /// `revoked` holds tokens until they expire.
    Service { secrets: Vec<HashedSecret>, revoked: BTreeMap<Id, Moment> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccountKind {
    Person,
    ApiKey,
    Service,
}

/// What is kept of a random secret. It can't be guessed, so a fast hash is enough.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HashedSecret {
    pub id: Id,
    hash: String,
    pub ending: String,
    pub created: Moment,
    pub expires: Moment,
}

impl Account {
    pub const CLIENT_ID_PREFIX: &str = "mdb_sa_id_";

    pub fn new(name: String, description: String, login: Login) -> Self {
        Self {
            id: Id::generate(),
            name,
            description,
            created: Moment::now(),
            org_roles: [OrgRole::Member].into(),
            project_roles: BTreeMap::new(),
            access_list: BTreeSet::new(),
            second_factor: None,
            provider_identity: None,
            login,
        }
    }

    /// For a person who has lost the means to sign in.
    pub fn reset(&mut self, login: Login) {
        (self.login, self.second_factor, self.provider_identity) = (login, None, None);
    }

    pub fn is_invited(&self) -> bool {
        self.kind() == AccountKind::Person && self.password().is_none() && self.provider_identity.is_none()
    }

    pub fn is_owner(&self) -> bool {
        self.org_roles.contains(&OrgRole::Owner)
            || self.project_roles.values().any(|roles| roles.contains(&ProjectRole::Owner))
    }

    pub fn kind(&self) -> AccountKind {
        match self.login {
            Login::Person { .. } => AccountKind::Person,
            Login::ApiKey { .. } => AccountKind::ApiKey,
            Login::Service { .. } => AccountKind::Service,
        }
    }

    pub fn client_id(&self) -> String {
        format!("{}{}", Self::CLIENT_ID_PREFIX, self.id)
    }

    pub fn password(&self) -> Option<&str> {
        if let Login::Person { password, .. } = &self.login { password.as_deref() } else { None }
    }

    pub fn secrets(&self) -> &[HashedSecret] {
        if let Login::Service { secrets, .. } = &self.login { secrets } else { &[] }
    }

    pub fn roles_in(&self, project: Id) -> BTreeSet<ProjectRole> {
        self.project_roles.get(&project).cloned().unwrap_or_default()
    }

    pub fn holds(&self, right: Right, project: Option<Id>) -> bool {
        let (of_org, of_project) = right.holders();
        let granted = project.and_then(|project| self.project_roles.get(&project));
        of_org.iter().any(|role| self.org_roles.contains(role))
            || granted.is_some_and(|granted| of_project.iter().any(|role| granted.contains(role)))
    }

    pub fn require(&self, right: Right, project: Option<Id>) -> Result<()> {
        if self.holds(right, project) {
            return Ok(());
        }
        let role = match right.holders() {
            (_, [role, ..]) => role.to_string(),
            (of_org, []) => of_org[0].to_string(),
        };
        let way = match self.org_roles.contains(&OrgRole::Owner) {
            true => {
                "As an organization owner, give yourself that role first. The project's owners will be told."
            }
            false => "Ask an owner for it.",
        };
        Err(Problem::unauthorized(format!("This needs the role {role}. {way}")))
    }

    pub fn admits(&self, address: IpAddr) -> bool {
        let contains =
            |network: &String| network.parse().is_ok_and(|network: IpNet| network.contains(&address));
        self.access_list.is_empty() || self.access_list.iter().any(contains)
    }
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind() {
            AccountKind::Person => f.write_str(&self.name),
            kind => write!(f, "{kind} {}", self.name),
        }
    }
}

impl fmt::Display for AccountKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Person => "person",
            Self::ApiKey => "API key",
            Self::Service => "service account",
        })
    }
}

impl HashedSecret {
    pub fn new(secret: &Secret, seconds: i64) -> Self {
        let created = Moment::now();
        Self {
            id: Id::generate(),
            hash: hash(&secret.0),
            ending: secret.ending(),
            created,
            expires: created.plus(seconds),
        }
    }

    pub fn accepts(&self, secret: &str) -> bool {
        self.expires > Moment::now() && self.hash == hash(secret)
    }
}

fn hash(secret: &str) -> String {
    hex::encode(digest(&SHA256, secret.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Role, examples};

    #[test]
    fn only_the_owner_of_this_project_owns_its_key() {
        let project = Id::generate();
        let other = Id::generate();
        let mut account = examples::person("ada@example.com");
        account.org_roles.extend(OrgRole::ALL);
        account.project_roles.insert(other, [ProjectRole::Owner].into());
        account.project_roles.insert(project, [ProjectRole::ReadOnly, ProjectRole::ClusterManager].into());
        assert!(account.require(Right::OwnKey, Some(project)).unwrap_err().detail.contains("give yourself"));
        assert!(!account.holds(Right::OwnKey, None));
        assert!(account.holds(Right::OwnKey, Some(other)));
    }

    #[test]
    fn a_secret_is_accepted_until_it_expires() {
        let secret = Secret::generate();
        assert!(HashedSecret::new(&secret, 60).accepts(&secret.0));
        assert!(!HashedSecret::new(&secret, 60).accepts(""));
        assert!(!HashedSecret::new(&secret, 0).accepts(&secret.0));
    }
}
