//! `cofferd recover`: shows how far data directories are, and makes one of them the only member of its replica set.
//!
//! The survivor keeps its directory, and with it the replica set's id, keys, certificates, records and audit log. Its log gets the entries
//! that only the backups have, a new membership, and a new founding, which shuts the lost members out. If the operator gives up those
//! entries, the recovery goes back in time like a restore, and takes the tenants' later erasures and keys by the same procedure.
//!
//! Invariants:
//! - Nothing is read before the customer key has unsealed the directory, so this is no way around a revocation.
//! - The directory is changed only after all checks have passed.
//! - Until the end, the directory is marked so that no member starts in it, and the same command starts over.

mod checks;
mod directory;
mod given_up;
mod take_over;

use std::io::{self, Write};

use coffer_access::Access;
use coffer_backup::{Backups, RestoreOrigin};
use coffer_commands::Context;
use coffer_keys::rotation::plan::is_same_key;
use coffer_tenancy::first_unfinished_cleanup;

use self::checks::Checks;
use self::directory::Directory;
use self::given_up::GivenUp;
use self::take_over::{TakeOver, take_over};
use super::RestoreError;
use crate::args::RecoverArgs;
use crate::boot::{BootError, IdentityFile, Origin, RecoveryStart};
use crate::program::load;

pub(super) fn recover(args: &RecoverArgs) -> Result<(), RestoreError> {
    let config = load(&args.member)?;
    let cluster_id = config.cluster.cluster_id().expect("the configuration was checked");
    IdentityFile::new(&config.storage.data_dir).check(&cluster_id, config.cluster.member_id())?;
    let access_settings = config.access_settings().map_err(BootError::from)?;
    let survivor = Directory::open(&config)?;
    let commands = Context::new(Access::new(survivor.keys.clone(), access_settings), config.set_names());
    let backups = Backups::new(commands, (&config.backup).into(), RestoreOrigin::default());

    let out = &mut io::stdout().lock();
    let mut checks = Checks { args, config: &config, survivor: &survivor, obstacles: Vec::new() };
    let last = checks.compare_directories(out)?;
    checks.look_for_running_members();
    let origin = Origin::new(&config.storage.data_dir);
    let interrupted = origin.interrupted_recovery()?;
    let (shipped, start, given_up) = survivor.with_databases(|engine| {
        let shipped = checks.read_backups(&backups, engine, out)?;
        let is_behind = shipped.iter().flat_map(|shipped| &shipped.end).any(|end| end.index > last.index);
        let applied_index = engine.databases().published_index();
        let first_unfinished_cleanup =
            first_unfinished_cleanup(engine.system().tenants()?.with_history(), applied_index);
        let mut start =
            interrupted.unwrap_or(RecoveryStart { first_unfinished_cleanup, given_up_after: None });
        // After an attempt that has changed the log, the backups have another history, and no longer count as further.
        if is_behind {
            start.given_up_after = args.without_backups.then_some(last.index);
        }
        let given_up = match shipped.as_ref().zip(start.given_up_after) {
            Some((shipped, last_index)) => GivenUp::read(engine, cluster_id.as_str(), shipped, last_index)?,
            None => None,
        };
        Ok((shipped.filter(|_| !args.without_backups), start, given_up))
    })?;
    if !args.make_new_set {
        for obstacle in &checks.obstacles {
            writeln!(out, "before a recovery from this member: {obstacle}")?;
        }
        let advice = "choose the directory with the highest term, and then the highest log index; add --make-new-set there";
        return Ok(writeln!(out, "nothing was changed: {advice}")?);
    }
    if !checks.obstacles.is_empty() {
        return Err(RestoreError::Usage(format!("nothing was changed: {}", checks.obstacles.join("; "))));
    }

    origin.begin_recovery(start)?;
    let appended = shipped.map(|shipped| shipped.append_to(&survivor.log)).transpose()?;
    let position = survivor.position()?;
    let TakeOver { lost_members, reopened_tenants, cmk_arn } =
        take_over(&config, &survivor, position.last, start.first_unfinished_cleanup, given_up.as_ref())?;
    origin.end_recovery()?;

    if let Some(appended) = appended {
        writeln!(out, "took {appended} entries from the log of the backups")?;
    }
    let id = survivor.member_id();
    writeln!(out, "member {id} is now the only member, with all writes up to {position}")?;
    writeln!(
        out,
        "any write that the lost members {lost_members:?} have acknowledged after that is lost, and they can never rejoin"
    )?;
    if reopened_tenants > 0 {
        writeln!(
            out,
            "this directory is older than an erasure, a conversion or a change of the key of {reopened_tenants} tenants: the member \
             repeats that work. Destroy the snapshots and other copies of the directory"
        )?;
    }
    if survivor
        .keyring
        .wrap_info()
        .is_some_and(|wrap| !cmk_arn.is_empty() && !is_same_key(&wrap.cmk.to_string(), &cmk_arn))
    {
        writeln!(
            out,
            "the member will move to the replica set's present key: when `coffer keys progress` shows no work, set \
             encryption.cmk_arn to {cmk_arn}"
        )?;
    }
    let next_id = survivor.log.peer_memory().highest_member().max(id) + 1;
    Ok(writeln!(
        out,
        "start this member, and add new members with empty directories and ids from {next_id} on, whose cluster.members names member {id}"
    )?)
}
