//! Executes the leader's orders on this member's keys, one operation at a time.

use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::kms::{EncryptionContext, KeyName, Region, validate};
use coffer_keyring::{DatabaseId, KeyVersion, UnsealError};
use coffer_proto::help::HelpCode;
use coffer_proto::internal::v1::key_work_order::Work;
use coffer_proto::internal::v1::{
    EncryptionWork, KeyWorkOrder, KeyWorkResult, MasterWork, ReportKeysRequest, SettingsRecord,
};
use coffer_replica::Serving;
use coffer_replica::jobs::{Job, JobError, Jobs, Next, Step, blocking};
use tokio::time::{Instant, timeout_at};

use super::Rotator;
use super::coordinator::{IDLE_PERIOD, MIN_PERIOD};
use super::report::{may_turn_off, report};
use super::room::room_for_a_copy;
use super::worker::{NotNow, Turn};
use crate::Keys;
use crate::cmk::KeyAccess;

/// The timeout of a key operation. The leader waits twice as long for an unreachable member before instructing another
/// member (see `plan`).
const WORK_LIMIT: Duration = Duration::from_secs(30);

/// Why a key operation was refused or has failed.
#[derive(Debug)]
struct WorkRefused {
    code: HelpCode,
    text: String,
}

impl WorkRefused {
    fn new(code: HelpCode, text: impl Into<String>) -> Self {
        Self { code, text: text.into() }
    }
}

impl From<NotNow> for WorkRefused {
    fn from(error: NotNow) -> Self {
        Self::new(HelpCode::KeyWorkRefused, error.to_string())
    }
}

impl From<UnsealError> for WorkRefused {
    fn from(error: UnsealError) -> Self {
        let code = match &error {
            UnsealError::Kms(error) => coffer_proto::help::find(error.help_code()),
            _ => None,
        };
        Self::new(code.unwrap_or(HelpCode::KeyWorkRefused), error.to_string())
    }
}

/// Executes an order of the leader. Returns when the operation is done or, for a long operation, has started. The
/// operation runs in a separate task, so a caller that disconnects doesn't cancel it.
pub async fn do_key_work(
    rotator: &Arc<Rotator>,
    serving: &Arc<Serving>,
    order: KeyWorkOrder,
) -> KeyWorkResult {
    let rotator = rotator.clone();
    let serving = serving.clone();
    let task = tokio::spawn(async move {
        let term = order.term;
        let done = work(&rotator, &serving, order).await;
        let request = ReportKeysRequest { databases: Vec::new(), term };
        let keys = Some(report(&rotator, &serving, &request).await);
        match done {
            Ok(()) => KeyWorkResult { accepted: true, keys, ..KeyWorkResult::default() },
            Err(WorkRefused { code, text }) => {
                tracing::warn!(help = code.as_str(), reason = %text, "a key operation was refused");
                KeyWorkResult { accepted: false, refusal: text, help_code: code.as_str().to_owned(), keys }
            }
        }
    });
    task.await.unwrap_or_else(|error| KeyWorkResult {
        accepted: false,
        refusal: format!("the operation was aborted: {error}"),
        help_code: HelpCode::KeyWorkRefused.as_str().to_owned(),
        keys: None,
    })
}

async fn work(rotator: &Arc<Rotator>, serving: &Serving, order: KeyWorkOrder) -> Result<(), WorkRefused> {
    let Rotator { worker, keys, .. } = &**rotator;
    // Raft may know a later term than any order has carried. Orders of earlier terms must be refused.
    worker.note_term(serving.term());
    let turn = worker.begin(order.term)?;
    let settings = order.settings.unwrap_or_default();
    let deadline = Instant::now() + WORK_LIMIT;
    wait_for_settings(keys, settings.version, deadline).await?;
    if keys.access.denial_pending() {
        return Err(WorkRefused::new(
            HelpCode::DenialPending,
            "access to the customer key was denied on this member, and has not been granted again",
        ));
    }
    let limited = async {
        match order.work {
            Some(Work::Master(work)) => rotate_master_key(rotator, serving, &settings, work).await,
            Some(Work::Rewrap(_)) => rewrap(keys, serving).await,
            Some(Work::Database(work)) => rotate_database_key(serving, work.database_id, work.round).await,
            Some(Work::Encryption(work)) => change_encryption(keys, serving, &settings, work, &turn).await,
            None => Err(WorkRefused::new(
                HelpCode::KeyWorkRefused,
                "this version does not support the operation: upgrade cofferd",
            )),
        }
    };
    match timeout_at(deadline, limited).await {
        Ok(Ok(Ending::Done)) => Ok(()),
        Ok(Ok(Ending::Restart)) => {
            // The next start completes the operation. Staying busy until then keeps other operations from starting.
            turn.keep();
            rotator.ask_restart();
            Ok(())
        }
        Ok(Err(refusal)) => Err(refusal),
        Err(_) => Err(WorkRefused::new(HelpCode::KeyWorkRefused, format!("timed out after {WORK_LIMIT:?}"))),
    }
}

