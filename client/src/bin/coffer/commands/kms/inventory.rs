//! `coffer kms inventory`.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use coffer_client::inventory::{self, FILE, KeyInventory, MAX_FILE_BYTES};
use coffer_client::status::RaftRole;
use coffer_client::tenants::{OpeningKey, TenantDetails, remaining_keys};
use serde_json::json;

use super::super::backups::time;
use super::super::{Context, no_service};
use crate::failure::Failure;
use crate::output::Output;

const NEED_THE_SET: &str = "They decrypt nothing without a key of the replica set.";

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
    // Without a leader the call would only wait, and people ask for this list when members are sealed.
    let tenants = match answers.iter().any(|status| status.role() == RaftRole::Leader) {
        true => {
            cx.client.tenants().describe("").await.map(|all| all.tenants).map_err(|error| error.to_string())
        }
        false => Err("no member leads".to_owned()),
    };
    print(&mut cx.output, &list, tenants)
}

/// Reads what members have left in their data directories.
pub fn read(output: &mut Output, paths: &[PathBuf]) -> Result<(), Failure> {
    let lists = paths.iter().map(|path| read_one(path)).collect::<Result<Vec<_>, _>>()?;
    print(
        output,
        &inventory::merge(&lists).unwrap_or_default(),
        Err("only a running replica set lists them".to_owned()),
    )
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

/// The error in `tenants` says why they are unknown.
fn print(
    output: &mut Output,
    list: &KeyInventory,
    tenants: Result<Vec<TenantDetails>, String>,
) -> Result<(), Failure> {
    let mut json = inventory::to_json(list);
    json["closed"] = json!(list.closed());
    // What is unknown counts as able to open data, whatever was last seen.
    for (place, key) in list.keys.iter().enumerate() {
        for (at, replica) in key.replicas.iter().enumerate() {
            json["keys"][place]["replicas"][at]["can_open"] = json!(!replica.closed().is_good());
        }
    }
    json["summary"] = json!(inventory::summary(list));
    let mut lines = inventory::lines(list);
    // The summary stays the last line, because people read that line first.
    let summary = lines.pop();
    match &tenants {
        Ok(tenants) => {
            let keys: Vec<_> = tenants
                .iter()
                .filter_map(|details| Some((details, &details.tenant.as_ref()?.name)))
                .flat_map(|(details, name)| remaining_keys(details).into_iter().map(move |key| (name, key)))
                .collect();
            json["tenant_keys"] = keys.iter().map(|(tenant, key)| tenant_key_json(tenant, key)).collect();
            lines.extend((!keys.is_empty()).then(|| format!("Keys of tenants. {NEED_THE_SET}")));
            lines.extend(keys.iter().map(|(tenant, key)| tenant_key_line(tenant, key)));
        }
        Err(why) => {
            json["tenant_keys"] = serde_json::Value::Null;
            lines.push(format!("Keys of tenants, if there are any, are left out: {why}. {NEED_THE_SET}"));
        }
    }
    lines.extend(summary);
    Ok(output.print(lines.join("\n"), &json)?)
}

fn tenant_key_json(tenant: &str, key: &OpeningKey) -> serde_json::Value {
    json!({ "tenant": tenant, "key": key.key, "opens": key.opens, "before": key.before_ms.map(time) })
}

fn tenant_key_line(tenant: &str, key: &OpeningKey) -> String {
    let name = key.key.as_deref().unwrap_or("the replica set's key alone");
    let before = key.before_ms.map(|before_ms| format!(" {}", time(before_ms))).unwrap_or_default();
    format!("  {tenant}: {name} opens {}{before}", key.opens)
}
