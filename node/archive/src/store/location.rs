//! The URL of a store, and the client for that URL.

use std::fmt;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use coffer_aws::{AssumeRole, AwsKmsConfig, BucketConfig, open_bucket};
use coffer_bucket::Bucket;
use coffer_key_services::{AzureContainer, Options, open_azure_container, open_google_bucket};
use coffer_keyring::kms::Region;
use coffer_proto::v1::{BackupStore, ObjectLock};
use tokio::runtime::Handle;

use super::bucket::BucketStore;
use super::{Directory, Store};
use crate::error::{ArchiveError, Result};

/// The longest setting of a store in bytes. Keys have at most 1,024 in all services, of which our names take 150.
const MAX_SETTING_BYTES: usize = 512;

/// The forms of a bucket's URL, for errors.
const BUCKET_URLS: &str =
    "s3://BUCKET/PATH, gs://BUCKET/PATH or https://ACCOUNT.blob.core.windows.net/CONTAINER/PATH";

/// A checked URL. The path in a bucket or a container has no `/` at its ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// An absolute path.
    Directory(PathBuf),
    /// A bucket in S3 or in a service with S3's API, and a path in the bucket.
    S3(String, String),
    /// A bucket in Google Cloud Storage, and a path in the bucket.
    Google(String, String),
    /// A container in Azure Blob Storage, and a path in the container.
    Azure(AzureContainer, String),
}

impl Location {
    /// Reads `s3://BUCKET/PATH`, `gs://BUCKET/PATH`, `https://ACCOUNT.blob.core.windows.net/CONTAINER/PATH`,
    /// `file:///PATH` or `/PATH`.
    ///
    /// # Errors
    /// The URL has none of these forms.
    pub fn parse(url: &str) -> Result<Self> {
        // A query can be a shared access signature, which must reach no log.
        let shown = url.split('?').next().unwrap_or_default();
        let refuse = |why: &str| ArchiveError::Refused(format!("invalid backup store {shown:?}: {why}"));
        let url = url.trim();
        if url.len() > MAX_SETTING_BYTES || url.contains(char::is_control) {
            return Err(ArchiveError::Refused(format!(
                "the URL of a backup store has at most {MAX_SETTING_BYTES} bytes, and no control characters"
            )));
        }
        let path = match url.split_once("://") {
            Some((scheme, path)) if scheme.eq_ignore_ascii_case("file") => Path::new(path),
            Some((scheme, rest)) => {
                return Self::parse_bucket(&scheme.to_ascii_lowercase(), rest).map_err(|why| refuse(&why));
            }
            None => Path::new(url),
        };
        if !path.is_absolute() || path.components().any(|part| part == Component::ParentDir) {
            return Err(refuse(&format!("use an absolute path without `..`, or {BUCKET_URLS}")));
        }
        Ok(Self::Directory(path.components().collect()))
    }

    /// Reads the `rest` of a URL after its scheme. The error says what is wrong.
    fn parse_bucket(scheme: &str, rest: &str) -> Result<Self, String> {
        let parts = Vec::from_iter(rest.split('/').filter(|part| !part.is_empty()));
        if parts.iter().any(|part| matches!(*part, "." | "..") || part.contains('?')) {
            return Err("the path can't contain `.`, `..` or `?`: options have their own flags, and members use their own logins"
                .to_owned());
        }
        let is_name = |name: &str| {
            name.len() >= 3 && name.bytes().all(|c| c.is_ascii_alphanumeric() || b".-_".contains(&c))
        };
        let location = match (scheme, &parts[..]) {
            ("s3", [name, path @ ..]) if is_name(name) => Some(Self::S3((*name).to_owned(), path.join("/"))),
            ("gs", [name, path @ ..]) if is_name(name) => {
                Some(Self::Google((*name).to_owned(), path.join("/")))
            }
            ("s3" | "gs", _) => return Err(format!("expected {scheme}://BUCKET/PATH")),
            ("https", [host, name, path @ ..]) => {
                AzureContainer::new(host, name).map(|container| Self::Azure(container, path.join("/")))
            }
            _ => None,
        };
        location.ok_or_else(|| {
            format!("use {BUCKET_URLS}; other services with S3's API take s3:// and --s3-endpoint")
        })
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (bucket, path) = match self {
            Self::Directory(path) => return path.display().fmt(f),
            Self::S3(name, path) => (format!("s3://{name}"), path),
            Self::Google(name, path) => (format!("gs://{name}"), path),
            Self::Azure(container, path) => (container.to_string(), path),
        };
        if path.is_empty() { f.write_str(&bucket) } else { write!(f, "{bucket}/{path}") }
    }
}

