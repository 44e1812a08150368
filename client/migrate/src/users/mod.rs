//! Moves users and roles with the keys of their passwords, in the way of `mongorestore`.

mod planned_action;

use std::collections::{BTreeMap, BTreeSet};

use bson::{Bson, Document, doc};
use coffer_document::ErrorCode;

pub use self::planned_action::PlannedAction;
use self::planned_action::{KEEPS_OWN, Policy, gained_roles};
use crate::error::unless;
use crate::server::documents_in;
use crate::target::state::{self, Finished, State};
use crate::{Error, Migration, Server};

/// Users, or roles.
#[derive(Clone, Copy)]
pub struct Table {
    /// Also the field with the name.
    pub kind: &'static str,
    drop: &'static str,
    merge: &'static str,
}

/// Roles first: dropping one takes it from its users.
pub const TABLES: [Table; 2] = [
    Table { kind: "role", drop: "dropRole", merge: "tempRolesCollection" },
    Table { kind: "user", drop: "dropUser", merge: "tempUsersCollection" },
];

/// By kind and `_id`, such as `user admin.ada`.
type Entries = BTreeMap<String, Document>;

impl Table {
    async fn read(self, server: &Server) -> Result<Entries, Error> {
        let documents = server.list("admin", doc! { "find": format!("system.{}s", self.kind) }).await?;
        Ok(documents.into_iter().map(|entry| (self.id(&entry), entry)).collect())
    }

    pub fn id(self, entry: &Document) -> String {
        format!(
            "{} {}.{}",
            self.kind,
            entry.get_str("db").unwrap_or_default(),
            entry.get_str(self.kind).unwrap_or_default()
        )
    }

    /// Those of `present` that no migration changes: its own login with its roles, and project owners.
    async fn protected(self, target: &Server, present: &Entries) -> Result<BTreeSet<String>, Error> {
        let status = target.run("admin", doc! { "connectionStatus": 1 }).await?;
        let own = documents_in(
            status.get_document("authInfo")?,
            if self.kind == "user" { "authenticatedUsers" } else { "authenticatedUserRoles" },
        );
        let owners =
            present.values().filter(|entry| target.is_coffer && documents_in(entry, "roles").any(owns_key));
        Ok(own.chain(owners).map(|entry| self.id(entry)).collect())
    }

    /// The users that Coffer leaves out of `shown`. MongoDB shows all or none.
    async fn hidden(self, source: &Server, shown: &Entries) -> Result<BTreeSet<String>, Error> {
        if self.kind != "user" || !source.is_coffer {
            return Ok(BTreeSet::new());
        }
        let all = source.run("admin", doc! { "usersInfo": { "forAllDBs": true } }).await?;
        Ok(documents_in(&all, "users")
            .map(|user| self.id(user))
            .filter(|id| !shown.contains_key(id))
            .collect())
    }

    /// Those of both sides, with what becomes of each. Without a `target`, it is an empty one.
    pub async fn survey(
        self,
        source: &Server,
        target: Option<&Server>,
        mut policy: Policy,
    ) -> Result<Vec<Account>, Error> {
        let mut wanted = self.read(source).await?;
        let mut present = Entries::new();
        policy.hidden = self.hidden(source, &wanted).await?;
        if let Some(target) = target {
            present = self.read(target).await?;
            policy.protected = self.protected(target, &present).await?;
        }
        let ids: BTreeSet<_> = wanted.keys().chain(present.keys()).chain(&policy.hidden).cloned().collect();
        let accounts = ids.into_iter().map(|id| {
            let source = wanted.remove(&id).map(normalized);
            let target = present.remove(&id).map(normalized);
            Account {
                planned_action: policy.planned_action(&id, source.as_ref(), target.as_ref()),
                id,
                source,
                target,
            }
        });
        Ok(accounts.filter(|account| account.planned_action != PlannedAction::Unrelated).collect())
    }
}

pub fn owns_key(role: &Document) -> bool {
    *role == doc! { "role": "projectOwner", "db": "admin" }
}

/// A user or a role.
pub struct Account {
    pub id: String,
    pub source: Option<Document>,
    pub target: Option<Document>,
    pub planned_action: PlannedAction,
}

impl Account {
    /// Whether the target has yet to be changed for it.
    pub fn differs(&self) -> bool {
        matches!(
            self.planned_action,
            PlannedAction::Created | PlannedAction::Replaced | PlannedAction::Dropped
        )
    }

    /// The note for the operator about the planned action, if one is needed.
    pub fn note(&self) -> Option<String> {
        match self.planned_action {
            PlannedAction::Stays(why) => Some(why.to_owned()),
            PlannedAction::Dropped => {
                Some("the source no longer has it, so it is dropped in the target".to_owned())
            }
            PlannedAction::Replaced => {
                let gained = gained_roles(self.source.as_ref()?, self.target.as_ref()?).join(", ");
                let rights = if gained.is_empty() { gained } else { format!(", and gains the {gained}") };
                Some(format!("it replaces the target's{rights}"))
            }
            PlannedAction::Unrelated | PlannedAction::Equal | PlannedAction::Created => None,
        }
    }
}

/// The policy of a migration that has this `state`, or would begin with it.
pub async fn policy(source: &Server, target: Option<&Server>, state: &State) -> Result<Policy, Error> {
    let moved_from = |history: &[Finished], from: &Server| {
        let own: Vec<_> = history.iter().filter(|finished| finished.source.is_same(&from.set)).collect();
        (!own.is_empty()).then(|| own.iter().flat_map(|finished| finished.moved.clone()).collect())
    };
    let into_source = unless(&[ErrorCode::Unauthorized], state::history(source).await)?.unwrap_or_default();
    let returning = target.and_then(|target| moved_from(&into_source, target));
    Ok(Policy {
        replaces: state.replaces,
        // A dump leaves no record.
        is_way_back: returning.is_some()
            || (source.is_coffer && target.is_some_and(|target| !target.is_coffer)),
        moved: state.moved.clone(),
        returning: returning.unwrap_or_default(),
        handed_over: moved_from(&state.finished, source).unwrap_or_default(),
        ..Policy::default()
    })
}

