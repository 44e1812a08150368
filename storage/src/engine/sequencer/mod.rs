//! On the leader: evaluates the writes of one database in order, and turns their effects into proposals.
//!
//! A write is evaluated on the published state and the effects of all earlier proposals, without waiting for their
//! commit, so that writes share syncs. Its result is true only once its own entry is applied.
//!
//! Invariants:
//! - All proposals for the database come from here, reach Raft in this order, and only in their term. That term has
//!   begun: the published state has all entries of earlier ones.
//! - A proposal that follows a refused one doesn't reach the log: they form a chain.
//! - Nothing is evaluated behind a pending barrier, whose effect no overlay can show: a change of the catalog, a range
//!   deletion, or a command that members evaluate.

mod draft;
mod search;

use std::{
    collections::VecDeque,
    sync::{Arc, OnceLock},
};

use coffer_keyring::{DatabaseId, planted};
use coffer_proto::internal::v1::{Command, CommandResult};
use prost::Message;

use self::draft::{Added, Draft};
pub use self::search::Search;
use super::{
    ADMIN, Engine, SHORT_BYTES,
    apply::databases_of,
    cost_of_byte,
    evaluate::{Effect, evaluate},
    state::{Changes, State},
};
use crate::{
    contain_panic,
    error::StorageError,
    raft_types::{Chain, EFFECTS_FEATURE, Proposal},
};

/// What a call wants in the log.
pub struct Request {
    /// The term that has begun, outside of which it must not be proposed.
    pub term: u64,
    /// One command, unless they are [`Grouping::Shared`]; all for one database, and of one feature version.
    pub commands: Vec<Command>,
    /// How they become an entry.
    pub grouping: Grouping,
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
    /// A search, which holds up nobody, and then a new request.
    Search(Box<Search>),
    /// The first of the shared commands must be sent alone.
    Unshared,
    /// Nothing: a later term has begun.
    TermEnded,
}

/// See the module.
pub struct Sequencer {
    database: DatabaseId,
    term: u64,
    chain: Chain,
    /// Proposals that were not applied when it last looked, in order.
    pending: VecDeque<Pending>,
    /// All their changes.
    overlay: Option<Arc<Changes>>,
}

struct Pending {
    /// Set when the log has it.
    index: Arc<OnceLock<u64>>,
    /// `None` for a barrier.
    changes: Option<Arc<Changes>>,
}

/// The database whose sequencer a command must pass; `None` for commands on the admin database.
pub fn database_of(command: &Command) -> Option<DatabaseId> {
    databases_of(command).pop().filter(|id| *id != ADMIN)
}

/// Whether requests can be evaluated without a blocking thread.
pub fn are_short<'a>(engine: &Engine, requests: impl Iterator<Item = &'a Request>) -> bool {
    let evaluated = requests.filter(|request| request.is_evaluated()).flat_map(|request| &request.commands);
    let mut costs = evaluated.map(|command| Some(command.encoded_len() * cost_of_byte(engine, command)?));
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
    /// Whether all members know effects.
    fn is_evaluated(&self) -> bool {
        self.commands.first().is_some_and(|command| command.feature >= EFFECTS_FEATURE)
    }
}

impl Sequencer {
    /// For a database without pending proposals.
    pub fn new(database: DatabaseId) -> Self {
        Self { database, term: 0, chain: Chain::default(), pending: VecDeque::new(), overlay: None }
    }

    /// Whether `request` has to wait until a barrier is applied or refused.
    pub fn is_blocked(&mut self, engine: &Engine, request: &Request) -> bool {
        if request.term > self.term {
            let ended = std::mem::replace(self, Self { term: request.term, ..Self::new(self.database) });
            // Planted: effects that another leader has discarded or overwritten are still read.
            if planted!(OverlaySurvivesTerm) {
                self.overlay = ended.overlay;
            }
        }
        self.forget_settled(engine.published_index());
        request.term == self.term
            && request.is_evaluated()
            && self.pending.back().is_some_and(|last| last.changes.is_none())
    }

