//! The options and indexes of a collection, in one form for all servers.

use std::collections::{BTreeMap, BTreeSet};

use bson::{Bson, Document, doc};
use coffer_document::{Collation, IndexSpec, compare};

use crate::catalog::Namespace;
use crate::search_indexes::SearchIndexes;

pub const EXPIRY: &str = "expireAfterSeconds";

/// The longest expiry of an index, and the largest cap in bytes, that both servers accept.
pub const NEVER: i32 = i32::MAX;
const LARGEST_CAP: i64 = 1 << 50;

/// Options that only say how a server stores or has built something.
const WITHOUT_MEANING: [&str; 12] = [
    "autoIndexId",
    "background",
    "dropDups",
    "flags",
    "indexOptionDefaults",
    "ns",
    "recordIdsReplicated",
    "recordPreImages",
    "storageEngine",
    "temp",
    "uuid",
    "v",
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Collection,
    TimeSeries,
    View,
}

#[derive(Clone, Default, PartialEq)]
pub struct Definition {
    pub uuid: Option<Bson>,
    /// As `create` takes them.
    pub options: Document,
    /// By name, without that of `_id`.
    pub indexes: BTreeMap<String, Document>,
    pub search_indexes: SearchIndexes,
}

impl Definition {
    /// That of an entry of `listCollections`.
    pub fn of_listing(entry: &Document) -> Self {
        let defaults = doc! { "validator": {}, "validationLevel": "strict", "validationAction": "error", "capped": false, "max": i32::MAX, "changeStreamPreAndPostImages": { "enabled": false } };
        let mut options = without(entry.get_document("options").cloned().unwrap_or_default(), &defaults);
        // A granularity implies them.
        if let Ok(series) = options.get_document_mut("timeseries")
            && series.contains_key("granularity")
        {
            series.remove("bucketMaxSpanSeconds");
            series.remove("bucketRoundingSeconds");
        }
        let uuid = entry.get_document("info").ok().and_then(|info| info.get("uuid")).cloned();
        Self { uuid, options, ..Self::default() }
    }

    pub fn add_index(&mut self, listed: Document) {
        let name = listed.get_str("name").unwrap_or_default().to_owned();
        if name == "_id_" || listed.contains_key("clustered") {
            return;
        }
        let mut index = without(
            IndexSpec::without_unknown_options(listed),
            &doc! { "collation": { "locale": "simple" } },
        );
        for flag in ["unique", "sparse", "hidden", "prepareUnique"] {
            // Old drivers have sent numbers.
            if index
                .remove(flag)
                .is_some_and(|value| value == true.into() || whole(&value).is_some_and(|number| number != 0))
            {
                index.insert(flag, true);
            }
        }
        if self.options.contains_key("collation") && !index.contains_key("collation") {
            index.insert("collation", doc! { "locale": "simple" });
        }
        self.indexes.insert(name, index);
    }

    pub fn kind(&self) -> Kind {
        match (self.options.contains_key("timeseries"), self.options.contains_key("viewOn")) {
            (true, _) => Kind::TimeSeries,
            (_, true) => Kind::View,
            _ => Kind::Collection,
        }
    }

    /// Whether a change stream shows the changes of its documents.
    pub fn has_events(&self, name: &Namespace) -> bool {
        self.kind() != Kind::TimeSeries && name.collection != "system.js"
    }

    pub fn collation(&self) -> Result<Collation, coffer_document::DocumentError> {
        self.options.get_document("collation").map_or(Ok(Collation::default()), Collation::parse)
    }

    pub fn expires(&self) -> bool {
        self.indexes.values().chain([&self.options]).any(|options| options.contains_key(EXPIRY))
    }

    pub fn is_capped(&self) -> bool {
        self.options.contains_key("capped")
    }

    /// As a target has it until the end, so that it deletes nothing by itself. The source may yet prolong the life of its
    /// documents or hold more than its cap, and it reports what it deletes.
    pub fn without_limits(&self) -> Self {
        let mut held = self.clone();
        held.options.remove(EXPIRY);
        for seconds in held.indexes.values_mut().filter_map(|index| index.get_mut(EXPIRY)) {
            *seconds = NEVER.into();
        }
        if self.is_capped() {
            held.options.insert("size", LARGEST_CAP);
            held.options.remove("max");
        }
        held
    }

