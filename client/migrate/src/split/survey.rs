//! What `check` says about a split: the database of each tenant, and the documents that have no tenant.

use std::collections::{BTreeMap, BTreeSet};

use bson::doc;

use super::names::text_of;
use super::{MAX_TENANTS, Router, WITHOUT_EVENTS};
use crate::catalog::{Catalog, Namespace};
use crate::check::{Item, Verdict, blocks, item};
use crate::definition::{Kind, whole};
use crate::target::state::State;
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
        let rest = (has_rest && self.moves_rest).then_some((&self.shared, None));
        for (database, value) in tenants.iter().map(|(database, value)| (database, Some(value))).chain(rest) {
            let mut obstacle = self
                .handed_over
                .contains(database)
                .then(|| "an earlier split has moved this tenant".to_owned());
            if let Some((target, state)) = target.zip(state).filter(|_| existing.contains(database)) {
                obstacle = obstacle.or(target
                    .namesakes(database, catalog)
                    .await?
                    .iter()
                    .find_map(|name| state.refusal_to_replace(name)));
            }
            let derived = value.filter(|value| !self.template.is_name(value));
            let derived = derived.map(|value| {
                (Verdict::Changes, format!("it is for the value \"{value:.200}\", which is no valid name"))
            });
            items.push(item("database", database, obstacle.map_or(derived, blocks)));
        }
        Ok(items)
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
