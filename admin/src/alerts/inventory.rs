//! The keys and replicas that can decrypt anything of a cluster: as it is remembered, and as the API and webhooks show
//! it.

use base64::prelude::{BASE64_STANDARD, Engine};
use coffer_client::inventory::{self, InventoryKey, KeyInventory, KeyReplica, KeyUse};
use prost::Message;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::{CheckView, Holdings, Moment};

/// Its times change every minute, which alone is written to the disk only this often.
const SAVE_PERIOD_MS: i64 = 15 * 60 * 1000;

/// What the members last said. It has no secrets, and no names of databases. It is stored as the Base64 of its protobuf.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Inventory(pub KeyInventory);

impl From<String> for Inventory {
    fn from(stored: String) -> Self {
        // One that can't be read must not keep alerts from loading. Without keys or uses, it counts as unknown.
        let bytes = BASE64_STANDARD.decode(stored).unwrap_or_default();
        Self(KeyInventory::decode(&bytes[..]).unwrap_or_default())
    }
}

impl From<Inventory> for String {
    fn from(known: Inventory) -> Self {
        BASE64_STANDARD.encode(known.0.encode_to_vec())
    }
}

impl Inventory {
    pub fn is_known(&self) -> bool {
        self.0 != KeyInventory::default()
    }

    /// One sentence.
    pub fn summary(&self) -> String {
        inventory::summary(&self.0)
    }

    pub fn lines(&self) -> Vec<String> {
        inventory::lines(&self.0)
    }

    /// The keys of the data and of the backups of `cluster`.
    pub fn holdings(&self, cluster: &str) -> Holdings {
        let keys = self.0.keys.iter().map(|key| (key.cmk_arn.as_str(), &key.opens));
        let mut all = Holdings::new();
        for (key, uses) in keys.chain([("Not encrypted", &self.0.unencrypted)]) {
            for opened in uses {
                let part = match opened.kind.as_str() {
                    "members" => "data on the members",
                    "copies" => "earlier copies of disks",
                    other => other,
                };
                all.entry(format!("{cluster}: {part}")).or_default().push(key.to_owned());
            }
        }
        all
    }

    /// Whether it is worth a write after `old`.
    pub(super) fn differs_from(&self, old: &Self) -> bool {
        self.coarse() != old.coarse()
    }

    fn coarse(&self) -> KeyInventory {
        let mut coarse = KeyInventory { log_index: 0, ..self.0.clone() };
        coarse.updated_ms /= SAVE_PERIOD_MS;
        for key in &mut coarse.keys {
            key.replicas_listed_ms = key.replicas_listed_ms.min(1);
            key.replicas.iter_mut().for_each(|replica| replica.state_ms /= SAVE_PERIOD_MS);
        }
        coarse
    }
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct InventoryView {
    /// How many keys and replicas can still decrypt data, as a sentence.
    summary: String,
    /// `GOOD` if no key and no replica decrypts anything, and nothing is readable without one.
    closed: CheckView,
    /// When members last read what the keys decrypt.
    updated: Option<Moment>,
    /// The current key comes first.
    keys: Vec<KeyView>,
    /// What is readable without any key.
    unencrypted: Vec<UseView>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct KeyView {
    key_arn: String,
    current: bool,
    /// Whether members use it while the current key is unreachable.
    standby: bool,
    opens: Vec<UseView>,
    /// With the primary. Each alone decrypts all that the key decrypts.
    replicas: Vec<ReplicaView>,
    /// When KMS last listed them. If it never did, a multi-Region key may have more.
    replicas_listed: Option<Moment>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct ReplicaView {
    key_arn: String,
    /// Whether members use its Region.
    configured: bool,
    /// As KMS last reported it, such as `Enabled` or `Disabled`.
    state: Option<String>,
    /// When that was. Only running members ask KMS.
    checked: Option<Moment>,
    /// True unless its last check has found a state that prevents that.
    can_open: bool,
    /// Why the last check failed.
    error_code: Option<String>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct UseView {
    /// `MEMBERS`, `BACKUPS`, or `COPIES` that were made earlier, such as disk snapshots.
    kind: String,
    description: String,
    members: Vec<u64>,
    store: Option<String>,
}

impl From<&Inventory> for InventoryView {
    fn from(known: &Inventory) -> Self {
        Self {
            summary: known.summary(),
            closed: known.0.closed().into(),
            updated: Moment::if_set(known.0.updated_ms),
            keys: known.0.keys.iter().map(KeyView::from).collect(),
            unencrypted: known.0.unencrypted.iter().map(UseView::from).collect(),
        }
    }
}

impl From<&InventoryKey> for KeyView {
    fn from(key: &InventoryKey) -> Self {
        Self {
            key_arn: key.cmk_arn.clone(),
            current: key.current,
            standby: key.standby,
            opens: key.opens.iter().map(UseView::from).collect(),
            replicas: key.replicas.iter().map(ReplicaView::from).collect(),
            replicas_listed: Moment::if_set(key.replicas_listed_ms),
        }
    }
}

impl From<&KeyReplica> for ReplicaView {
    fn from(replica: &KeyReplica) -> Self {
        Self {
            key_arn: replica.arn.clone(),
            configured: replica.configured,
            state: given(&replica.state),
            checked: Moment::if_set(replica.state_ms),
            can_open: !replica.closed().is_good(),
            error_code: given(&replica.error_code),
        }
    }
}

impl From<&KeyUse> for UseView {
    fn from(opened: &KeyUse) -> Self {
        Self {
            kind: opened.kind.to_uppercase(),
            description: opened.text.clone(),
            members: opened.member_ids.clone(),
            store: given(&opened.store),
        }
    }
}

fn given(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}
