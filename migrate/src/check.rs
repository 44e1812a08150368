//! `check`: what will move, what won't and why, and how large it is.

use std::fmt;
use std::sync::Arc;

use bson::{Document, doc};
use coffer_document::{DocumentError, Filter, IndexSpec, Pipeline, Variables, validate_namespace};
use serde::Serialize;

use crate::catalog::{Namespace, Selection};
use crate::changes::Changes;
use crate::definition::{Definition, Kind};
use crate::error::{UNAUTHORIZED, unless};
use crate::server::documents_in;
use crate::users::{Entries, TABLES, owns_key};
use crate::{Error, Server, state};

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
    /// It can't move, and `run` doesn't begin.
    Blocks,
}

type Remark = Option<(Verdict, String)>;

fn item(kind: &'static str, name: impl ToString, remark: Remark) -> Item {
    let (verdict, note) = remark.unwrap_or((Verdict::Moves, String::new()));
    Item { kind, name: name.to_string(), documents: None, bytes: None, verdict, note }
}

fn blocks(why: impl ToString) -> Remark {
    Some((Verdict::Blocks, why.to_string()))
}

/// Changes nothing. `target` comes with whether it may be overwritten; without one, it is an empty Coffer.
///
/// # Errors
/// A side is unavailable, or refuses to list its collections.
pub async fn check(
    source: &Server,
    target: Option<(&Server, bool)>,
    selection: &Selection,
) -> Result<Vec<Item>, Error> {
    let mut items = Vec::new();
    for server in [source].into_iter().chain(target.map(|(target, _)| target)) {
        match check_stream(server, selection).await {
            Err(error) if !error.is_transient() => {
                items.push(item("change stream", &server.set.name, blocks(with_advice(&error))))
            }
            checked => checked?,
        }
    }
    if unless(&[UNAUTHORIZED], state::read(source).await)?.flatten().is_some() {
        items.push(item(
            "database",
            state::DATABASE,
            blocks("the source is the target of a migration: finish that first"),
        ));
    }
    // What a migration in progress has made is no obstacle.
    let target = match target {
        Some((target, replaces)) => Some((target, replaces || state::read(target).await?.is_some())),
        None => None,
    };
    let is_to_coffer = target.is_none_or(|(target, _)| target.is_coffer);
    let databases = source.databases().await?;
    let catalog = source.catalog(&databases, selection).await?;
    for pattern in
        selection.include.chunks(1).filter(|pattern| !catalog.keys().any(|name| name.matches(pattern)))
    {
        items.push(item("pattern", &pattern[0], blocks("no collection matches this --include")));
    }
    for (name, definition) in &catalog {
        let mut remark =
            check_collection(name, definition).err().filter(|_| is_to_coffer).and_then(|error| {
                blocks(format!("{}; change it, or leave it out with --exclude", error.message))
            });
        if let (None, Some((target, false))) = (&remark, target)
            && target.definition(name).await?.is_some()
        {
            remark =
                blocks("the target has it already: replace it with --drop, or leave it out with --exclude");
        }
        let size = Some(source.size(name, definition).await?).filter(|_| definition.kind() != Kind::View);
        items.push(Item {
            documents: size.map(|size| size.documents),
            bytes: size.map(|size| size.bytes),
            ..item(kind_name(definition), name, remark)
        });
        for (index, specification) in &definition.indexes {
            let error = IndexSpec::parse(specification).err().filter(|_| is_to_coffer);
            items.push(item(
                "index",
                format!("{name}: {index}"),
                error.and_then(|error| blocks(format!("{}; drop it in the source", error.message))),
            ));
        }
    }
    if !selection.skips_users {
        match check_users(source, target, is_to_coffer).await {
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
}

fn with_advice(error: &Error) -> String {
    format!(
        "{error}{}",
        if error.has_code(&[UNAUTHORIZED]) { "; its login needs the role readAnyDatabase" } else { "" }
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

async fn check_users(
    source: &Server,
    target: Option<(&Server, bool)>,
    is_to_coffer: bool,
) -> Result<Vec<Item>, Error> {
    let (mut items, list) = (Vec::new(), doc! { "usersInfo": { "forAllDBs": true } });
    for table in TABLES {
        let (entries, mut kept) = (table.read(source).await?, Entries::new());
        if let Some((target, replaces)) = target {
            target.run("admin", list.clone()).await?;
            kept = table.read(target).await?;
            let protected = table.protected(target, &kept).await?;
            kept.retain(|id, _| !replaces || protected.contains(id));
        }
        for (id, entry) in &entries {
            let stays = kept
                .contains_key(id)
                .then(|| (Verdict::Stays, "the target keeps its own of this name".to_owned()));
            items.push(item(
                table.kind,
                entry.get_str("_id")?,
                stays.or_else(|| remark_on(entry, is_to_coffer)),
            ));
        }
        // MongoDB shows all or none.
        if table.kind == "user" && source.is_coffer {
            for hidden in documents_in(&source.run("admin", list.clone()).await?, "users")
                .filter(|user| !entries.contains_key(&table.id(user)))
            {
                items.push(item(
                    table.kind,
                    hidden.get_str("_id")?,
                    Some((
                        Verdict::Stays,
                        "this login may not read its password: use the role root".to_owned(),
                    )),
                ));
            }
        }
    }
    Ok(items)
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
