//! Both ends of a challenge, with their calls to KMS.
//!
//! Invariant: callers that have only a certificate cause a bounded rate of calls to KMS.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::Challenge;
use coffer_keyring::kms::{KeyName, KmsError, KmsErrorClass, Region};
use coffer_keys::Keys;
use coffer_proto::internal::v1::{KeyChallenge, PeerKeyRecord, SettingsRecord};
use prost::Message;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

/// For how long a challenge is handed out. Its answers count twice as long.
const LIFE: Duration = Duration::from_secs(30);

/// The pause between calls to KMS for one peer.
const PAUSE: Duration = Duration::from_millis(250);

/// Peers take turns in so many queues, so that one delays no other: a replica set has at most 15 members.
const QUEUES: usize = 16;

/// Most Regions that are tried: more than any settings have.
const MAX_REGIONS: usize = 32;

/// Why a key could not be verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Failure {
    /// For a person.
    pub reason: String,
    /// Who must do something about it.
    pub cause: Cause,
}

/// The kinds of [`Failure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The peer is down or sealed.
    Silence,
    /// One of the two can't reach KMS.
    Outage,
    /// KMS or a member has refused.
    Refusal,
}

impl Failure {
    pub(super) fn new(cause: Cause, reason: impl ToString) -> Self {
        Self { reason: reason.to_string(), cause }
    }

    pub(super) fn refusal(reason: impl ToString) -> Self {
        Self::new(Cause::Refusal, reason)
    }
}

struct Issued {
    challenge: Challenge,
    settings: Arc<SettingsRecord>,
    at: Instant,
}

/// The challenges of a member.
#[derive(Default)]
pub(crate) struct Challenges {
    /// The last two, the newest last.
    issued: parking_lot::Mutex<Vec<Arc<Issued>>>,
    /// Held during a call to KMS; contains when the next one may start.
    issuing: Mutex<Option<Instant>>,
    answering: [Mutex<Option<Instant>>; QUEUES],
}

impl Challenges {
    /// A challenge under the replica set's current customer key. All peers get the same one for a while.
    pub(super) async fn issue(&self, keys: &Keys) -> Result<KeyChallenge, Failure> {
        let mut turn = self.issuing.lock().await;
        let settings = keys.access.settings();
        let newest = crate::lock(&self.issued).last().cloned();
        let issued = match newest.filter(|issued| issued.at.elapsed() < LIFE && issued.settings == settings) {
            Some(issued) => issued,
            None => {
                pace(&mut turn).await;
                let kms = keys.access.kms();
                let cluster = &keys.member.identity().cluster_id;
                let kms = kms.as_ref();
                let create = |region, cmk| async move { Challenge::new(kms, &region, &cmk, cluster).await };
                let challenge = in_some_region(keys, &settings, create).await?;
                let issued = Arc::new(Issued { challenge, settings, at: Instant::now() });
                let mut all = crate::lock(&self.issued);
                *all = all.pop().into_iter().chain([issued.clone()]).collect();
                issued
            }
        };
        let ciphertext = issued.challenge.ciphertext().to_vec().into();
        Ok(KeyChallenge { settings: Some(SettingsRecord::clone(&issued.settings)), ciphertext })
    }

    /// Whether `answer` shows that the holder of `key` can use the customer key.
    pub(super) fn accept(&self, key: &PeerKeyRecord, answer: &[u8]) -> bool {
        let issued = crate::lock(&self.issued);
        let claim = key.encode_to_vec();
        issued.iter().any(|issued| issued.at.elapsed() < 2 * LIFE && issued.challenge.accepts(&claim, answer))
    }

    /// Answers the challenge of `peer` for this member's key `own`.
    pub(super) async fn answer(
        &self,
        keys: &Keys,
        peer: u64,
        challenge: &KeyChallenge,
        own: &PeerKeyRecord,
    ) -> Result<[u8; 32], Failure> {
        let mut turn = self.answering[peer as usize % QUEUES].lock().await;
        pace(&mut turn).await;
        // The peer's, since a new member's configuration may lack a role or a key that was set later.
        let settings = challenge.settings.clone().unwrap_or_default();
        let kms = keys.access.provider_for(&settings).map_err(Failure::refusal)?;
        let kms = kms.as_ref();
        let cluster = &keys.member.identity().cluster_id;
        let claim = &own.encode_to_vec();
        let answer = |region, cmk| async move {
            Challenge::answer(kms, &region, &cmk, cluster, &challenge.ciphertext, claim).await
        };
        in_some_region(keys, &settings, answer).await
    }
}

async fn pace(next: &mut Option<Instant>) {
    if let Some(next) = *next {
        sleep_until(next).await;
    }
    *next = Some(Instant::now() + PAUSE);
}

/// Calls KMS in the Region that this member uses, and in the others of `settings` only during an outage.
async fn in_some_region<T, F: Future<Output = Result<T, KmsError>>>(
    keys: &Keys,
    settings: &SettingsRecord,
    call: impl Fn(Region, KeyName) -> F,
) -> Result<T, Failure> {
    let cmk = KeyName::parse(&settings.cmk_arn).map_err(Failure::refusal)?;
    let named = settings.regions.iter().take(MAX_REGIONS).filter_map(|name| Region::parse(name).ok());
    let mut regions: Vec<Region> = named.collect();
    if regions.is_empty() {
        regions.push(cmk.region().clone());
    }
    let active = keys.access.active_region();
    regions.sort_by_key(|region| Some(region) != active.as_ref());
    let mut outage = None;
    for region in regions {
        let Ok(replica) = cmk.in_region(&region) else { continue };
        let error = match call(region.clone(), replica).await {
            Ok(result) => return Ok(result),
            Err(error) => error,
        };
        let reason = format!("KMS in {region}: {error}");
        match error.class {
            KmsErrorClass::Unreachable | KmsErrorClass::NoVerdict => {
                outage.get_or_insert(Failure::new(Cause::Outage, reason));
            }
            // A Region without a replica is skipped, as in a failover.
            _ if outage.is_some() && error.code == "NotFoundException" => {}
            KmsErrorClass::Denied | KmsErrorClass::Misconfigured => return Err(Failure::refusal(reason)),
        }
    }
    Err(outage.unwrap_or_else(|| Failure::refusal("the key exists in none of its Regions")))
}
