//! The collections and views of a side, as far as they are selected.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bson::{Bson, doc};
use coffer_document::{ErrorCode, validate_database_name};
use futures::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};
use wildmatch::WildMatch;

use crate::definition::{Definition, Kind};
use crate::error::unless;
use crate::server::documents_in;
use crate::target::state;
use crate::{Error, Server, Split};

/// Collections whose indexes are asked for at once.
const LISTINGS: usize = 8;

/// Of the documents of a batch, on average. Each collection that is copied has about five in memory.
const BATCH_BYTES: u64 = 4 << 20;
const MAX_BATCH_DOCUMENTS: u64 = 20_000;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Namespace {
    #[serde(rename = "db")]
    pub database: String,
    /// Empty in the event of a dropped database.
    #[serde(rename = "coll", default)]
    pub collection: String,
}

impl Namespace {
    /// Whether one of the `patterns` is its name or that of its database.
    pub fn matches(&self, patterns: &[String]) -> bool {
        patterns.iter().any(|pattern| {
            let (database, collection) = pattern.split_once('.').unwrap_or((pattern, "*"));
            WildMatch::new(database).matches(&self.database)
                && WildMatch::new(collection).matches(&self.collection)
        })
    }

    /// The collection of this name in another database.
    pub fn within(&self, database: &str) -> Self {
        Self { database: database.to_owned(), collection: self.collection.clone() }
    }

    /// A server's own, or the unfinished result of an `$out`.
    fn is_internal(&self) -> bool {
        is_internal(&self.database)
            || self.collection.starts_with("tmp.agg_out.")
            || (self.collection.starts_with("system.") && self.collection != "system.js")
            || (self.database == "admin" && matches!(&*self.collection, "tempusers" | "temproles"))
    }
}

impl fmt::Display for Namespace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.database, self.collection)
    }
}

fn is_internal(database: &str) -> bool {
    matches!(database, "config" | "local" | state::DATABASE)
}

/// What is moved. Patterns are `DB` or `DB.COLLECTION`, with `*` for any text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    /// Empty for all.
    pub include: Vec<String>,
    /// Exceptions from those.
    pub exclude: Vec<String>,
    /// Whether users and roles stay behind.
    pub skips_users: bool,
    /// Whether search indexes stay behind.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_search_indexes: bool,
    /// If it is set, the documents go to a database for each tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub split: Option<Split>,
}

impl Selection {
    /// With what a later command leaves out. Another `include` would drop copies that it doesn't name.
    pub(crate) fn narrowed(mut self, mut later: Self) -> Result<Self, Error> {
        if !later.include.is_empty()
            && BTreeSet::from_iter(&later.include) != BTreeSet::from_iter(&self.include)
        {
            return Err(Error::Usage(
                "the migration in progress has another --include: leave it out, or use --exclude".into(),
            ));
        }
        if later.split.is_some() && later.split != self.split {
            return Err(Error::Usage(
                "the migration in progress has another --split-by, --into or --tenant: leave them out, or finish it first".into(),
            ));
        }
        later.exclude.retain(|pattern| !self.exclude.contains(pattern));
        self.exclude.extend(later.exclude);
        self.skips_users |= later.skips_users;
        self.skips_search_indexes |= later.skips_search_indexes;
        Ok(self)
    }

    /// Whether any collection of a database can be selected.
    pub(crate) fn reaches(&self, database: &str) -> bool {
        let matches = |pattern: &str| WildMatch::new(pattern).matches(database);
        (self.include.is_empty() || self.included_databases().any(matches))
            && !self.exclude.iter().any(|pattern| !pattern.contains('.') && matches(pattern))
    }

    /// A regular expression for the databases that are included; `None` for all.
    pub(crate) fn database_regex(&self) -> Option<String> {
        let letter = |letter: char| match letter {
            '*' => ".*".to_owned(),
            '?' => ".".to_owned(),
            _ if r"\^$|+()[]{}".contains(letter) => format!("\\{letter}"),
            _ => letter.to_string(),
        };
        let patterns: Vec<String> =
            self.included_databases().map(|one| one.chars().map(letter).collect()).collect();
        (!patterns.is_empty()).then(|| format!("^(?:{})$", patterns.join("|")))
    }

    fn included_databases(&self) -> impl Iterator<Item = &str> {
        self.include.iter().filter_map(|pattern| pattern.split('.').next())
    }

    pub(crate) fn contains(&self, name: &Namespace) -> bool {
        !name.is_internal()
            && (self.include.is_empty() || name.matches(&self.include))
            && !name.matches(&self.exclude)
    }
}

pub(crate) type Catalog = BTreeMap<Namespace, Definition>;

/// How much a collection holds, by its statistics.
#[derive(Clone, Copy, Default)]
pub(crate) struct Size {
    pub documents: u64,
    pub bytes: u64,
}

