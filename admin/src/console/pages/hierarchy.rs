//! What wraps what in one cluster, as nested lists that the style sheet draws as a tree.

use askama::Template;
use askama::filters::HtmlSafe;
use coffer_client::inventory::{DELETED, InventoryKey, KeyReplica};
use coffer_client::keys::MemberKeys;
use coffer_proto::check::Check;

use super::members::ClusterRow;
use crate::console::prose::Prose;
use crate::console::widgets::{State, span};
use crate::fleet::{MemberView, is_same_key};
use crate::model::Moment;

/// The id of the replica set's own database, which has no name.
const CATALOG: &str = "0";

#[derive(Default, Template)]
#[template(path = "widgets/key.html")]
pub struct Key {
    title: String,
    /// Of a customer key.
    arn: String,
    /// Of a database.
    name: String,
    note: String,
    /// Each with its Region, if it is that of a replica.
    states: Vec<(String, State)>,
    below: Vec<Key>,
}

impl HtmlSafe for Key {}

/// Every customer key that decrypts anything of the cluster.
pub fn customer_keys(row: &ClusterRow<'_>) -> Vec<Key> {
    let mut keys: Vec<_> = row.inventory.iter().flat_map(|known| known.0.keys.clone()).collect();
    // The inventory shows a change of the key a few moments later than the members do.
    for own in row.view.members.iter().filter_map(MemberView::encryption) {
        if !keys.iter().any(|key| is_same_key(&key.cmk_arn, &own.cmk_arn)) {
            keys.push(InventoryKey {
                cmk_arn: own.cmk_arn.clone(),
                current: true,
                ..InventoryKey::default()
            });
        }
    }
    keys.iter().map(|key| customer_key(row, key)).collect()
}

fn customer_key(row: &ClusterRow<'_>, key: &InventoryKey) -> Key {
    let wraps = |member: &&MemberView| match member.encryption() {
        Some(own) => is_same_key(&own.cmk_arn, &key.cmk_arn),
        None => {
            member.status.is_none()
                && !key.standby
                && key
                    .opens
                    .iter()
                    .any(|opened| opened.kind == "members" && opened.member_ids.contains(&member.id))
        }
    };
    // The master keys are drawn once, below the key that members normally use.
    let others =
        key.opens.iter().filter(|opened| key.standby || opened.kind != "members").map(|opened| Key {
            title: match opened.kind.as_str() {
                "members" => "Master keys",
                "backups" => "Backups",
                _ => "Copies of disks",
            }
            .to_owned(),
            note: opened.text.clone(),
            states: Vec::from_iter(
                (opened.kind == "backups" && key.current).then(|| (String::new(), row.backups())),
            ),
            ..Key::default()
        });
    let title = match key {
        key if key.current => "Your key",
        key if key.standby => "The standby key",
        _ => "A former key",
    };
    let reports = row.view.members.iter().filter(wraps).filter_map(MemberView::encryption);
    let created = reports.filter_map(|own| Moment::if_set(own.key_material_ms)).max();
    Key {
        title: title.to_owned(),
        arn: key.cmk_arn.clone(),
        name: String::new(),
        note: created.map(|at| format!("In KMS, {}", age(&at.to_string()))).unwrap_or_default(),
        states: key.replicas.iter().map(|one| replica(row, one)).collect(),
        below: row
            .view
            .members
            .iter()
            .filter(wraps)
            .map(|member| master_key(row, member))
            .chain(others)
            .collect(),
    }
}

fn replica(row: &ClusterRow<'_>, replica: &KeyReplica) -> (String, State) {
    // Only running members ask KMS.
    let is_watched =
        replica.error_code.is_empty() && row.view.members.iter().any(|one| one.current().is_some());
    let state = match replica.state.as_str() {
        "" => State::UNKNOWN,
        "Disabled" => State::bad("Disabled"),
        DELETED => State::neutral("Not in KMS"),
        "PartlyDisabled" | "Deactivated" | "Compromised" => State::warning("May still decrypt"),
        _ if replica.can_open && is_watched => State::good("Enabled", Check::good(replica.state_ms)),
        _ if replica.can_open => State::UNKNOWN,
        _ => State::bad("Unusable"),
    };
    (replica.region.clone(), state)
}

fn master_key(row: &ClusterRow<'_>, member: &MemberView) -> Key {
    let mut key = Key {
        title: format!("Master key of member {}", member.id),
        states: vec![(String::new(), State::of_key(member.health(), member.key_check()))],
        ..Key::default()
    };
    let is_own = |report: &&MemberKeys| report.member_id == member.id && !report.reported.is_empty();
    if let Some(report) = row.view.details.iter().flat_map(|details| &details.work.members).find(is_own) {
        key.note = format!("Version {}, {}", report.master_version, age(&report.master_created));
        key.below.push(Key {
            title: "Log".to_owned(),
            note: format!("Version {}", report.raft_version),
            ..Key::default()
        });
    }
    if let Some(databases) = row.view.contents.as_ref().and_then(|contents| contents.keys.get(&member.id)) {
        key.below.extend(databases.first.iter().map(|database| Key {
            title: if database.id == CATALOG { "Catalog and users" } else { "Database" }.to_owned(),
            name: if database.name.is_empty() && database.id != CATALOG {
                format!("#{}", database.id)
            } else {
                database.name.clone()
            },
            note: format!("Version {}, {}", database.version, age(&database.created)),
            states: Vec::from_iter(
                (!database.current).then(|| (String::new(), State::warning("Being replaced"))),
            ),
            ..Key::default()
        }));
        key.below.extend(
            (databases.more > 0)
                .then(|| Key { title: format!("Newer database keys: {}", databases.more), ..Key::default() }),
        );
    }
    key
}

fn age(created: &str) -> String {
    created
        .parse()
        .map_or("age unknown".to_owned(), |created: Moment| span(Moment::now().0 - created.0) + " old")
}
