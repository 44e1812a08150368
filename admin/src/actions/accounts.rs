//! People, API keys and service accounts: their roles and their secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use super::Scope;
use super::scope::Deed;
use crate::login::{Token, digest};
use crate::model::AccountKind::{ApiKey, Person, Service};
use crate::model::{
    self, Account, AccountKind, DAY, HOUR, HashedSecret, Id, Login, Moment, OrgRole, Organization,
    ProjectRole, Right, Secret, listed,
};
use crate::problem::{Problem, Result, within};

const INVITATION: i64 = 3 * DAY;
/// Atlas's limits.
const SECRET_HOURS: std::ops::RangeInclusive<u32> = 1..=8766;
const MAX_NETWORKS: usize = 200;
/// Two are enough to replace one without a gap.
const MAX_SECRETS: usize = 10;
/// Within the hour that a token lasts.
const MAX_REVOKED: usize = 1000;

const ROLES_CHANGED: &str = "USER_ROLES_CHANGED_AUDIT";

/// The roles of an account in the organization, or in the scope's project.
pub enum Roles {
    Organization(BTreeSet<OrgRole>),
    Project(BTreeSet<ProjectRole>),
}

/// An account, and the secret that is shown once.
pub type Created = (Account, Secret);

pub fn new_person(email: &str) -> Result<Created> {
    let token = Secret::generate();
    Ok((Account::new(model::email(email)?, String::new(), invited(&token)), token))
}

pub fn new_api_key(about: &str) -> Result<Created> {
    let public: String = (0..8).map(|_| rand::random_range('a'..='z')).collect();
    let private = Secret::generate();
    let login = Login::ApiKey { digest: digest::hash_key(&public, &private), ending: private.ending() };
    Ok((Account::new(public, description(about)?, login), private))
}

pub fn new_service(name: &str, about: &str, hours: u32) -> Result<Created> {
    let (hashed, secret) = new_secret(hours)?;
    let login = Login::Service { secrets: vec![hashed], revoked: BTreeMap::new() };
    Ok((Account::new(model::name(name)?, description(about)?, login), secret))
}

/// The accounts of the project, or else of the organization.
pub fn list(scope: &Scope) -> Result<Vec<&Account>> {
    let all = scope.organization.accounts.values();
    match scope.project_id {
        Some(project) => Ok(all.filter(|account| account.project_roles.contains_key(&project)).collect()),
        None => scope.require(Right::SeeOrganization).map(|()| all.collect()),
    }
}

pub async fn add(scope: &mut Scope, account: &mut Account, roles: &Roles) -> Result<()> {
    let app = scope.app.clone();
    let granted = roles.give(account, scope.project_id)?;
    // Whoever invites a person can sign in as that person, and would gain the roles that others grant later.
    let right = if account.kind() == Person { Right::ManageOrganization } else { roles.right() };
    let add = |organization: &mut Organization| {
        if account.kind() != Service
            && app
                .records
                .account(|other| other.kind() == account.kind() && other.name == account.name)
                .is_some()
        {
            return Err(Problem::conflict(
                "USER_ALREADY_EXISTS",
                format!("{account} already has an account."),
            ));
        }
        organization.accounts.insert(account.id, account.clone());
        Ok((
            by_kind(account.kind(), ["INVITED_TO_ORG", "API_KEY_CREATED", "SERVICE_ACCOUNT_CREATED"]),
            format!("Added {account} as {granted}"),
        ))
    };
    scope.change(right, add).await
}

/// What is left out stays.
pub async fn update(
    scope: &mut Scope,
    id: Id,
    roles: Option<&Roles>,
    name: Option<&str>,
    about: Option<&str>,
) -> Result<()> {
    let project = scope.project_id;
    let name = name.map(model::name).transpose()?;
    let about = about.map(description).transpose()?;
    let right = roles.map_or(Right::ManageProject, Roles::right);
    let manages_all = scope.require(Right::ManageOrganization);
    let update = |account: &mut Account| {
        let before = (account.name.clone(), account.description.clone());
        let after = (
            name.clone().filter(|_| account.kind() == Service).unwrap_or(before.0.clone()),
            about.clone().unwrap_or(before.1.clone()),
        );
        if before != after
            && (account.org_roles != [OrgRole::Member].into() || !account.project_roles.keys().eq(&project))
        {
            // Others know it by these words.
            manages_all.clone()?;
        }
        (account.name, account.description) = after;
        Ok(match roles.map(|roles| roles.give(account, project)).transpose()? {
            Some(granted) => {
                let kinds = [ROLES_CHANGED, "API_KEY_ROLES_CHANGED", "SERVICE_ACCOUNT_ROLES_CHANGED"];
                (by_kind(account.kind(), kinds), format!("Made {account} {granted}"))
            }
            None => {
                let kinds = [ROLES_CHANGED, "API_KEY_DESCRIPTION_CHANGED", "SERVICE_ACCOUNT_DETAILS_CHANGED"];
                (by_kind(account.kind(), kinds), format!("Changed the description of {account}"))
            }
        })
    };
    edit(scope, right, id, update).await
}

