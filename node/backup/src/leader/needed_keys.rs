//! Tries each customer key that backups need, and has an alert open while one doesn't decrypt them.
//!
//! Invariant: an outage of KMS or of the store neither raises an alert nor ends one.

use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;
use std::sync::Arc;

use coffer_archive::{ArchiveError, Chain, ChainHead, time_text};
use coffer_keyring::kms::KmsErrorClass;
use coffer_keys::alerts::AlertKind;
use coffer_keys::rotation::plan::is_same_key;
use coffer_proto::internal::v1::{BackupRecord, ChainRecord};
use coffer_proto::v1::{BackupCheck, CheckOutcome};
use coffer_replica::Serving;
use tokio::time::timeout;

use crate::backups::{Backups, lock};
use crate::checks::found;
use crate::error::{BackupError, Result, blocking};
use crate::record::{self, pending_deletions};

/// Intervals of shipping between two tries of a key: 30 seconds by default, as for the members' own key.
pub(crate) const PERIOD: u32 = 3;

#[derive(Default)]
struct Tries {
    /// By chain and version, so that a try needs no store.
    heads: HashMap<(u64, u32), ChainHead>,
    keys: BTreeMap<String, Tried>,
}

#[derive(Default)]
struct Tried {
    /// Counts the tries that KMS did not refuse: they go through all chains of the key, and stay at one that fails.
    turn: usize,
    /// Refusals in a row, and the reason of the last.
    refusals: u32,
    why: String,
    check: BackupCheck,
}

impl Tried {
    /// Records an inconclusive attempt: a refusal stands, and a success no longer counts.
    fn doubt(&mut self, why: impl ToString, now_ms: i64) {
        if self.refusals == 0 {
            self.check = found(CheckOutcome::Unknown, why, now_ms);
        }
    }
}

pub(super) async fn run(backups: &Arc<Backups>, serving: &Serving) -> Infallible {
    let mut tries = Tries::default();
    loop {
        if let Ok(record) = record::read(&serving.engine) {
            let shared = backups.clone();
            let read = record.clone();
            tries = blocking(move || Ok(tries.try_all(&shared, &read))).await.unwrap_or_default();
            let checks = tries.keys.iter().map(|(cmk, tried)| (cmk.clone(), tried.check.clone()));
            *lock(&backups.leading.key_checks) = checks.collect();
            backups.leading.keys_tried.notify_waiters();
            tries.raise(backups, &record);
        }
        drop(timeout(backups.limits.ship_interval * PERIOD, backups.leading.try_keys.notified()).await);
    }
}

/// The chains with backups, by their keys.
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

impl Tries {
    /// Blocks.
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
                        tried.doubt(source.without_request_id(), now_ms);
                        continue;
                    }
                },
                // Without a head, as of an archived chain, only the key's state is known.
                Err(error) => match revoked_state(backups, cmk) {
                    // Another chain of it may have one.
                    None => {
                        if tried.why.starts_with(STATE) {
                            *tried = Tried { turn, ..Tried::default() };
                        }
                        tried.turn += 1;
                        tried.doubt(error, now_ms);
                        continue;
                    }
                    Some(state) => Some(format!("{STATE}{state}")),
                },
            };
            *tried = match why {
                Some(why) => {
                    let check = found(CheckOutcome::Bad, &why, now_ms);
                    Tried { turn, refusals: tried.refusals.saturating_add(1), why, check }
                }
                None => {
                    Tried { turn: turn + 1, check: found(CheckOutcome::Good, "", now_ms), ..Tried::default() }
                }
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

    fn raise(&self, backups: &Backups, record: &BackupRecord) {
        let access = &backups.keys.access;
        let alerts = &backups.keys.alerts;
        let needed = needed(record);
        let mut failing = Vec::new();
        for (cmk, tried) in self.keys.iter().filter(|(_, tried)| tried.refusals > 0) {
            failing.push(cmk.as_str());
            // A revocation of the members' own key has its own alerts, and is confirmed before a third try.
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

/// How a reason starts that is from the list of keys.
const STATE: &str = "its state is ";

fn revoked_state(backups: &Backups, cmk: &str) -> Option<String> {
    let replicas = backups.keys.inventory.get()?.keys.into_iter().flat_map(|key| key.replicas);
    replicas.filter(|replica| replica.arn == cmk && !replica.can_open).map(|replica| replica.state).next()
}
