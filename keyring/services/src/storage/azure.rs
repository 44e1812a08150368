//! A [`Bucket`] in Azure Blob Storage.
//!
//! Azure has no delete markers: deleting a blob turns its current version into a previous one, and only previous versions can
//! be deleted by their ids. Snapshots are deleted with their blob.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use coffer_bucket::{
    Bucket, BucketError, Cursor, DeleteTarget, DeletionSettings, ErrorKind, Retention, UNVERSIONED,
    VersionPage, VersionQuery, concurrently,
};
use coffer_keyring::kms::KmsError;
use http::Method;
use md5::{Digest, Md5};
use parking_lot::Mutex;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc2822;

use super::azure_xml::{Entry, Listing, Refusal, ServiceProperties, parse};
use super::{AzureContainer, Client, checksum, escape, invalid_lock_date, with_query};
use crate::azure::Identity;
use crate::http::{Answer, Request, one_line};
use crate::network::Endpoint;
use crate::options::{AzureOptions, tls};

/// The version of the API. Versions since 2020-06-12 have immutability policies on single blobs.
const API_VERSION: &str = "2023-11-03";

/// The resource of tokens for all storage accounts, in all of Azure's clouds.
const TOKEN_RESOURCE: &str = "storage.azure.com";

/// The most policies of object replication that are remembered.
const MAX_POLICIES: usize = 16;

/// The headers with the end and the mode of a blob's immutability policy.
const POLICY_UNTIL: &str = "x-ms-immutability-policy-until-date";
const POLICY_MODE: &str = "x-ms-immutability-policy-mode";

const SECONDS_PER_DAY: u64 = 24 * 60 * 60;

pub(super) struct BlobStorage {
    options: AzureOptions,
    authority: &'static str,
    /// The start of every path: `/ACCOUNT` at a configured endpoint, and otherwise empty.
    account_path: String,
    container_path: String,
    client: Client,
    /// The policies of object replication that listings have shown. Blobs are listed before their deletion, so these policies
    /// cover every blob that this client has deleted.
    replication_policies: Mutex<BTreeSet<String>>,
    /// Whether a listing has shown that the account has a hierarchical namespace, in which a folder outlasts its blobs.
    has_real_folders: AtomicBool,
}

impl BlobStorage {
    pub(super) fn new(
        container: &AzureContainer,
        options: AzureOptions,
        is_private: bool,
    ) -> Result<Self, KmsError> {
        let AzureContainer { account, cloud, name } = container;
        let own_url = format!("https://{account}.{}", cloud.domain);
        let endpoint = Endpoint::configured(&options.storage_endpoint, &own_url, tls(&options.ca, None))?;
        let account_path =
            if options.storage_endpoint.is_empty() { String::new() } else { format!("/{account}") };
        Ok(Self {
            options,
            authority: cloud.authority,
            container_path: format!("{account_path}/{name}"),
            account_path,
            client: Client::new(endpoint, is_private),
            replication_policies: Mutex::default(),
            has_real_folders: AtomicBool::new(false),
        })
    }

    fn blob_path(&self, key: &str, version: Option<&str>) -> String {
        let name = key.split('/').map(escape).collect::<Vec<_>>().join("/");
        with_query(&format!("{}/{name}", self.container_path), &[("versionid", version_id(version))])
    }

    async fn call(&self, request: Request) -> Result<Answer, BucketError> {
        let identity = Identity {
            options: &self.options,
            network: self.client.login_network(),
            authority: self.authority,
            resource: TOKEN_RESOURCE,
        };
        let now = http_date(OffsetDateTime::now_utc())?;
        let request = request.header("x-ms-version", API_VERSION).header("x-ms-date", &now);
        let answer = self.client.send(&identity, request).await?;
        if (200..300).contains(&answer.status) { Ok(answer) } else { Err(refusal(&answer)) }
    }