/// How a successful key operation has ended.
enum Ending {
    Done,
    Restart,
}

/// Returns the customer key of `settings` and the Region to call: this member's active Region if the settings list that
/// Region, or else the home Region.
fn key_and_region(access: &KeyAccess, settings: &SettingsRecord) -> Result<(KeyName, Region), WorkRefused> {
    let malformed = |text: String| WorkRefused::new(HelpCode::NotAnArn, text);
    let cmk = KeyName::parse(&settings.cmk_arn).map_err(|error| malformed(error.to_string()))?;
    let regions: Vec<_> = settings.regions.iter().filter_map(|name| Region::parse(name).ok()).collect();
    let active = access.active_region().filter(|active| regions.contains(active));
    let region = active.or_else(|| regions.into_iter().next()).unwrap_or_else(|| cmk.region().clone());
    Ok((cmk, region))
}

/// Waits until `version` of the settings is in force and cached in the keystore. An order can overtake the log entry of
/// its settings. Probes, and the next start, would then ask for the new key with the old role, and mistake the denial
/// for a revocation.
async fn wait_for_settings(keys: &Keys, version: u64, deadline: Instant) -> Result<(), WorkRefused> {
    let mut stored = keys.stored_settings.subscribe();
    timeout_at(deadline, stored.wait_for(|stored| *stored >= version)).await.map(drop).map_err(|_| {
        let text =
            format!("version {version} of the key settings has not arrived: check this member's replication");
        WorkRefused::new(HelpCode::KeyWorkRefused, text)
    })
}

async fn rotate_master_key(
    rotator: &Rotator,
    serving: &Serving,
    settings: &SettingsRecord,
    work: MasterWork,
) -> Result<Ending, WorkRefused> {
    let access = &rotator.keys.access;
    let (cmk, region) = key_and_region(access, settings)?;
    let kms = access
        .provider_for(settings)
        .map_err(|error| WorkRefused::new(HelpCode::KeyWorkRefused, error.to_string()))?;
    let rotation = serving.keyring.rotate_master(kms.as_ref(), &cmk, &region, work.round).await?;
    tracing::info!(
        version = rotation.version.0,
        replaced = rotation.replaced.0,
        cmk = %rotation.wrap.cmk,
        keys = rotation.rewrapped,
        round = work.round,
        "rotating the master key"
    );
    access.rewrapped(rotation.wrap);
    // After a failure, the job of `complete_rotations` tries again, and reports the error.
    drop(rotate_log_key(rotator, serving, rotation.version).await);
    Ok(Ending::Done)
}

async fn rewrap(keys: &Keys, serving: &Serving) -> Result<Ending, WorkRefused> {
    let region = keys.access.cmk_region().ok_or_else(|| {
        WorkRefused::new(HelpCode::KeyWorkRefused, "this member knows no Region of the customer key")
    })?;
    serving.keyring.rewrap_master(keys.access.kms().as_ref(), &region).await?;
    if let Some(wrap) = serving.keyring.wrap_info() {
        keys.access.rewrapped(wrap);
    }
    // The wrap was just renewed. Waiting for the next probe to show that would make the leader repeat the order.
    keys.set_kms_status(|status| status.stale_wrap = Some(false));
    tracing::info!(%region, "wrapping the master key with the current key material of the customer key");
    Ok(Ending::Done)
}

/// Rotates the Raft log's key, as every new master key requires. The existing log is rewritten in the background.
async fn rotate_log_key(rotator: &Rotator, serving: &Serving, master: KeyVersion) -> Result<(), JobError> {
    let engine = serving.engine.clone();
    let asked = blocking(move || engine.keys().request_raft_rotation()).await;
    if asked.is_ok() {
        rotator.log_key().made(master)
    } else {
        rotator.log_key().failed(master)
    }
    asked.map_err(|error| error.context("can't rotate the log's key"))
}

/// Starts the job that completes this member's rotations that were interrupted by an error, a timeout or the end of the process.
pub fn complete_rotations(jobs: &Jobs, rotator: &Arc<Rotator>, serving: &Arc<Serving>) {
    let changes = serving.engine.system().changes();
    let job = Job::new("interrupted_rotations").wake_on(changes).rest(MIN_PERIOD).retry_after(IDLE_PERIOD);
    jobs.start(job, (rotator.clone(), serving.clone()), |(rotator, serving)| {
        Box::pin(complete_rotation(rotator, serving))
    });
}

