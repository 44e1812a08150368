//! `cofferd restore`: makes an empty data directory that of a member of a new replica set, with the data of a backup.
//!
//! Invariants:
//! - Nothing is written before the backup's key was unwrapped, or if the restore needs an archived object.
//! - Until the end, the directory is marked so that no member starts in it, and the same command starts over.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use coffer_archive::{ArchiveError, Manifest, RestorePlan, hidden_text, time_text};
use coffer_backup::ledger::{self, stable_hash};
use coffer_backup::{History, replay};
use coffer_keyring::kms::KmsErrorClass;
use coffer_keyring::{ClusterId, Keyring, KeystoreParams, UnsealError};
use coffer_proto::internal::v1::{StoreRecord, TenantRecord};
use coffer_storage::raft::{Membership, Node};
use coffer_storage::{Amendments, Restoration};
use coffer_tenancy::inherit_cleanup;
use prost::Message;

use super::RestoreError;
use super::later::{Earlier, Latest, Records, carry_over};
use super::source::{self, Source};
use super::tenants::{self, Erasures};
use super::waiting::read_source;
use crate::args::RestoreArgs;
use crate::boot::{BootError, DataDir, IdentityFile, Origin, storage_options};
use crate::config::Config;
use crate::program::load;

pub(super) fn restore(args: &RestoreArgs) -> Result<(), RestoreError> {
    let config = load(&args.member)?;
    let cluster = config.cluster.cluster_id().expect("it was checked");
    let member = config.cluster.member_id();
    if config.cluster.own_address().is_none() {
        return Err(RestoreError::Usage(
            "this member is not in cluster.members: a member that joins gets its data from the others"
                .to_owned(),
        ));
    }
    let Source { cluster: source, catalog, location, store } =
        read_source(&args.from, &args.source, &config.encryption)?;
    if source == cluster {
        return Err(RestoreError::Usage(format!(
            "the configuration has the id of the backed-up replica set, {source}, whose members could still be running: \
             create a new one with `cofferd init`"
        )));
    }
    let identity = store.ids(&source)?.pop().unwrap_or_default();
    let plan = catalog.plan(args.target.target())?;
    let cmks = source::cmks(&args.source.access, &config.encryption)?;
    let chain = plan.chain.open(&cmks)?;
    plan.chain.check_not_archived(&Manifest::read(&chain, plan.backup.id)?.databases, &plan.segments)?;
    let data_dir = DataDir::open(&config.storage.data_dir)?;
    let origin = Origin::new(data_dir.path());
    origin.begin_restore()?;
    announce(&source, &plan);
    hidden_text(&plan.chain.place.hidden()?).into_iter().for_each(source::warn);

    let keyring = create_keyring(&config, &cluster)?;
    let mut restoration = Restoration::begin(&storage_options(&config, &data_dir), &keyring)?;
    let chain = chain.with_tenant_keys(tenants::secret_opener(&chain, &config.encryption, member));
    let erasures = Erasures::read(&chain)?;
    let mut state = replay(&plan, &chain, &restoration, |_, id, _| !erasures.covers(id), |_| Ok(()))?;
    let incomplete =
        restoration.attach_detached_parts(|wanted| Ok::<_, RestoreError>(chain.read_custom_data(wanted)?))?;
    if incomplete > 0 {
        source::warn(format!(
            "{incomplete} users and roles are restored without their customData or their privileges on collections: those were \
             erased with a tenant, or are damaged in the store"
        ));
    }
    let engine = restoration.engine();
    let records = Records::of(engine, source.as_str(), state.time_ms)?;
    let latest =
        records.latest(&catalog, &cmks, (state.term, state.index), &engine.databases().temporary_dir());
    // A recovery may have abandoned the restored moment, which then shares fewer entries with the latest state.
    let recoveries = latest.as_ref().unwrap_or(&records).ledger.recoveries_of(source.as_str());
    let shared_index = History::of_term(state.term, &recoveries).last_shared_index().min(state.index);
    let history = History::default().left_at(shared_index + 1);
    let (mut amendments, tenants) = carry_over(
        Earlier { engine, records: &records, state: &mut state },
        (&chain, &erasures),
        latest.as_ref().map(|records| Latest { records, history: &history }),
    )?;
    let later_records = inherit(&mut amendments, &records, latest.as_ref(), (shared_index, state.time_ms));
    let names: Vec<_> = state
        .lacking
        .iter()
        .filter_map(|id| {
            Some((restoration.engine().databases().name(*id)?, tenants.why_left_out(*id, &state)))
        })
        .collect();
    let databases = restoration.engine().databases().count() - names.len();

    for damaged in restoration.engine().repairs().damaged() {
        let name = restoration.engine().databases().name(damaged.id).unwrap_or_default();
        source::warn(format!(
            "this backup has a damaged copy of the database {name:?}, which will stay out of service: an earlier backup may have \
             a healthy copy. {}",
            damaged.report.cause
        ));
    }

    let nodes: BTreeMap<_, _> =
        config.cluster.members.iter().map(|peer| (peer.id, Node::new(&peer.address))).collect();
    let voters: BTreeSet<u64> = nodes.keys().copied().collect();
    let restored = format!("replica set {source} at log index {}", state.index);
    let lacking: Vec<_> = state.lacking.iter().map(|id| id.0).collect();
    let mut stamp =
        format!("{restored} of term {}, for members {voters:?}, without databases {lacking:?}", state.term);
    // Members whose stamps differ don't form a replica set, as their records would differ.
    stamp.push_str(&tenants.stamp);
    stamp.push_str(&format!(", with the later records {later_records:016x}"));
    let membership =
        Membership::new(vec![voters], nodes).map_err(|error| BootError::Internal(error.to_string()))?;
    restoration.finish(membership, &state.lacking, &amendments, &restored)?;
    IdentityFile::new(data_dir.path()).write(&cluster, member)?;
    origin.end_restore(&stamp, state.index + 1, StoreRecord { id: 0, location: Some(location), identity })?;

    let mut out = io::stdout().lock();
    writeln!(
        out,
        "restored {restored}, with the writes until {}; databases: {databases}",
        time_text(state.time_ms)
    )?;
    for (name, why) in names {
        writeln!(out, "left out the database {name:?}: {why}")?;
    }
    Ok(writeln!(
        out,
        "restore the other members with --at {}, start all, and then run `coffer restore accept`",
        state.index
    )?)
}

