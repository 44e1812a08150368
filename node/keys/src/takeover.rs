//! Checks whether a standby could serve without the voters' Region: for a drill, and before a switchover. Changes no replicated state.

use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::TenantId;
use coffer_keyring::health::{Verdict, probe};
use coffer_keyring::kms::KeyName;
use coffer_proto::internal::v1::TenantRecord;
use coffer_proto::message;
use coffer_proto::v1::{TakeoverCheck, TenantState};
use coffer_replica::tags::LATE_SECONDS;
use coffer_replica::{Deadline, PeerCall, Refusal, ServiceError, Serving};
use coffer_storage::{ADMIN, StorageError};
use futures::{StreamExt, stream};
use prost::Message;

use crate::Keys;
use crate::settings::CHECK_LIMIT;
use crate::tenants::{store, try_key};

/// How many tenants' keys are tried at once.
const TENANTS_AT_ONCE: usize = 32;

/// How many problems a finding names. The finding's count includes the other problems.
const NAMED_PROBLEMS: usize = 10;

const TIME_IS_UP: &str = "the time is up: repeat the command with a longer --timeout";

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What a check has found: `Err` if the check has failed.
type Finding = Result<String, String>;

/// Runs the checks of a drill that a switchover to `region` depends on. The former voters stay reachable after a switchover, so a tenant's
/// key may be in their Region, and they repair any damaged database.
///
/// # Errors
/// The finding of the first check that has failed.
pub async fn check_as_successor(
    keys: &Keys,
    serving: &Serving,
    region: &str,
    deadline: &Deadline,
) -> Result<(), String> {
    check_key(keys, region).await?;
    check_tenants(keys, serving, &[], deadline).await.map(drop)
}

/// Runs the checks of a drill on this member.
///
/// # Errors
/// This member is no standby, or the Region of a voter is unknown.
pub async fn rehearse(
    keys: &Keys,
    serving: &Arc<Serving>,
    deadline: &Deadline,
) -> Result<Vec<TakeoverCheck>, ServiceError> {
    let tags = serving.refresh_tags()?;
    let view = serving.view();
    let Some(region) = tags.standbys(view.membership()).remove(&view.id()) else {
        let why = "this member is no standby, which is a learner whose tag `region` no voter has: see `coffer member tags`";
        return Err(Refusal::not_now(why).into());
    };
    tags.check_voters_have_regions(view.membership())?;
    let home = Vec::from_iter(tags.home_regions(view.membership()));
    let findings = [
        ("log", check_log(keys, serving)),
        ("key", check_key(keys, region).await),
        ("tenants", check_tenants(keys, serving, &home, deadline).await),
        ("databases", check_databases(serving, *deadline).await),
    ];
    let check = |(name, finding): (&str, Finding)| {
        message!(TakeoverCheck {
            name: name.to_owned(),
            has_passed: finding.is_ok(),
            finding: finding.unwrap_or_else(|why| why)
        })
    };
    Ok(findings.map(check).to_vec())
}

fn check_log(keys: &Keys, serving: &Serving) -> Finding {
    match keys.member.freshness().current_at_ms(serving.engine.databases().published_index()) {
        0 => Err("the standby has not caught up with a leader since its start".to_owned()),
        current_at_ms => {
            let behind_ms = (keys.member.now_ms() - current_at_ms).max(0);
            let text = format!("the standby has all writes that are older than {behind_ms} ms");
            if behind_ms.cast_unsigned() < 1000 * LATE_SECONDS { Ok(text) } else { Err(text) }
        }
    }
}

/// Has the key service in `region` decrypt this member's stored master key, as a takeover would.
async fn check_key(keys: &Keys, region: &str) -> Finding {
    let Some(wrap) = keys.access.wrap() else { return Ok("encryption is off".to_owned()) };
    let regions = keys.access.regions();
    let asked = match regions.iter().find(|known| known.as_str() == region) {
        Some(own) => own,
        None if wrap.cmk.as_arn().is_none() => &wrap.region,
        None => {
            return Err(format!(
                "the key settings have no replica of the customer key in {region}: replicate the key, and add that Region with \
                 `coffer kms set-region`"
            ));
        }
    };
    let outcome = probe(keys.access.kms().as_ref(), &wrap, asked).await;
    match outcome.error.filter(|_| outcome.verdict != Verdict::Accessible) {
        Some(error) => Err(format!("the customer key doesn't work in {asked}: {error}")),
        None if wrap.cmk.as_arn().is_some() => {
            Ok(format!("the replica in {asked} has decrypted its master key"))
        }
        None => Ok("the key service has decrypted its master key. That service must outlive the home Region"
            .to_owned()),
    }
}

