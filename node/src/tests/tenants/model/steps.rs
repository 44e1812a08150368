//! The steps of a run, and how they are drawn. Pure code: a seed gives the same steps whatever the outcomes of races are.

use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;

use super::state::{Erasure, Model, Tenant};

/// Most tenants that are not erased. Each check reads every tenant with every login.
const MAX_TENANTS: usize = 3;

/// Most former stores. A replica set has room for three.
const MAX_FORMER_STORES: usize = 2;

/// The kinds of steps. An action's subject is the tenant of its [`Step`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Creates a tenant by its first writes, and a login for that tenant.
    SignUp,
    /// Writes documents, and notes the state after them as a moment for restores.
    Write,
    /// Gives the tenant an index with `prepareUnique` over duplicates, and notes the state as a moment for restores.
    PrepareUniqueIndex,
    SetKey,
    /// Suspends the tenant, or resumes a suspended one.
    ToggleSuspension,
    /// Restores the tenant in place.
    Restore,
    /// Removes the tenant with its databases, while several clients write.
    Remove,
    /// Restores a removed tenant.
    Return,
    /// Orders an erasure with a waiting time that outlasts the run.
    OrderErasure,
    CancelErasure,
    /// Erases the tenant now.
    Erase,
    /// Orders a restore of the tenant, and at once its erasure.
    EraseDuringRestore,
    /// Adds a member, and removes another one that has died.
    ReplaceMember,
    ChangeStore,
    ForgetStore,
    /// Attests all members and stores that have left the replica set, without wiping them.
    Attest,
    /// Runs `cofferd restore` for a new replica set, and sets its backups.
    RestoreWholeSet,
    /// Runs `cofferd recover` on one member, and adds two members.
    Recover,
    /// Copies the data directory of a follower.
    TakeSnapshot,
    /// Loses all members, and recovers from the snapshot. If the backups have moved since, follows the advice to restore them.
    RecoverFromSnapshot,
    /// Recovers from a member that has missed the creation of databases, without the backups, and restores the tenant to that lost history.
    Fork,
    /// Damages one of the tenant's databases on a member, and waits for its repair.
    Damage,
}

#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) action: Action,
    /// Empty if the action is about the whole replica set.
    pub(super) tenant: String,
    /// The position of the model's moment to restore. `None`: the present state.
    pub(super) moment: Option<usize>,
    /// Selects the member that dies or survives, and whether a restored replica set gets a new store.
    pub(super) choice: usize,
    /// The tenant that gets writes during the step.
    pub(super) written_tenant: Option<String>,
    /// The leader is killed at a pause point of the action, after it has passed this many.
    pub(super) kill_after: Option<usize>,
}

impl Step {
    /// The action without a kill and without concurrent writes.
    pub(super) fn plain(action: Action, tenant: &str) -> Self {
        Self {
            action,
            tenant: tenant.to_owned(),
            moment: None,
            choice: 0,
            written_tenant: None,
            kill_after: None,
        }
    }

    /// Draws one of the `actions` that the manual allows in the state of `model`.
    pub(super) fn draw(rng: &mut ChaCha8Rng, actions: &[Action], model: &Model) -> Self {
        loop {
            if let Some(step) = Self::draw_details(*actions.choose(rng).unwrap(), rng, model) {
                return step;
            }
        }
    }

    /// Returns `None` if `action` is not possible now.
    fn draw_details(action: Action, rng: &mut ChaCha8Rng, model: &Model) -> Option<Self> {
        let mut step = Self::plain(action, subjects(action, model).choose(rng)?);
        step.choice = rng.random_range(0..6);
        let positions = 0..model.moments.len();
        if action == Action::Restore {
            let had_data = |position: &usize| {
                model.moments[*position].tenants.get(&step.tenant).is_some_and(Tenant::is_alive)
            };
            step.moment = Some(*Vec::from_iter(positions.filter(had_data)).choose(rng)?);
        } else if action == Action::RestoreWholeSet && rng.random_bool(0.7) {
            step.moment = Vec::from_iter(positions).choose(rng).copied();
        }

        let serving = model.names(Tenant::is_serving);
        step.written_tenant = match action {
            // These actions end all members, or need a state at rest for their moment.
            Action::RestoreWholeSet
            | Action::Recover
            | Action::RecoverFromSnapshot
            | Action::Fork
            | Action::SignUp
            | Action::Write
            | Action::PrepareUniqueIndex => None,
            _ if serving.contains(&step.tenant) && (action == Action::Remove || rng.random_bool(0.5)) => {
                Some(step.tenant.clone())
            }
            _ => serving.choose(rng).cloned().filter(|_| rng.random_bool(0.5)),
        };
        let has_pause_points = matches!(
            action,
            Action::SetKey
                | Action::Restore
                | Action::Remove
                | Action::Return
                | Action::Erase
                | Action::EraseDuringRestore
        );
        step.kill_after = (has_pause_points && rng.random_bool(0.3)).then(|| rng.random_range(0..6));
        Some(step)
    }
}

/// The tenants that `action` is possible for. A possible action on the whole replica set has the empty name.
fn subjects(action: Action, model: &Model) -> Vec<String> {
    let only_if = |is_possible: bool, name: String| Vec::from_iter(is_possible.then_some(name));
    let unerased = model.names(|tenant| tenant.erasure != Erasure::Done);
    match action {
        Action::SignUp => only_if(unerased.len() < MAX_TENANTS, format!("t{}", model.sign_ups)),
        Action::Write | Action::Damage => model.names(Tenant::is_serving),
        Action::Fork if model.former_stores.len() < MAX_FORMER_STORES => model.names(Tenant::is_serving),
        Action::Fork => Vec::new(),
        Action::PrepareUniqueIndex => {
            model.names(|tenant| tenant.is_serving() && !tenant.data.has_prepared_index)
        }
        Action::SetKey
        | Action::ToggleSuspension
        | Action::Restore
        | Action::Remove
        | Action::EraseDuringRestore => model.names(Tenant::is_alive),
        Action::Return => model.names(Tenant::can_return),
        Action::OrderErasure => model.names(|tenant| tenant.erasure == Erasure::NotOrdered),
        Action::CancelErasure => model.names(|tenant| tenant.erasure == Erasure::Waiting),
        Action::Erase => unerased,
        Action::ChangeStore => only_if(model.former_stores.len() < MAX_FORMER_STORES, String::new()),
        Action::ForgetStore => only_if(!model.former_stores.is_empty(), String::new()),
        Action::Attest => only_if(model.has_unattested_places, String::new()),
        Action::TakeSnapshot => only_if(model.volume_snapshot.is_none(), String::new()),
        Action::RecoverFromSnapshot => only_if(model.volume_snapshot.is_some(), String::new()),
        Action::ReplaceMember | Action::RestoreWholeSet | Action::Recover => vec![String::new()],
    }
}