    /// Sends a request about a blob. Returns `None` if the container exists, but the blob or the version doesn't.
    async fn call_if_found(&self, request: Request) -> Result<Option<Answer>, BucketError> {
        match self.call(request).await {
            Err(error) if error.code == "BlobNotFound" => Ok(None),
            answer => answer.map(Some),
        }
    }

    async fn properties(&self, key: &str) -> Result<Option<Answer>, BucketError> {
        self.call_if_found(self.client.request(Method::HEAD, self.blob_path(key, None))).await
    }

    async fn delete_one(
        &self,
        DeleteTarget { key, version, is_latest }: &DeleteTarget,
    ) -> Result<(), BucketError> {
        let version = version_id(version.as_deref());
        if *is_latest {
            // Azure lets a locked current version become a previous one, so a deletion that must fail would hide the blob.
            if version.is_some()
                && let Some(properties) = self.properties(key).await?
            {
                check_unlocked(&properties)?;
            }
            let request = self.client.request(Method::DELETE, self.blob_path(key, None));
            self.call_if_found(request.header("x-ms-delete-snapshots", "include")).await?;
        }
        if version.is_some() {
            self.call_if_found(self.client.request(Method::DELETE, self.blob_path(key, version))).await?;
        }
        Ok(())
    }

    /// Makes sure that the policy of the blob `key`, which was uploaded with a locked policy that ends at `until`, is locked. Azure may
    /// accept such an upload and leave the policy unlocked, so that an owner of the account could still lift it.
    ///
    /// A blob that existed before (`is_new` is false) is changed only if its policy ends at `until`, which shows that an earlier try has
    /// uploaded the blob.
    async fn confirm_locked(&self, key: &str, until: &str, is_new: bool) -> Result<(), BucketError> {
        let is_locked = |answer: &Answer| answer.header(POLICY_MODE).eq_ignore_ascii_case("locked");
        // The caller notices a missing blob when it confirms the upload.
        let Some(properties) = self.properties(key).await? else { return Ok(()) };
        if is_locked(&properties) || (!is_new && properties.header(POLICY_UNTIL) != until) {
            return Ok(());
        }
        let path = with_query(&self.blob_path(key, None), &[("comp", Some("immutabilityPolicies"))]);
        let request = self.client.upload(Method::PUT, path, Vec::new());
        if is_locked(&self.call(request.header(POLICY_UNTIL, until).header(POLICY_MODE, "Locked")).await?) {
            return Ok(());
        }
        Err(BucketError {
            kind: ErrorKind::Other,
            code: "PolicyNotLocked".to_owned(),
            message: "Azure leaves the blob's immutability policy unlocked: use --lock governance, or another container".to_owned(),
            status: None,
        })
    }

    /// Deletes `folder` and its parents, as far as they are empty folders of a hierarchical namespace.
    async fn delete_empty_folders(&self, mut folder: &str) -> Result<(), BucketError> {
        while self
            .properties(folder)
            .await?
            .is_some_and(|found| found.header("x-ms-resource-type") == "directory")
        {
            // Azure refuses this for a folder that is not empty.
            self.call_if_found(self.client.request(Method::DELETE, self.blob_path(folder, None))).await?;
            let Some((parent, _)) = folder.rsplit_once('/') else { break };
            folder = parent;
        }
        Ok(())
    }

    async fn soft_delete(&self) -> Result<Duration, BucketError> {
        let path = format!("{}/?restype=service&comp=properties", self.account_path);
        let answer = self.call(self.client.request(Method::GET, path)).await?;
        let policy = parse::<ServiceProperties>(&answer.download)?.delete_retention_policy;
        let days = policy.filter(|policy| policy.enabled).map_or(0, |policy| policy.days);
        Ok(Duration::from_secs(u64::from(days) * SECONDS_PER_DAY))
    }
}

fn version_id(version: Option<&str>) -> Option<&str> {
    version.filter(|version| *version != UNVERSIONED)
}