/// Sets up a store, without calling it.
///
/// `aws` says how this machine reaches AWS, and whether any service may be reached only at private addresses. The role in
/// `aws` is not used, because that role is the key owner's. `logins` has this machine's logins to Google and Azure.
///
/// # Errors
/// A setting is invalid.
pub fn open(store: &BackupStore, aws: AwsKmsConfig, logins: Options, runtime: &Handle) -> Result<Store> {
    let BackupStore { url, endpoint, region, profile, role_arn, .. } = store;
    let s3_options = [endpoint, region, profile, role_arn];
    if s3_options.iter().any(|option| option.len() > MAX_SETTING_BYTES) {
        return Err(invalid(format_args!("a setting has more than {MAX_SETTING_BYTES} bytes")));
    }
    let has_s3_options = s3_options.iter().any(|option| !option.is_empty());
    let lock = ObjectLock::try_from(store.lock).map_err(|_| invalid("unknown kind of lock"))?;
    let is_private = aws.require_private_network;
    let logins = logins.with_environment(|name| std::env::var(name).ok());
    let (bucket, path) = match Location::parse(url)? {
        Location::Directory(_) if has_s3_options || lock != ObjectLock::None => {
            return Err(invalid("a directory has no endpoint, Region, profile, role or lock"));
        }
        Location::Directory(path) => return Ok(Store::new(Arc::new(Directory::new(path)))),
        Location::S3(name, path) => (open_s3(name, store, aws)?, path),
        Location::Google(..) | Location::Azure(..) if has_s3_options => {
            return Err(invalid(
                "an endpoint, a Region, a profile and a role are only for S3: members reach Google and Azure as \
                 [encryption.google] and [encryption.azure] in their configuration say",
            ));
        }
        Location::Google(name, path) => {
            (open_google_bucket(&name, logins.google, is_private).map_err(invalid)?, path)
        }
        Location::Azure(container, path) => {
            (open_azure_container(&container, logins.azure, is_private).map_err(invalid)?, path)
        }
    };
    let prefix = if path.is_empty() { path } else { path + "/" };
    Ok(Store::new(Arc::new(BucketStore::new(bucket, prefix, lock, runtime.clone()))))
}

fn open_s3(name: String, store: &BackupStore, aws: AwsKmsConfig) -> Result<Arc<dyn Bucket>> {
    let given = |text: &String| (!text.is_empty()).then(|| text.clone());
    let role = |arn| AssumeRole { arn, external_id: None, session_name: "coffer-backup".to_owned() };
    // R2 calls its only Region `auto`, and accepts `us-east-1` for that Region.
    let region = if matches!(store.region.as_str(), "" | "auto") { "us-east-1" } else { &store.region };
    let config = BucketConfig {
        name,
        region: Region::parse(region).map_err(invalid)?,
        endpoint: given(&store.endpoint),
        profile: given(&store.profile),
        access: AwsKmsConfig { assume_role: given(&store.role_arn).map(role), ..aws },
    };
    open_bucket(config).map_err(invalid)
}

fn invalid(why: impl fmt::Display) -> ArchiveError {
    ArchiveError::Refused(format!("invalid backup store: {why}"))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn spellings_of_one_store_are_equal() {
        for (typed, meant) in [
            ("s3://bucket", "s3://bucket"),
            (" S3://bucket/ ", "s3://bucket"),
            ("s3://bucket//a/b c/", "s3://bucket/a/b c"),
            ("GS://bucket//a/", "gs://bucket/a"),
            ("HTTPS://Shop.Blob.Core.Windows.Net/backups/A/", "https://shop.blob.core.windows.net/backups/A"),
            (
                "https://shop.blob.core.chinacloudapi.cn/backups",
                "https://shop.blob.core.chinacloudapi.cn/backups",
            ),
            ("/mnt//backups/./", "/mnt/backups"),
            ("file:///mnt/backups", "/mnt/backups"),
        ] {
            assert_eq!(Location::parse(typed).unwrap().to_string(), meant);
        }
    }

    #[test]
    fn a_shared_access_signature_is_refused_and_not_repeated() {
        let error = Location::parse("https://shop.blob.core.windows.net/backups?sig=hunter2").unwrap_err();
        assert!(!error.to_string().contains("hunter2"), "{error}");
    }

    #[tokio::test]
    async fn no_setting_of_a_store_redirects_a_token_of_google_or_azure() {
        for url in ["gs://bucket", "https://shop.blob.core.windows.net/backups"] {
            let store = BackupStore {
                url: url.to_owned(),
                endpoint: "http://127.0.0.1:1".to_owned(),
                ..BackupStore::default()
            };
            let opened = open(&store, AwsKmsConfig::default(), Options::default(), &Handle::current());
            assert!(opened.err().unwrap().to_string().contains("only for S3"), "{url}");
        }
    }

    #[test]
    fn other_urls_are_refused() {
        let long = format!("/{}", "a".repeat(600));
        for bad in [
            "",
            "backups",
            "s3://",
            "s3://a",
            "s3://u:p@bucket",
            "s3://bucket/../x",
            "/a/../b",
            "/a\nb",
            &long,
        ]
        .into_iter()
        .chain([
            "https://bucket.s3.amazonaws.com",
            "gs://",
            "gs://bucket/../x",
            "https://shop.blob.core.windows.net",
            "https://shop.blob.core.windows.net/Backups",
            "http://shop.blob.core.windows.net/backups",
            "https://shop.blob.core.windows.net.example/backups",
            "https://shop.blob.core.windows.net:8443/backups",
            "https://me@shop.blob.core.windows.net/backups",
            "file://host/x",
            "s3://bucket/x?region=eu-west-1",
        ]) {
            assert_matches!(Location::parse(bad), Err(ArchiveError::Refused(_)), "{bad}");
        }
    }
}
