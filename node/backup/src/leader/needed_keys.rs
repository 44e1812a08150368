//! Checks periodically that each customer key that backups need still decrypts its chains, and raises an
//! alert for a key that doesn't.
//!
//! Invariant: an outage of KMS or of the store neither raises nor clears an alert.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use coffer_archive::{ArchiveError, Chain, ChainHead, time_text};
use coffer_keyring::kms::KmsErrorClass;
use coffer_keys::alerts::AlertKind;
use coffer_keys::rotation::plan::is_same_key;
use coffer_proto::internal::v1::{BackupRecord, ChainRecord};
use coffer_proto::v1::{BackupCheck, CheckOutcome};
use coffer_replica::Serving;
use coffer_replica::jobs::{Jobs, Next, Step};

use super::store_job;
use crate::backups::{Backups, lock};
use crate::checks::found;
use crate::error::{BackupError, Result, blocking};
use crate::record::{self, pending_deletions};

/// The number of shipping intervals between two checks of a key: 30 seconds by default, as for the members'
/// own key.
pub(crate) const PERIOD: u32 = 3;

/// The state that the key checks keep from one round to the next.
#[derive(Default)]
struct KeyChecks {
    /// The chains' heads by chain id and head version, cached so that a check needn't read the store.
    heads: HashMap<(u64, u32), ChainHead>,
    keys: BTreeMap<String, KeyCheck>,
}

/// The results of the checks of one customer key.
#[derive(Default)]
struct KeyCheck {
    /// Selects the chain for the next check, so that the checks rotate through all chains of the key. A KMS
    /// failure doesn't advance the counter, so the failing chain is checked again.
    turn: usize,
    /// The number of consecutive refusals of the key. `why` has the reason for the last refusal.
    refusals: u32,
    why: String,
    check: BackupCheck,
}

impl KeyCheck {
    /// Records an inconclusive check. An earlier refusal stays in force, but an earlier success becomes
    /// unknown.
    fn note_unknown(&mut self, why: impl ToString, now_ms: i64) {
        if self.refusals == 0 {
            self.check = found(CheckOutcome::Unknown, why, now_ms);
        }
    }
}

pub(super) fn start(jobs: &Jobs, backups: &Arc<Backups>, serving: &Arc<Serving>) {
    let job = store_job("backup_key_checks")
        .wake_when(backups.clone(), |backups| Box::pin(backups.leading.try_keys.notified()));
    jobs.start(job, (backups.clone(), serving.clone(), KeyChecks::default()), |(backups, serving, tries)| {
        Box::pin(step(backups, serving, tries))
    });
}

async fn step(backups: &Arc<Backups>, serving: &Serving, tries: &mut KeyChecks) -> Step {
    let record = record::read(&serving.engine)?;
    let (shared, read, earlier) = (backups.clone(), record.clone(), std::mem::take(tries));
    *tries = blocking(move || Ok(earlier.try_all(&shared, &read))).await?;
    let checks = tries.keys.iter().map(|(cmk, tried)| (cmk.clone(), tried.check.clone()));
    *lock(&backups.leading.key_checks) = checks.collect();
    backups.leading.keys_tried.notify_waiters();
    tries.raise(backups, &record);
    Ok(Next::After(backups.limits.ship_interval * PERIOD))
}

/// Returns the encrypted chains that have backups, grouped by customer key. Leaves out chains that are being
/// deleted as a whole.
pub(crate) fn needed(record: &BackupRecord) -> BTreeMap<&str, Vec<&ChainRecord>> {
    let mut keys = BTreeMap::<_, Vec<_>>::new();
    let stays =
        |chain: &&ChainRecord| pending_deletions(record).all(|one| !one.whole || one.chain != chain.id);
    let chains = record.chains.iter().filter(stays);
    for chain in chains.filter(|chain| chain.kept_until_ms != 0 && !chain.cmk_arn.is_empty()) {
        keys.entry(chain.cmk_arn.as_str()).or_default().push(chain);
    }
    keys
}

