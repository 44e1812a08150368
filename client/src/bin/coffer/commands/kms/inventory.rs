//! `coffer kms inventory`.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use coffer_client::inventory::{self, FILE, KeyInventory, MAX_FILE_BYTES};
use serde_json::json;

use super::super::{Context, no_service};
use crate::failure::Failure;
use crate::output::Output;

/// Asks all members, sealed ones too.
pub async fn ask(cx: &mut Context) -> Result<(), Failure> {
    let reports = cx.client.admin().status_all().await;
    let answers: Vec<_> = reports.iter().filter_map(|report| report.status.as_ref().ok()).collect();
    if answers.is_empty() {
        return Err(Failure::Unreachable(format!(
            "no member answers\n  {}\nwithout members, use `coffer kms inventory --data-dir DIR` on a member's machine, \
             `cofferd backup keys URL` for a backup store, or the console",
            no_service::why(&reports)
        )));
    }
    if answers.iter().any(|status| status.cluster_id != answers[0].cluster_id) {
        return Err(Failure::Usage("the endpoints belong to different clusters".to_owned()));
    }
    let Some(list) = inventory::merge(answers.iter().filter_map(|status| status.key_inventory.as_ref()))
    else {
        // Callers without a role get no state of the key either.
        return Err(Failure::Refused(match answers.iter().any(|status| status.encryption.is_some()) {
            true => "no member has the list yet: it needs one of this version that has served".to_owned(),
            false => "the list is shown to operators, and to users with a role such as monitor".to_owned(),
        }));
    };
    print(&mut cx.output, &list)
}

/// Reads what members have left in their data directories.
pub fn read(output: &mut Output, paths: &[PathBuf]) -> Result<(), Failure> {
    let lists = paths.iter().map(|path| read_one(path)).collect::<Result<Vec<_>, _>>()?;
    print(output, &inventory::merge(&lists).unwrap_or_default())
}

fn read_one(path: &Path) -> Result<KeyInventory, Failure> {
    let path = if path.is_file() { path.to_owned() } else { path.join(FILE) };
    let mut bytes = Vec::new();
    File::open(&path).and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes)).map_err(|error| {
        Failure::Usage(format!(
            "can't read {}: {error}; name the data directory of a member that has served, as a user who may read it",
            path.display()
        ))
    })?;
    let list = serde_json::from_slice(&bytes).ok().and_then(|json| inventory::from_json(&json));
    list.ok_or_else(|| {
        Failure::Usage(format!("{} is not a list of keys: try another member's", path.display()))
    })
}

fn print(output: &mut Output, list: &KeyInventory) -> Result<(), Failure> {
    let mut json = inventory::to_json(list);
    json["closed"] = json!(list.closed());
    // What is unknown counts as able to open data, whatever was last seen.
    for (place, key) in list.keys.iter().enumerate() {
        for (at, replica) in key.replicas.iter().enumerate() {
            json["keys"][place]["replicas"][at]["can_open"] = json!(!replica.closed().is_good());
        }
    }
    json["summary"] = json!(inventory::summary(list));
    Ok(output.print(inventory::lines(list).join("\n"), &json)?)
}
