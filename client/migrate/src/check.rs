//! `check`: what will move, what won't and why, and how large it is.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use bson::{Document, doc};
use coffer_document::ErrorCode;
use coffer_document::{DocumentError, Filter, IndexSpec, Pipeline, Variables, validate_namespace};
use serde::Serialize;

use crate::catalog::{Catalog, Namespace, Selection};
use crate::changes::Changes;
use crate::definition::{Definition, Kind};
use crate::error::unless;
use crate::quiet::UNSEEN_TRANSACTIONS;
use crate::search_indexes;
use crate::server::documents_in;
use crate::split::Router;
use crate::target::state::{self, State};
use crate::tenant_keys;
use crate::users::{self, PlannedAction, TABLES, owns_key};
use crate::{Error, Pending, Server};

/// Those of `create` that Coffer has.
const OPTIONS: [&str; 13] = [
    "capped",
    "changeStreamPreAndPostImages",
    "clusteredIndex",
    "collation",
    "expireAfterSeconds",
    "max",
    "pipeline",
    "size",
    "timeseries",
    "validationAction",
    "validationLevel",
    "validator",
    "viewOn",
];

/// Built-in roles of only one of the two.
const ROLES_OF_COFFER: [&str; 3] = ["monitor", "organizationOwner", "projectOwner"];
const ROLES_OF_MONGODB: [&str; 7] = [
    "__queryableBackup",
    "__system",
    "clusterManager",
    "directShardOperations",
    "enableSharding",
    "hostManager",
    "searchCoordinator",
];

/// The options of [`check`].
#[derive(Debug)]
pub struct CheckOptions {
    /// Whether collections, users and roles that the target already has may be replaced.
    pub replaces: bool,
    /// Whether every document is read, to find those that Coffer would refuse.
    pub reads_documents: bool,
}

/// An object of the source.
#[derive(Debug, Serialize)]
pub struct Item {
    /// Such as `collection`, `index` or `user`.
    pub kind: &'static str,
    /// Its full name.
    pub name: String,
    /// Of a collection.
    pub documents: Option<u64>,
    /// Of those, as the source counts them.
    pub bytes: Option<u64>,
    /// What becomes of it.
    pub verdict: Verdict,
    /// Why, and what to do.
    pub note: String,
}

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", self.kind, self.name, self.note)
    }
}

/// See [`Item`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// It moves as it is.
    Moves,
    /// It moves, but something is different afterwards.
    Changes,
    /// The target keeps its own.
    Stays,
    /// Only the target has it, and loses it.
    Dropped,
    /// It can't move, and `run` doesn't begin.
    Blocks,
}

pub(crate) type Remark = Option<(Verdict, String)>;

pub(crate) fn item(kind: &'static str, name: impl ToString, remark: Remark) -> Item {
    let (verdict, note) = remark.unwrap_or((Verdict::Moves, String::new()));
    Item { kind, name: name.to_string(), documents: None, bytes: None, verdict, note }
}

pub(crate) fn blocks(why: impl ToString) -> Remark {
    Some((Verdict::Blocks, why.to_string()))
}

