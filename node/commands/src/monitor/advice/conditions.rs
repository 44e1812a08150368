//! The fields of a query that an index could serve, by their kind. A trial decides which of them do.

use bson::RawBsonRef;

use crate::monitor::shape::{branches, fields, operators};

/// Of an `$or`. More indexes cost writes more than they save.
pub(super) const MAX_BRANCHES: usize = 4;
/// These limit the time and the memory for a query.
const MAX_CONDITIONS: usize = 64;
const MAX_PATH_BYTES: usize = 128;

#[derive(Default)]
pub(super) struct Conditions<'a> {
    pub(super) equal: Vec<String>,
    pub(super) ranges: Vec<String>,
    /// The branches of its last `$or`.
    pub(super) alternatives: Vec<&'a [u8]>,
    /// It has an operator that comes with an index of its own.
    pub(super) is_special: bool,
    seen: usize,
}

impl<'a> Conditions<'a> {
    pub(super) fn of(filter: &'a [u8]) -> Self {
        let mut conditions = Self::default();
        conditions.add("", filter);
        for paths in [&mut conditions.equal, &mut conditions.ranges] {
            let mut seen = std::collections::BTreeSet::new();
            paths.retain(|path| seen.insert(path.clone()));
        }
        conditions
    }

    /// Adds a filter, or the operators on `path`.
    fn add(&mut self, path: &str, filter: &'a [u8]) {
        for (name, value) in fields(filter) {
            self.seen += 1;
            if self.seen > MAX_CONDITIONS || path.len() + name.len() > MAX_PATH_BYTES {
                return;
            }
            match name {
                "$and" => branches(value).take(MAX_CONDITIONS).for_each(|branch| self.add(path, branch)),
                "$or" if path.is_empty() => {
                    self.alternatives = branches(value).take(MAX_BRANCHES + 1).collect()
                }
                "$text" | "$near" | "$nearSphere" => self.is_special = true,
                "$elemMatch" => {
                    value.as_document().into_iter().for_each(|inner| self.add(path, inner.as_bytes()))
                }
                "$eq" | "$in" | "$all" => self.equal.push(path.to_owned()),
                "$gt" | "$gte" | "$lt" | "$lte" | "$regex" => self.ranges.push(path.to_owned()),
                _ if name.starts_with('$') => {}
                _ => {
                    let path = if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
                    match (operators(value), value) {
                        (Some(inner), _) => self.add(&path, inner),
                        (None, RawBsonRef::RegularExpression(_)) => self.ranges.push(path),
                        (None, _) => self.equal.push(path),
                    }
                }
            }
        }
    }
}
