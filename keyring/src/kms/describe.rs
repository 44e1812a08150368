//! The metadata of a key.

use serde::{Deserialize, Serialize};

use super::{KeyName, Region};
use crate::timestamp::Timestamp;

/// The state of a key, per Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyState {
    /// Usable.
    Enabled,
    /// Disabled by its owner.
    Disabled,
    /// Scheduled for deletion, which its owner can still cancel.
    PendingDeletion,
    /// A multi-Region primary that will be deleted after its replicas.
    PendingReplicaDeletion,
    /// Its owner deleted the imported key material.
    PendingImport,
    /// A replica that is being created.
    Creating,
    /// A multi-Region key whose primary is being moved.
    Updating,
    /// Its custom or external key store is unavailable.
    Unavailable,
    /// A state unknown to this version, by its name.
    Other(String),
}

impl KeyState {
    /// Whether the key's owner made it unusable: the same for all members.
    pub fn is_revoked(&self) -> bool {
        match self {
            Self::Disabled | Self::PendingDeletion | Self::PendingReplicaDeletion | Self::PendingImport => {
                true
            }
            Self::Enabled | Self::Creating | Self::Updating | Self::Unavailable | Self::Other(_) => false,
        }
    }
}

/// The Regions of a multi-Region key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MultiRegion {
    /// The Region of the primary.
    pub primary: Region,
    /// The Regions of the replicas, without the primary's.
    pub replicas: Vec<Region>,
}

/// The answer of DescribeKey.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyDescription {
    /// The key's name in this Region.
    pub arn: KeyName,
    /// Its state in this Region.
    pub state: KeyState,
    /// Replicas, for a multi-Region key.
    pub multi_region: Option<MultiRegion>,
    /// Whether it is a symmetric encryption key, the only kind that can wrap a master key.
    pub symmetric: bool,
    /// The current key material; wraps under an older one are stale.
    pub current_key_material_id: Option<String>,
    /// Whether the key is in a custom or external key store, whose owner can disconnect it.
    pub custom_key_store: bool,
    /// When the key was created, if returned. DescribeKey does not return its last rotation.
    pub created: Option<Timestamp>,
    /// The request id, for the audit trail of KMS.
    pub request_id: Option<String>,
}

impl KeyDescription {
    /// A key that can wrap, in a service without Regions.
    pub fn new(name: &KeyName, state: KeyState) -> Self {
        Self {
            arn: name.clone(),
            state,
            multi_region: None,
            symmetric: true,
            current_key_material_id: None,
            custom_key_store: false,
            created: None,
            request_id: None,
        }
    }
}
