//! `cofferd recover`: shows how far data directories are, and makes one of them the only member of its replica set.
//!
//! The survivor keeps its directory, and with it the replica set's id, keys, certificates, records and audit log. Its log gets a new founding,
//! which shuts the lost members out, and one entry with the new membership.
//!
//! Invariants:
//! - Nothing is read before the customer key has unsealed the directory, so this is no way around a revocation.
//! - Only the log is changed, and only in ways that are valid for Raft. After an interruption, the same command starts over.

mod directory;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use coffer_access::Access;
use coffer_archive::time_text;
use coffer_backup::{Backups, RestoreOrigin, ShippedLog};
use coffer_commands::Context;
use coffer_keyring::audit::{AuditAction, AuditEvent};
use coffer_proto::internal::v1::{PeerStamp, RecordLogId};
use coffer_replica::recovered_founding;
use coffer_replica::transport::ask_peer_record;
use coffer_storage::Engine;
use coffer_storage::raft::{Entry, Membership, Node, Payload, wire};
use tokio::runtime::Handle;

use self::directory::Directory;
use super::RestoreError;
use super::tenants::secret_opener;
use crate::args::RecoverArgs;
use crate::boot::{BootError, IdentityFile};
use crate::config::Config;
use crate::program::load;

/// How far the term rises. MongoDB's drivers trust the primary with the highest term, which lost members that hold elections among themselves
/// must never reach.
const TERM_LEAP: u64 = 1_000_000;

/// How long another member may take to show that it still runs.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn recover(args: &RecoverArgs) -> Result<(), RestoreError> {
    let config = load(&args.member)?;
    let cluster_id = config.cluster.cluster_id().expect("the configuration was checked");
    IdentityFile::new(&config.storage.data_dir).check(&cluster_id, config.cluster.member_id())?;
    let access_settings = config.access_settings().map_err(BootError::from)?;
    let survivor = Directory::open(&config)?;
    let commands = Context::new(Access::new(survivor.keys.clone(), access_settings), config.set_names());
    let backups = Backups::new(commands, (&config.backup).into(), RestoreOrigin::default());

    let out = &mut io::stdout().lock();
    let mut obstacles = compare_directories(args, &config, &survivor, out)?;
    obstacles.extend(running_members(&config, &survivor));
    let shipped = match args.without_backups {
        true => None,
        false => read_backups(&backups, &survivor, &mut obstacles, out)?,
    };
    if !args.make_new_set {
        obstacles
            .iter()
            .try_for_each(|obstacle| writeln!(out, "before a recovery from this member: {obstacle}"))?;
        let advice = "choose the directory with the highest term, and then the highest log index; add --make-new-set there";
        return Ok(writeln!(out, "nothing was changed: {advice}")?);
    }
    if !obstacles.is_empty() {
        return Err(RestoreError::Usage(format!("nothing was changed: {}", obstacles.join("; "))));
    }

    if let Some(shipped) = shipped {
        let member = config.cluster.member_id();
        let appended = shipped.append_to(&survivor.log, |chain| {
            let opener = secret_opener(&chain, &config.encryption, member);
            chain.with_tenant_keys(opener)
        })?;
        writeln!(out, "took {appended} entries from the log of the backups")?;
    }
    let position = survivor.position()?;
    let lost = make_only_member(&config, &survivor)?;
    writeln!(
        out,
        "member {} is now the only member, with all writes up to {position}",
        survivor.member_id()
    )?;
    writeln!(
        out,
        "any write that the lost members {lost:?} have acknowledged after that is lost, and they can never rejoin"
    )?;
    let next_id = survivor.log.peer_memory().highest_member().max(survivor.member_id()) + 1;
    Ok(writeln!(
        out,
        "start this member, and add new members with empty directories and ids from {next_id} on"
    )?)
}

/// Prints how far the survivor's directory and those of `--compare` are. Returns an obstacle for each directory that is further.
fn compare_directories(
    args: &RecoverArgs,
    config: &Config,
    survivor: &Directory,
    out: &mut impl Write,
) -> Result<Vec<String>, RestoreError> {
    let mut show = |directory: &Directory| {
        let position = directory.position()?;
        let path = directory.options.data_dir.display();
        writeln!(
            out,
            "member {} in {path}: {position}; {}",
            directory.member_id(),
            directory.log.founding()
        )?;
        Ok::<_, RestoreError>(position.last)
    };
    let own = show(survivor)?;
    let mut obstacles = Vec::new();
    for path in &args.compare {
        let mut config = config.clone();
        config.storage.data_dir.clone_from(path);
        let other = Directory::open(&config)?;
        let last = show(&other)?;
        let [own_founding, founding] = [survivor, &other].map(|directory| directory.log.founding());
        if founding.prevails_over(&own_founding) || (founding == own_founding && last > own) {
            obstacles.push(format!(
                "member {} in {} is further: recover from that one",
                other.member_id(),
                path.display()
            ));
        }
    }
    Ok(obstacles)
}

