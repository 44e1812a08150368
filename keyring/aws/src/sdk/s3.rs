//! A [`Bucket`] through the SDK.
//!
//! Invariants:
//! - It is reached as KMS is: with the same proxy, and the same check of private addresses.
//! - Every call is one attempt with a time limit; the caller retries. Only new credentials get a second one.

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use aws_sdk_s3::Client;
use aws_sdk_s3::primitives::{ByteStream, DateTime};
use aws_sdk_s3::types::ObjectLockMode;
use aws_smithy_runtime_api::client::orchestrator::HttpResponse;
use aws_smithy_runtime_api::client::result::SdkError;
use aws_smithy_types::error::metadata::ProvideErrorMetadata;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Bytes, BytesMut};
use md5::{Digest, Md5};
use parking_lot::Mutex;

use super::credentials::CredentialStore;
use super::own_credentials::{Base, OwnCredentials};
use super::private_resolver::PrivateResolver;
use super::translate::error_of;
use super::transport::Transport;
use crate::{
    AwsKmsConfigError, Bucket, BucketConfig, BucketError, Retention, Version, VersionPage, VersionQuery,
};
use coffer_keyring::kms::{KmsError, Region};

/// Time limit of a call: an object of 16 MiB at 2 Mbit/s.
pub(super) const CALL_LIMIT: Duration = Duration::from_secs(90);

/// How often credentials are read again, as by the probes of KMS: a replaced access key is out of use before it is deleted.
const REREAD: Duration = Duration::from_secs(30);

/// The same while the service rejects them.
const REREAD_REJECTED: Duration = Duration::from_secs(1);

impl BucketError {
    fn of<E: ProvideErrorMetadata + Error + 'static>(error: SdkError<E, HttpResponse>) -> Self {
        let status = error.raw_response().map(|raw| raw.status().as_u16()).filter(|status| *status >= 300);
        // An answer to HEAD has no body, and so no code.
        let (code, message) = match (status, error.code()) {
            (Some(301), None) => ("PermanentRedirect", "the bucket is in another Region"),
            (Some(400), None) => ("BadRequest", "check the bucket's Region and the credentials"),
            (Some(403), None) => {
                ("AccessDenied", "check the credentials, and their permissions for the bucket")
            }
            (Some(500..), None) => ("ServiceUnavailable", "the service has failed"),
            _ => return Self { status, ..error_of(&error).into() },
        };
        Self { code: code.to_owned(), message: message.to_owned(), status }
    }

    fn of_body(message: impl ToString) -> Self {
        Self { code: "ResponseError".to_owned(), message: message.to_string(), status: None }
    }
}

impl From<KmsError> for BucketError {
    fn from(KmsError { code, message, .. }: KmsError) -> Self {
        Self { code, message, status: None }
    }
}

#[derive(Debug)]
pub(super) struct S3Bucket {
    name: String,
    region: Region,
    endpoint: Option<String>,
    transport: Arc<Transport>,
    credentials: CredentialStore,
    /// When they were last read.
    read: Mutex<Instant>,
}

impl S3Bucket {
    pub(super) fn new(config: BucketConfig) -> Result<Self, AwsKmsConfigError> {
        let BucketConfig { name, region, endpoint, profile, access } = config;
        access.check()?;
        endpoint.iter().try_for_each(|endpoint| access.check_endpoint(endpoint))?;
        let role = access.assume_role.clone();
        let transport = Arc::new(Transport::new(access, PrivateResolver::default()));
        let credentials = CredentialStore::new(
            OwnCredentials::new(profile.map_or(Base::DefaultChain, Base::Profile)),
            role,
        );
        Ok(Self { name, region, endpoint, transport, credentials, read: Mutex::new(Instant::now()) })
    }

    /// Sends a request, and again if the service rejects the credentials and there are new ones.
    async fn call<T, E, F>(&self, send: impl Fn(Client) -> F) -> Result<T, BucketError>
    where
        E: ProvideErrorMetadata + Error + 'static,
        F: Future<Output = Result<T, SdkError<E, HttpResponse>>>,
    {
        let Self { transport, region, credentials, .. } = self;
        if self.is_time_to_read(REREAD) {
            credentials.reread(transport, region).await;
        }
        let used = credentials.current(transport, region).await?;
        let client = transport.s3(region, self.endpoint.clone(), used.clone()).await?;
        let error = match send(client).await.map_err(BucketError::of) {
            Err(error) if matches!(error.status, Some(400 | 401 | 403)) && !error.is_archived() => error,
            answer => return answer,
        };
        if !self.is_time_to_read(REREAD_REJECTED) || !credentials.replace(transport, region, &used).await {
            return Err(error);
        }
        let client = transport
            .s3(region, self.endpoint.clone(), credentials.current(transport, region).await?)
            .await?;
        send(client).await.map_err(BucketError::of)
    }

    /// True once in `period`.
    fn is_time_to_read(&self, period: Duration) -> bool {
        let mut read = self.read.lock();
        let is_due = read.elapsed() >= period;
        if is_due {
            *read = Instant::now();
        }
        is_due
    }
}

