//! The databases and collections that a client may watch.

use std::collections::{BTreeMap, BTreeSet};

/// The name that stands for every database, or every collection.
const ANY: &str = "";

/// A set of collections, as privileges name them: the empty name stands for all databases, or all collections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Namespaces(BTreeMap<String, BTreeSet<String>>);

impl Namespaces {
    /// Before the name of a tenant, this makes the name that stands for all databases of that tenant. No database can have such
    /// a name. The methods here treat it as the name of one database, and a stream resolves it for each event.
    pub const TENANT_PREFIX: &'static str = "tenant/";

    /// Whether any of its names stands for the databases of a tenant.
    pub fn has_tenants(&self) -> bool {
        self.0.keys().any(|name| name.starts_with(Self::TENANT_PREFIX))
    }

    /// Every collection of every database.
    pub fn all() -> Self {
        Self::from_iter([(ANY, ANY)])
    }

    /// Whether it has no collection at all.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether it has a collection, or all that an empty name stands for.
    pub fn includes(&self, database: &str, collection: &str) -> bool {
        let has =
            |collections: &BTreeSet<String>| collections.contains(ANY) || collections.contains(collection);
        [ANY, database].into_iter().filter_map(|name| self.0.get(name)).any(has)
    }

    /// Whether it has any collection of a database.
    pub fn touches(&self, database: &str) -> bool {
        self.0.contains_key(ANY) || self.0.contains_key(database)
    }

    /// Whether it has all of `other`.
    pub fn covers(&self, other: &Self) -> bool {
        other.iter().all(|(database, collection)| self.includes(database, collection))
    }

    /// The collections that are in both.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        let mut both = Vec::new();
        for (one, other) in [(self, other), (other, self)] {
            for (database, collection) in one.iter() {
                if other.includes(database, collection) {
                    both.push((database, collection));
                } else if collection == ANY {
                    // All of this database, and some collections of every database.
                    both.extend(other.0.get(ANY).into_iter().flatten().map(|name| (database, name.as_str())));
                }
            }
        }
        Self::from_iter(both)
    }

    fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .flat_map(|(database, names)| names.iter().map(move |name| (database.as_str(), name.as_str())))
    }
}

impl<'a> FromIterator<(&'a str, &'a str)> for Namespaces {
    fn from_iter<I: IntoIterator<Item = (&'a str, &'a str)>>(names: I) -> Self {
        let mut all = Self::default();
        for (database, collection) in names {
            all.0.entry(database.to_owned()).or_default().insert(collection.to_owned());
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_agree_with_the_collections_that_the_names_stand_for() {
        let patterns = [ANY, "a", "b"].map(|database| [ANY, "x"].map(|name| (database, name))).concat();
        let chosen = |bits: u32| patterns.iter().zip(0..).filter(move |(_, bit)| bits >> bit & 1 == 1);
        let sets: Vec<Namespaces> =
            (0..64).map(|bits| chosen(bits).map(|(name, _)| *name).collect()).collect();
        let collections = ["a", "b", "c"].map(|database| ["x", "y"].map(|name| (database, name))).concat();
        let members = |set: &Namespaces| -> BTreeSet<_> {
            collections.iter().filter(|(database, name)| set.includes(database, name)).collect()
        };
        for one in &sets {
            assert_eq!(one.touches("a"), members(one).iter().any(|(database, _)| *database == "a"));
            for other in &sets {
                let both = one.intersection(other);
                assert_eq!(members(&both), &members(one) & &members(other), "{one:?} {other:?}");
                assert_eq!(both.is_empty(), members(&both).is_empty());
                assert_eq!(one.covers(other), members(one).is_superset(&members(other)));
            }
        }
    }
}