impl Migration {
    /// Without a migration in progress, the target should have all that the source has.
    pub(crate) async fn accounts(&self, table: Table, state: Option<&State>) -> Result<Vec<Account>, Error> {
        if self.selection.skips_users {
            return Ok(Vec::new());
        }
        let policy = match state {
            Some(state) => policy(&self.source, Some(&self.target), state).await?,
            None => Policy { replaces: true, ..Policy::default() },
        };
        table.survey(&self.source, Some(&self.target), policy).await
    }

    pub(crate) async fn align_users(&self) -> Result<(), Error> {
        let mut state = self.target.state().await?;
        for table in TABLES {
            let mut accounts = self.accounts(table, Some(&state)).await?;
            self.adopt(&accounts, &mut state.moved).await?;
            if table.kind == "role" && self.update_roles(&accounts).await? {
                accounts = self.accounts(table, Some(&state)).await?;
            }
            // Dropping a role also changes those that inherit it.
            let mut dropped = BTreeSet::new();
            loop {
                let differing = accounts.iter().filter(|one| one.differs());
                let outdated: Vec<_> = differing
                    .filter_map(|one| one.target.as_ref().filter(|_| dropped.insert(one.id.clone())))
                    .collect();
                if outdated.is_empty() {
                    break;
                }
                for entry in outdated {
                    self.target
                        .change(entry.get_str("db")?, doc! { table.drop: entry.get(table.kind) })
                        .await?;
                }
                accounts = self.accounts(table, Some(&state)).await?;
            }
            self.adopt(&accounts, &mut state.moved).await?;
            let missing: Vec<_> =
                accounts.into_iter().filter(Account::differs).filter_map(|one| one.source).collect();
            if !missing.is_empty() {
                self.merge(table, missing).await?;
            }
        }
        Ok(())
    }

    /// Says what becomes of them, and notes those that follow the source from now on: also equal ones, or they would
    /// outlive their drop.
    async fn adopt(&self, accounts: &[Account], moved: &mut BTreeSet<String>) -> Result<(), Error> {
        let before = moved.len();
        for account in accounts {
            if let Some(note) = account.note().filter(|note| note != KEEPS_OWN) {
                self.notice(format!("{}: {note}", account.id));
            }
            if account.differs() || account.planned_action == PlannedAction::Equal {
                moved.insert(account.id.clone());
            }
        }
        if moved.len() == before { Ok(()) } else { self.target.save("moved", &*moved).await }
    }

    /// Changes roles in place, as a drop would take them from the target's own users. Returns whether there were any.
    async fn update_roles(&self, roles: &[Account]) -> Result<bool, Error> {
        let of = |planned_action| {
            roles
                .iter()
                .filter(move |role| role.planned_action == planned_action)
                .filter_map(|role| role.source.as_ref())
        };
        if of(PlannedAction::Replaced).next().is_none() {
            return Ok(false);
        }
        // They may inherit these.
        let created: Vec<_> = of(PlannedAction::Created).cloned().collect();
        if !created.is_empty() {
            self.merge(TABLES[0], created).await?;
        }
        for role in of(PlannedAction::Replaced) {
            let mut update = doc! { "updateRole": role.get("role") };
            for field in ["privileges", "roles", "authenticationRestrictions"] {
                update.insert(field, role.get_array(field).cloned().unwrap_or_default());
            }
            match self.target.change(role.get_str("db")?, update).await {
                // Only a restore takes a built-in role that the target lacks.
                Err(error @ Error::Command { .. }) if !error.is_transient() => self.notice(format!(
                    "{}: it is dropped and made anew, so grant it again to those whom only the target has ({error})",
                    TABLES[0].id(role)
                )),
                updated => updated?,
            }
        }
        Ok(true)
    }

    async fn merge(&self, table: Table, entries: Vec<Document>) -> Result<(), Error> {
        let staging = format!("temp{}s", table.kind);
        let clear = async || {
            unless(
                &[ErrorCode::NamespaceNotFound],
                self.target.change("admin", doc! { "drop": &staging }).await,
            )
            .map(drop)
        };
        clear().await?;
        self.target.change("admin", doc! { "insert": &staging, "documents": entries }).await?;
        let merged = self.target.change("admin", doc! { "_mergeAuthzCollections": 1, table.merge: format!("admin.{staging}"), "db": "", "drop": false }).await;
        merged.and(clear().await)
    }
}

/// In an order that doesn't depend on the server, and without the role that never moves.
fn normalized(mut entry: Document) -> Document {
    if let Ok(roles) = entry.get_array_mut("roles") {
        roles.retain(|role| !role.as_document().is_some_and(owns_key));
        roles.sort_by_cached_key(|role| role.as_document().map(|role| TABLES[0].id(role)));
        roles.dedup();
    }
    for privilege in entry.get_array_mut("privileges").into_iter().flatten().filter_map(Bson::as_document_mut)
    {
        privilege
            .get_array_mut("actions")
            .into_iter()
            .for_each(|actions| actions.sort_by_cached_key(Bson::to_string));
    }
    if entry.get_array("authenticationRestrictions").is_ok_and(Vec::is_empty) {
        entry.remove("authenticationRestrictions");
    }
    entry
}
