//! Determines from the first `$match` stages of a stream which databases can have no event for it.
//!
//! A stream doesn't open these, so it outlives their drops and the trimming of their events.

use std::sync::Arc;

use bson::{Bson, Document, doc};
use coffer_document::{EventPipeline, Variables};

/// The paths with the name of an event's database.
const PATHS: [&str; 2] = ["ns.db", "to.db"];

/// Operators whose value doesn't follow from their arguments.
const IMPURE: [&str; 3] = ["$getField", "$meta", "$rand"];

/// A filter, as far as it depends only on the name of the database.
pub enum DatabaseFilter {
    All(Vec<Self>),
    Any(Vec<Self>),
    Not(Box<Self>),
    /// A condition on nothing but the name.
    Name(EventPipeline),
    /// A condition on other fields.
    Unknown,
}

impl DatabaseFilter {
    /// That of a valid pipeline.
    pub fn new(pipeline: &[Document], variables: &Arc<Variables>) -> Self {
        let filters = pipeline.iter().map_while(|stage| stage.get_document("$match").ok());
        Self::All(filters.map(|filter| Self::of_filter(filter, variables)).collect())
    }

    /// Whether it rejects every event of a database.
    pub fn excludes(&self, database: &str) -> bool {
        self.verdict(database) == Some(false)
    }

    fn of_filter(filter: &Document, variables: &Arc<Variables>) -> Self {
        Self::All(filter.iter().map(|(name, value)| Self::of_condition(name, value, variables)).collect())
    }

    fn of_condition(name: &str, value: &Bson, variables: &Arc<Variables>) -> Self {
        let parts = || {
            let parts = value.as_array().into_iter().flatten().filter_map(Bson::as_document);
            parts.map(|part| Self::of_filter(part, variables)).collect()
        };
        let on_name = |filter: Document| {
            EventPipeline::parse(&[doc! { "$match": filter }], variables).map_or(Self::Unknown, Self::Name)
        };
        match name {
            "$and" => Self::All(parts()),
            "$or" => Self::Any(parts()),
            "$nor" => Self::Not(Box::new(Self::Any(parts()))),
            "$expr" if reads_only_name(value) => on_name(doc! { name: value.clone() }),
            _ if PATHS.contains(&name) => on_name(doc! { name: value.clone() }),
            "ns" | "to" => named_databases(value).map_or(Self::Unknown, |names| {
                Self::All(vec![on_name(doc! { format!("{name}.db"): { "$in": names } }), Self::Unknown])
            }),
            _ => Self::Unknown,
        }
    }

    /// Whether it accepts the events of a database; `None` if that depends on the event.
    fn verdict(&self, database: &str) -> Option<bool> {
        // One part with the `decisive` verdict decides, or else all parts together.
        let combine = |parts: &[Self], decisive: bool| {
            let verdicts: Vec<_> = parts.iter().map(|part| part.verdict(database)).collect();
            match verdicts.contains(&Some(decisive)) {
                true => Some(decisive),
                false => (!verdicts.contains(&None)).then_some(!decisive),
            }
        };
        match self {
            Self::All(parts) => combine(parts, false),
            Self::Any(parts) => combine(parts, true),
            Self::Not(filter) => filter.verdict(database).map(|accepts| !accepts),
            Self::Name(condition) => {
                let own = doc! { "db": database };
                // A rename stays within its database.
                let [plain, rename] = [doc! { "ns": &own }, doc! { "ns": &own, "to": &own }]
                    .map(|event| condition.apply(event).ok().map(|passed| passed.is_some()));
                plain.filter(|_| plain == rename)
            }
            Self::Unknown => None,
        }
    }
}

/// The databases of the namespaces that a condition compares with, if it is an equality or an `$in`.
fn named_databases(condition: &Bson) -> Option<Vec<Bson>> {
    let fields = condition.as_document()?;
    let namespaces = match (fields.get("$in"), fields.get("$eq")) {
        (Some(list), _) => list.as_array()?.as_slice(),
        (None, equal) => std::slice::from_ref(equal.unwrap_or(condition)),
    };
    namespaces.iter().map(|namespace| namespace.as_document()?.get_str("db").ok().map(Bson::from)).collect()
}

fn reads_only_name(expression: &Bson) -> bool {
    match expression {
        Bson::String(text) => text.strip_prefix('$').is_none_or(|path| PATHS.contains(&path)),
        Bson::Array(items) => items.iter().all(reads_only_name),
        Bson::Document(fields) => {
            fields.iter().all(|(name, value)| !IMPURE.contains(&name.as_str()) && reads_only_name(value))
        }
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_is_excluded_only_if_none_of_its_events_can_pass() {
        let inserts = doc! { "operationType": "insert" };
        for (filter, excluded) in [
            (doc! { "ns.db": "a" }, "bc"),
            (doc! { "ns.db": { "$in": ["a", "b"] }, "ns.coll": "x" }, "c"),
            (doc! { "ns.db": { "$not": { "$regex": "^[ab]" } } }, "ab"),
            (doc! { "ns": { "db": "a", "coll": "x" } }, "bc"),
            (doc! { "ns": { "$in": [{ "db": "a", "coll": "x" }, { "db": "b" }] } }, "c"),
            (doc! { "ns": { "$ne": { "db": "a", "coll": "x" } } }, ""),
            (doc! { "$or": [{ "ns.db": "a", "ns.coll": "x" }, { "to.db": "b" }] }, "c"),
            (doc! { "$or": [{ "ns.db": "a" }, inserts.clone()] }, ""),
            (doc! { "$nor": [{ "ns.db": "a" }, { "ns.db": "b", "ns.coll": "x" }, { "to.db": "c" }] }, "a"),
            (doc! { "$nor": [{ "ns": { "db": "a", "coll": "x" } }] }, ""),
            (doc! { "$and": [inserts.clone(), { "$expr": { "$eq": ["$ns.db", "c"] } }] }, "ab"),
            (doc! { "$expr": { "$eq": ["$ns.db", "$fullDocument.owner"] } }, ""),
            (doc! { "$expr": { "$eq": [{ "$getField": "operationType" }, "insert"] } }, ""),
            (inserts.clone(), ""),
        ] {
            let parsed = DatabaseFilter::new(&[doc! { "$match": &filter }], &Arc::default());
            let found: String = ["a", "b", "c"].into_iter().filter(|name| parsed.excludes(name)).collect();
            assert_eq!(found, excluded, "{filter}");
        }
        let renamed = [doc! { "$set": { "ns.db": "a" } }, doc! { "$match": { "ns.db": "a" } }];
        assert!(!DatabaseFilter::new(&renamed, &Arc::default()).excludes("b"));
    }
}
