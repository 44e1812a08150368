//! The URL of a store.

use std::fmt;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use coffer_aws::{AssumeRole, AwsKmsConfig, BucketConfig, open_bucket};
use coffer_keyring::kms::Region;
use coffer_proto::v1::{BackupStore, ObjectLock};
use tokio::runtime::Handle;

use super::s3::S3;
use super::{Directory, Store};
use crate::error::{ArchiveError, Result};

/// Longest setting of a store in bytes. S3's keys have at most 1,024, of which our names take 150.
const MAX_SETTING_BYTES: usize = 512;

/// A checked URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// An absolute path.
    Directory(PathBuf),
    /// A bucket, and a path in it without `/` at its ends.
    Bucket(String, String),
}

impl Location {
    /// Reads `s3://BUCKET/PATH`, `file:///PATH` or `/PATH`.
    ///
    /// # Errors
    /// It is none of these.
    pub fn parse(url: &str) -> Result<Self> {
        let refuse = |why: &str| ArchiveError::Refused(format!("invalid backup store {url:?}: {why}"));
        let url = url.trim();
        if url.len() > MAX_SETTING_BYTES || url.contains(char::is_control) {
            return Err(ArchiveError::Refused(format!(
                "the URL of a backup store has at most {MAX_SETTING_BYTES} bytes, and no control characters"
            )));
        }
        let path = match url.split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("s3") => {
                let mut parts = rest.split('/').filter(|part| !part.is_empty());
                let is_name = |name: &&str| {
                    name.len() >= 3 && name.bytes().all(|c| c.is_ascii_alphanumeric() || b".-_".contains(&c))
                };
                let bucket =
                    parts.next().filter(is_name).ok_or_else(|| refuse("expected s3://BUCKET/PATH"))?;
                let parts: Vec<_> = parts.collect();
                if parts.iter().any(|part| matches!(*part, "." | "..") || part.contains('?')) {
                    return Err(refuse(
                        "the path can't contain `.`, `..` or `?`; options have their own flags",
                    ));
                }
                return Ok(Self::Bucket(bucket.to_owned(), parts.join("/")));
            }
            Some((scheme, path)) if scheme.eq_ignore_ascii_case("file") => Path::new(path),
            Some(_) => {
                return Err(refuse("use s3://BUCKET/PATH, with --s3-endpoint for other services than AWS"));
            }
            None => Path::new(url),
        };
        if !path.is_absolute() || path.components().any(|part| part == Component::ParentDir) {
            return Err(refuse("use s3://BUCKET/PATH, or an absolute path without `..`"));
        }
        Ok(Self::Directory(path.components().collect()))
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => path.display().fmt(f),
            Self::Bucket(bucket, path) if path.is_empty() => write!(f, "s3://{bucket}"),
            Self::Bucket(bucket, path) => write!(f, "s3://{bucket}/{path}"),
        }
    }
}

/// Sets up a store, without calling it. `access` says how this machine reaches AWS; its role is not used, since that is
/// the key owner's.
///
/// # Errors
/// A setting is invalid.
pub fn open(store: &BackupStore, access: AwsKmsConfig, runtime: &Handle) -> Result<Store> {
    let BackupStore { url, endpoint, region, profile, role_arn, .. } = store;
    let refuse = |why: &dyn fmt::Display| ArchiveError::Refused(format!("invalid backup store: {why}"));
    let options = [endpoint, region, profile, role_arn];
    if options.iter().any(|option| option.len() > MAX_SETTING_BYTES) {
        return Err(refuse(&format_args!("a setting has more than {MAX_SETTING_BYTES} bytes")));
    }
    let lock = ObjectLock::try_from(store.lock).map_err(|_| refuse(&"unknown kind of lock"))?;
    let (name, path) = match Location::parse(url)? {
        Location::Bucket(name, path) => (name, path),
        Location::Directory(path) if options.iter().all(|one| one.is_empty()) && lock == ObjectLock::None => {
            return Ok(Store::new(Arc::new(Directory(path))));
        }
        Location::Directory(_) => {
            return Err(refuse(&"a directory has no endpoint, Region, profile, role or lock"));
        }
    };
    let given = |text: &String| (!text.is_empty()).then(|| text.clone());
    let role = |arn| AssumeRole { arn, external_id: None, session_name: "coffer-backup".to_owned() };
    let config = BucketConfig {
        name,
        // R2 calls its only Region `auto`, and takes this one for it.
        region: Region::parse(if matches!(region.as_str(), "" | "auto") { "us-east-1" } else { region })
            .map_err(|error| refuse(&error))?,
        endpoint: given(endpoint),
        profile: given(profile),
        access: AwsKmsConfig { assume_role: given(role_arn).map(role), ..access },
    };
    let bucket = open_bucket(config).map_err(|error| refuse(&error))?;
    let prefix = if path.is_empty() { path } else { path + "/" };
    Ok(Store::new(Arc::new(S3::new(bucket, prefix, lock, runtime.clone()))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_store_are_equal() {
        for (typed, meant) in [
            ("s3://bucket", "s3://bucket"),
            (" S3://bucket/ ", "s3://bucket"),
            ("s3://bucket//a/b c/", "s3://bucket/a/b c"),
            ("/mnt//backups/./", "/mnt/backups"),
            ("file:///mnt/backups", "/mnt/backups"),
        ] {
            assert_eq!(Location::parse(typed).unwrap().to_string(), meant);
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
            "file://host/x",
            "s3://bucket/x?region=eu-west-1",
        ]) {
            assert!(matches!(Location::parse(bad), Err(ArchiveError::Refused(_))), "{bad}");
        }
    }
}
