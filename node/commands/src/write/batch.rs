//! Executes the statements of a batch of writes.
//!
//! Invariants:
//! - The result lists the outcome of each statement; a rejected statement changes nothing, and ends an ordered batch.
//! - Updates and deletions that end within their first window share entries. Each is a part of its own.
//! - A retry proposes the same parts in the same order. So if a later statement creates the database, it is created
//!   before the first one, which would otherwise find it only in the retry. If no statement creates it, it is looked up
//!   once for all. Parts are numbered per database.
//! - A [barrier](Refusal::is_barrier) fails the whole call only if nothing has taken effect. Otherwise it refuses the
//!   remaining statements of its database.
//! - Deletes pass the barrier of a quota in an unordered batch without a retry token. With a token they can't: a refused statement
//!   takes no part number, so a retry that finds room would give that statement the stored result of the delete.

use std::ops::Range;

use bytes::Bytes;
use coffer_document::DocumentError;
use coffer_document::ErrorCode;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{CommandResult, DeleteDocuments, UpdateDocuments};
use coffer_proto::wire::MAX_COMMAND_BYTES;
use coffer_replica::{Refusal, ServiceError, check};
use coffer_storage::{check_delete, check_update, check_update_and_insert};

use super::update::partly;
use super::{InsertBatch, Write, delete, in_collection, insert, update};

/// One write of a batch.
pub enum Statement {
    /// Inserts a document into a collection.
    Insert(String, Bytes),
    /// Changes documents.
    Update(Box<UpdateDocuments>),
    /// Deletes documents.
    Delete(Box<DeleteDocuments>),
}

/// What a statement has done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Done {
    /// Documents that were inserted, deleted, or matched by an update.
    pub count: u64,
    /// Documents that an update has changed.
    pub modified: u64,
    /// `{_id: …}` of a document that an update has inserted; else empty.
    pub upserted_id: Bytes,
}

/// What became of a statement.
pub struct Outcome {
    /// Its position in the batch.
    pub index: usize,
    /// What it has done, or why not.
    pub result: Result<Done, Refusal>,
}

/// Statements that are offered to share entries, at most: several entries' worth.
const MOST_SHARED: usize = 512;

type CheckUpdate = fn(&UpdateDocuments) -> Result<(), DocumentError>;

/// How an update is checked before it gets the number of a part; `is_followed`: statements run after it even if it fails.
///
/// Released leaders refuse an upsert whose insert would fail, also if it matches, and give it no number. No feature version
/// distinguishes them from later ones, so where a retry at such a leader would shift the numbers of other statements,
/// so does this.
fn check_of(write: &Write, is_followed: bool) -> CheckUpdate {
    if is_followed && write.commands.can_be_retried() { check_update_and_insert } else { check_update }
}

impl Statement {
    /// The command of a valid update or deletion that is not so large that it is refused.
    fn into_action(self, check_update: CheckUpdate) -> Option<Action> {
        let action = match self {
            Self::Update(action) => check_update(&action).is_ok().then(|| Action::Update(*action)),
            Self::Delete(action) => check_delete(&action).is_ok().then(|| Action::Delete(*action)),
            Self::Insert(..) => None,
        };
        action.filter(|action| action.encoded_len() <= MAX_COMMAND_BYTES / 2)
    }

    fn inserts(&self) -> bool {
        match self {
            Self::Insert(..) => true,
            Self::Update(action) => action.upsert,
            Self::Delete(_) => false,
        }
    }
}

/// Runs `count` statements on `database`, which `statement` creates one at a time, so that a batch isn't stored twice.
/// Returns the results of those that ran, and the log index of the last change.
///
/// # Errors
/// Those that don't belong to a single statement: earlier statements have taken effect.
pub async fn run(
    write: &mut Write,
    database: &str,
    count: usize,
    ordered: bool,
    bypass_validation: bool,
    statement: impl Fn(usize) -> Result<Statement, Refusal>,
) -> Result<(Vec<Outcome>, u64), ServiceError> {
    run_in_databases(write, &[database], |_| 0, count, ordered, bypass_validation, statement).await
}

