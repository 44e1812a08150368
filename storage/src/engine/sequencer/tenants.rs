//! What a leader does because members may be unable to read a database, and because the log must not reveal a tenant's data.

use coffer_document::DocumentError;
use coffer_keyring::{DatabaseId, planted};
use coffer_proto::internal::v1::{Command, DroppedState, Effects, LastChange, Section, command::Action};

use crate::{
    engine::{databases::Databases, evaluate::dropped_state, records::newest_time_of, state::State},
    error::StorageError,
    instance::RepairStage,
};

/// The published state of a database that takes writes.
///
/// # Errors
/// As [`Databases::state`]; `Locked` also while a member has no room for the tenant's backlog.
pub fn writable_state(databases: &Databases, id: DatabaseId) -> Result<State, StorageError> {
    let state = databases.state(id)?;
    if state.instance.tenant_key().is_some() {
        let slot = databases.map().get(id)?;
        slot.lock().map_or(Ok(()), |lock| lock.key_state.check_writable())?;
    }
    Ok(state)
}

/// Encrypts an entry with the effects on `state`, if that is a tenant's. `time_ms` is the newest log time of its
/// commands.
///
/// # Errors
/// The system has no random data.
pub fn seal(entry: &mut Command, state: &State, time_ms: i64) -> Result<(), StorageError> {
    let (Some(key), Some(Action::Effects(effects))) = (state.instance.tenant_key(), &mut entry.action) else {
        return Ok(());
    };
    // It names a collection, and is only a hint for restores. Planted: it stays.
    effects.cause.take_if(|_| !planted!(TenantCauseUnsealed));
    effects.sections.iter_mut().try_for_each(|section| key.seal(section, time_ms))
}

/// The conversion or the drop of a database, with all that members would otherwise read from the database. Nothing
/// may be pending.
///
/// # Errors
/// `Locked`, unless the drop allows that or no member has a healthy copy; `Document` if the drop is only for an empty
/// database, and the database has a collection; the disk fails.
pub fn complete(databases: &Databases, mut command: Command) -> Result<Command, StorageError> {
    let mut drop = match command.action.take() {
        Some(Action::DropDatabase(drop)) => drop,
        Some(Action::ConvertDatabase(mut conversion)) => {
            let instance = databases.instance(DatabaseId(conversion.database_id))?;
            conversion.time_ms = newest_time_of(&instance)?.unwrap_or(0);
            return Ok(Command { action: Some(Action::ConvertDatabase(conversion)), ..command });
        }
        _ => unreachable!("all other commands of a database become effects"),
    };
    let id = DatabaseId(drop.database_id);
    if std::mem::take(&mut drop.only_if_empty) && !databases.state(id)?.collections()?.is_empty() {
        return Err(DocumentError::illegal_operation("the database is not empty, so it stays").into());
    }
    let slot = databases.map().get(id)?;
    // Otherwise its name could never be used again, as for a restore.
    let is_beyond_repair = slot.damage().stage() == Some(RepairStage::Failed);
    let state = match databases.state(id).and_then(|state| dropped_state(&state, &command)) {
        Err(StorageError::Locked(_)) if drop.even_if_locked || is_beyond_repair => {
            let log_index = slot.writes_end().saturating_sub(1);
            let last = LastChange { log_index, number: u32::MAX, wall_ms: command.now_ms };
            DroppedState { last_change: (!command.skips_events).then_some(last), ..DroppedState::default() }
        }
        state => state?,
    };
    // The sessions in the state of a readable database without a tenant have all its log times.
    let time_ms = if slot.lock().is_some() || slot.is_damaged() { slot.backlog().note().time_ms } else { 0 };
    let tenant_id = databases.tenant_of(id).map_or(0, |tenant| tenant.0);
    drop.state = Some(DroppedState { time_ms, tenant_id, ..state });
    Ok(Command { action: Some(Action::DropDatabase(drop)), ..command })
}

/// What stands in the log for a write to a dropped database, which may have been a tenant's: it has the same result.
pub fn without_documents(command: &Command, database: DatabaseId) -> Command {
    // Planted: it goes into the log as it is.
    if planted!(TenantCommandUnsealed) {
        return command.clone();
    }
    let sections = vec![Section { database_id: database.0, ..Section::default() }];
    let action = Some(Action::Effects(Box::new(Effects { sections, ..Effects::default() })));
    Command {
        format: command.format,
        feature: command.feature,
        seed: command.seed,
        action,
        ..Command::default()
    }
}