/// Returns an obstacle for each other member of the survivor's founding that still answers. Such a member may be further, or even part of a
/// working majority.
fn running_members(config: &Config, survivor: &Directory) -> Vec<String> {
    let member = &survivor.keys.member;
    member.set_routes(config.cluster.routes());
    let runs = |(id, address): &(u64, String)| {
        let answer = Handle::current().block_on(ask_peer_record(
            member,
            *id,
            member.dialled(*id, address),
            PEER_TIMEOUT,
        ));
        answer.is_ok_and(|answer| {
            answer.other_founding.is_none_or(|theirs| theirs.prevails_over(&survivor.log.founding()))
        })
    };
    let running = member.peers().into_iter().filter(runs);
    running
        .map(|(id, address)| {
            format!("member {id} still runs at {address}: stop it, and compare its directory")
        })
        .collect()
}

/// Prints how far the backups are, and adds an obstacle if their log can't be used.
fn read_backups(
    backups: &Arc<Backups>,
    survivor: &Directory,
    obstacles: &mut Vec<String>,
    out: &mut impl Write,
) -> Result<Option<ShippedLog>, RestoreError> {
    let shipped = with_databases(survivor, |engine| Ok(ShippedLog::read(backups, engine, &survivor.log)))?.unwrap_or_else(|error| {
        obstacles.push(format!("the backups may be further, but can't be read ({error}): repair that, or add --without-backups"));
        None
    });
    if let Some((index, time_ms)) = shipped.as_ref().and_then(ShippedLog::end) {
        writeln!(out, "the backups: log index {index}, all writes until {}", time_text(time_ms))?;
    }
    if let Some(time_ms) = shipped.as_ref().and_then(ShippedLog::other_history_until_ms) {
        let time = time_text(time_ms);
        writeln!(
            out,
            "the backups have another history, until {time}, with writes that this member lacks: only `cofferd restore` has those"
        )?;
    }
    if shipped.as_ref().is_some_and(|shipped| !shipped.continues(&survivor.log)) {
        let text = "the backups are further, and their log doesn't reach back to this member's: use `cofferd restore`, or add --without-backups";
        obstacles.push(text.to_owned());
    }
    Ok(shipped)
}

/// Commits the survivor's whole log, followed by a membership without the other members. Returns the ids of those.
///
/// Entries that the survivor doesn't know to be committed stay too, because the lost leader may have acknowledged them.
fn make_only_member(config: &Config, survivor: &Directory) -> Result<Vec<u64>, RestoreError> {
    let log = &survivor.log;
    let own_id = survivor.member_id();
    let last = survivor.position()?.last;
    let mut lost = log.lost_members();
    lost.extend(survivor.keys.member.peers());
    let mut former: BTreeSet<u64> = log.peer_keys().seen.iter().map(|seen| seen.member_id).collect();
    // The log can have memberships that were never applied here, such as those from the backups.
    for (index, nodes) in survivor.memberships()? {
        former.extend(nodes.keys());
        if log.known_membership().and_then(|known| *known.log_id()).is_none_or(|known| known.index < index) {
            lost.extend(nodes);
        }
    }
    lost.remove(&own_id);
    former.remove(&own_id);
    // A record of each former member keeps its id from being given to a new one.
    for id in former.iter().chain(lost.keys()) {
        log.peer_memory().note(*id, &PeerStamp { incarnation: 1, ..PeerStamp::default() });
    }
    log.save_founding(recovered_founding(log.founding()), lost.clone())?;

    let nodes = BTreeMap::from([(own_id, Node::new(config.advertised_address()))]);
    let membership = Membership::new(vec![BTreeSet::from([own_id])], nodes)
        .map_err(|error| BootError::Internal(error.to_string()))?;
    let term = log.vote().map_or(0, |vote| vote.leader_id.term).max(*last.leader_id) + TERM_LEAP;
    let log_id = wire::log_id_from_pb(&RecordLogId { term, index: last.index + 1 });
    log.append_committed(Entry { log_id, payload: Payload::Membership(membership) })?;
    log.close()?;
    // The next start asks the members of the last applied membership for the rollback check, so the new one must be applied now.
    with_databases(survivor, |_| Ok(()))?;
    log.close()?;

    let lost_members: Vec<u64> = lost.into_keys().collect();
    let recovered = AuditAction::Recovered { log_index: last.index, lost_members: lost_members.clone() };
    survivor.keys.audit.record(AuditEvent::new(recovered));
    Ok(lost_members)
}

/// Opens the survivor's databases with all committed entries applied, runs `work`, and closes the databases.
fn with_databases<T>(
    survivor: &Directory,
    work: impl FnOnce(&Engine) -> Result<T, RestoreError>,
) -> Result<T, RestoreError> {
    let engine = Engine::recover(&survivor.options, &survivor.keyring, &survivor.log)?;
    let result = work(&engine);
    engine.databases().close();
    result
}
