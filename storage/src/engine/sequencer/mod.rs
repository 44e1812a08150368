//! On the leader: evaluates the writes of one database in order, and turns their effects into proposals.
//!
//! A write is evaluated on the published state and the effects of all earlier proposals, without waiting for their
//! commit, so that writes share syncs. Its result is true only once its own entry is applied.
//!
//! Invariants:
//! - All proposals for the database come from here, its drop too. They reach Raft in this order, and only in their term. That
//!   term has begun: the published state has all entries of earlier ones.
//! - A proposal that follows a refused one doesn't reach the log: they form a chain.
//! - Nothing is evaluated behind a pending barrier, whose effect no overlay can show: a change of the catalog, a range
//!   deletion, a drop or a conversion.
//! - The write of a client passes the gate of its tenant in the step that proposes it.
//! - Of a tenant's database, nothing but its drop reaches the log unsealed.

mod commit;
mod continuation;
mod draft;
mod growth;
mod search;
mod switch;
mod tenants;

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use coffer_keyring::{DatabaseId, planted};
use coffer_proto::internal::v1::{Command, CommandResult, command::Action};
use prost::Message;

use self::draft::{Added, Draft, preceding};
pub use self::{
    commit::Commit,
    continuation::Continuation,
    search::{Search, window_of},
    switch::{Switch, SwitchKind},
};
use super::{
    SHORT_BYTES,
    apply::databases_of,
    cost_of_byte,
    databases::Databases,
    evaluate::{Effect, Evaluator, Leading, evaluate},
    state::{Changes, State},
    transaction::{Holder, Queued, TransactionManager},
};
use crate::instance::Key;
use crate::meter::Meter;
use crate::{
    contain_panic,
    engine::records::ADMIN,
    error::StorageError,
    raft_types::{Chain, Link, Position, Proposal},
};

/// What a call wants in the log.
pub struct Request {
    /// The term that has begun, outside of which it must not be proposed.
    pub term: u64,
    /// One command, unless they are [`Grouping::Shared`]; all for one database, and of one feature version.
    pub commands: Vec<Command>,
    /// How they become an entry.
    pub grouping: Grouping,
    /// The lock that it has waited for.
    pub turn: Option<Holder>,
    /// That of its caller.
    pub meter: Meter,
    /// That of its statement.
    pub continuation: Continuation,
    /// Whose write it is.
    pub origin: Origin,
    /// The log index of the earliest state that the call has read or written; `None` if the request depends on no earlier step
    /// of its call. A later restore of the database's tenant refuses the request.
    pub depends_on: Option<u64>,
}

/// Whose write a request is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The write of a client, which the state and the quota of the database's tenant can refuse.
    Client,
    /// The member's own work, such as a restore, an expiry or the drops of a tenant's removal.
    Member,
}

/// How commands become an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grouping {
    /// The command gets an entry, even if its window finds nothing.
    Pipelined,
    /// The command gets an entry when its search has found something, or has ended.
    Alone,
    /// The first commands share an entry, as long as each ends within its first window. In an `ordered` batch, one that
    /// fails is the last.
    Shared {
        /// Whether the batch is ordered.
        ordered: bool,
    },
}

/// What a request needs next.
pub enum Step {
    /// To be proposed, before the next request's proposal. The results are those of the commands in the entry, without
    /// their log index; there are none if members evaluate the command.
    Propose(Proposal, Vec<CommandResult>),
    /// The same with several entries, which are proposed in this order. The last one has the effect.
    Span(Vec<Proposal>, Vec<CommandResult>),
    /// To be sequenced again, first of all, when the sequencer is no longer [blocked](Sequencer::is_blocked).
    Again,
    /// A search, which holds up nobody, and then a new request.
    Search(Box<Search>),
    /// The first of the shared commands must be sent alone.
    Unshared,
    /// To wait for a lock, which holds up nobody, and then to be submitted again.
    Locked(Queued),
    /// Nothing: a later term has begun, or Raft has refused a proposal that its search relied on.
    TermEnded,
}

/// On the leader: evaluates the writes of one database in order, and turns their effects into proposals.
pub struct Sequencer {
    database: DatabaseId,
    term: u64,
    chain: Chain,
    /// Proposals that were not applied when it last looked, in order.
    pending: VecDeque<Pending>,
    /// All their changes.
    overlay: Option<Arc<Changes>>,
    /// Whether it has looked for the pieces of an interrupted write.
    has_tidied: bool,
}

struct Pending {
    position: Position,
    /// `None` for a barrier.
    changes: Option<Arc<Changes>>,
}