/// Changes nothing. Without a `target`, it is an empty Coffer.
///
/// # Errors
/// A side is unavailable, or refuses to list its collections.
pub fn check<'a>(
    source: &'a Server,
    target: Option<&'a Server>,
    selection: &'a Selection,
    options: &'a CheckOptions,
) -> Pending<'a, Vec<Item>> {
    Box::pin(async move {
        let finished = match target {
            Some(target) => state::history(target).await?,
            None => Vec::new(),
        };
        let router = Router::new(selection, &source.set, target.map(|target| &target.set), &finished)?;
        let mut items =
            Vec::from_iter(obstacle("login", source, source.require_rights(selection.databases()).await)?);
        let has_rights = items.is_empty();
        for server in [source].into_iter().chain(target) {
            items.extend(obstacle("change stream", server, check_stream(server, selection).await)?);
        }
        // What this login sees of the source would mislead.
        if !has_rights {
            return Ok(items);
        }
        if source.has_streams && source.open_writes(selection).await?.is_none() {
            items.push(item(
                "login",
                &source.set.name,
                Some((Verdict::Changes, UNSEEN_TRANSACTIONS.to_owned())),
            ));
        }
        let is_within_one_set = target.is_some_and(|target| target.set.is_same(&source.set));
        if !is_within_one_set
            && unless(&[ErrorCode::Unauthorized], state::read(source).await)?.flatten().is_some()
        {
            items.push(item(
                "database",
                state::DATABASE,
                blocks("the source is the target of a migration: finish that first"),
            ));
        }
        let catalog = source.catalog(&source.databases().await?, selection).await?;
        for pattern in
            selection.include.chunks(1).filter(|pattern| !catalog.keys().any(|name| name.matches(pattern)))
        {
            items.push(item("pattern", &pattern[0], blocks("no collection matches this --include")));
        }
        let state = State { finished, ..State::default() };
        let mut plan = Plan { source, target, state, is_in_progress: false, is_split: router.is_some() };
        if let Some(target) = target {
            let mut databases: BTreeSet<_> = catalog.keys().map(|name| name.database.as_str()).collect();
            for database in databases
                .iter()
                .filter(|database| router.as_ref().is_none_or(|router| router.fills(database)))
            {
                let remark = tenant_keys::check(source, target, database).await?;
                items.extend(remark.is_some().then(|| item("database", database, remark)));
            }
            let filled = router.as_ref().map(Router::in_target);
            databases = filled.as_ref().map_or(databases, Selection::databases);
            items.extend(obstacle("login", target, target.require_rights(databases).await)?);
            if let Some(state) = state::read(target).await? {
                plan.state = state;
                plan.is_in_progress = true;
            }
        }
        plan.state.replaces |= options.replaces;
        items.extend(plan.handed_over(&catalog).await?);
        if let Some(router) = &router {
            items.extend(
                router
                    .survey(source, target, &catalog, (!plan.is_in_progress).then_some(&plan.state))
                    .await?,
            );
        }
        for (name, definition) in &catalog {
            items.extend(plan.collection(name, definition, options.reads_documents).await?);
        }
        items.extend(search_indexes::check(source, target, &catalog).await?);
        if !selection.skips_users {
            match plan.users().await {
                Err(error) if !error.is_transient() => items.push(item(
                    "users",
                    "admin",
                    blocks(format!(
                        "{error}; use the roles backup in the source and root in the target, or --skip-users"
                    )),
                )),
                users => items.extend(users?),
            }
        }
        Ok(items)
    })
}

/// A lasting failure of a side is an item.
fn obstacle(kind: &'static str, side: &Server, checked: Result<(), Error>) -> Result<Option<Item>, Error> {
    match checked {
        Err(error) if !error.is_transient() => {
            Ok(Some(item(kind, &side.set.name, blocks(with_advice(&error)))))
        }
        checked => checked.map(|()| None),
    }
}

/// The migration that `run` would begin or continue.
struct Plan<'a> {
    source: &'a Server,
    target: Option<&'a Server>,
    state: State,
    is_in_progress: bool,
    is_split: bool,
}