    /// Evaluates a request that [is not blocked](Sequencer::is_blocked). Blocks.
    ///
    /// # Errors
    /// `Panicked`. After other errors the member stops, so that one with a working disk leads.
    pub fn sequence(&mut self, engine: &Engine, request: &Request) -> Result<Step, StorageError> {
        if request.term != self.term {
            return Ok(Step::TermEnded);
        }
        if !request.is_evaluated() {
            return Ok(self.unevaluated(request));
        }
        let step = engine.state(self.database).and_then(|state| {
            let mut state = state.with_overlay(self.overlay.take());
            let step = self.evaluate(&mut state, request);
            self.overlay = state.into_overlay();
            step
        });
        match step {
            // The answer must come from the log, as any other.
            Err(StorageError::DatabaseNotFound(_)) => Ok(self.unevaluated(request)),
            Err(error) if !matches!(error, StorageError::Panicked) && !engine.is_closed() => {
                engine.log.fail(&format!("evaluate a write: {error}"));
                Err(error)
            }
            step => step,
        }
    }

    /// Adds to the overlay of `state` exactly what it proposes.
    fn evaluate(&mut self, state: &mut State, request: &Request) -> Result<Step, StorageError> {
        let mut draft = Draft::new();
        for command in &request.commands {
            let added = evaluate_contained(state, command).and_then(|effect| match request.grouping {
                // The first try is pending: only the members will know the log index that it got.
                _ if effect.result.replayed && effect.result.applied_index == 0 => Ok(Added::LeftToMembers),
                Grouping::Shared { .. } if !effect.result.resume_after.is_empty() => {
                    Ok(Added::Unfinished(effect.result.resume_after))
                }
                Grouping::Alone if search::found_nothing(&effect.result) => {
                    Ok(Added::Unfinished(effect.result.resume_after))
                }
                _ => draft.add(state, command, effect),
            });
            match added {
                Ok(Added::Yes) if !draft.is_complete(request.grouping) => {}
                Ok(Added::Yes) => break,
                // It is the first of the next request.
                _ if !draft.is_empty() => break,
                Ok(Added::Unfinished(after)) if request.grouping == Grouping::Alone => {
                    let search = Search::new(state.clone(), command.clone(), after);
                    return Ok(Step::Search(Box::new(search)));
                }
                Ok(Added::Unfinished(_) | Added::LeftToMembers) => return Ok(self.unevaluated(request)),
                Err(error) => return Err(error),
            }
        }
        let (entry, changes, results) = draft.finish(self.database, &request.commands[0]);
        Ok(Step::Propose(self.propose(&entry, changes), results))
    }

    /// Leaves the evaluation to the members.
    fn unevaluated(&mut self, request: &Request) -> Step {
        match request.grouping {
            Grouping::Shared { .. } => Step::Unshared,
            Grouping::Alone | Grouping::Pipelined => {
                Step::Propose(self.propose(&request.commands[0], None), Vec::new())
            }
        }
    }

    fn propose(&mut self, entry: &Command, changes: Option<Arc<Changes>>) -> Proposal {
        let (link, index) = self.chain.extend();
        self.pending.push_back(Pending { index, changes });
        Proposal::new(entry).linked(link)
    }

    /// Forgets the proposals that are applied, or will never be. States that are taken later contain the former.
    fn forget_settled(&mut self, applied: u64) {
        let before = self.pending.len();
        if self.chain.is_broken() {
            self.pending.retain(|pending| pending.index.get().is_some());
            self.chain = Chain::default();
        }
        while self
            .pending
            .pop_front_if(|first| first.index.get().is_some_and(|index| *index <= applied))
            .is_some()
        {}
        if self.pending.len() < before {
            self.overlay = None;
            for changes in self.pending.iter().filter_map(|pending| pending.changes.clone()) {
                Changes::merge(&mut self.overlay, changes);
            }
        }
    }
}

/// Index builds get an id above those of all earlier ones, which were barriers and so are in the published state.
fn evaluate_contained(state: &State, command: &Command) -> Result<Effect, StorageError> {
    contain_panic(|| evaluate(state, command, state.index + 1))?
}
