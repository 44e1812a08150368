//! The commands of operators: `init`, `enroll` and `add-owner`. Each can be run again after a failure.

use std::fs::{self, DirBuilder};
use std::io::Write;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use bson::doc;
use coffer_client::{Client, ClientOptions, Credentials};
use coffer_proto::ErrorCode;
use coffer_tls::{Authority, CA_FILE, CONSOLE, Holder, OPERATOR};
use serde_json::json;
use toml::Value;

use crate::actions::accounts::new_api_key;
use crate::args::{Init, Owner, ReplicaSet};
use crate::config::{Config, TEMPLATE, is_plain_name, read_line};
use crate::login::Passwords;
use crate::model::{self, Account, AccountKind, Author, Event, Id, Login, OrgRole, Organization};
use crate::problem::Problem;
use crate::records::{Database, Records, RecordsKey};

pub type Result<T, E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

pub async fn init(path: &Path, init: &Init) -> Result<String> {
    if path.exists() {
        return Err(format!("{} already exists: edit it, or choose another --config", path.display()).into());
    }
    let directory = path.parent().unwrap_or(Path::new(""));
    let text = filled_template(init);
    let config = Config::parse(&text, directory)?;
    let own_ca = directory.join("website-ca");
    match &init.set.certs {
        Some(_) => drop(enroll(&config, &config.records.credentials, &init.set).await?),
        None => {
            let listed = Client::connect(ClientOptions::new(&init.set.endpoints))?.list_databases().await;
            listed.map_err(|error| format!("{error}\nIf the replica set has TLS, add --certs."))?;
            Authority::open(&own_ca).or_else(|_| Authority::create(&own_ca, CONSOLE))?;
        }
    }
    let ca = init.set.certs.as_ref().unwrap_or(&own_ca);
    if !config.certificate.exists() {
        let website = Holder::Website(vec![config.host().trim_matches(['[', ']']).to_owned()]);
        Authority::open(ca)?.issue_to(&config.certificate, &website, None)?;
    }
    if !config.records.key_file.exists() {
        write_new(&config.records.key_file, &RecordsKey::generate())?;
    }
    write_new(path, &text)?;
    Ok(format!(
        "Created {}. Back up {}.\nBrowsers must trust {}, or replace {} by a certificate that they trust.\n\
         Next: `coffer-admin add-owner`, then `coffer-admin serve`, and open {}\n",
        path.display(),
        config.records.key_file.display(),
        ca.join(CA_FILE).display(),
        config.certificate.display(),
        config.origin(),
    ))
}

fn filled_template(init: &Init) -> String {
    let url = init
        .url
        .as_ref()
        .map_or_else(|| format!("https://localhost:{}", init.listen.port()), ToString::to_string);
    let values = [
        ("listen", Value::from(init.listen.to_string())),
        ("url", url.into()),
        ("state_dir", init.state_dir.clone().into()),
        ("endpoints", init.set.endpoints.clone().into()),
        ("credentials", if init.set.certs.is_some() { "main" } else { "" }.into()),
    ];
    let fill = |line: &str| match values.iter().find(|(name, _)| line.starts_with(&format!("{name} = "))) {
        Some((name, value)) => format!("{name} = {value}\n"),
        None => format!("{line}\n"),
    };
    TEMPLATE.lines().map(fill).collect()
}

pub async fn enroll(config: &Config, name: &str, set: &ReplicaSet) -> Result<String> {
    let certs = set
        .certs
        .as_ref()
        .ok_or("specify --certs; a replica set without TLS is adopted without credentials")?;
    if !is_plain_name(name) {
        return Err("the name may have letters, digits, `-` and `_`".into());
    }
    let authority = Authority::open(certs)?;
    let directory = config.credentials_dir.join(name);
    let ca = fs::read(certs.join(CA_FILE))?;
    let certificate = config.certificate_file(name);
    if fs::read(directory.join(CA_FILE)).is_ok_and(|known| known != ca) {
        return Err(format!(
            "{} belongs to another CA: choose another name, or remove it",
            directory.display()
        )
        .into());
    }
    let operator = Credentials::default()
        .ca_file(certs.join(CA_FILE))
        .certificate_file(certs.join(format!("{OPERATOR}.pem")));
    let users = Client::connect_with(ClientOptions::new(&set.endpoints), operator)?.database("$external");
    let mut roles = vec![doc! { "role": "projectOwner", "db": "admin" }];
    roles.extend(
        (name == config.records.credentials)
            .then(|| doc! { "role": "readWrite", "db": &config.records.database }),
    );
    let user_admin = doc! { "role": "userAdminAnyDatabase", "db": "admin" };
    roles.extend(set.database_users.then(|| user_admin.clone()));
    let user = format!("CN={CONSOLE}");
    match users.run_command(&doc! { "createUser": &user, "roles": roles.clone() }).await {
        Err(error) if error.code() == Some(ErrorCode::UserExists.number()) => {
            if !set.database_users {
                // An earlier enrolment may have granted it.
                users.run_command(&doc! { "revokeRolesFromUser": &user, "roles": [user_admin] }).await?;
            }
            users.run_command(&doc! { "grantRolesToUser": &user, "roles": roles }).await?
        }
        other => other?,
    };
    let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
    created
        .and_then(|()| fs::write(directory.join(CA_FILE), ca))
        .map_err(|error| format!("can't write {}: {error}", directory.display()))?;
    if !certificate.exists() {
        authority.issue_to(&certificate, &Holder::Client(CONSOLE.to_owned()), None)?;
    }
    Ok(format!("Created the credentials {name}. An organization owner can now adopt the replica set.\n"))
}