/// Fetches the key of each tenant anew. A tenant whose key fails on the leader too is no fault of this standby.
async fn check_tenants(keys: &Keys, serving: &Serving, home: &[&str], deadline: &Deadline) -> Finding {
    let records = store::read(serving).map_err(|error| error.to_string())?;
    let with_keys =
        records.all().map(|(tenant, _)| tenant).filter(|tenant| !tenant.is_removed && tenant.key_version > 0);
    let tenants = Vec::from_iter(with_keys.cloned());
    drop(records);
    let count = tenants.len();
    let checks = stream::iter(tenants).map(|tenant| async move {
        let problem = tokio::time::timeout_at(deadline.at(), problem_of(keys, serving, &tenant, home)).await;
        let problem = problem.unwrap_or_else(|_| Some(TIME_IS_UP.to_owned()));
        problem.map(|problem| format!("{}: {problem}", tenant.name))
    });
    let problems: Vec<Option<String>> = checks.buffered(TENANTS_AT_ONCE).collect().await;
    summary(Vec::from_iter(problems.into_iter().flatten()), count, "tenants")
}

/// Why this member could not serve `tenant` without the `home` Regions.
async fn problem_of(keys: &Keys, serving: &Serving, tenant: &TenantRecord, home: &[&str]) -> Option<String> {
    let key = KeyName::parse(&tenant.key).ok().filter(|key| key.as_arn().is_some());
    if let Some(key) = key.filter(|key| home.contains(&key.region().as_str())) {
        return Some(format!("its key is in {}, and would be lost with that Region", key.region()));
    }
    let problem = try_key(keys, &tenant.encode_to_vec()).await;
    if !problem.is_empty() {
        let on_leader = async {
            let mut call = PeerCall::new(&keys.member, serving.confirmed_leader().id?, CHECK_LIMIT).ok()?;
            call.try_tenant_key(tenant.encode_to_vec()).await.ok()
        };
        return on_leader.await.is_none_or(|theirs| theirs.is_empty()).then_some(problem);
    }
    loop {
        match serving.engine.tenants().prepare_to_serve(TenantId(tenant.id)) {
            TenantState::Open => return None,
            TenantState::Opening => tokio::time::sleep(POLL_INTERVAL).await,
            state => return Some(format!("its state here is {}", state.as_str_name())),
        }
    }
}

/// Opens each database that is not locked, which applies the writes that the database has missed, and then scrubs the files of all.
async fn check_databases(serving: &Arc<Serving>, deadline: Deadline) -> Finding {
    let engine = serving.engine.clone();
    let open_all = move || {
        let databases = engine.databases();
        let repairs = engine.repairs();
        let in_time = || if deadline.is_over() { Err(TIME_IS_UP.to_owned()) } else { Ok(()) };
        let mut problems = Vec::new();
        let ids = Vec::from_iter(databases.ids().into_iter().filter(|id| *id != ADMIN));
        for id in &ids {
            in_time()?;
            match engine.catalogs().list_collections(*id) {
                // The check of the tenants covers locks, and the damaged databases are listed below.
                Ok(_) | Err(StorageError::Locked(_) | StorageError::DatabaseNotFound(_)) => {}
                Err(error) => problems.push(format!("database {id}: {error}")),
            }
        }
        for file in repairs.databases_to_scrub().into_iter().flat_map(|id| repairs.files_to_scrub(id)) {
            in_time()?;
            repairs.scrub(&file);
        }
        problems
            .extend(databases.damage_record().cause().map(|_| "the admin database is damaged".to_owned()));
        problems
            .extend(repairs.damaged().iter().map(|damaged| format!("database {} is damaged", damaged.id)));
        summary(problems, ids.len(), "databases")
    };
    tokio::task::spawn_blocking(open_all).await.map_err(|_| "this member is stopping".to_owned())?
}

/// The finding for `count` things, which `noun` names, of which some have `problems`.
fn summary(mut problems: Vec<String>, count: usize, noun: &str) -> Finding {
    if problems.is_empty() {
        return Ok(format!("the standby can serve whatever the leader can of {count} {noun}"));
    }
    let failed = problems.len();
    problems.truncate(NAMED_PROBLEMS);
    Err(format!("{failed} of {count} {noun} would not be served: {}", problems.join("; ")))
}
