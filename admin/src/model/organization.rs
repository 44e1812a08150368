//! An organization with its accounts and projects. It is one record, so every change is atomic.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    Account, AccountKind, Author, DAY, Event, Holdings, Id, Login, Moment, OrgRole, Project, Right, Secret,
    Target,
};
use crate::problem::{Problem, Result, within};

/// Atlas has 250 projects, and 500 each of people and API keys.
const MAX_PROJECTS: usize = 500;
const MAX_ACCOUNTS: usize = 2000;

/// As long as members show their alert `owner_granted`.
const ANNOUNCED_FOR: i64 = 7 * DAY;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Organization {
    pub id: Id,
    /// Grows with each change; 0: not stored yet.
    pub revision: i64,
    pub name: String,
    pub accounts: BTreeMap<Id, Account>,
    pub projects: BTreeMap<Id, Project>,
    /// What the last change did. It is stored with the change, and copied to the activity log before the next one.
    pub events: Vec<Event>,
    #[serde(default)]
    pub requires_second_factor: bool,
}

impl Organization {
    pub fn new(id: Id) -> Self {
        Self {
            id,
            revision: 0,
            name: String::new(),
            accounts: BTreeMap::new(),
            projects: BTreeMap::new(),
            events: Vec::new(),
            requires_second_factor: false,
        }
    }

    pub fn project_mut(&mut self, id: Id) -> Result<&mut Project> {
        self.projects.get_mut(&id).ok_or_else(Project::not_found)
    }

    pub fn account_mut(&mut self, id: Id) -> Result<&mut Account> {
        self.accounts.get_mut(&id).ok_or_else(|| Problem::not_found("RESOURCE_NOT_FOUND", "account"))
    }

    pub fn people(&self) -> impl Iterator<Item = &Account> {
        self.accounts.values().filter(|account| account.kind() == AccountKind::Person)
    }

    /// Who gets a project's notices: its owners, or the organization's if no person owns it.
    pub fn owners_of(&self, project: Id) -> Vec<String> {
        let holding = |right| -> Vec<String> {
            self.people()
                .filter(|person| person.holds(right, Some(project)))
                .map(|person| person.name.clone())
                .collect()
        };
        Some(holding(Right::OwnKey))
            .filter(|owners| !owners.is_empty())
            .unwrap_or_else(|| holding(Right::ManageOrganization))
    }

    /// Announces every change of who controls a project's key since `before`: a new owner, a removed one, or a new way
    /// to log in as one. It compares states, so that no path to ownership can skip it.
    pub fn announce_owners(&mut self, before: &Self, author: &Author) {
        let removed = before.accounts.values().filter(|account| !self.accounts.contains_key(&account.id));
        for account in self.accounts.values().chain(removed) {
            let old = before.accounts.get(&account.id);
            let new = self.accounts.get(&account.id);
            if old == new {
                continue;
            }
            for project in
                self.projects.values_mut().filter(|project| before.projects.contains_key(&project.id))
            {
                let owns = |account: &&Account| account.holds(Right::OwnKey, Some(project.id));
                let what = match (old.filter(owns), new.filter(owns)) {
                    (None, Some(_)) => format!("made {account} a project owner"),
                    (Some(_), None) => format!("removed the project owner {account}"),
                    (Some(old), Some(new)) if has_new_credential(old, new, author) => {
                        format!("issued a new credential for the project owner {account}")
                    }
                    _ => continue,
                };
                let text = format!("{} {what}", author.name);
                let until = Moment::now().plus(ANNOUNCED_FOR);
                project.announce(text, before.owners_of(project.id), until, false);
            }
        }
    }

    /// The roles in a project, or else in the organization.
    pub fn roles(&self, project: Option<Id>) -> Holdings {
        let mut all = Holdings::new();
        for account in self.accounts.values() {
            let roles: Vec<_> = match project {
                Some(project) => account.roles_in(project).iter().map(ToString::to_string).collect(),
                None => account.org_roles.iter().map(ToString::to_string).collect(),
            };
            // Service accounts can have the same name.
            roles.into_iter().for_each(|role| all.entry(account.to_string()).or_default().push(role));
        }
        all
    }

    /// The rules that hold after every change.
    pub fn check(&self) -> Result<()> {
        within(self.projects.len(), MAX_PROJECTS, "projects in an organization")?;
        within(self.accounts.len(), MAX_ACCOUNTS, "accounts in an organization")?;
        if !self.people().any(|person| person.org_roles.contains(&OrgRole::Owner)) {
            let detail =
                "An organization needs a person as its owner. Give that role to somebody else first.";
            return Err(Problem::conflict("CANNOT_DEMOTE_LAST_ORG_OWNER", detail));
        }
        self.projects.values().try_for_each(Project::check)
    }

    /// The local copy: of all credentials, only hashes remain that nobody can log in with.
    pub fn without_secrets(&self) -> Self {
        let mut copy = Self { events: Vec::new(), ..self.clone() };
        for account in copy.accounts.values_mut() {
            if let Login::ApiKey { digest, .. } = &mut account.login {
                *digest = Secret::default();
            }
        }
        for project in copy.projects.values_mut() {
            project.iam_roles.values_mut().for_each(|role| role.external_id = Secret::default());
            for notifier in project.alert_configs.values_mut().flat_map(|config| &mut config.notifiers) {
                if let Target::Webhook { url, secret, .. } = &mut notifier.target {
                    (*url, *secret) = Default::default();
                }
            }
        }
        copy
    }