/// Gives the restored replica set its predecessor's ledger, and its tenants their cleanups. `shared_index` is the last entry that the two
/// replica sets share. Returns a number that differs where the results differ.
fn inherit(
    amendments: &mut Amendments,
    restored: &Records,
    latest: Option<&Records>,
    (shared_index, time_ms): (u64, i64),
) -> u64 {
    let mut fingerprint = 0u64;
    let mut note = |bytes: Vec<u8>| fingerprint = fingerprint.wrapping_add(stable_hash(bytes));
    let newest = latest.unwrap_or(restored);
    let mut newest_ledger = newest.ledger.clone();
    newest_ledger.add_later_places(&newest.backups);
    for place in newest_ledger.inherited(&restored.ledger, shared_index, time_ms) {
        ledger::put_restored(amendments, &place);
        note(place.encode_to_vec());
    }
    for (tenant, _) in amendments.tenants().all() {
        let at_end = latest.and_then(|latest| latest.tenant(tenant));
        let at_restored_moment = restored.tenant(tenant);
        let mut tenant = tenants::without_unfinished_return(tenant.clone());
        inherit_cleanup(&mut tenant, at_restored_moment, at_end, time_ms);
        // The fingerprint is stored without encryption, so it must not depend on the tenant's key.
        let TenantRecord { id, erasure, cleanup, is_suspended, predecessor_conversions, .. } = tenant.clone();
        let changed = TenantRecord {
            id,
            erasure,
            cleanup,
            is_suspended,
            predecessor_conversions,
            ..TenantRecord::default()
        };
        note(changed.encode_to_vec());
        amendments.put_tenant(tenant);
    }
    fingerprint
}

fn announce(source: &ClusterId, plan: &RestorePlan<'_>) {
    let backup = plan.backup;
    let segments = plan.segments.len();
    let size = bytesize::ByteSize(backup.data_bytes);
    // Progress is no reason to fail.
    let _ = writeln!(
        io::stderr(),
        "restoring backup {} of {source} ({}, {size}) and its log; segments: {segments}",
        backup.id,
        time_text(backup.time_ms)
    );
}

/// The member's own keys, under the configured customer key, in the first Region that answers.
fn create_keyring(config: &Config, cluster: &ClusterId) -> Result<Keyring, RestoreError> {
    let path = config.storage.keystore();
    let member = config.cluster.member_id();
    let encryption = &config.encryption;
    if !encryption.enabled {
        return Ok(Keyring::create_plain(&path, cluster.clone(), member).map_err(BootError::from)?);
    }
    let kms = source::kms(encryption)?;
    let mut failure = BootError::NoKey("no key is configured").into();
    for cmk in source::replicas(encryption) {
        let params = KeystoreParams {
            cluster: cluster.clone(),
            member,
            region: cmk.region().clone(),
            cmk: cmk.clone(),
        };
        let error =
            match tokio::runtime::Handle::current().block_on(Keyring::create(&path, params, kms.as_ref())) {
                Ok(keyring) => return Ok(keyring),
                Err(UnsealError::Kms(error)) => error,
                Err(UnsealError::Keystore(error)) => return Err(BootError::from(error).into()),
                Err(error) => return Err(RestoreError::Usage(error.to_string())),
            };
        let is_denied = error.class == KmsErrorClass::Denied;
        failure = ArchiveError::Kms { cmk: cmk.to_string(), source: Box::new(error) }.into();
        if is_denied {
            break;
        }
    }
    Err(failure)
}