/// Formats a time as HTTP's headers have it.
fn http_date(time: OffsetDateTime) -> Result<String, BucketError> {
    Ok(time.format(&Rfc2822).map_err(invalid_lock_date)?.replace("+0000", "GMT"))
}

/// Refuses a blob with a legal hold, or with an immutability policy that has not ended by Azure's own clock.
fn check_unlocked(properties: &Answer) -> Result<(), BucketError> {
    let time = |header| OffsetDateTime::parse(properties.header(header), &Rfc2822).ok();
    let (code, message) = if properties.header("x-ms-legal-hold") == "true" {
        ("BlobImmutableDueToLegalHold", "the blob has a legal hold".to_owned())
    } else if time(POLICY_UNTIL).zip(time("date")).is_some_and(|(until, now)| until > now) {
        (
            "BlobImmutableDueToPolicy",
            format!("the blob is immutable until {}", properties.header(POLICY_UNTIL)),
        )
    } else {
        return Ok(());
    };
    Err(BucketError { kind: ErrorKind::Locked, code: code.to_owned(), message, status: None })
}

/// Classifies an answer that is no success. The code is in a header, because an answer to HEAD has no body.
fn refusal(answer: &Answer) -> BucketError {
    let code = answer.header("x-ms-error-code");
    let (kind, advice) = match code {
        "AuthorizationPermissionMismatch" => (
            ErrorKind::Denied,
            "the member's identity needs the role Storage Blob Data Contributor, or Owner for versions and locks",
        ),
        "AuthorizationFailure" => {
            (ErrorKind::Other, "allow this member's network in the storage account's firewall")
        }
        "InvalidAuthenticationInfo" => {
            (ErrorKind::Other, "the identity must be in the storage account's directory")
        }
        "BlobArchived" | "BlobBeingRehydrated" => (ErrorKind::Archived, ""),
        "BlobImmutableDueToPolicy" | "BlobImmutableDueToLegalHold" => (ErrorKind::Locked, ""),
        _ if code.starts_with("FeatureNot") => (ErrorKind::Unsupported, ""),
        _ => (ErrorKind::of_status(answer.status), ""),
    };
    // The message's further lines have the request's id and the time.
    let words = parse::<Refusal>(&answer.download).unwrap_or_default().message;
    let error = BucketError {
        kind,
        code: if code.is_empty() { format!("HTTP {}", answer.status) } else { one_line(code) },
        message: one_line(words.lines().next().unwrap_or("the service gave no reason")),
        status: Some(answer.status),
    };
    if advice.is_empty() { error } else { error.with_advice(advice) }
}

#[async_trait]
impl Bucket for BlobStorage {
    async fn put(&self, key: &str, bytes: Bytes, lock: Option<Retention>) -> Result<bool, BucketError> {
        let md5 = checksum(&bytes, |bytes| STANDARD.encode(Md5::digest(bytes))).await?;
        let mut request = self
            .client
            .upload(Method::PUT, self.blob_path(key, None), vec![bytes])
            .header("x-ms-blob-type", "BlockBlob")
            .header("content-type", "application/octet-stream")
            .header("content-md5", &md5)
            .header("if-none-match", "*");
        let mut locked_until = None;
        if let Some(lock) = lock {
            let until =
                OffsetDateTime::from_unix_timestamp(lock.until_seconds()).map_err(invalid_lock_date)?;
            let until = http_date(until)?;
            request = request
                .header(POLICY_UNTIL, &until)
                .header(POLICY_MODE, if lock.compliance { "Locked" } else { "Unlocked" });
            locked_until = lock.compliance.then_some(until);
        }
        let is_new = match self.call(request).await {
            Ok(_) => true,
            // Only a blob that exists can be immutable.
            Err(error)
                if error.kind == ErrorKind::Locked
                    || matches!(error.code.as_str(), "BlobAlreadyExists" | "ConditionNotMet") =>
            {
                false
            }
            Err(error) if lock.is_some() && matches!(error.status, Some(400 | 409)) => {
                return Err(error.with_advice("a lock needs a container with version-level immutability"));
            }
            Err(error) => return Err(error),
        };
        if let Some(until) = locked_until {
            self.confirm_locked(key, &until, is_new).await?;
        }
        Ok(is_new)
    }

