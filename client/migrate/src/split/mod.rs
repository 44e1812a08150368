//! Splits shared collections by a field, into a database for each tenant. `docs/shared-collections.md` is the manual.
//!
//! | file | content |
//! | --- | --- |
//! | `names` | from the value of the field to the name of a database |
//! | `places` | the databases of the target that belong to the migration |
//! | `owners` | whether a database would fall to another customer's tenant |
//! | `set_aside` | going on without the tenants that refuse requests |
//! | `copy`, `follow` | bringing each document to its place |
//! | `survey` | what `check` says about the tenants |
//!
//! Invariant: a document that is in a wrong place has an event after the saved position that deletes it, replaces it, or changes the
//! field. Such an event has only an `_id`, so the document is looked for in all places.

mod copy;
mod follow;
mod names;
mod owners;
mod places;
mod set_aside;
mod survey;

use std::collections::BTreeSet;

use bson::RawDocument;
use serde::{Deserialize, Serialize};

pub(crate) use self::follow::Locators;
use self::names::Template;
pub(crate) use self::places::Places;
use crate::Error;
use crate::catalog::Selection;
use crate::server::SetName;
use crate::target::state::Finished;

/// The number of databases that a replica set of Coffer holds.
const MAX_TENANTS: usize = 10_000;

/// Commands at once for one collection. Each has only a tenant's part of a batch.
pub(crate) const PARALLEL: usize = 16;

/// Why a collection can't be part of a split.
pub(crate) const WITHOUT_EVENTS: &str =
    "its changes have no events, so it can't be split: leave it out with --exclude";

/// How the collections of one database are split.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Split {
    /// The field that names a document's tenant, with dots if it is nested.
    pub field: String,
    /// The name of a tenant's database, with `{tenant}` in it.
    pub into: String,
    /// The values of the field, as text, whose documents move. Empty for all.
    pub tenants: BTreeSet<String>,
}

/// Decides where each document of a split goes.
pub(crate) struct Router {
    field: String,
    template: Template,
    /// The database with the shared collections.
    pub shared: String,
    /// The databases of the tenants that move. Empty for all.
    chosen: BTreeSet<String>,
    /// The databases of the tenants that an earlier split has moved.
    handed_over: BTreeSet<String>,
    /// Whether documents without a tenant are copied, to a database with the name of the shared one.
    moves_rest: bool,
}

impl Router {
    /// `None` if the selection is no split. `target` is absent if there is none yet.
    pub fn new(
        selection: &Selection,
        source: &SetName,
        target: Option<&SetName>,
        finished: &[Finished],
    ) -> Result<Option<Self>, Error> {
        let Some(split) = &selection.split else { return Ok(None) };
        let usage = |why: &str| Err(Error::Usage(why.to_owned()));
        if split.field.split('.').any(|part| part.is_empty() || part.starts_with('$')) {
            return usage("--split-by needs the name of a field, such as tenantId or account.id");
        }
        let shared = match Vec::from_iter(selection.databases())[..] {
            [one] if !one.is_empty() => one.to_owned(),
            _ => {
                return usage(
                    "a split reads one database: name it, or some of its collections, with --include",
                );
            }
        };
        let template = Template::parse(&split.into, &shared)?;
        let earlier = finished
            .iter()
            .filter(|one| one.source.is_same(source) && one.selection.databases() == selection.databases());
        let earlier = earlier.filter_map(|one| one.selection.split.as_ref());
        Ok(Some(Self {
            field: split.field.clone(),
            chosen: split.tenants.iter().map(|value| template.database_of_text(value)).collect(),
            handed_over: earlier
                .flat_map(|split| &split.tenants)
                .map(|value| template.database_of_text(value))
                .collect(),
            moves_rest: split.tenants.is_empty() && !target.is_some_and(|target| target.is_same(source)),
            template,
            shared,
        }))
    }