    /// The arguments of `collMod` that undo [`Definition::without_limits`].
    pub fn limits(&self) -> Vec<Document> {
        let of_options = [(EXPIRY, EXPIRY), ("size", "cappedSize"), ("max", "cappedMax")]
            .into_iter()
            .filter(|(option, _)| *option == EXPIRY || self.is_capped())
            .filter_map(|(option, argument)| Some(doc! { argument: self.options.get(option)? }));
        let of_indexes = self
            .indexes
            .iter()
            .filter_map(|(name, index)| Some(doc! { "index": { "name": name, EXPIRY: index.get(EXPIRY)? } }));
        of_options.chain(of_indexes).collect()
    }

    /// Which options and ordinary indexes a `target` has otherwise, in words.
    pub fn differences(&self, target: &Self) -> Vec<String> {
        let options = differing(&self.options, &target.options)
            .into_iter()
            .map(|option| format!("the option {option} differs"));
        let names: BTreeSet<_> = self.indexes.keys().chain(target.indexes.keys()).collect();
        let indexes =
            names.into_iter().filter_map(|name| match (self.indexes.get(name), target.indexes.get(name)) {
                (Some(own), Some(other)) => differing(own, other)
                    .first()
                    .map(|option| format!("the index {name} differs in {option}")),
                (Some(_), None) => Some(format!("the index {name} is missing in the target")),
                (None, _) => Some(format!("the index {name} is only in the target")),
            });
        options.chain(indexes).collect()
    }
}

/// The options whose values differ. Their order and the types of numbers don't count.
pub fn differing<'a>(one: &'a Document, other: &'a Document) -> BTreeSet<&'a str> {
    let is_equal = |name: &str| match (one.get(name), other.get(name)) {
        (Some(one), Some(other)) => {
            compare(one, other).is_eq()
                || (matches!(name, "collation" | "timeseries" | "weights") && one == other)
        }
        // Servers fill in their own.
        _ => name.ends_with("IndexVersion"),
    };
    one.keys().chain(other.keys()).map(String::as_str).filter(|name| !is_equal(name)).collect()
}

pub fn whole(value: &Bson) -> Option<i64> {
    value.as_i64().or(value.as_i32().map(i64::from)).or(value.as_f64().map(|number| number as i64))
}

fn without(mut options: Document, defaults: &Document) -> Document {
    // Each server accepts only that of its own ICU.
    if let Ok(collation) = options.get_document_mut("collation") {
        collation.remove("version");
    }
    let is_default =
        |name: &str, value: &Bson| defaults.get(name).is_some_and(|default| compare(default, value).is_eq());
    options
        .into_iter()
        .filter(|(name, value)| !WITHOUT_MEANING.contains(&name.as_str()) && !is_default(name, value))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn definition(options: Document, index: Document) -> Definition {
        let mut definition = Definition::of_listing(&doc! { "options": options });
        definition.add_index(index);
        definition
    }

    #[test]
    fn spellings_are_no_differences_but_the_order_of_keys_is_one() {
        let old = definition(
            doc! { "flags": 1, "validationLevel": "strict", "collation": { "locale": "de" } },
            doc! { "v": 1, "unique": 1.0, "sparse": false, "key": { "a": 1.0, "b": 1.0 }, "name": "i", "ns": "a.b", "safe": true },
        );
        let new = |key| {
            definition(
                doc! { "collation": { "locale": "de" } },
                doc! { "v": 2, "key": key, "name": "i", "unique": true, "collation": { "locale": "simple" } },
            )
        };
        assert_eq!(old.differences(&new(doc! { "a": 1, "b": 1 })), [""; 0]);
        assert_eq!(old.differences(&new(doc! { "b": 1, "a": 1 })), ["the index i differs in key"]);
    }

    #[test]
    fn the_limits_that_a_target_lacks_can_be_restored_without_the_source() {
        let capped = |size, seconds| {
            definition(
                doc! { "capped": true, "size": size, "max": size },
                doc! { "name": "i", EXPIRY: seconds },
            )
        };
        assert_eq!(capped(5, 60).without_limits().differences(&capped(9, 0).without_limits()), [""; 0]);
        assert_eq!(
            capped(5, 60).limits(),
            [
                doc! { "cappedSize": 5 },
                doc! { "cappedMax": 5 },
                doc! { "index": { "name": "i", EXPIRY: 60 } }
            ]
        );
    }
}
