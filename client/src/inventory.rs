//! Every key that can decrypt anything of a replica set. Each member has such a list in its status.

pub use coffer_proto::inventory::*;
use serde_json::Value;

/// The list with the names of its protobuf fields, as members store it.
pub fn to_json(inventory: &KeyInventory) -> Value {
    serde_json::to_value(inventory).unwrap_or_default()
}

/// Reads what [`to_json`] or a member has written.
pub fn from_json(json: &Value) -> Option<KeyInventory> {
    json.get("keys").and_then(|_| serde_json::from_value(json.clone()).ok())
}
