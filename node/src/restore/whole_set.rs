//! `cofferd restore`: makes an empty data directory that of a member of a new replica set, with the data of a backup.
//!
//! Invariants:
//! - Nothing is written before the backup's key was unwrapped, or if the restore needs an archived object.
//! - Until the end, the directory is marked so that no member starts in it, and the same command starts over.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use coffer_archive::{ArchiveError, Manifest, RestorePlan, hidden_text, time_text};
use coffer_backup::replay;
use coffer_keyring::kms::KmsErrorClass;
use coffer_keyring::{ClusterId, Keyring, KeystoreParams, UnsealError};
use coffer_storage::Restoration;
use coffer_storage::raft::{Membership, Node};

use super::RestoreError;
use super::later::{self, Records};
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
    let Source { cluster: source, catalog, location, .. } =
        read_source(&args.from, &args.source, &config.encryption)?;
    if source == cluster {
        return Err(RestoreError::Usage(format!(
            "the configuration has the id of the backed-up replica set, {source}, whose members could still be running: \
             create a new one with `cofferd init`"
        )));
    }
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
    let users_without_data =
        restoration.attach_custom_data(|wanted| Ok::<_, RestoreError>(chain.read_custom_data(wanted)?))?;
    if users_without_data > 0 {
        source::warn(format!(
            "the customData of {users_without_data} users is not restored: it was erased with their tenant, or is damaged in the store"
        ));
    }
    let records = Records::of(&restoration, source.as_str(), &state)?;
    let latest =
        records.latest(&catalog, &cmks, state.index, &restoration.engine().databases().temporary_dir());
    let conversions = latest.as_ref().map(Records::conversions).unwrap_or_default();
    let mut tenants =
        tenants::bring_up_to_date(&chain, &erasures, conversions, &mut restoration, &mut state)?;
    let lacking_before = state.lacking.clone();
    let later_records = later::carry_over(&mut restoration, &mut state, &records, latest.as_ref())?;
    tenants.erased.extend(state.lacking.difference(&lacking_before));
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
    restoration.finish(membership, &state.lacking, &restored)?;
    IdentityFile::new(data_dir.path()).write(&cluster, member)?;
    origin.end_restore(&stamp, state.index + 1, location)?;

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