/// As [`run`], with each statement in one of several distinct `databases`, whose position `database_of` returns.
///
/// # Errors
/// As [`run`].
pub async fn run_in_databases(
    write: &mut Write,
    databases: &[&str],
    database_of: impl Fn(usize) -> usize,
    count: usize,
    ordered: bool,
    bypass_validation: bool,
    statement: impl Fn(usize) -> Result<Statement, Refusal>,
) -> Result<(Vec<Outcome>, u64), ServiceError> {
    let mut targets: Vec<Target<'_>> = databases
        .iter()
        .map(|name| Target { name, is_one_of_many: count > 1, is_there: true, next_part: 0, barrier: None })
        .collect();
    // A locked or suspended tenant fails only its own statements, so that the reply can say which of the others were applied.
    let is_split_by_locks = targets.len() > 1 && !write.is_in_transaction();
    if count > 1 {
        // `None` for a database without statements.
        let mut inserts = vec![None; targets.len()];
        for index in 0..count {
            let inserts = inserts[database_of(index)].get_or_insert(false);
            *inserts = *inserts || statement(index).is_ok_and(|statement| statement.inserts());
        }
        for (target, inserts) in targets.iter_mut().zip(inserts) {
            if inserts.is_some() && is_split_by_locks {
                if write.admit(target.name).is_ok() {
                    write.wake(target.name).await?;
                }
                target.check_lock(write);
            }
            match inserts.filter(|_| target.barrier.is_none()) {
                Some(true) => match write.database_or_new(target.name).await {
                    // `IllegalOperation` refuses one name, such as that of a removed tenant.
                    Err(ServiceError::Refused(refusal))
                        if is_split_by_locks
                            && (refusal.is_barrier() || refusal.code == ErrorCode::IllegalOperation) =>
                    {
                        target.barrier = Some(refusal);
                    }
                    created => _ = created?,
                },
                Some(false) => target.is_there = write.existing_database(target.name).await?.is_some(),
                None => {}
            }
        }
    }
    let mut outcomes = Vec::with_capacity(count);
    let mut applied_index = 0;
    let can_skip = !ordered && !write.commands.can_be_retried() && !write.is_in_transaction();
    let passes = |barrier: Option<&Refusal>, index| {
        can_skip
            && barrier.is_some_and(|refusal| refusal.code == ErrorCode::TenantQuotaExceeded)
            && matches!(statement(index), Ok(Statement::Delete(_)))
    };
    let mut next = 0;
    while next < count {
        let target = &mut targets[database_of(next)];
        let is_passing = passes(target.barrier.as_ref(), next);
        let is_alike = |index| {
            database_of(index) == database_of(next) && passes(target.barrier.as_ref(), index) == is_passing
        };
        let end = (next..count).find(|index| !is_alike(*index)).unwrap_or(count);
        let before = outcomes.len();
        if is_split_by_locks {
            target.check_lock(write);
        }
        if target.barrier.is_none() || is_passing {
            let rules = Rules { ordered, bypass_validation };
            write.commands.swap_part(&mut target.next_part);
            let ran =
                run_range(write, target, next..end, rules, &statement, &mut outcomes, &mut applied_index);
            let ran = ran.await;
            write.commands.swap_part(&mut target.next_part);
            target.barrier = match ran {
                Ok(()) => barrier_among(&outcomes[before..]).cloned().or(target.barrier.take()),
                Err(ServiceError::Refused(refusal))
                    if refusal.is_barrier()
                        && (is_split_by_locks
                            || write.has_taken_effect()
                            || (next..count).any(|index| passes(Some(&refusal), index))) =>
                {
                    Some(refusal)
                }
                Err(error) => return Err(error),
            };
        }
        let has_ended = |outcomes: &[Outcome]| {
            ordered && outcomes[before..].iter().any(|outcome| outcome.result.is_err())
        };
        if let Some(refusal) = &target.barrier {
            // An earlier try may have run the statements. Only an error of the whole call lets a driver report that.
            if refusal.is_lock()
                && write.commands.can_be_retried()
                && !is_split_by_locks
                && !write.has_taken_effect()
            {
                return Err(refusal.clone().into());
            }
            while outcomes.len() < end
                && !has_ended(&outcomes)
                && (is_passing || !passes(Some(refusal), outcomes.len()))
            {
                outcomes.push(Outcome { index: outcomes.len(), result: Err(refusal.clone()) });
            }
        }
        if has_ended(&outcomes) {
            break;
        }
        next = outcomes.len();
    }
    // A statement that finds its database dropped has no entry, and the client must not read an earlier state next.
    if let [_, .., Outcome { result: Ok(last), .. }] = &outcomes[..]
        && last.count == 0
        && last.upserted_id.is_empty()
        && applied_index > 0
    {
        applied_index = write.serving.engine.databases().visible_index().max(applied_index);
    }
    Ok((outcomes, applied_index))
}