impl KeyChecks {
    /// Checks each needed customer key by unwrapping the key of one of its chains, and returns the updated
    /// state. Blocks.
    fn try_all(mut self, backups: &Backups, record: &BackupRecord) -> Self {
        let needed = needed(record);
        self.heads.retain(|known, _| record.chains.iter().any(|chain| (chain.id, chain.version) == *known));
        self.keys.retain(|cmk, _| needed.contains_key(cmk.as_str()));
        for (cmk, chains) in needed {
            let turn = self.keys.get(cmk).map_or(0, |tried| tried.turn);
            let opened = self.open(backups, record, chains[turn % chains.len()]);
            let now_ms = backups.member.now_ms();
            let tried = self.keys.entry(cmk.to_owned()).or_default();
            let why = match opened {
                Ok(()) => None,
                Err(BackupError::Archive(ArchiveError::Kms { source, .. })) => match source.class {
                    KmsErrorClass::Denied | KmsErrorClass::Misconfigured => Some(source.without_request_id()),
                    KmsErrorClass::Unreachable | KmsErrorClass::NoVerdict => {
                        tried.note_unknown(source.without_request_id(), now_ms);
                        continue;
                    }
                },
                // If the chain's head can't be read, as in an archived chain, only the key's state in the key
                // inventory is known.
                Err(error) => match revoked_state(backups, cmk) {
                    // The inventory doesn't show the key as unusable. Move on to the key's next chain, whose
                    // head may be readable.
                    None => {
                        if tried.why.starts_with(STATE_PREFIX) {
                            *tried = KeyCheck { turn, ..KeyCheck::default() };
                        }
                        tried.turn += 1;
                        tried.note_unknown(error, now_ms);
                        continue;
                    }
                    Some(state) => Some(format!("{STATE_PREFIX}{state}")),
                },
            };
            *tried = match why {
                Some(why) => {
                    let check = found(CheckOutcome::Bad, &why, now_ms);
                    KeyCheck { turn, refusals: tried.refusals.saturating_add(1), why, check }
                }
                None => KeyCheck {
                    turn: turn + 1,
                    check: found(CheckOutcome::Good, "", now_ms),
                    ..KeyCheck::default()
                },
            };
        }
        self
    }

    fn open(&mut self, backups: &Backups, record: &BackupRecord, chain: &ChainRecord) -> Result<()> {
        let place = backups.place(record, chain)?;
        let which = (chain.id, chain.version);
        let head = self.heads.get(&which).cloned().map_or_else(|| place.head(chain.version), Ok)?;
        self.heads.insert(which, head.clone());
        Ok(Chain::open(place, head, &backups.cmks_without_standby(record)).map(drop)?)
    }

    /// Raises an alert for each refused key, and clears the alerts of all other keys.
    fn raise(&self, backups: &Backups, record: &BackupRecord) {
        let access = &backups.keys.access;
        let alerts = &backups.keys.alerts;
        let needed = needed(record);
        let mut failing = Vec::new();
        for (cmk, tried) in self.keys.iter().filter(|(_, tried)| tried.refusals > 0) {
            failing.push(cmk.as_str());
            // A revocation of the members' own key has its own alerts, and is confirmed before a third check.
            // Waiting avoids a duplicate alert.
            let is_own = access.watched().is_some_and(|own| is_same_key(&own.cmk.to_string(), cmk));
            if is_own && (tried.refusals < 3 || access.denial_pending()) {
                continue;
            }
            let until = needed.get(cmk.as_str()).into_iter().flatten().map(|chain| chain.kept_until_ms).max();
            let until = time_text(until.unwrap_or(0));
            let why = &tried.why;
            let text = format!("backups that are kept until {until} can't be opened with {cmk}: {why}");
            alerts.raise_of_set(AlertKind::BackupKeyUnusable, cmk, text);
        }
        alerts.retain_of_set(AlertKind::BackupKeyUnusable, &failing);
    }
}

/// The prefix of a refusal's reason that comes from the key inventory, and not from a failed unwrap.
const STATE_PREFIX: &str = "its state is ";

fn revoked_state(backups: &Backups, cmk: &str) -> Option<String> {
    let replicas = backups.keys.inventory.get()?.keys.into_iter().flat_map(|key| key.replicas);
    replicas.filter(|replica| replica.arn == cmk && !replica.can_open).map(|replica| replica.state).next()
}
