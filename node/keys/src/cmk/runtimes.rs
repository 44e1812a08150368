//! The runtimes that keep the monitors of customer keys apart from the rest of a member.
//!
//! A client of a key service has state that all its calls share: connections, logins and requests for credentials. That state belongs
//! to the runtime of the call that has created it. So every call runs on the monitor's runtime, whoever makes it. Otherwise a probe
//! could wait for a login on a thread that waits for the disk.

use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::kms::{
    EncryptionContext, IamArn, KeyDescription, KeyName, Kms, KmsError, Region, Unwrapped, Wrapped,
};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use zeroize::Zeroizing;

/// Where the work of a member runs.
#[derive(Clone)]
pub struct Runtimes {
    /// Requests, Raft, and everything else that may wait for a disk.
    pub member: Handle,
    /// The monitor of the replica set's key.
    pub set_monitor: Handle,
    /// The monitors of all tenants' keys, thousands of which must not delay the monitor of the replica set's key.
    pub tenant_monitors: Handle,
}

/// Runs `work` as a task of `runtime`, which is cancelled when the returned future is dropped. Returns `None` if the runtime has ended.
pub(crate) async fn run_on<T: Send + 'static>(
    runtime: &Handle,
    work: impl Future<Output = T> + Send + 'static,
) -> Option<T> {
    let mut task = JoinSet::new();
    task.spawn_on(work, runtime);
    task.join_next().await?.ok()
}

/// Returns a client that makes all calls of `kms` on `runtime`, or `kms` itself without a runtime.
pub(crate) fn confine(kms: Arc<dyn Kms>, runtime: Option<&Handle>) -> Arc<dyn Kms> {
    match runtime {
        Some(runtime) => Arc::new(ConfinedKms { kms, runtime: runtime.clone() }),
        None => kms,
    }
}

struct ConfinedKms {
    kms: Arc<dyn Kms>,
    runtime: Handle,
}

impl ConfinedKms {
    async fn call<T: Send + 'static>(
        &self,
        call: impl Future<Output = Result<T, KmsError>> + Send + 'static,
    ) -> Result<T, KmsError> {
        let answer = run_on(&self.runtime, call).await;
        answer.unwrap_or_else(|| Err(KmsError::from_code("DispatchFailure", "the member is stopping")))
    }
}

#[tonic::async_trait]
impl Kms for ConfinedKms {
    async fn encrypt(
        &self,
        region: &Region,
        key: &KeyName,
        plaintext: &[u8],
        context: &EncryptionContext,
    ) -> Result<Wrapped, KmsError> {
        let (kms, region, key, context) = (self.kms.clone(), region.clone(), key.clone(), context.clone());
        let plaintext = Zeroizing::new(plaintext.to_vec());
        self.call(async move { kms.encrypt(&region, &key, &plaintext, &context).await }).await
    }

    async fn decrypt(
        &self,
        region: &Region,
        key: &KeyName,
        ciphertext: &[u8],
        context: &EncryptionContext,
    ) -> Result<Unwrapped, KmsError> {
        let (kms, region, key, context) = (self.kms.clone(), region.clone(), key.clone(), context.clone());
        let ciphertext = ciphertext.to_vec();
        self.call(async move { kms.decrypt(&region, &key, &ciphertext, &context).await }).await
    }

    async fn describe(&self, region: &Region, key: &KeyName) -> Result<KeyDescription, KmsError> {
        let (kms, region, key) = (self.kms.clone(), region.clone(), key.clone());
        self.call(async move { kms.describe(&region, &key).await }).await
    }

    async fn ready(&self, region: &Region) -> Result<(), KmsError> {
        let (kms, region) = (self.kms.clone(), region.clone());
        self.call(async move { kms.ready(&region).await }).await
    }

    async fn principal(&self, region: &Region) -> Result<Option<IamArn>, KmsError> {
        let (kms, region) = (self.kms.clone(), region.clone());
        self.call(async move { kms.principal(&region).await }).await
    }

    fn clock_skew(&self) -> Option<Duration> {
        self.kms.clock_skew()
    }

    async fn refresh_credentials(&self, region: &Region) -> Result<(), KmsError> {
        let (kms, region) = (self.kms.clone(), region.clone());
        self.call(async move { kms.refresh_credentials(&region).await }).await
    }
}
