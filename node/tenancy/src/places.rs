//! The calls that list the ledger's places and attest them, and the leader's upkeep of the ledger.

use coffer_backup::Backups;
use coffer_backup::former_keys::try_shipping_log;
use coffer_backup::ledger::{self, Ledger, is_in_use, is_replica};
use coffer_keys::tenants::{no_tenant, store};
use coffer_proto::internal::v1::{PlaceRecord, TenantRecord};
use coffer_proto::message;
use coffer_proto::v1::{AttestKeyPlaceRequest, Attestation, KeyPlace, KeyPlaceKind};
use coffer_replica::jobs::Step;
use coffer_replica::{Deadline, Refusal, ServiceError, Serving};

use crate::NEXT_ROUND;
use crate::cleanup::machine::{pending_places, reviewed};

/// The limits on an attestation's name and statement, in bytes.
const MAX_NAME_BYTES: usize = 128;
const MAX_STATEMENT_BYTES: usize = 512;

/// The places that may have held keys of the tenant `name`; with an empty name, all places.
///
/// # Errors
/// This member doesn't lead, or there is no such tenant.
pub async fn list_places(
    backups: &Backups,
    serving: &Serving,
    name: &str,
    deadline: &Deadline,
) -> Result<Vec<KeyPlace>, ServiceError> {
    let records = store::latest(serving, deadline).await?;
    let ledger = ledger::read(backups, serving)?;
    if name.is_empty() {
        return Ok(ledger.places().map(public_place).collect());
    }
    let (tenant, _) = records.named(name).ok_or_else(no_tenant)?;
    Ok(places_of(&reviewed(tenant, &ledger, serving.now_ms()), &ledger))
}

/// Records an operator's statement that a former place is destroyed. `user` is the login that has sent the request.
///
/// # Errors
/// This member doesn't lead, the request is invalid, or the replica set still uses the place.
pub async fn attest(
    backups: &Backups,
    serving: &Serving,
    request: &AttestKeyPlaceRequest,
    user: String,
    deadline: &Deadline,
) -> Result<KeyPlace, ServiceError> {
    let by = checked_text("the name of who attests", &request.by, MAX_NAME_BYTES)?;
    let statement = checked_text("the statement", &request.statement, MAX_STATEMENT_BYTES)?;
    store::latest(serving, deadline).await?;
    let detail = format!("{by:?}, logged in as {user}, attests the destruction of the place");
    let attestation = message!(Attestation { by, statement, at_ms: serving.now_ms(), user });
    let place = ledger::attest(backups, serving, request.place_id.trim(), attestation).await?;
    store::audit(&backups.keys, "*", format!("{detail} {}", place.id));
    try_shipping_log(backups, serving).await;
    Ok(public_place(&place))
}

/// Stores the places that the replica set has left, whether or not the replica set has tenants yet.
pub(crate) async fn keep_ledger(backups: &Backups, serving: &Serving) -> Step {
    ledger::update(backups, serving).await?;
    Ok(NEXT_ROUND)
}

/// The places that may have held keys of `tenant`, with what its last cleanup knows of each. The cleanup must be reviewed.
fn places_of(tenant: &TenantRecord, ledger: &Ledger) -> Vec<KeyPlace> {
    let pending = pending_places(tenant, ledger);
    let obstacles = || tenant.cleanup.iter().flat_map(|cleanup| &cleanup.obstacles);
    let settled = || tenant.cleanup.iter().flat_map(|cleanup| &cleanup.settled);
    let with_progress = |record: &PlaceRecord| {
        let mut place = public_place(record);
        place.is_pending = pending.contains(&record);
        place
            .problem
            .extend(obstacles().filter(|one| one.place_id == record.id).map(|one| one.problem.as_str()));
        if let Some(verified) =
            settled().find(|one| one.place_id == record.id && !one.unreadable_settings.is_empty())
        {
            place.problem = format!(
                "the keys are deleted, but whether the storage service keeps copies is unknown: {}",
                verified.unreadable_settings
            );
        }
        place
    };
    let mut places = Vec::from_iter(ledger.holders_of(tenant).map(with_progress));
    // A predecessor's store also waits for the members that the predecessor had removed before the tenant existed.
    let stores = pending
        .iter()
        .filter(|place| ledger.is_of_predecessor(place) && place.store.is_some() && !is_replica(place));
    for obstacle in stores.flat_map(|store| ledger.obstacles_to_retirement(&store.replica_set)) {
        match places.iter_mut().find(|place| place.id == obstacle.id) {
            Some(listed) => listed.is_pending = true,
            None => {
                let mut place = public_place(obstacle);
                place.is_pending = true;
                places.push(place);
            }
        }
    }
    places
}

/// The former places and the replicas where Coffer has not verified the last cleanup of `tenant`: they are pending, or only attested.
pub(crate) fn unverified_former_places(tenant: &TenantRecord, ledger: &Ledger) -> Vec<KeyPlace> {
    let settled = || tenant.cleanup.iter().flat_map(|cleanup| &cleanup.settled);
    let mut places = places_of(tenant, ledger);
    places.retain(|place| {
        let is_attested = settled().any(|settled| settled.is_attested && settled.place_id == place.id);
        (place.left_ms != 0 || place.kind() == KeyPlaceKind::Replica) && (place.is_pending || is_attested)
    });
    places
}

fn public_place(place: &PlaceRecord) -> KeyPlace {
    message!(KeyPlace {
        id: place.id.clone(),
        kind: place.kind,
        replica_set: place.replica_set.clone(),
        member_id: place.member_id,
        store_url: place.store.as_ref().map(|store| store.url.clone()).unwrap_or_default(),
        left_ms: if is_in_use(place) { 0 } else { place.left_ms },
        attestation: place.attestation.clone(),
    })
}

/// Returns `text` without surrounding space. Receipts and terminals show the text, so it must be one line.
fn checked_text(what: &str, text: &str, max_bytes: usize) -> Result<String, Refusal> {
    let text = text.trim();
    if text.is_empty() || text.len() > max_bytes || text.contains(char::is_control) {
        return Err(Refusal::argument(format!("{what} must be one line of 1 to {max_bytes} bytes")));
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attestation_needs_one_short_line() {
        assert_eq!(checked_text("the name", " Zoë\n", 4).unwrap(), "Zoë");
        for text in ["", " ", "a\nb", "a\u{1b}", "abcde"] {
            assert!(checked_text("the name", text, 4).is_err(), "{text:?}");
        }
    }
}