    async fn get(
        &self,
        key: &str,
        version: Option<&str>,
        limit: usize,
    ) -> Result<Option<Bytes>, BucketError> {
        let request = self.client.download(self.blob_path(key, version), limit);
        Ok(self.call_if_found(request).await?.map(|answer| answer.download))
    }

    async fn size(&self, key: &str) -> Result<Option<u64>, BucketError> {
        let size = self.properties(key).await?.map(|answer| answer.header("content-length").parse());
        size.transpose().map_err(|_| BucketError::bad_response("the answer has no valid Content-Length"))
    }

    /// This version of the API can't start a listing after a key, so [`VersionQuery::after`] is ignored.
    async fn list(&self, query: &VersionQuery) -> Result<VersionPage, BucketError> {
        let parameters = [
            ("restype", Some("container")),
            ("comp", Some("list")),
            ("prefix", Some(query.prefix.as_str()).filter(|prefix| !prefix.is_empty())),
            ("delimiter", query.is_shallow.then_some("/")),
            ("include", (!query.is_current_only).then_some("versions")),
            ("marker", query.cursor.as_ref().map(|cursor| cursor.token.as_str())),
        ];
        let request = self.client.request(Method::GET, with_query(&self.container_path, &parameters));
        let listing: Listing = parse(&self.call(request).await?.download)?;
        let next = Cursor::of(listing.next_marker.as_deref());
        let mut page = VersionPage { versions: Vec::new(), folders: Vec::new(), next };
        let mut policies = self.replication_policies.lock();
        for entry in listing.blobs.entries {
            match entry {
                Entry::BlobPrefix(folder) => page.folders.push(folder.name),
                Entry::Blob(blob) => {
                    self.has_real_folders.fetch_or(blob.is_in_hierarchy(), Ordering::Relaxed);
                    let room = MAX_POLICIES - policies.len();
                    policies.extend(blob.replication_policies().take(room).map(one_line));
                    page.versions.extend(blob.into_version()?);
                }
            }
        }
        Ok(page)
    }

    async fn delete(&self, targets: &[DeleteTarget]) -> Result<(), BucketError> {
        let requests = Vec::from_iter(targets.iter().map(|target| self.delete_one(target)));
        concurrently(requests).await?;
        if self.has_real_folders.load(Ordering::Relaxed) {
            let folders =
                BTreeSet::from_iter(targets.iter().filter_map(|target| Some(target.key.rsplit_once('/')?.0)));
            for folder in folders {
                // A folder that stays has no data, and only costs listings.
                drop(self.delete_empty_folders(folder).await);
            }
        }
        Ok(())
    }

    async fn deletion_settings(&self, prefix: &str) -> Result<DeletionSettings, BucketError> {
        let mut settings = DeletionSettings::default();
        match self.soft_delete().await {
            Ok(period) => settings.soft_delete = period,
            Err(error) if error.is_denied() => settings.unreadable.push(
                "the storage account's soft delete, which needs Microsoft.Storage/storageAccounts/blobServices/read"
                    .to_owned(),
            ),
            Err(error) => return Err(error),
        }
        // Only Azure's management API has the policies of object replication, but each replicated blob names its policy.
        self.list(&VersionQuery {
            prefix: prefix.to_owned(),
            is_current_only: true,
            ..VersionQuery::default()
        })
        .await?;
        let describe = |policy| format!("the destination of the object replication policy {policy}");
        settings.replicas.extend(self.replication_policies.lock().iter().map(describe));
        Ok(settings)
    }
}