pub async fn add_owner(config: &Config, owner: &Owner) -> Result<String> {
    let email = model::email(&owner.email)?;
    let name = model::name(&owner.organization)?;
    let records =
        Records::new(Database::connect(config, RecordsKey::load(&config.records.key_file)?)?, None)?;
    let explained = |problem: Problem| format!("{problem} {}", problem.cause);
    records.refresh().await.map_err(explained)?;
    let id =
        records.all().iter().find(|known| known.name == name).map_or_else(Id::generate, |known| known.id);
    if !owner.another && records.get(id).is_none() && !records.all().is_empty() {
        let names = model::listed(records.all().iter().map(|known| &known.name));
        return Err(format!(
            "there is no organization {name}: choose one of {names}, or create it with --another"
        )
        .into());
    }
    let known = records.account(|account| account.kind() == AccountKind::Person && account.name == email);
    if let Some((other, _)) = known.as_ref().filter(|(organization, _)| organization.id != id) {
        return Err(format!("{email} belongs to the organization {}", other.name).into());
    }
    let login = Login::Person {
        password: Some(Passwords::default().hash(&password(owner)?).await?),
        invitation: None,
    };
    let key = owner.api_key.then(|| new_api_key("Created by coffer-admin add-owner")).transpose()?;
    let author = Author { name: "An operator".to_owned(), address: None };
    let mut add = |organization: &mut Organization| {
        let known = organization.people().find(|person| person.name == email).cloned();
        let mut person = known.unwrap_or_else(|| Account::new(email.clone(), String::new(), login.clone()));
        person.reset(login.clone());
        let before = organization.clone();
        organization.name.clone_from(&name);
        for mut account in [person].into_iter().chain(key.clone().map(|(key, _)| key)) {
            account.org_roles = [OrgRole::Owner].into();
            let text = format!("Made {account} {} with a new credential", OrgRole::Owner);
            organization.events.push(Event::new(&author, None, "USER_ROLES_CHANGED_AUDIT", text));
            organization.accounts.insert(account.id, account);
        }
        organization.announce_owners(&before, &author);
        Ok(())
    };
    records.change(id, &mut add).await.map_err(explained)?;
    Ok(match key {
        Some((key, private)) => {
            format!("{:#}\n", json!({ "orgId": id, "publicKey": key.name, "privateKey": private }))
        }
        None => format!("{email} owns {name}, and can sign in at {}\n", config.origin()),
    })
}

fn password(owner: &Owner) -> Result<String> {
    if let Some(file) = &owner.password_file {
        return Ok(read_line(file)?);
    }
    let ask = |prompt| {
        rpassword::prompt_password(prompt)
            .map_err(|_| "there is no terminal to ask for the password: use --password-file")
    };
    let password = ask("New password: ")?;
    if ask("Repeat it: ")? == password {
        Ok(password)
    } else {
        Err("the passwords differ; nothing was changed".into())
    }
}

/// Whole or not at all, and readable by its owner only.
fn write_new(path: &Path, text: &str) -> Result<()> {
    let write = || {
        let path = std::path::absolute(path)?;
        let directory = path.parent().unwrap_or(&path);
        let mut file = tempfile::NamedTempFile::new_in(directory)?;
        file.write_all(text.as_bytes())?;
        file.as_file().sync_all()?;
        file.persist_noclobber(&path)?;
        fs::File::open(directory)?.sync_all()
    };
    Ok(write().map_err(|error| format!("can't write {}: {error}", path.display()))?)
}