#[async_trait]
impl Bucket for S3Bucket {
    async fn put(&self, key: &str, bytes: Bytes, lock: Option<Retention>) -> Result<bool, BucketError> {
        // The one checksum that all services understand; locks require one. It takes too long for an async thread.
        let summed = bytes.clone();
        let sum = tokio::task::spawn_blocking(move || STANDARD.encode(Md5::digest(&summed)));
        let sum = sum.await.map_err(BucketError::of_body)?;
        let put = |client: Client| {
            let mut call =
                client.put_object().bucket(&self.name).key(key).if_none_match("*").content_md5(&sum);
            if let Some(Retention { compliance, until_ms }) = lock {
                let mode = if compliance { ObjectLockMode::Compliance } else { ObjectLockMode::Governance };
                let until = DateTime::from_secs(until_ms.div_euclid(1000) + 1);
                call = call.object_lock_mode(mode).object_lock_retain_until_date(until);
            }
            call.body(ByteStream::from(bytes.clone())).send()
        };
        match self.call(put).await {
            Ok(_) => Ok(true),
            Err(error) if error.status == Some(412) => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn get(
        &self,
        key: &str,
        version: Option<&str>,
        limit: usize,
    ) -> Result<Option<Bytes>, BucketError> {
        let get = |client: Client| {
            client.get_object().bucket(&self.name).key(key).set_version_id(version.map(str::to_owned)).send()
        };
        let mut answer = match self.call(get).await {
            Err(error) if matches!(error.code.as_str(), "NoSuchKey" | "NoSuchVersion") => return Ok(None),
            answer => answer?,
        };
        let announced = answer.content_length().and_then(|length| usize::try_from(length).ok());
        let mut bytes = BytesMut::with_capacity(announced.unwrap_or(0).min(limit));
        let read = async {
            while bytes.len() < limit
                && let Some(part) = answer.body.try_next().await.map_err(BucketError::of_body)?
            {
                bytes.extend_from_slice(&part);
            }
            Ok::<_, BucketError>(())
        };
        tokio::time::timeout(CALL_LIMIT, read).await.map_err(BucketError::of_body)??;
        Ok(Some(bytes.freeze()))
    }

    async fn size(&self, key: &str) -> Result<Option<u64>, BucketError> {
        match self.call(|client| client.head_object().bucket(&self.name).key(key).send()).await {
            Ok(answer) => Ok(Some(answer.content_length().unwrap_or(0).unsigned_abs())),
            Err(error) if error.status == Some(404) => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn list(
        &self,
        prefix: &str,
        page: Option<String>,
    ) -> Result<(Vec<(String, Option<u64>)>, Option<String>), BucketError> {
        let list = |client: Client| {
            let call = client.list_objects_v2().bucket(&self.name).prefix(prefix).delimiter("/");
            call.set_continuation_token(page.clone()).send()
        };
        let answer = self.call(list).await?;
        let objects = answer.contents().iter().filter_map(|object| {
            Some((object.key()?.to_owned(), Some(object.size().unwrap_or(0).unsigned_abs())))
        });
        let folders =
            answer.common_prefixes().iter().filter_map(|one| Some((one.prefix()?.to_owned(), None)));
        let next = answer.next_continuation_token().filter(|token| !token.is_empty());
        Ok((objects.chain(folders).collect(), next.map(str::to_owned)))
    }

    async fn versions(&self, query: &VersionQuery) -> Result<VersionPage, BucketError> {
        let list = |client: Client| {
            let (key, version) = query.after.clone().unzip();
            let call = client.list_object_versions().bucket(&self.name).prefix(&query.prefix);
            let call = call.set_delimiter(query.is_shallow.then(|| "/".to_owned()));
            call.set_key_marker(key).set_version_id_marker(version.flatten()).send()
        };
        let answer = self.call(list).await?;
        let stored = answer.versions().iter().map(|one| {
            let content =
                (one.size().unwrap_or(0).unsigned_abs(), one.e_tag().unwrap_or_default().to_owned());
            (one.key(), one.version_id(), one.is_latest(), Some(content))
        });
        let markers =
            answer.delete_markers().iter().map(|one| (one.key(), one.version_id(), one.is_latest(), None));
        let versions = stored.chain(markers).filter_map(|(key, id, is_latest, content)| {
            let id = id.unwrap_or("null").to_owned();
            let is_latest = is_latest.unwrap_or(true);
            Some(Version { key: key?.to_owned(), id, is_latest, content })
        });
        let given = |text: Option<&str>| text.filter(|text| !text.is_empty()).map(str::to_owned);
        let next = given(answer.next_key_marker()).map(|key| (key, given(answer.next_version_id_marker())));
        let is_truncated = answer.is_truncated().unwrap_or(false);
        if is_truncated && (next.is_none() || next == query.after) {
            return Err(BucketError::of_body("the listing is incomplete, and can't be continued"));
        }
        Ok(VersionPage {
            versions: versions.collect(),
            folders: answer.common_prefixes().iter().filter_map(|one| given(one.prefix())).collect(),
            next: next.filter(|_| is_truncated),
        })
    }

    async fn delete(&self, key: &str, kept: Option<&str>) -> Result<(), BucketError> {
        let mut query = VersionQuery { prefix: key.to_owned(), is_shallow: true, after: None };
        let mut versions = Vec::new();
        loop {
            let page = match self.versions(&query).await {
                Err(error) if error.is_unsupported() => break,
                page => page?,
            };
            versions.extend(page.versions.into_iter().filter(|one| one.key == key).map(|one| Some(one.id)));
            query.after = page.next.filter(|(next, _)| next.starts_with(key));
            if query.after.is_none() {
                break;
            }
        }
        // A service without versions. In one with versions, this would leave a marker for an object that doesn't exist.
        if versions.is_empty() && kept.is_none() && self.size(key).await?.is_some() {
            versions.push(None);
        }
        for version in versions.iter().filter(|version| kept.is_none() || version.as_deref() != kept) {
            let delete = |client: Client| {
                client.delete_object().bucket(&self.name).key(key).set_version_id(version.clone()).send()
            };
            self.call(delete).await?;
        }
        Ok(())
    }
}