/// Points the key monitor at the master key's current wrap, and rotates the Raft log's key if that key is older than
/// the master key.
async fn complete_rotation(rotator: &Rotator, serving: &Serving) -> Step {
    let next = Next::After(IDLE_PERIOD);
    if rotator.worker.percent().is_some() {
        // A running operation performs these steps itself.
        return Ok(next);
    }
    if let Some(wrap) = serving.keyring.wrap_info() {
        rotator.keys.access.rewrapped(wrap);
    }
    let report = serving.keyring.report();
    let (Some(master), Some(log)) = (report.masters.last(), report.raft.last()) else { return Ok(next) };
    if rotator.log_key().is_due(master.version, log.created < master.created) {
        tracing::info!("the log's key is older than the master key: rotating it too");
        rotate_log_key(rotator, serving, master.version).await?;
    }
    Ok(next)
}

async fn rotate_database_key(serving: &Serving, database_id: u64, round: u64) -> Result<Ending, WorkRefused> {
    let engine = serving.engine.clone();
    let begun = tokio::task::spawn_blocking(move || {
        engine.keys().rotate_database_key(DatabaseId(database_id), round)
    })
    .await;
    match begun {
        // The files are re-encrypted in the background, which continues after a restart.
        Ok(Ok(())) => Ok(Ending::Done),
        Ok(Err(error)) => Err(WorkRefused::new(HelpCode::KeyWorkRefused, error.to_string())),
        Err(error) => Err(WorkRefused::new(HelpCode::KeyWorkRefused, error.to_string())),
    }
}

async fn change_encryption(
    keys: &Keys,
    serving: &Serving,
    settings: &SettingsRecord,
    work: EncryptionWork,
    turn: &Turn,
) -> Result<Ending, WorkRefused> {
    let EncryptionWork { enabled, round } = work;
    turn.progress(0);
    if !enabled && !may_turn_off(keys.access.config()) {
        return Err(WorkRefused::new(
            HelpCode::EncryptionOffRefused,
            "the member's configuration doesn't allow disabling encryption: set encryption.allow_off = \
             true, and restart it",
        ));
    }
    if enabled {
        // Test the key before the restart, or the member could come back sealed, waiting for an unusable key.
        check_customer_key(keys, settings).await?;
    } else {
        // A tenant, which needs encryption, may have been created since the request.
        crate::tenants::refuse_turning_off(serving)
            .map_err(|why| WorkRefused::new(HelpCode::EncryptionOffRefused, why))?;
    }
    let keyring = serving.keyring.clone();
    let already = keyring.encryption_enabled() == enabled;
    if !already {
        // The rebuild copies all data. Without room for the copy, every start would end with a full disk.
        let dir = serving.engine.databases().data_dir().to_owned();
        let room = tokio::task::spawn_blocking(move || room_for_a_copy(&dir)).await;
        room.unwrap_or_else(|error| Err(error.to_string()))
            .map_err(|text| WorkRefused::new(HelpCode::KeyWorkRefused, text))?;
    }
    let ordered = tokio::task::spawn_blocking(move || keyring.order_form_change(enabled, round)).await;
    match ordered {
        Ok(Ok(())) if already => Ok(Ending::Done),
        Ok(Ok(())) => {
            tracing::warn!(enabled, round, "restarting this member to rebuild its data");
            Ok(Ending::Restart)
        }
        Ok(Err(error)) => Err(WorkRefused::new(HelpCode::KeyWorkRefused, error.to_string())),
        Err(error) => Err(WorkRefused::new(HelpCode::KeyWorkRefused, error.to_string())),
    }
}

/// Checks that this member can use the customer key of `settings`.
async fn check_customer_key(keys: &Keys, settings: &SettingsRecord) -> Result<(), WorkRefused> {
    let (cmk, region) = key_and_region(&keys.access, settings)?;
    let kms = keys
        .access
        .provider_for(settings)
        .map_err(|error| WorkRefused::new(HelpCode::KeyWorkRefused, error.to_string()))?;
    let identity = keys.member.identity();
    let context = EncryptionContext::node_master_key(&identity.cluster_id, identity.member_id);
    let findings = validate(kms.as_ref(), &cmk, &[region], &context).await;
    match findings.into_iter().find(|finding| !finding.warning && keys.access.finding_applies(finding)) {
        None => Ok(()),
        Some(finding) => {
            let code = coffer_proto::help::find(finding.help_code).unwrap_or(HelpCode::KeyWorkRefused);
            Err(WorkRefused::new(code, finding.to_string()))
        }
    }
}
