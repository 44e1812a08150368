//! The XML in the answers of Azure Blob Storage.

use std::collections::BTreeMap;

use coffer_bucket::{BucketError, Content, Tier, UNVERSIONED, Version};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::parse_time_ns;

/// The answer to List Blobs.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Listing {
    pub(super) blobs: Entries,
    pub(super) next_marker: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Entries {
    #[serde(rename = "$value", default)]
    pub(super) entries: Vec<Entry>,
}

#[derive(Deserialize)]
pub(super) enum Entry {
    Blob(Blob),
    BlobPrefix(Folder),
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Folder {
    pub(super) name: String,
}

/// One version of a blob.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Blob {
    name: String,
    /// The time at which the version was written. Missing for a blob that was written without versioning.
    version_id: Option<String>,
    #[serde(default)]
    is_current_version: bool,
    properties: Properties,
    /// The states of object replication, by names of the form `or-POLICY_RULE`.
    #[serde(default)]
    or_metadata: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Properties {
    #[serde(rename = "Content-Length")]
    size: u64,
    #[serde(default)]
    etag: String,
    /// Stays `Archive` until a rehydration is complete.
    #[serde(default)]
    access_tier: String,
    /// `file` or `directory` in an account with a hierarchical namespace, and otherwise empty.
    #[serde(default)]
    resource_type: String,
}

/// The answer to Get Blob Service Properties.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ServiceProperties {
    /// Required, so that another server's XML doesn't pass for an account without soft delete.
    #[serde(rename = "Cors")]
    _cors: serde::de::IgnoredAny,
    pub(super) delete_retention_policy: Option<RetentionPolicy>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct RetentionPolicy {
    pub(super) enabled: bool,
    #[serde(default)]
    pub(super) days: u32,
}

/// The body of an error.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Refusal {
    pub(super) message: String,
}

/// Parses a body, which Azure starts with a byte order mark.
pub(super) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, BucketError> {
    let text = std::str::from_utf8(body).ok();
    text.and_then(|text| quick_xml::de::from_str(text.trim_start_matches('\u{feff}')).ok())
        .ok_or_else(|| BucketError::bad_response("the answer is not in the form of Blob Storage"))
}

impl Blob {
    /// The ids of the policies under which Azure has replicated this blob to another account.
    pub(super) fn replication_policies(&self) -> impl Iterator<Item = &str> {
        self.or_metadata.keys().filter_map(|name| Some(name.split_once('-')?.1.split_once('_')?.0))
    }

    /// Whether the blob's account has a hierarchical namespace.
    pub(super) fn is_in_hierarchy(&self) -> bool {
        !self.properties.resource_type.is_empty()
    }

    /// Returns `None` for a folder.
    pub(super) fn into_version(self) -> Result<Option<Version>, BucketError> {
        let Properties { size, etag, access_tier, resource_type } = self.properties;
        if resource_type == "directory" {
            return Ok(None);
        }
        let id = self.version_id.filter(|id| !id.is_empty());
        let tier = if access_tier == "Archive" { Tier::Archived } else { Tier::Online };
        Ok(Some(Version {
            key: self.name,
            is_latest: id.is_none() || self.is_current_version,
            // A blob without a version id is current, and so newer than any version from before versioning was turned off.
            created_ns: Some(id.as_deref().map_or(Ok(i128::MAX), parse_time_ns)?),
            id: id.unwrap_or_else(|| UNVERSIONED.to_owned()),
            // Content-MD5 would be equal for more copies, but any writer can set that property to any value.
            content: Some(Content { size, tag: etag, tier }),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_servers_page_is_no_empty_listing_and_no_settings() {
        for page in ["", "<html><body>Sign in</body></html>", "<EnumerationResults><Blobs><Blob><Name>a"] {
            assert!(parse::<Listing>(page.as_bytes()).is_err(), "{page}");
            assert!(parse::<ServiceProperties>(page.as_bytes()).is_err(), "{page}");
        }
        let empty =
            "\u{feff}<?xml version=\"1.0\"?><EnumerationResults><Blobs /><NextMarker /></EnumerationResults>";
        assert!(parse::<Listing>(empty.as_bytes()).unwrap().blobs.entries.is_empty());
    }
}