/// A database of a batch.
struct Target<'a> {
    name: &'a str,
    /// The batch has several statements.
    is_one_of_many: bool,
    /// Without a database, updates and deletions find nothing, and propose nothing either.
    is_there: bool,
    next_part: u32,
    /// The lock, restore, quota or full disk that it has met. It holds for the rest of the batch, because running statements after
    /// skipped ones would give them other parts than a retry does.
    barrier: Option<Refusal>,
}

/// The options that hold for all statements of a batch.
#[derive(Clone, Copy)]
struct Rules {
    ordered: bool,
    bypass_validation: bool,
}

fn barrier_among(outcomes: &[Outcome]) -> Option<&Refusal> {
    outcomes.iter().filter_map(|outcome| outcome.result.as_ref().err()).find(|refusal| refusal.is_barrier())
}

impl Target<'_> {
    fn check_lock(&mut self, write: &Write) {
        if self.barrier.is_none() {
            self.barrier = write
                .admit(self.name)
                .err()
                .or_else(|| write.serving.engine.tenants().refusal(self.name))
                .map(Refusal::from);
        }
    }
}

/// Runs consecutive statements of one database, until one meets a barrier. Raises `applied_index` to that of the last change.
async fn run_range(
    write: &mut Write,
    target: &Target<'_>,
    range: Range<usize>,
    Rules { ordered, bypass_validation }: Rules,
    statement: &impl Fn(usize) -> Result<Statement, Refusal>,
    outcomes: &mut Vec<Outcome>,
    applied_index: &mut u64,
) -> Result<(), ServiceError> {
    let Target { name: database, is_there, .. } = *target;
    let mut next = range.start;
    let count = range.end;
    let mut offered = MOST_SHARED;
    while next < count {
        let before = outcomes.len();
        if is_there {
            let rest = next..count.min(next + offered);
            run_together(write, database, rest, ordered, statement, outcomes, applied_index).await?;
            let ran = outcomes.len() - before;
            next += ran;
            // Statements that need entries of their own must not cause all later ones to be checked again and again.
            offered = (4 * ran).clamp(2, MOST_SHARED);
            if ordered && outcomes[before..].iter().any(|outcome| outcome.result.is_err()) {
                break;
            }
            if ran > 0 {
                continue;
            }
        }
        match statement(next)? {
            Statement::Insert(collection, document) => {
                let mut documents = vec![document];
                while let Some(Statement::Insert(_, document)) =
                    following(statement, next + documents.len(), count, &collection)?
                {
                    documents.push(document);
                }
                let length = documents.len();
                let batch = InsertBatch::prepare(documents, next, &write.insert_ids(), ordered);
                let inserted =
                    insert::run(write, database, &collection, &batch, ordered, bypass_validation).await?;
                *applied_index = inserted.applied_index.max(*applied_index);
                add_inserts(outcomes, next..next + length, inserted.errors, ordered);
                next += length;
            }
            Statement::Update(action) => {
                let result = match check_of(write, !ordered && target.is_one_of_many)(&action) {
                    Ok(()) if is_there => update::run(write, database, *action, next).await,
                    Ok(()) => Ok(CommandResult::default()),
                    Err(error) => Err(error.into()),
                };
                outcomes.push(outcome(next, result, applied_index)?);
                next += 1;
            }
            Statement::Delete(action) => {
                let result = match check_delete(&action) {
                    Ok(()) if is_there => delete::run(write, database, *action).await,
                    Ok(()) => Ok(CommandResult::default()),
                    Err(error) => Err(error.into()),
                };
                outcomes.push(outcome(next, result, applied_index)?);
                next += 1;
            }
        }
        let last = &outcomes[before..];
        if barrier_among(last).is_some() || (ordered && last.iter().any(|outcome| outcome.result.is_err())) {
            break;
        }
    }
    Ok(())
}