    /// Makes a local copy whole with the secrets of an `older` record. Removes what that lacks, and returns a line for each.
    pub fn take_secrets_from(&mut self, older: &Self) -> Vec<String> {
        let mut lost = Vec::new();
        self.accounts.retain(|id, account| {
            if !matches!(&account.login, Login::ApiKey { digest, .. } if digest.0.is_empty()) {
                return true;
            }
            let known = older.accounts.get(id).map(|known| account.login = known.login.clone());
            lost.extend(known.is_none().then(|| format!("The {account} is lost: create a new one")));
            known.is_some()
        });
        for project in self.projects.values_mut() {
            let lines = take_project_secrets(project, older.projects.get(&project.id));
            lost.extend(lines.into_iter().map(|line| format!("Project {}: {line}", project.name)));
        }
        lost
    }
}

fn take_project_secrets(project: &mut Project, older: Option<&Project>) -> Vec<String> {
    let mut lost = Vec::new();
    project.iam_roles.retain(|id, role| {
        let known = older.and_then(|older| older.iam_roles.get(id));
        match known {
            Some(known) => role.external_id = known.external_id.clone(),
            None => lost.push(format!(
                "the IAM role {} is lost: authorize it again",
                role.arn.clone().unwrap_or(id.to_string())
            )),
        }
        known.is_some()
    });
    if let Some(key) =
        project.key.take_if(|key| key.role.is_some_and(|id| !project.iam_roles.contains_key(&id)))
    {
        project.revisions.key += 1;
        lost.push(format!(
            "the key {} was removed with its role. Clusters keep it: adopt one anew, or save the key again",
            key.arn
        ));
    }
    for config in project.alert_configs.values_mut() {
        config.notifiers.retain_mut(|notifier| {
            let Some(fingerprint) = notifier.target.fingerprint() else { return true };
            let known = older.and_then(|older| older.webhook(fingerprint));
            match known {
                Some(known) => notifier.target = known.clone(),
                None => lost.push(format!("a webhook for \"{}\" is lost: add it again", config.kind.label())),
            }
            known.is_some()
        });
    }
    lost
}

fn has_new_credential(old: &Account, new: &Account, author: &Author) -> bool {
    match &new.login {
        Login::Person { .. } => author.name != new.name && old.login != new.login,
        Login::ApiKey { .. } => old.login != new.login,
        Login::Service { secrets, .. } => secrets.iter().any(|secret| !old.secrets().contains(secret)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::examples::{self, SECRET};
    use crate::model::{HashedSecret, ProjectKey, ProjectRole};

    #[test]
    fn the_local_copy_has_no_secret() {
        let organization = examples::organization();
        assert_eq!(serde_json::to_string(&organization).unwrap().matches(SECRET).count(), 4);
        assert!(!serde_json::to_string(&organization.without_secrets()).unwrap().contains(SECRET));
        assert!(!format!("{organization:?}").contains(SECRET));
    }

    #[test]
    fn a_local_copy_gets_its_secrets_from_an_older_record_and_loses_what_is_newer() {
        let mut whole = examples::organization();
        let project = whole.projects.values_mut().next().unwrap();
        let role = project.iam_roles.keys().next().copied();
        project.key = Some(ProjectKey { role, ..ProjectKey::default() });
        let mut copy = whole.without_secrets();
        assert_eq!((copy.take_secrets_from(&whole).len(), &copy), (0, &whole));

        let mut copy = whole.without_secrets();
        assert_eq!(copy.take_secrets_from(&Organization::new(whole.id)).len(), 4);
        let project = copy.projects.values().next().unwrap();
        assert_eq!((&project.key, project.iam_roles.len()), (&None, 0));
        assert_eq!(copy.accounts.len(), whole.accounts.len() - 1, "only the API key is lost");
        assert!(project.alert_configs.values().all(|config| config.notifiers.is_empty()));
    }

    #[test]
    fn every_way_to_a_key_is_announced_to_its_former_owners() {
        let before = examples::organization();
        let project = *before.projects.keys().next().unwrap();
        let ada = before.people().next().unwrap().id;
        let announced = |change: &dyn Fn(&mut Organization)| {
            let mut after = before.clone();
            change(&mut after);
            after.announce_owners(&before, &Author { name: "eve".to_owned(), address: None });
            let all = &after.projects[&project].announcements;
            assert!(all.iter().all(|one| one.former_owners == ["ada@example.com"]));
            all.iter().map(|one| one.text.clone()).collect::<String>()
        };
        let mut eve = examples::person("eve@example.com");
        assert_eq!(announced(&|org| drop(org.accounts.insert(eve.id, eve.clone()))), "");
        eve.project_roles.insert(project, [ProjectRole::Owner].into());
        assert_eq!(
            announced(&|org| drop(org.accounts.insert(eve.id, eve.clone()))),
            "eve made eve@example.com a project owner"
        );
        assert_eq!(
            announced(&|org| drop(org.accounts.remove(&ada))),
            "eve removed the project owner ada@example.com"
        );
        let reset =
            Login::Person { password: None, invitation: Some(HashedSecret::new(&Secret::generate(), 60)) };
        assert!(
            announced(&|org| org.account_mut(ada).unwrap().login = reset.clone()).contains("new credential")
        );
    }

    #[test]
    fn the_last_owner_stays() {
        let mut organization = examples::organization();
        assert_eq!(organization.check(), Ok(()));
        organization.accounts.retain(|_, account| account.kind() != AccountKind::Person);
        assert_eq!(organization.check().unwrap_err().code, "CANNOT_DEMOTE_LAST_ORG_OWNER");
    }
}
