//! Moves users and roles with the keys of their passwords, in the way of `mongorestore`.

use std::collections::{BTreeMap, BTreeSet};

use bson::{Bson, Document, doc};

use crate::error::{NAMESPACE_NOT_FOUND, unless};
use crate::server::documents_in;
use crate::state::State;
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
pub type Entries = BTreeMap<String, Document>;

impl Table {
    pub async fn read(self, server: &Server) -> Result<Entries, Error> {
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
    pub async fn protected(self, target: &Server, present: &Entries) -> Result<BTreeSet<String>, Error> {
        let status = target.run("admin", doc! { "connectionStatus": 1 }).await?;
        let own = documents_in(
            status.get_document("authInfo")?,
            if self.kind == "user" { "authenticatedUsers" } else { "authenticatedUserRoles" },
        );
        let owners =
            present.values().filter(|entry| target.is_coffer && documents_in(entry, "roles").any(owns_key));
        Ok(own.chain(owners).map(|entry| self.id(entry)).collect())
    }
}

pub fn owns_key(role: &Document) -> bool {
    *role == doc! { "role": "projectOwner", "db": "admin" }
}

/// A user or a role that the two sides don't agree on.
pub struct Mismatch {
    pub id: String,
    pub source: Option<Document>,
    pub target: Option<Document>,
}

impl Migration {
    /// Leaves out what the target has of its own.
    pub(crate) async fn mismatches(
        &self,
        table: Table,
        state: Option<&State>,
    ) -> Result<Vec<Mismatch>, Error> {
        if self.selection.skips_users {
            return Ok(Vec::new());
        }
        let (mut source, mut target) = tokio::try_join!(table.read(&self.source), table.read(&self.target))?;
        let protected = table.protected(&self.target, &target).await?;
        let ids: BTreeSet<_> =
            source.keys().chain(state.iter().flat_map(|state| &state.moved)).cloned().collect();
        let all = ids.difference(&protected).map(|id| Mismatch {
            id: id.clone(),
            source: source.remove(id).map(normalized),
            target: target.remove(id).map(normalized),
        });
        let is_ours = |one: &Mismatch| {
            one.target.is_none() || state.is_none_or(|state| state.replaces || state.moved.contains(&one.id))
        };
        let content = |entry: &Option<Document>| {
            Some(entry.clone()?.into_iter().filter(|(field, _)| field != "userId").collect::<Document>())
        };
        Ok(all.filter(|one| is_ours(one) && content(&one.source) != content(&one.target)).collect())
    }

    pub(crate) async fn align_users(&self) -> Result<(), Error> {
        let mut state = self.state().await?;
        for table in TABLES {
            // Dropping a role also changes those that inherit it.
            let mut dropped = BTreeSet::new();
            let missing = loop {
                let mismatches = self.mismatches(table, Some(&state)).await?;
                let outdated: Vec<_> = mismatches
                    .iter()
                    .filter_map(|one| one.target.as_ref().filter(|_| dropped.insert(one.id.clone())))
                    .collect();
                if outdated.is_empty() {
                    break mismatches;
                }
                for entry in outdated {
                    self.target
                        .change(entry.get_str("db")?, doc! { table.drop: entry.get(table.kind) })
                        .await?;
                }
            };
            if !missing.is_empty() {
                state.moved.extend(missing.iter().map(|one| one.id.clone()));
                self.save("moved", &state.moved).await?;
                self.merge(table, missing.into_iter().filter_map(|one| one.source).collect()).await?;
            }
        }
        Ok(())
    }

    async fn merge(&self, table: Table, entries: Vec<Document>) -> Result<(), Error> {
        let staging = format!("temp{}s", table.kind);
        let clear = async || {
            unless(&[NAMESPACE_NOT_FOUND], self.target.change("admin", doc! { "drop": &staging }).await)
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