/// Takes an account out of the project, or else deletes it.
pub async fn remove(scope: &mut Scope, id: Id) -> Result<()> {
    let project = scope.project_id;
    let remove = |organization: &mut Organization| {
        let account = organization.account_mut(id)?;
        let kind = account.kind();
        let text = format!("Removed {account}");
        if let Some(project) = project {
            account.project_roles.remove(&project);
            return Ok((
                by_kind(
                    kind,
                    [
                        "REMOVED_FROM_GROUP",
                        "API_KEY_REMOVED_FROM_GROUP",
                        "SERVICE_ACCOUNT_REMOVED_FROM_GROUP",
                    ],
                ),
                text,
            ));
        }
        organization.accounts.remove(&id);
        Ok((by_kind(kind, ["REMOVED_FROM_ORG", "API_KEY_DELETED", "SERVICE_ACCOUNT_DELETED"]), text))
    };
    scope
        .change(if project.is_some() { Right::ManageProject } else { Right::ManageOrganization }, remove)
        .await
}

/// Ends a person's password, second factor and sessions. Returns the token for a new password.
pub async fn invite_again(scope: &mut Scope, id: Id) -> Result<Secret> {
    let token = Secret::generate();
    let own = scope.account.id;
    let reset = |account: &mut Account| {
        if account.kind() != Person || id == own {
            return Err(Problem::invalid("Only another person's password can be reset."));
        }
        account.reset(invited(&token));
        Ok(("INVITED_TO_ORG", format!("Reset the password of {account}")))
    };
    edit(scope, Right::ManageOrganization, id, reset).await.map(|()| token)
}

/// For a person who has just shown the old password or an invitation.
pub async fn set_own_password(scope: &mut Scope, password: &str) -> Result<()> {
    let shown = scope.account.login.clone();
    let password = Some(scope.app.passwords.hash(password).await?);
    let set = |account: &mut Account| {
        if account.login != shown {
            return Err(Problem::changed_meanwhile());
        }
        account.login = Login::Person { password: password.clone(), invitation: None };
        Ok(("JOINED_ORG", "Set a new password".to_owned()))
    };
    edit(scope, Right::OwnLogin, scope.account.id, set).await
}

pub async fn add_secret(scope: &mut Scope, id: Id, hours: u32) -> Result<(HashedSecret, Secret)> {
    let (hashed, secret) = new_secret(hours)?;
    let add = |account: &mut Account| {
        let secrets = service(account)?.0;
        secrets.push(hashed.clone());
        within(secrets.len(), MAX_SECRETS, "secrets of a service account")?;
        Ok(("SERVICE_ACCOUNT_SECRET_ADDED", format!("Added a secret to {account}")))
    };
    edit(scope, Right::ManageOrganization, id, add).await.map(|()| (hashed, secret))
}

pub async fn delete_secret(scope: &mut Scope, id: Id, secret: &str) -> Result<()> {
    let delete = |account: &mut Account| {
        let removed = service(account)?.0.extract_if(.., |one| one.id.to_string() == secret).next();
        removed.ok_or_else(|| Problem::not_found("RESOURCE_NOT_FOUND", "secret"))?;
        Ok(("SERVICE_ACCOUNT_SECRET_DELETED", format!("Deleted a secret of {account}")))
    };
    edit(scope, Right::ManageOrganization, id, delete).await
}

pub async fn revoke_own_token(scope: &mut Scope, token: &Token) -> Result<()> {
    let revoke = |account: &mut Account| {
        let revoked = service(account)?.1;
        revoked.retain(|_, expires| *expires > Moment::now());
        revoked.insert(token.id, token.expires);
        within(revoked.len(), MAX_REVOKED, "revoked tokens in an hour")?;
        Ok(("SERVICE_ACCOUNT_DETAILS_CHANGED", "Revoked an access token".to_owned()))
    };
    edit(scope, Right::OwnLogin, scope.account.id, revoke).await
}