/// Runs the first statements of `rest` while none needs several entries. The others, and those whose database was
/// dropped concurrently, are left to the caller.
async fn run_together(
    write: &mut Write,
    database: &str,
    rest: Range<usize>,
    ordered: bool,
    statement: &impl Fn(usize) -> Result<Statement, Refusal>,
    outcomes: &mut Vec<Outcome>,
    applied_index: &mut u64,
) -> Result<(), ServiceError> {
    if rest.len() < 2 || write.is_in_transaction() {
        return Ok(());
    }
    let first = rest.start;
    let mut actions = Vec::new();
    for index in rest {
        match statement(index)?.into_action(check_of(write, !ordered)) {
            Some(action) => actions.push(action),
            None => break,
        }
    }
    if actions.len() < 2 {
        return Ok(());
    }
    let Some(id) = write.existing_database(database).await? else { return Ok(()) };
    for (index, action) in (first..).zip(&mut actions) {
        match action {
            Action::Update(action) => {
                action.database_id = id.0;
                action.generated_id = Bytes::copy_from_slice(&write.upsert_ids().id(index).bytes());
            }
            Action::Delete(action) => action.database_id = id.0,
            _ => {}
        }
    }
    let results = write.commands.share_entries(&actions, ordered).await?;
    for (place, result) in results.into_iter().enumerate() {
        let modified = result.modified;
        let deleted = result.deleted;
        let result = check(result).map_err(|error| match statement(first + place) {
            Ok(Statement::Update(action)) => {
                partly(in_collection(error, database, &action.collection), modified, "changed")
            }
            Ok(Statement::Delete(_)) => partly(error, deleted, "deleted"),
            _ => error,
        });
        outcomes.push(outcome(first + place, result, applied_index)?);
    }
    Ok(())
}

/// The statement at `index`, if it inserts into the same collection.
fn following(
    statement: &impl Fn(usize) -> Result<Statement, Refusal>,
    index: usize,
    count: usize,
    collection: &str,
) -> Result<Option<Statement>, Refusal> {
    if index >= count {
        return Ok(None);
    }
    let next = statement(index)?;
    Ok(matches!(&next, Statement::Insert(into, _) if into == collection).then_some(next))
}

/// Records for each document of a run whether it was inserted; those behind one that ends an ordered batch had no turn.
fn add_inserts(outcomes: &mut Vec<Outcome>, run: Range<usize>, errors: Vec<(usize, Refusal)>, ordered: bool) {
    let mut errors = errors.into_iter().peekable();
    for index in run {
        let result = match errors.next_if(|(refused, _)| *refused == index) {
            Some((_, refusal)) => Err(refusal),
            None => Ok(Done { count: 1, ..Done::default() }),
        };
        let ends = ordered && result.is_err();
        outcomes.push(Outcome { index, result });
        if ends {
            return;
        }
    }
}

/// Distinguishes a statement that was refused from a call that has failed.
fn outcome(
    index: usize,
    result: Result<CommandResult, ServiceError>,
    applied_index: &mut u64,
) -> Result<Outcome, ServiceError> {
    let result = match result {
        Ok(result) => {
            *applied_index = result.applied_index.max(*applied_index);
            let count = result.matched + result.deleted;
            Ok(Done { count, modified: result.modified, upserted_id: result.upserted_id })
        }
        Err(ServiceError::Refused(refusal)) => Err(refusal),
        Err(error) => return Err(error),
    };
    Ok(Outcome { index, result })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_behind_a_refused_one_have_a_turn_where_there_is_no_order() {
        let refused = || vec![(6, Refusal::argument("no"))];
        for (ordered, expected) in
            [(true, &[(5, true), (6, false)][..]), (false, &[(5, true), (6, false), (7, true)])]
        {
            let mut outcomes = Vec::new();
            add_inserts(&mut outcomes, 5..8, refused(), ordered);
            let found: Vec<_> =
                outcomes.iter().map(|outcome| (outcome.index, outcome.result.is_ok())).collect();
            assert_eq!(found, expected);
        }
    }
}
