//! `coffer-admin recover`: continues with records that were restored from a backup, perhaps on a new replica set.
//!
//! Invariants:
//! - No record is rolled back behind its local copy: that would restore revoked rights.
//! - The configuration changes last, so the command can be run again after a failure.

use std::fs;
use std::io::Write;
use std::path::Path;

use coffer_tls::CA_FILE;
use serde::Deserialize;
use toml::{Spanned, Value};

use crate::args::ReplicaSet;
use crate::config::{Config, read_text};
use crate::model::{Author, Event, Organization};
use crate::problem::Problem;
use crate::records::{COPY, Database, RecordsKey, StateDir};
use crate::setup::{Result, enroll};

#[derive(Deserialize)]
struct Places {
    records: RecordsPlaces,
}

/// Where the options are in the file.
#[derive(Deserialize)]
struct RecordsPlaces {
    endpoints: Spanned<Value>,
    credentials: Spanned<Value>,
}

pub async fn recover(path: &Path, set: &ReplicaSet) -> Result<String> {
    let old = Config::load(path)?;
    let key = RecordsKey::load(&old.records.key_file)?;
    // Its lock keeps the server out.
    let local = StateDir::open(&old.state_dir, key.clone())?;
    let credentials = match &set.certs {
        Some(certs) => credentials_for(&old, certs)?,
        None => String::new(),
    };
    let text = with_records(&read_text(path)?, &set.endpoints, &credentials)?;
    let config = Config::parse(&text, path.parent().unwrap_or(Path::new("")))?;
    if set.certs.is_some() {
        enroll(&config, &credentials, set).await?;
    }
    let copies = local.load(COPY)?.into_iter().map(|(_, copy)| copy).collect();
    let lost = bring_forward(&Database::connect(&config, key)?, copies).await.map_err(|problem| {
        let advice = if set.certs.is_none() { "\nIf the replica set has TLS, add --certs." } else { "" };
        format!("{problem} {}{advice}", problem.cause)
    })?;
    replace(path, &text).map_err(|error| format!("can't write {}: {error}", path.display()))?;
    let with = if credentials.is_empty() {
        "without credentials".to_owned()
    } else {
        format!("with the credentials {credentials}")
    };
    Ok(format!(
        "The records are on {}.\n{}Next: `coffer-admin serve`. If this replica set replaces a cluster, release that one, and adopt this one {with}.\n",
        set.endpoints.join(","),
        lost.iter().map(|line| line.clone() + "\n").collect::<String>(),
    ))
}

/// Replaces the records that are older than their local copies. Returns what could not be kept.
async fn bring_forward(database: &Database, copies: Vec<Organization>) -> Result<Vec<String>, Problem> {
    let stored = database.revisions().await?;
    if stored.is_empty() && !copies.is_empty() {
        return Err(Problem::invalid(
            "This replica set has no records of coffer-admin. Check the endpoints. If no backup has them, empty \
             state_dir, run this command again, and begin anew with `coffer-admin add-owner`.",
        ));
    }
    // All are read before one is written: they may be those of another installation.
    let mut restored = Vec::new();
    for id in stored.into_keys() {
        restored.push(database.read(id).await?);
    }
    let author = Author { name: "An operator".to_owned(), address: None };
    let mut all_lost = Vec::new();
    for mut copy in copies {
        let empty = Organization::new(copy.id);
        let record = restored.iter().find(|record| record.id == copy.id).unwrap_or(&empty);
        if record.revision >= copy.revision {
            continue;
        }
        let lost = copy.take_secrets_from(record);
        let text = "Recovered the records from a backup".to_owned();
        let event = |text| Event::new(&author, None, "CPS_RESTORE_REQUESTED_AUDIT", text);
        copy.events = [text].into_iter().chain(lost.clone()).map(event).collect();
        copy.revision += 1;
        database.replace(&copy, record.revision).await?;
        all_lost.extend(lost);
    }
    Ok(all_lost)
}

/// The credentials that have the CA of `certs`, or a free name: other clusters may still use the old ones.
fn credentials_for(config: &Config, certs: &Path) -> Result<String> {
    let ca = certs.join(CA_FILE);
    let ca = fs::read(&ca).map_err(|error| format!("can't read {}: {error}", ca.display()))?;
    let own = config.records.credentials.clone();
    let names = config.credential_names();
    let has_ca = |name: &String| {
        fs::read(config.credentials_dir.join(name).join(CA_FILE)).is_ok_and(|known| known == ca)
    };
    let known = [own].into_iter().chain(names.clone()).find(has_ca);
    let mut new = ["restored".to_owned()].into_iter().chain((2..).map(|number| format!("restored-{number}")));
    Ok(known.or_else(|| new.find(|name| !names.contains(name))).unwrap_or_default())
}

/// The configuration with other records. Everything else stays as it was written.
fn with_records(text: &str, endpoints: &[String], credentials: &str) -> Result<String> {
    let Places { records } = toml::from_str(text).map_err(|error| error.message().to_owned())?;
    let mut edits = [
        (records.endpoints.span(), Value::from(endpoints.to_vec())),
        (records.credentials.span(), credentials.into()),
    ];
    edits.sort_by_key(|(place, _)| std::cmp::Reverse(place.start));
    let mut text = text.to_owned();
    edits.into_iter().for_each(|(place, value)| text.replace_range(place, &value.to_string()));
    Ok(text)
}

/// Whole or not at all, with the permissions that it had.
fn replace(path: &Path, text: &str) -> std::io::Result<()> {
    let path = path.canonicalize()?;
    let directory = path.parent().unwrap_or(&path);
    let mut file = tempfile::NamedTempFile::new_in(directory)?;
    file.write_all(text.as_bytes())?;
    file.as_file().set_permissions(path.metadata()?.permissions())?;
    file.as_file().sync_all()?;
    file.persist(&path)?;
    fs::File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_two_options_change() {
        let old =
            "# mine\n[records]\ncredentials = 'main' # too\nendpoints = [\n  'a:1',\n]\n[smtp]\nhost = 'a'\n";
        assert_eq!(
            with_records(old, &["b:2".to_owned()], "restored").unwrap(),
            "# mine\n[records]\ncredentials = \"restored\" # too\nendpoints = [\"b:2\"]\n[smtp]\nhost = 'a'\n"
        );
    }
}