impl Plan<'_> {
    fn is_to_coffer(&self) -> bool {
        self.target.is_none_or(|target| target.is_coffer)
    }

    /// A split writes to other collections, which its survey looks at.
    async fn target_has(&self, name: &Namespace) -> Result<bool, Error> {
        let Some(target) = self.target.filter(|_| !self.is_split) else { return Ok(false) };
        Ok(target.definition(name).await?.is_some())
    }

    /// The first collection that applications may be using in the target by now.
    async fn handed_over(&self, catalog: &Catalog) -> Result<Option<Item>, Error> {
        for name in catalog.keys().filter(|_| !self.is_in_progress) {
            for finished in &self.state.finished {
                // From the same source, it would come back even if they have dropped it.
                if (finished.source.is_same(&self.source.set) && finished.has_moved(name))
                    || (finished.may_have_written(name) && self.target_has(name).await?)
                {
                    return Ok(Some(item(
                        "migration",
                        &finished.source.name,
                        blocks(finished.refusal(name)),
                    )));
                }
            }
        }
        Ok(None)
    }

    async fn collection(
        &self,
        name: &Namespace,
        definition: &Definition,
        reads_documents: bool,
    ) -> Result<Vec<Item>, Error> {
        let unsupported = check_collection(name, definition).err().filter(|_| self.is_to_coffer());
        // What a migration in progress has made is no obstacle.
        let may_replace = self.state.replaces || self.is_in_progress;
        let remark = match unsupported {
            Some(error) => blocks(format!("{}; change it, or leave it out with --exclude", error.message)),
            None if !may_replace && self.target_has(name).await? => {
                blocks("the target has it already: replace it with --drop, or leave it out with --exclude")
            }
            None => None,
        };
        let size = (definition.kind() != Kind::View).then_some(self.source.size(name, definition).await?);
        let mut items = vec![Item {
            documents: size.map(|size| size.documents),
            bytes: size.map(|size| size.bytes),
            ..item(kind_name(definition), name, remark)
        }];
        for (index, specification) in &definition.indexes {
            let error = check_index(specification, definition.kind(), self.is_to_coffer()).err();
            items.push(item(
                "index",
                format!("{name}: {index}"),
                error.and_then(|error| blocks(format!("{}; drop it in the source", error.message))),
            ));
        }
        // Whatever Coffer stores, both can.
        if let Some(size) = size.filter(|_| reads_documents && self.is_to_coffer() && !self.source.is_coffer)
        {
            let obstacles = self.source.obstacles_in(name, definition, size).await?;
            for (which, why) in obstacles.named {
                items.push(item(
                    "document",
                    format!("{name}: {which}"),
                    blocks(format!("{why}; change it in the source")),
                ));
            }
            if obstacles.without_id > 0 {
                let note = format!("those without an _id get one: {}", obstacles.without_id);
                items.push(item("documents", name, Some((Verdict::Changes, note))));
            }
            if obstacles.further > 0 {
                items.push(item("documents", name, blocks(format!("{} more can't move", obstacles.further))));
            }
        }
        Ok(items)
    }

    async fn users(&self) -> Result<Vec<Item>, Error> {
        if let Some(target) = self.target {
            // Without this right, Coffer's users would seem to be none.
            target.run("admin", doc! { "usersInfo": { "forAllDBs": true } }).await?;
        }
        let mut items = Vec::new();
        for table in TABLES {
            let policy = users::policy(self.source, self.target, &self.state).await?;
            for account in table.survey(self.source, self.target, policy).await? {
                let own = account.source.as_ref().and_then(|entry| remark_on(entry, self.is_to_coffer()));
                let remark = match (account.planned_action, account.note(), own) {
                    (PlannedAction::Stays(_), Some(note), _) => Some((Verdict::Stays, note)),
                    (PlannedAction::Dropped, Some(note), _) => Some((Verdict::Dropped, note)),
                    (_, Some(note), Some((verdict, own))) => Some((verdict, format!("{note}; {own}"))),
                    (_, Some(note), None) => Some((Verdict::Changes, note)),
                    (_, None, own) => own,
                };
                items.push(item(table.kind, &account.id[table.kind.len() + 1..], remark));
            }
        }
        Ok(items)
    }
}

fn with_advice(error: &Error) -> String {
    format!(
        "{error}{}",
        if error.has_code(&[ErrorCode::Unauthorized]) {
            "; its login needs the role readAnyDatabase"
        } else {
            ""
        }
    )
}

async fn check_stream(server: &Server, selection: &Selection) -> Result<(), Error> {
    server.require_streams()?;
    Changes::after(server, selection, None, server.now().await?).await.map(drop)
}

fn kind_name(definition: &Definition) -> &'static str {
    match definition.kind() {
        Kind::Collection => "collection",
        Kind::TimeSeries => "time series",
        Kind::View => "view",
    }
}