/// Adds addresses or networks to the access list of an API key or service account, or removes them.
pub async fn list_networks(scope: &mut Scope, id: Id, typed: &[String], is_listed: bool) -> Result<()> {
    let networks: BTreeSet<_> = typed.iter().map(|typed| network(typed)).collect::<Result<_>>()?;
    let change = |account: &mut Account| {
        if account.kind() == Person || !(is_listed || networks.is_subset(&account.access_list)) {
            return Err(Problem::not_found("RESOURCE_NOT_FOUND", "entry"));
        }
        account.access_list =
            if is_listed { &account.access_list | &networks } else { &account.access_list - &networks };
        within(account.access_list.len(), MAX_NETWORKS, "entries in an access list")?;
        let (kinds, verb) = match is_listed {
            true => {
                (["", "API_KEY_ACCESS_LIST_ENTRY_ADDED", "SERVICE_ACCOUNT_ACCESS_LIST_ENTRY_ADDED"], "added")
            }
            false => (
                ["", "API_KEY_ACCESS_LIST_ENTRY_DELETED", "SERVICE_ACCOUNT_ACCESS_LIST_ENTRY_DELETED"],
                "removed",
            ),
        };
        Ok((
            by_kind(account.kind(), kinds),
            format!("Access list of {account}: {verb} {}", listed(&networks)),
        ))
    };
    edit(scope, Right::ManageOrganization, id, change).await
}

/// An address or network as the access list has it.
pub fn network(typed: &str) -> Result<String> {
    let network = typed.trim().parse::<IpNet>().or_else(|_| typed.trim().parse::<IpAddr>().map(IpNet::from));
    network
        .map(|network| network.trunc().to_string())
        .map_err(|_| Problem::invalid("Write an IP address, or a network like 203.0.113.0/24."))
}

impl Roles {
    fn right(&self) -> Right {
        match self {
            Self::Organization(_) => Right::ManageOrganization,
            Self::Project(_) => Right::ManageProject,
        }
    }

    /// Returns their names.
    fn give(&self, account: &mut Account, project: Option<Id>) -> Result<String> {
        match (self, project) {
            (Self::Organization(roles), None) if !roles.is_empty() => {
                account.org_roles.clone_from(roles);
                Ok(listed(roles))
            }
            (Self::Project(roles), Some(project)) if !roles.is_empty() => {
                account.project_roles.insert(project, roles.clone());
                Ok(listed(roles))
            }
            _ => Err(Problem::missing("at least one role")),
        }
    }
}

impl From<Vec<OrgRole>> for Roles {
    fn from(roles: Vec<OrgRole>) -> Self {
        Self::Organization(roles.into_iter().collect())
    }
}

impl From<Vec<ProjectRole>> for Roles {
    fn from(roles: Vec<ProjectRole>) -> Self {
        Self::Project(roles.into_iter().collect())
    }
}

pub(super) async fn edit(
    scope: &mut Scope,
    right: Right,
    id: Id,
    edit: impl Fn(&mut Account) -> Result<Deed> + Sync,
) -> Result<()> {
    scope.change(right, |organization| edit(organization.account_mut(id)?)).await
}

fn by_kind(kind: AccountKind, [person, api_key, service]: [&'static str; 3]) -> &'static str {
    match kind {
        Person => person,
        ApiKey => api_key,
        Service => service,
    }
}

fn service(account: &mut Account) -> Result<(&mut Vec<HashedSecret>, &mut BTreeMap<Id, Moment>)> {
    match &mut account.login {
        Login::Service { secrets, revoked } => Ok((secrets, revoked)),
        _ => Err(Problem::not_found("RESOURCE_NOT_FOUND", "service account")),
    }
}

fn invited(token: &Secret) -> Login {
    Login::Person { password: None, invitation: Some(HashedSecret::new(token, INVITATION)) }
}

fn description(typed: &str) -> Result<String> {
    model::text("A description", typed, 250)
}

fn new_secret(hours: u32) -> Result<(HashedSecret, Secret)> {
    if !SECRET_HOURS.contains(&hours) {
        return Err(Problem::invalid(format!(
            "A secret must expire after 1 to {} hours.",
            SECRET_HOURS.end()
        )));
    }
    let secret = Secret(format!("mdb_sa_sk_{}", Secret::generate().0));
    Ok((HashedSecret::new(&secret, i64::from(hours) * HOUR), secret))
}