    /// The database of a document's tenant, also if that tenant doesn't move. `None` if the document has no tenant.
    fn tenant_of(&self, document: &RawDocument) -> Result<Option<String>, Error> {
        let mut value = Some(document.into());
        for name in self.field.split('.') {
            value = value
                .and_then(bson::RawBsonRef::as_document)
                .map(|within| within.get(name))
                .transpose()?
                .flatten();
        }
        Ok(value.and_then(|value| self.template.database_of(value)))
    }

    /// Whether a database of the target gets documents.
    pub fn fills(&self, database: &str) -> bool {
        match self.chosen.is_empty() {
            true if database == self.shared => self.moves_rest,
            true => self.template.matches(database) && !self.handed_over.contains(database),
            false => self.chosen.contains(database),
        }
    }

    /// Whether each document of the source goes to the target.
    pub fn moves_everything(&self) -> bool {
        self.moves_rest && self.handed_over.is_empty()
    }

    /// The databases of the target that it can fill, and perhaps some more.
    pub fn in_target(&self) -> Selection {
        let include = match self.chosen.is_empty() {
            true => [self.template.pattern()]
                .into_iter()
                .chain(self.moves_rest.then(|| self.shared.clone()))
                .collect(),
            false => self.chosen.iter().cloned().collect(),
        };
        Selection { include, ..Selection::default() }
    }

    /// What becomes of documents without a tenant, after their number.
    fn action_for_rest(&self, number: &str, example: &str) -> String {
        let planned_action = match self.moves_rest {
            true => format!("they are copied to the database {} of the target", self.shared),
            false => "they stay only in the shared collection".to_owned(),
        };
        format!("documents without a usable {}: {number}, such as {example}; {planned_action}", self.field)
    }
}

#[cfg(test)]
mod tests {
    use bson::{DateTime, rawdoc};

    use super::*;

    fn selection(include: &str, tenants: &[&str]) -> Selection {
        let tenants = tenants.iter().map(|value| (*value).to_owned()).collect();
        let split = Some(Split { field: "owner.id".to_owned(), into: "t_{tenant}".to_owned(), tenants });
        Selection {
            include: include.split_whitespace().map(str::to_owned).collect(),
            split,
            ..Selection::default()
        }
    }

    fn set(host: &str) -> SetName {
        SetName { name: "rs0".to_owned(), hosts: vec![host.to_owned()] }
    }

    #[test]
    fn the_field_is_found_only_through_documents() {
        let router = Router::new(&selection("app", &[]), &set("a"), None, &[]).unwrap().unwrap();
        let documents =
            [rawdoc! { "owner": { "id": 7 } }, rawdoc! { "owner": [{ "id": 7 }] }, rawdoc! { "owner.id": 7 }];
        assert_eq!(
            documents.map(|document| router.tenant_of(&document).unwrap()),
            [Some("t_7".to_owned()), None, None]
        );
    }

    #[test]
    fn a_split_of_all_leaves_out_the_tenants_that_have_moved_and_copies_the_rest_only_to_another_set() {
        let earlier = [Finished {
            source: set("a"),
            selection: selection("app", &["acme"]),
            moved: BTreeSet::new(),
            at: DateTime::now(),
        }];
        let filled = |tenants, target| {
            let router = Router::new(&selection("app", tenants), &set("a"), Some(&set(target)), &earlier)
                .unwrap()
                .unwrap();
            ["t_acme", "t_globex", "t_initech", "app", "other"].map(|database| router.fills(database))
        };
        assert_eq!(filled(&[], "b"), [false, true, true, true, false]);
        assert_eq!(filled(&[], "a"), [false, true, true, false, false]);
        assert_eq!(filled(&["globex"], "b"), [false, true, false, false, false]);
    }

    #[test]
    fn a_split_needs_exactly_one_database() {
        let is_accepted = |include| Router::new(&selection(include, &[]), &set("a"), None, &[]).is_ok();
        assert_eq!(["app.a app.b*", "", "app other", "app*"].map(is_accepted), [true, false, false, false]);
    }
}