/// The database whose sequencer a command must pass; `None` for commands that change only the admin database.
pub fn database_of(command: &Command) -> Option<DatabaseId> {
    let database = match &command.action {
        // Planted: a commit that is checked before the drop follows it in the log.
        Some(Action::DropDatabase(drop)) if !planted!(DropOutsideSequencer) => {
            Some(DatabaseId(drop.database_id))
        }
        Some(Action::ConvertDatabase(conversion)) => Some(DatabaseId(conversion.database_id)),
        _ => databases_of(command).pop(),
    };
    database.filter(|id| *id != ADMIN)
}

/// Whether requests can be evaluated without a blocking thread.
pub fn are_short<'a>(manager: &TransactionManager, requests: impl Iterator<Item = &'a Request>) -> bool {
    let commands = requests.flat_map(|request| &request.commands);
    let mut costs =
        commands.map(|command| Some(command.encoded_len() * cost_of_byte(manager.databases(), command)?));
    costs.try_fold(SHORT_BYTES, |left, cost| left.checked_sub(cost?)).is_some()
}

/// The results that the leader has evaluated, now that their entry has had the result `applied`.
pub fn confirmed(mut results: Vec<CommandResult>, applied: CommandResult) -> Vec<CommandResult> {
    // Members have evaluated the command, or its database was dropped before it.
    if results.is_empty() || applied.error.is_some() {
        return vec![applied];
    }
    // A replayed result has the index of the first try.
    for result in results.iter_mut().filter(|result| result.applied_index == 0) {
        result.applied_index = applied.applied_index;
    }
    results
}

impl Request {
    /// One that has not waited yet.
    pub fn new(term: u64, commands: Vec<Command>, grouping: Grouping) -> Self {
        Self {
            term,
            commands,
            grouping,
            turn: None,
            meter: Meter::current(),
            continuation: Continuation::default(),
            origin: Origin::Client,
            depends_on: None,
        }
    }

    /// Refuses a client's request to `database` that continues work from before a restore of that database's tenant.
    fn check_not_restored(&self, databases: &Databases, database: DatabaseId) -> Result<(), StorageError> {
        match self.depends_on.or_else(|| *self.continuation.read_index()) {
            Some(since) if self.origin == Origin::Client => databases.gate().admit_since(database, since),
            _ => Ok(()),
        }
    }
}

impl Sequencer {
    /// For a database without pending proposals.
    pub fn new(database: DatabaseId) -> Self {
        Self {
            database,
            term: 0,
            chain: Chain::default(),
            pending: VecDeque::new(),
            overlay: None,
            has_tidied: false,
        }
    }

    /// Whether an evaluation in `term` has to wait until a barrier is applied or refused.
    pub fn is_blocked(&mut self, manager: &TransactionManager, term: u64) -> bool {
        if term > self.term {
            let ended = std::mem::replace(self, Self { term, ..Self::new(self.database) });
            // Planted: effects that another leader has discarded or overwritten are still read.
            if planted!(OverlaySurvivesTerm) {
                self.overlay = ended.overlay;
            }
        }
        self.forget_settled(manager);
        term == self.term && self.pending.back().is_some_and(|last| last.changes.is_none())
    }

    /// Evaluates a request that [is not blocked](Sequencer::is_blocked). Blocks.
    ///
    /// # Errors
    /// `Panicked`; `Locked`; `DiskFull`; `Cancelled` if the time of the request that this thread works for is over. After other errors the member stops, so that one with a working disk leads.
    pub fn sequence(
        &mut self,
        manager: &TransactionManager,
        request: &Request,
    ) -> Result<Step, StorageError> {
        if request.term != self.term
            || request.continuation.basis().as_ref().is_some_and(|basis| self.has_lost(basis))
        {
            return Ok(Step::TermEnded);
        }
        let databases = manager.databases();
        if request.origin == Origin::Client {
            databases.gate().admit_write(self.database)?;
        }
        let command = &request.commands[0];
        // Each member destroys keys of its own, so a drop stays a command.
        let is_drop = matches!(command.action, Some(Action::DropDatabase(_)));
        let is_conversion = matches!(command.action, Some(Action::ConvertDatabase(_)));
        if is_conversion || (is_drop && databases.name(self.database).is_some()) {
            return match self.drop_or_convert(manager, request) {
                // Members refuse it.
                Err(StorageError::DatabaseNotFound(_)) if is_conversion => {
                    Ok(self.unevaluated(manager, request, command))
                }
                // Only another leader can have dropped it just now.
                Err(StorageError::DatabaseNotFound(_)) => Ok(Step::TermEnded),
                step => stop_on_fault(manager, step),
            };
        }
        if is_drop {
            return Ok(self.unevaluated(manager, request, command));
        }
        // A database's id is the index of its creation: only from there on does its absence mean a drop.
        let is_created = databases.published_index() >= self.database.0;
        let step = tenants::writable_state(databases, self.database).and_then(|state| {
            let mut state = state.with_overlay(self.overlay.take());
            let step = request.meter.clone().during(|| self.evaluate(manager, &mut state, request));
            self.overlay = state.into_overlay();
            step
        });
        match step {
            Err(StorageError::DatabaseNotFound(_)) if databases.is_closed() => Ok(Step::TermEnded),
            // The answer must come from the log, as any other.
            Err(StorageError::DatabaseNotFound(_)) if is_created => {
                Ok(self.unevaluated(manager, request, &tenants::without_documents(command, self.database)))
            }
            Err(StorageError::DatabaseNotFound(_)) => Ok(self.unevaluated(manager, request, command)),
            step => stop_on_fault(manager, step),
        }
    }

