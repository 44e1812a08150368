//! What `check` says about a split: the database of each tenant, and the documents that have no tenant.

use std::collections::{BTreeMap, BTreeSet};

use bson::doc;

use super::names::text_of;
use super::{MAX_TENANTS, PARALLEL, Router, WITHOUT_EVENTS};
use crate::catalog::{Catalog, Namespace};
use crate::check::{Item, Remark, Verdict, blocks, item};
use crate::collections::in_parallel;
use crate::definition::{Kind, whole};
use crate::error::{TENANT_REFUSALS, unless};
use crate::target::state::State;
use crate::tenant_keys::Protection;
use crate::{Error, Server};

/// A value of the field, as text, by the name of its database.
type Tenants = BTreeMap<String, String>;

impl Router {
    /// `state` is that of the migration which would begin; `None` for one in progress, whose own databases are no obstacle.
    pub async fn survey(
        &self,
        source: &Server,
        target: Option<&Server>,
        catalog: &Catalog,
        state: Option<&State>,
    ) -> Result<Vec<Item>, Error> {
        let mut items = Vec::new();
        let mut tenants = Tenants::new();
        let mut has_rest = false;
        for (name, definition) in catalog.iter().filter(|(_, definition)| definition.kind() != Kind::View) {
            if !definition.has_events(name) {
                items.push(item("collection", name, blocks(WITHOUT_EVENTS)));
            } else if let Some(note) = self.read_values(source, name, &mut tenants).await? {
                has_rest = true;
                items.push(item(
                    "documents",
                    name,
                    Some((if self.moves_rest { Verdict::Changes } else { Verdict::Stays }, note)),
                ));
            }
        }
        if tenants.len() > MAX_TENANTS {
            let why = format!(
                "it names more than {MAX_TENANTS} tenants, which one replica set can't hold: choose some with --tenant"
            );
            return Ok(vec![item("field", &self.field, blocks(why))]);
        } else if tenants.is_empty() && self.chosen.is_empty() {
            items.push(item(
                "field",
                &self.field,
                blocks("no document names a tenant that is still to move in this field"),
            ));
        }
        for database in self.chosen.iter().filter(|database| !tenants.contains_key(*database)) {
            items.push(item("database", database, blocks("no document has the value that --tenant names")));
        }
        let existing = match target {
            Some(target) => target.databases().await?,
            None => BTreeSet::new(),
        };
        let protection = source.protection(&self.shared).await?;
        let rest = (has_rest && self.moves_rest).then_some((&self.shared, None));
        let describe = async |(database, value): (&String, Option<&String>)| {
            let mut remarks = Vec::new();
            if self.handed_over.contains(database) {
                remarks.extend(blocks("an earlier split has moved this tenant"));
            }
            if let Some(target) = target {
                let state = state.filter(|_| existing.contains(database));
                let found = unless(
                    &TENANT_REFUSALS,
                    self.inspect(target, database, &protection, catalog, state).await,
                )?;
                let waits =
                    "its tenant refuses requests now: `run` goes on without it, but `finish` needs it";
                remarks.extend(found.unwrap_or_else(|| vec![(Verdict::Changes, waits.to_owned())]));
            }
            remarks.extend(value.filter(|value| !self.template.is_name(value)).map(|value| {
                (Verdict::Changes, format!("it is for the value \"{value:.200}\", which is no valid name"))
            }));
            Ok(item("database", database, combined(remarks)))
        };
        let databases = tenants.iter().map(|(database, value)| (database, Some(value))).chain(rest);
        let mut described = in_parallel(databases, PARALLEL, describe).await?;
        described.sort_by(|one, other| one.name.cmp(&other.name));
        items.extend(described);
        Ok(items)
    }

    /// Returns the remarks about a database of the target. With `state`, its collections must not be in the way either.
    async fn inspect(
        &self,
        target: &Server,
        database: &str,
        shared: &Protection,
        catalog: &Catalog,
        state: Option<&State>,
    ) -> Result<Vec<(Verdict, String)>, Error> {
        let mut remarks = Vec::from_iter(self.check_owner(target, database).await?);
        remarks.extend(shared.judge_split(target, database).await?);
        if let Some(state) = state {
            let taken = target.namesakes(database, catalog).await?;
            remarks.extend(taken.iter().find_map(|name| state.refusal_to_replace(name)).and_then(blocks));
        }
        Ok(remarks)
    }

    /// Adds the tenants of a collection that move. Returns a note if it has documents without one.
    async fn read_values(
        &self,
        source: &Server,
        name: &Namespace,
        tenants: &mut Tenants,
    ) -> Result<Option<String>, Error> {
        let group = doc! { "$group": { "_id": format!("${}", self.field), "documents": { "$sum": 1 }, "example": { "$first": "$_id" } } };
        let aggregate = doc! {
            "aggregate": &name.collection, "pipeline": [group], "cursor": {}, "allowDiskUse": true, "collation": { "locale": "simple" },
        };
        let mut batches = source.cursor(&name.database, aggregate, 1000).await?;
        let mut without_tenant = 0;
        let mut example = None;
        while tenants.len() <= MAX_TENANTS
            && let Some(batch) = batches.next().await?
        {
            for group in batch.documents()? {
                match group.get("_id")?.and_then(text_of) {
                    Some(text) => tenants.extend(
                        Some((self.template.database_of_text(&text), text))
                            .filter(|(database, _)| self.fills(database)),
                    ),
                    None => {
                        let group = bson::Document::try_from(group)?;
                        without_tenant += group.get("documents").and_then(whole).unwrap_or(0);
                        example =
                            example.or(group.get("example").map(|id| format!("_id {:.200}", id.to_string())));
                    }
                }
            }
        }
        Ok(example.map(|example| self.action_for_rest(&without_tenant.to_string(), &example)))
    }
}

/// Returns the first remark that blocks, or else all remarks in one.
fn combined(mut remarks: Vec<(Verdict, String)>) -> Remark {
    if let Some(first) = remarks.iter().position(|(verdict, _)| *verdict == Verdict::Blocks) {
        return Some(remarks.swap_remove(first));
    }
    let notes = Vec::from_iter(remarks.into_iter().map(|(_, note)| note));
    (!notes.is_empty()).then(|| (Verdict::Changes, notes.join("; ")))
}
