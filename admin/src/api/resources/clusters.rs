//! Clusters, in the shapes of Atlas's three versions, and Coffer's own calls about them.

use coffer_keyring::kms::Service;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::region_name;
use crate::actions::clusters;
use crate::alerts::InventoryView;
use crate::api::call::{Call, Page};
use crate::api::operation::{Operation, operation, unsupported};
use crate::api::version::{FIRST, Prefix};
use crate::fleet::{Health, MemberView};
use crate::model::{CheckView, Cluster, Id, Moment, ProjectKey, Right};
use crate::problem::{Problem, Result};

const VERSIONS: &[&str] = &[FIRST, "2023-02-01", SHARDS_LISTED];
/// From this version on, a specification describes one shard.
const SHARDS_LISTED: &str = "2024-08-05";

/// Clients need a size and a Region. Coffer knows neither; M10 is Atlas's smallest size with customer keys.
const SIZE: &str = "M10";
const REGION_WITHOUT_KEY: &str = "us-east-1";

pub fn operations() -> Vec<Operation> {
    let atlas = [
        operation("GET G/clusters", "List clusters", list).versions(VERSIONS),
        operation("GET C", "Get a cluster", get).versions(VERSIONS),
        operation("PATCH C", "Turn a cluster's encryption on or off", switch).versions(VERSIONS),
        unsupported(
            "POST G/clusters",
            "Clusters are adopted, not created: use POST /api/coffer/v1/groups/{groupId}/clusters.",
        ),
        unsupported("DELETE C", "Clusters are released, not deleted: use DELETE under /api/coffer/v1."),
    ];
    let own = [
        operation("POST G/clusters", "Adopt a running replica set", adopt)
            .status(201)
            .versions(&[SHARDS_LISTED]),
        operation("DELETE C", "Release a cluster, which keeps running", release),
        operation("GET C/members", "List members, with the state of their key", members),
        operation(
            "GET C/keyInventory",
            "List every key and replica that can open anything of a cluster, also while all members are down",
            key_inventory,
        ),
        operation(
            "PUT C/members/{memberId}/region",
            "Make one member use another Region, also while all are sealed",
            choose_region,
        ),
        operation("POST C/rotations", "Rotate the master keys, or the key of a database", rotate).status(202),
    ];
    atlas.into_iter().chain(own.map(|operation| operation.under(&[Prefix::Coffer]))).collect()
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
enum EncryptionProvider {
    Aws,
    Azure,
    Gcp,
    /// Coffer's addition.
    Vault,
    /// Coffer's addition.
    Kmip,
    /// Unencrypted files.
    None,
}

impl EncryptionProvider {
    /// That of the project's key.
    fn of(key: Option<&ProjectKey>) -> Self {
        match key.map_or(Service::Aws, ProjectKey::service) {
            Service::Aws => Self::Aws,
            Service::Azure => Self::Azure,
            Service::Google => Self::Gcp,
            Service::Vault => Self::Vault,
            Service::Kmip => Self::Kmip,
        }
    }
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct ClusterView {
    id: Id,
    group_id: Id,
    name: String,
    create_date: Moment,
    cluster_type: &'static str,
    /// `IDLE`, `UPDATING` during key operations, or `REPAIRING` without a leader.
    state_name: &'static str,
    /// Left out while no member has reported it.
    #[serde(skip_serializing_if = "Option::is_none")]
    encryption_at_rest_provider: Option<EncryptionProvider>,
    connection_strings: ConnectionStrings,
    backup_enabled: bool,
    pit_enabled: bool,
    paused: bool,
    replication_specs: Vec<Value>,
    /// In version 2023-01-01.
    #[serde(skip_serializing_if = "Option::is_none")]
    provider_settings: Option<Value>,
    /// In version 2023-01-01.
    #[serde(rename = "mongoURI", skip_serializing_if = "Option::is_none")]
    mongo_uri: Option<String>,
    /// In version 2023-01-01: when the cluster was adopted.
    #[serde(rename = "mongoURIUpdated", skip_serializing_if = "Option::is_none")]
    mongo_uri_updated: Option<Moment>,
}

#[derive(Serialize, JsonSchema)]
struct ConnectionStrings {
    standard: String,
}

/// Other fields must have the values that they have.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct ClusterChange {
    encryption_at_rest_provider: Option<EncryptionProvider>,
    #[serde(flatten)]
    others: Map<String, Value>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Adoption {
    name: String,
    /// `host:port` of one or more members.
    endpoints: Vec<String>,
    /// A name from `coffer-admin enroll`; empty for no TLS. By default, those of the records.
    credentials: Option<String>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct MemberReport {
    id: u64,
    endpoint: String,
    health: Health,
    /// Whether it can use the key.
    key_check: CheckView,
    /// Why it doesn't serve or answer.
    reason: String,
    /// The key that wraps its master key.
    key_arn: Option<String>,
    region: Option<String>,
    /// Also true while neither it nor a leader has said which key it has.
    needs_old_key: bool,
}

#[derive(Deserialize, JsonSchema)]
struct RegionChoice {
    /// Empty: the project's Regions again.
    region: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Rotation {
    /// Left out: the master keys.
    database: Option<String>,
}

fn named(call: &Call) -> Result<&Cluster> {
    call.scope.project()?.cluster(call.path.get("clusterName"))
}

fn view(call: &Call, cluster: &Cluster) -> Result<ClusterView> {
    let project = call.scope.project()?;
    let view = call.scope.app.fleet.view(cluster);
    let region =
        region_name(project.key.as_ref().and_then(ProjectKey::aws_home).unwrap_or(REGION_WITHOUT_KEY));
    let nodes = view.members.len();
    let mut specification = json!({ "id": cluster.id.derive("zone"), "zoneName": "Zone 1" });
    if call.version == FIRST {
        specification["regionsConfig"][&region] =
            json!({ "electableNodes": nodes, "priority": 7, "readOnlyNodes": 0, "analyticsNodes": 0 });
    } else {
        let electable = json!({ "instanceSize": SIZE, "nodeCount": nodes });
        specification["regionConfigs"] = json!([{ "providerName": "AWS", "regionName": region, "priority": 7, "electableSpecs": electable }]);
    }
    if call.version < SHARDS_LISTED {
        specification["numShards"] = 1.into();
    }
    Ok(ClusterView {
        id: cluster.id,
        group_id: project.id,
        name: cluster.name.clone(),
        create_date: cluster.created,
        cluster_type: "REPLICASET",
        state_name: match view.leader() {
            _ if view.is_updating(project, cluster) => "UPDATING",
            Some(_) if call.scope.app.pending.key_of(project).is_some() => "UPDATING",
            Some(_) => "IDLE",
            None => "REPAIRING",
        },
        encryption_at_rest_provider: view.is_encrypted().map(|is| {
            if is { EncryptionProvider::of(project.key.as_ref()) } else { EncryptionProvider::None }
        }),
        connection_strings: ConnectionStrings { standard: cluster.connection_string() },
        backup_enabled: view.has_backups(),
        pit_enabled: view.has_backups(),
        paused: false,
        mongo_uri: (call.version == FIRST).then(|| cluster.connection_string()),
        mongo_uri_updated: (call.version == FIRST).then_some(cluster.created),
        replication_specs: vec![specification],
        provider_settings: (call.version == FIRST)
            .then(|| json!({ "providerName": "AWS", "instanceSizeName": SIZE, "regionName": region })),
    })
}

async fn list(call: Call, (): ()) -> Result<Page<ClusterView>> {
    call.page(
        call.scope
            .project()?
            .clusters
            .values()
            .map(|cluster| view(&call, cluster))
            .collect::<Result<Vec<_>>>()?,
    )
}

async fn get(call: Call, (): ()) -> Result<ClusterView> {
    view(&call, named(&call)?)
}

async fn switch(mut call: Call, change: ClusterChange) -> Result<ClusterView> {
    call.scope.require(Right::OwnKey)?;
    let current = json!(view(&call, named(&call)?)?);
    // The state changes between a client's read and its write.
    if let Some((name, _)) =
        change.others.iter().find(|(name, sent)| *name != "stateName" && !is_part_of(sent, &current[name]))
    {
        return Err(Problem::bad(
            "ATTRIBUTE_READ_ONLY",
            format!("{name} can't be changed. Only encryptionAtRestProvider can."),
        ));
    }
    if let Some(provider) = change.encryption_at_rest_provider {
        let enabled = provider != EncryptionProvider::None;
        let key = call.scope.project()?.key.as_ref();
        if enabled && key.is_some() && provider != EncryptionProvider::of(key) {
            let detail = format!("The project's key is in {}.", json!(EncryptionProvider::of(key)));
            return Err(Problem::bad("INVALID_ENCRYPTION_AT_REST_PROVIDER", detail));
        }
        clusters::switch(&mut call.scope, call.path.get("clusterName"), enabled).await?;
    }
    get(call, ()).await
}

/// Whether `sent` asks for nothing but what holds. What Coffer doesn't have is off and empty.
fn is_part_of(sent: &Value, current: &Value) -> bool {
    match sent {
        Value::Null => true,
        Value::Bool(false) if current.is_null() => true,
        Value::Object(fields) => fields.iter().all(|(name, sent)| is_part_of(sent, &current[name])),
        Value::Array(items) => items.iter().enumerate().all(|(at, sent)| is_part_of(sent, &current[at])),
        _ => sent == current,
    }
}

async fn adopt(mut call: Call, new: Adoption) -> Result<ClusterView> {
    let credentials = new.credentials.unwrap_or_else(|| call.scope.app.config.records.credentials.clone());
    let name = clusters::adopt(&mut call.scope, &new.name, new.endpoints, &credentials).await?;
    view(&call, call.scope.project()?.cluster(&name)?)
}

async fn release(mut call: Call, (): ()) -> Result<()> {
    clusters::release(&mut call.scope, call.path.get("clusterName")).await
}

async fn members(call: Call, (): ()) -> Result<Page<MemberReport>> {
    let view = call.scope.app.fleet.view(named(&call)?);
    let old_keys = view.old_keys(call.scope.project()?, named(&call)?);
    call.page(view.members.iter().map(|member: &MemberView| MemberReport {
        id: member.id,
        endpoint: member.endpoint.clone(),
        health: member.health(),
        key_check: member.key_check().into(),
        reason: member.reason().to_owned(),
        key_arn: member.encryption().map(|key| key.cmk_arn.clone()),
        region: member.encryption().map(|key| region_name(&key.region)),
        needs_old_key: old_keys.values().any(|members| members.contains(&member.id))
            || (member.status.is_none() && view.details.is_none()),
    }))
}

async fn key_inventory(call: Call, (): ()) -> Result<InventoryView> {
    // An empty list would say that no key decrypts anything.
    let known = call.scope.app.inventory(call.scope.project()?, named(&call)?).ok_or_else(|| {
        let detail = "No member has reported the keys yet. Start the members.";
        Problem::conflict("KEY_INVENTORY_UNKNOWN", detail)
    })?;
    Ok(InventoryView::from(&known))
}

async fn choose_region(mut call: Call, choice: RegionChoice) -> Result<()> {
    clusters::choose_region(
        &mut call.scope,
        call.path.get("clusterName"),
        call.path.get("memberId"),
        &choice.region,
    )
    .await
}

async fn rotate(mut call: Call, rotation: Rotation) -> Result<()> {
    clusters::rotate(&mut call.scope, call.path.get("clusterName"), rotation.database.as_deref()).await
}