    /// Proposes the conversion or the drop of the database, once all earlier proposals are applied.
    fn drop_or_convert(
        &mut self,
        manager: &TransactionManager,
        request: &Request,
    ) -> Result<Step, StorageError> {
        if self.pending.is_empty() {
            let command = tenants::complete(manager.databases(), request.commands[0].clone())?;
            return Ok(self.unevaluated(manager, request, &command));
        }
        Ok(self.wait_for_pending())
    }

    /// Makes a barrier of the last proposal.
    fn wait_for_pending(&mut self) -> Step {
        let last = self.pending.back().expect("something is pending");
        self.pending.push_back(Pending { position: last.position.clone(), changes: None });
        Step::Again
    }

    /// Adds to the overlay of `state` exactly what it proposes.
    fn evaluate(
        &mut self,
        manager: &TransactionManager,
        state: &mut State,
        request: &Request,
    ) -> Result<Step, StorageError> {
        assert!(
            self.pending.back().is_none_or(|last| last.changes.is_some()),
            "nothing is evaluated behind a barrier"
        );
        let is_single = !matches!(request.grouping, Grouping::Shared { .. });
        let has_left_pieces = is_single && !self.has_tidied && state.get(&Key::piece(0))?.is_some();
        let mut draft = Draft::new(is_single);
        let continuation = &request.continuation;
        let (evaluator, leading) = match request.grouping {
            Grouping::Pipelined => (Evaluator::Leader, Leading::default()),
            Grouping::Alone | Grouping::Shared { .. } => {
                // Planted: a write that has waited sets a date before those of the writes ahead of it.
                let current_ms =
                    (!planted!(UnorderedLogTimes)).then(|| manager.databases().log().wall_clock().now_ms());
                (Evaluator::Sequencer, Leading { current_ms, worklist: Some(continuation.worklist()) })
            }
        };
        for command in &request.commands {
            let added = evaluate_contained(state, command, evaluator, leading).and_then(|effect| {
                // A retry still gets the results of the parts that took effect before a restore.
                if !effect.result.replayed {
                    request.check_not_restored(manager.databases(), self.database)?;
                }
                match request.grouping {
                    _ if effect.result.replayed && effect.result.applied_index == 0 => Ok(Added::Repeated),
                    Grouping::Shared { .. } if !effect.result.resume_after.is_empty() => {
                        Ok(Added::Unfinished(effect.result.resume_after))
                    }
                    Grouping::Alone if search::found_nothing(&effect.result) => {
                        Ok(Added::Unfinished(effect.result.resume_after))
                    }
                    Grouping::Alone if search::may_have_missed(command, &effect.result, continuation) => {
                        Ok(Added::Unfinished(Bytes::new()))
                    }
                    _ => {
                        // The retry of a write that has taken effect must get its result, also on a full disk.
                        if !effect.result.replayed {
                            let written = (command, &effect.changes);
                            growth::check_command(
                                manager.databases(),
                                self.database,
                                written,
                                request.origin,
                            )?;
                        }
                        // A deadline must not leave the overlay half changed.
                        coffer_memory::exempt(|| {
                            draft.add(state, command, effect, (manager.conflicts(), request.turn.as_ref()))
                        })
                    }
                }
            });
            match added {
                Ok(Added::Yes) if !draft.is_complete(request.grouping) => {}
                Ok(Added::Yes) => break,
                // It is the first of the next request.
                _ if !draft.is_empty() => break,
                Ok(Added::Locked(queued)) => {
                    if !continuation.worklist().is_empty() {
                        self.note_basis(continuation, state);
                    }
                    return Ok(Step::Locked(queued));
                }
                Ok(Added::Unfinished(after)) if request.grouping == Grouping::Alone => {
                    self.note_basis(continuation, state);
                    return Ok(Step::Search(Box::new(Search::new(state.clone(), request, after))));
                }
                // Apply gives every stored result its log index, so its first try is pending.
                Ok(Added::Repeated) if is_single => return Ok(self.wait_for_pending()),
                // Only a shared command gets here, because a single command can span entries.
                Ok(Added::Unfinished(_) | Added::Repeated | Added::TooLarge) => return Ok(Step::Unshared),
                Err(error) => return Err(error),
            }
        }
        let (mut entry, link, changes, results) = draft.finish(self.database, &request.commands[0]);
        assert!(
            (1..=request.commands.len()).contains(&results.len()),
            "each command of an entry has a result"
        );
        self.has_tidied |= is_single;
        let mut earlier = if is_single { preceding(&mut entry, has_left_pieces) } else { Vec::new() };
        let time_ms = request.commands.iter().map(|command| command.time_ms).max().unwrap_or(0);
        earlier.iter_mut().chain([&mut entry]).try_for_each(|entry| tenants::seal(entry, state, time_ms))?;
        let mut proposals: Vec<_> =
            earlier.iter().map(|piece| self.propose(piece, Link::new(), None)).collect();
        let proposal = self.propose(&entry, link, changes);
        if proposals.is_empty() {
            return Ok(Step::Propose(proposal, results));
        }
        proposals.push(proposal);
        Ok(Step::Span(proposals, results))
    }

