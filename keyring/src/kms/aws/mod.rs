//! AWS KMS, and S3 for backups.
//!
//! Invariants:
//! - Every call has time limits for connecting, for each attempt and for all attempts together.
//! - Keys travel over TLS; plain HTTP is only for a server on this machine.
//! - Credentials are fetched before the call that needs them, so that a role that can't be assumed is not reported as a
//!   failed connection.
//! - Error texts use only Display: the Debug output of a library's error can contain a response body, which for Decrypt
//!   is a key.

mod clock;
mod config;
mod credentials;
mod endpoint;
mod own_credentials;
mod private_resolver;
mod provider;
mod proxy;
mod s3;
mod translate;
mod transport;

pub use self::config::{AssumeRole, AwsKmsConfig, AwsKmsConfigError, AwsTimeouts};
pub use self::provider::{AwsKms, SharedAws};
pub use self::s3::{Bucket, BucketConfig, BucketError, Retention, Version, VersionPage, VersionQuery};