/// With the parsers that a member uses.
fn check_collection(name: &Namespace, definition: &Definition) -> Result<(), DocumentError> {
    let options = &definition.options;
    validate_namespace(&name.database, &name.collection)?;
    let variables =
        Arc::new(Variables::new(bson::DateTime::now(), 0).with_collation(definition.collation()?));
    let is_unknown = |(option, value): &(&String, &bson::Bson)| {
        !OPTIONS.contains(&option.as_str())
            || (*option == "validationAction" && value.as_str() != Some("warn"))
    };
    if let Some((option, _)) = options.iter().find(is_unknown) {
        return Err(DocumentError::invalid_options(format!("Coffer doesn't support its {option}")));
    }
    options
        .get_document("validator")
        .ok()
        .map(|validator| Filter::parse_with(validator, variables.clone()))
        .transpose()?;
    Pipeline::parse(&documents_in(options, "pipeline").cloned().collect::<Vec<_>>(), &variables).map(drop)
}

fn check_index(index: &Document, of: Kind, is_to_coffer: bool) -> Result<(), DocumentError> {
    match IndexSpec::parse(index) {
        Err(error) if is_to_coffer => Err(error),
        Ok(spec) if is_to_coffer && of == Kind::TimeSeries => spec.check_for_time_series(),
        // Servers list one with two fields, and then take it for a compound index.
        Ok(spec) if spec.is_text() && spec.expire_after_seconds().is_some() => {
            Err(DocumentError::invalid_options("the TTL of a text index can't be restored"))
        }
        _ => Ok(()),
    }
}

fn remark_on(entry: &Document, is_to_coffer: bool) -> Remark {
    let text = |field| entry.get_str(field).unwrap_or_default();
    let is_one_of = |role: &Document, names: &[&str]| {
        role.get_str("db").is_ok_and(|database| database == "admin")
            && role.get_str("role").is_ok_and(|name| names.contains(&name))
    };
    let foreign: &[&str] = if is_to_coffer { &ROLES_OF_MONGODB } else { &ROLES_OF_COFFER };
    if is_to_coffer
        && (is_one_of(entry, &ROLES_OF_COFFER) || (text("db") == "admin" && text("user").contains('=')))
    {
        return blocks("Coffer reserves this name: rename it in the source, or use --skip-users");
    }
    let mut notes: Vec<_> = documents_in(entry, "roles")
        .filter(|role| owns_key(role) || is_one_of(role, foreign))
        .map(|role| {
            format!("its role {} gives no rights in the target", role.get_str("role").unwrap_or_default())
        })
        .collect();
    let has_only_sha1 = entry.get_document("credentials").is_ok_and(|keys| keys.keys().eq(["SCRAM-SHA-1"]));
    let further = [
        (
            is_to_coffer && has_only_sha1,
            "it has only SCRAM-SHA-1: set identity.scram_sha1, or a new password",
        ),
        (
            is_to_coffer && text("db") == "$external" && !text("user").contains('='),
            "it can't log in: Coffer has no LDAP, Kerberos or AWS logins",
        ),
        (
            documents_in(entry, "authenticationRestrictions").any(|one| one.contains_key("serverAddress")),
            "its serverAddress must include the target's members",
        ),
    ];
    notes.extend(further.into_iter().filter(|(applies, _)| *applies).map(|(_, note)| note.to_owned()));
    (!notes.is_empty()).then(|| (Verdict::Changes, notes.join("; ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_index_blocks_only_the_way_to_the_server_that_refuses_it() {
        let converting = doc! { "key": { "a": 1 }, "name": "a", "prepareUnique": true };
        let expiring = doc! { "key": { "a": "text" }, "name": "a", "expireAfterSeconds": 1 };
        let blocked =
            |index, kind| [true, false].map(|is_to_coffer| check_index(index, kind, is_to_coffer).is_err());
        assert_eq!(blocked(&converting, Kind::Collection), [false, false]);
        assert_eq!(blocked(&converting, Kind::TimeSeries), [true, false]);
        assert_eq!(blocked(&expiring, Kind::Collection), [true, true]);
    }
}