    /// Notes that a statement goes on, without an entry, from what it has seen of `state` and the pending proposals.
    fn note_basis(&self, continuation: &Continuation, state: &State) {
        *continuation.read_index() = Some(state.index);
        *continuation.basis() = self.pending.back().map(|last| last.position.clone());
    }

    /// Whether a proposal is not in the log, and the next one doesn't depend on it either.
    fn has_lost(&self, proposal: &Position) -> bool {
        proposal.index().is_none() && !self.pending.iter().any(|pending| pending.position.is(proposal))
    }

    /// Has a shared command sent alone. For any other, proposes `entry`: a drop, a conversion, or a command for a missing database.
    fn unevaluated(&mut self, manager: &TransactionManager, request: &Request, entry: &Command) -> Step {
        match request.grouping {
            Grouping::Shared { .. } => Step::Unshared,
            Grouping::Alone | Grouping::Pipelined => {
                let link = Link::new();
                manager.conflicts().admit_unknown(self.database, link.position());
                Step::Propose(self.propose(entry, link, None), Vec::new())
            }
        }
    }

    fn propose(&mut self, entry: &Command, mut link: Link, changes: Option<Arc<Changes>>) -> Proposal {
        link.extend(&self.chain);
        self.pending.push_back(Pending { position: link.position().clone(), changes });
        Proposal::new(entry).linked(link)
    }

    /// Forgets the proposals that are applied, or will never be. States that are taken later contain the former.
    fn forget_settled(&mut self, manager: &TransactionManager) {
        let applied = manager.databases().published_index();
        let before = self.pending.len();
        if self.chain.is_broken() {
            self.pending.retain(|pending| pending.position.index().is_some());
            self.chain = Chain::default();
        }
        while self
            .pending
            .pop_front_if(|first| first.position.index().is_some_and(|index| index <= applied))
            .is_some()
        {}
        if self.pending.len() < before || before == 0 {
            manager.conflicts().forget_settled(applied);
        }
        if self.pending.len() < before {
            self.overlay = None;
            for changes in self.pending.iter().filter_map(|pending| pending.changes.clone()) {
                Changes::merge(&mut self.overlay, changes);
            }
        }
    }
}

/// Stops the member after an error that is neither the request's nor a panic, so that one with a working disk leads.
fn stop_on_fault<T>(manager: &TransactionManager, step: Result<T, StorageError>) -> Result<T, StorageError> {
    if let Err(error) = &step
        && !matches!(
            error,
            StorageError::Panicked
                | StorageError::Cancelled
                | StorageError::Document(_)
                | StorageError::Locked(_)
                | StorageError::DiskFull(_)
        )
        && !manager.databases().is_closed()
    {
        manager.databases().log().fail(&format!("evaluate a write: {error}"));
    }
    step
}

/// Index builds get an id above those of all earlier ones, which were barriers and so are in the published state.
fn evaluate_contained(
    state: &State,
    command: &Command,
    evaluator: Evaluator,
    leading: Leading<'_>,
) -> Result<Effect, StorageError> {
    let effect = contain_panic(|| evaluate(state, command, state.index + 1, evaluator, leading))?;
    // An evaluation that was interrupted may have taken that for an error of the command, or for a document that doesn't match.
    coffer_memory::shortage().map_or(effect, |_| Err(StorageError::Cancelled))
}
