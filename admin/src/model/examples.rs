//! Values for tests.

use super::*;

pub const SECRET: &str = "very-secret";
pub const KEY: &str = "arn:aws:kms:us-east-1:111122223333:key/mrk-0123456789abcdef0123456789abcdef";

pub fn person(email: &str) -> Account {
    Account::new(email.to_owned(), String::new(), Login::Person { password: None, invitation: None })
}

pub fn cluster() -> Cluster {
    let endpoints = (1..=3).map(|id| (id, format!("db{id}.example.com:27101"))).collect();
    Cluster::new("orders".to_owned(), "set".to_owned(), endpoints, String::new())
}

/// With an authorized role, and a webhook for denials.
pub fn project() -> Project {
    let mut project = Project::new("shop".to_owned());
    let secret = Secret(SECRET.to_owned());
    let role = IamRole::in_use("arn:aws:iam::111122223333:role/coffer", SECRET);
    project.iam_roles.insert(role.id, role);
    let config = AlertConfig::new(
        AlertType::KeyInvalid,
        vec![Target::Webhook { fingerprint: Id::generate(), url: secret.clone(), secret }],
    );
    project.alert_configs.insert(config.id, config);
    project
}

/// With that project, an API key, and ada, who owns everything.
pub fn organization() -> Organization {
    let project = project();
    let mut ada = person("ada@example.com");
    ada.org_roles = [OrgRole::Owner].into();
    ada.project_roles.insert(project.id, [ProjectRole::Owner].into());
    let login = Login::ApiKey { digest: Secret(SECRET.to_owned()), ending: String::new() };
    let key = Account::new("abcdefgh".to_owned(), String::new(), login);
    Organization {
        accounts: [(ada.id, ada), (key.id, key)].into(),
        projects: [(project.id, project)].into(),
        ..Organization::new(Id::generate())
    }
}