impl Size {
    pub fn batch(self) -> u32 {
        (BATCH_BYTES * self.documents.max(1) / self.bytes.max(1)).clamp(1, MAX_BATCH_DOCUMENTS) as u32
    }
}

impl Server {
    pub(crate) async fn databases(&self) -> Result<BTreeSet<String>, Error> {
        let reply = self.run("admin", doc! { "listDatabases": 1, "nameOnly": true }).await?;
        let names = documents_in(&reply, "databases").filter_map(|entry| entry.get_str("name").ok());
        Ok(names.filter(|name| !is_internal(name)).map(str::to_owned).collect())
    }

    pub(crate) async fn catalog(
        &self,
        databases: &BTreeSet<String>,
        selection: &Selection,
    ) -> Result<Catalog, Error> {
        let mut listed = Vec::new();
        // The others may be thousands of tenants, some of them locked.
        for database in databases.iter().filter(|database| selection.reaches(database)) {
            // Such a name comes from the other side.
            if self.is_coffer
                && validate_database_name(database)
                    .is_err_and(|error| error.code == ErrorCode::InvalidNamespace)
            {
                continue;
            }
            for entry in self.list(database, doc! { "listCollections": 1 }).await? {
                let name =
                    Namespace { database: database.clone(), collection: entry.get_str("name")?.to_owned() };
                listed.extend(selection.contains(&name).then(|| (name, Definition::of_listing(&entry))));
            }
        }
        let with_indexes = stream::iter(listed).map(async |(name, definition)| {
            let mut whole = self.with_indexes(&name, definition).await?;
            if !selection.skips_search_indexes && whole.kind() == Kind::Collection && whole.has_events(&name)
            {
                whole.search_indexes = self.search_indexes(&name).await?;
            }
            Ok((name, whole))
        });
        with_indexes.buffer_unordered(LISTINGS).try_collect().await
    }

    /// Without its search indexes.
    pub(crate) async fn definition(&self, name: &Namespace) -> Result<Option<Definition>, Error> {
        let listed = self
            .list(&name.database, doc! { "listCollections": 1, "filter": { "name": &name.collection } })
            .await?;
        let Some(entry) = listed.first() else { return Ok(None) };
        self.with_indexes(name, Definition::of_listing(entry)).await.map(Some)
    }

    async fn with_indexes(&self, name: &Namespace, mut definition: Definition) -> Result<Definition, Error> {
        if definition.kind() != Kind::View {
            let listed = self.list(&name.database, doc! { "listIndexes": &name.collection }).await;
            unless(&[ErrorCode::NamespaceNotFound], listed)?
                .into_iter()
                .flatten()
                .for_each(|index| definition.add_index(index));
        }
        Ok(definition)
    }

    pub(crate) async fn size(&self, name: &Namespace, definition: &Definition) -> Result<Size, Error> {
        if definition.kind() == Kind::View {
            return Ok(Size::default());
        }
        let number =
            |value: Option<&Bson>| value.and_then(crate::definition::whole).unwrap_or(0).unsigned_abs();
        let stats = unless(
            &[ErrorCode::NamespaceNotFound],
            self.run(&name.database, doc! { "collStats": &name.collection }).await,
        )?
        .unwrap_or_default();
        let documents = match stats.get("count") {
            // MongoDB knows only the buckets of a time series.
            None => number(self.run(&name.database, doc! { "count": &name.collection }).await?.get("n")),
            count => number(count),
        };
        Ok(Size { documents, bytes: number(stats.get("size")) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_commands_can_only_leave_out_more() {
        let selection = |include: &str, exclude: &str| {
            let [include, exclude] =
                [include, exclude].map(|patterns| patterns.split_whitespace().map(str::to_owned).collect());
            Selection { include, exclude, ..Selection::default() }
        };
        let both = selection("shop", "*.log").narrowed(selection("", "shop.fs.*")).unwrap();
        let names = [
            ("shop", "orders"),
            ("shop", "system.js"),
            ("shop", "system.views"),
            ("shop", "log"),
            ("shop", "fs.files"),
            ("shops", "a"),
        ];
        let selected = names.map(|(database, collection)| {
            both.contains(&Namespace { database: database.into(), collection: collection.into() })
        });
        assert_eq!(selected, [true, true, false, false, false, false]);
        let some = selection("a+b_* c.d", "a+b_old c.e");
        assert_eq!(["a+b_1", "a+b_old", "c", "d"].map(|name| some.reaches(name)), [true, false, true, false]);
        assert_eq!(some.database_regex().unwrap(), r"^(?:a\+b_.*|c)$");
        assert!(both.narrowed(selection("shop.orders", "")).is_err());
    }
}
