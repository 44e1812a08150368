//! The `filter` of `$vectorSearch`.

use std::ops::Range;

use bson::{Bson, Document};

use crate::{
    Definition, IndexKind, Store,
    definition::Mapping,
    entries::Entries,
    error::{Result, invalid_query},
    keys::{self, ROOT, Role},
    numbers::NumberSet,
    options::{Parsed, checked_path, document},
    postings::{Union, has_several_values},
    value::{TYPE_NAMES, ValueType, compared, intersection, string_of, term_of},
};

/// Ranges of terms.
type Terms = Vec<Range<Vec<u8>>>;

pub enum Filter {
    All(Vec<Filter>),
    Not(Box<Filter>),
    /// The path has a term of this role in one of the ranges.
    AnyOf(String, Role, Terms),
    /// The path has a value in each of the ranges.
    Bounds(String, Terms),
}

/// The documents that pass a filter.
pub struct Passing {
    pub set: NumberSet,
    /// If false, the set also has documents that don't pass.
    pub is_exact: bool,
}

impl Filter {
    pub fn parse(filter: &Document) -> Parsed<Self> {
        let mut all = Vec::new();
        for (name, value) in filter {
            let parts = || match value.as_array().filter(|parts| !parts.is_empty()) {
                Some(parts) => {
                    parts.iter().map(|part| Self::parse(document("each part of a filter", part)?)).collect()
                }
                None => Err(invalid_query(format!(
                    "\"{name}\" in a filter must be an array of filters, and not empty"
                ))),
            };
            let none_of = |parts: Vec<Self>| Self::All(parts.into_iter().map(Self::negated).collect());
            all.push(match name.as_str() {
                "$and" => Self::All(parts()?),
                "$or" => none_of(parts()?).negated(),
                "$nor" => none_of(parts()?),
                _ if name.starts_with('$') => return Err(unsupported(name)),
                path => Self::parse_condition(checked_path(path)?, value)?,
            });
        }
        Ok(Self::All(all))
    }

    fn parse_condition(path: &str, condition: &Bson) -> Parsed<Self> {
        let terms = |comparison: &str, value: &Bson| match term_of(value) {
            Some(term) => Ok(compared(comparison, term)),
            None => Err(invalid_query(format!("a filter can compare \"{path}\" only with {TYPE_NAMES}"))),
        };
        let any_of = |values: &[Bson]| -> Parsed<Self> {
            let ranges = values.iter().map(|value| terms("eq", value)).collect::<Parsed<_>>()?;
            Ok(Self::AnyOf(path.to_owned(), Role::Values, ranges))
        };
        let Some(operators) =
            condition.as_document().filter(|all| all.keys().next().is_some_and(|name| name.starts_with('$')))
        else {
            return any_of(std::slice::from_ref(condition));
        };
        let mut all = Vec::new();
        let mut bounds = Vec::new();
        for (operator, value) in operators {
            let elements = || {
                value
                    .as_array()
                    .ok_or_else(|| invalid_query(format!("\"{operator}\" in a filter must be an array")))
            };
            match operator.as_str() {
                "$gt" | "$gte" | "$lt" | "$lte" => bounds.push(terms(&operator[1..], value)?),
                "$eq" => all.push(any_of(std::slice::from_ref(value))?),
                "$ne" => all.push(any_of(std::slice::from_ref(value))?.negated()),
                "$in" => all.push(any_of(elements()?)?),
                "$nin" => all.push(any_of(elements()?)?.negated()),
                "$not" => all.push(
                    document("\"$not\" in a filter", value)
                        .and_then(|_| Self::parse_condition(path, value))?
                        .negated(),
                ),
                "$exists" => {
                    let present = Self::AnyOf(path.to_owned(), Role::Present, vec![Vec::new()..vec![0]]);
                    let is_wanted = value
                        .as_bool()
                        .ok_or_else(|| invalid_query("\"$exists\" in a filter must be true or false"))?;
                    all.push(if is_wanted { present } else { present.negated() });
                }
                other => return Err(unsupported(other)),
            }
        }
        all.extend((!bounds.is_empty()).then(|| Self::Bounds(path.to_owned(), bounds)));
        Ok(Self::All(all))
    }

    fn negated(self) -> Self {
        Self::Not(Box::new(self))
    }

    /// Refuses conditions for which the index has no terms.
    pub fn check(&self, store: &dyn Store, definition: &Definition) -> Result<()> {
        let (path, ranges) = match self {
            Self::All(parts) => return parts.iter().try_for_each(|part| part.check(store, definition)),
            Self::Not(part) => return part.check(store, definition),
            Self::AnyOf(path, _, ranges) | Self::Bounds(path, ranges) => (path, ranges),
        };
        let has_strings = ranges.iter().any(|terms| string_of(&terms.start, false).is_some());
        let has_terms = |mapping: &Mapping| match has_strings {
            true => mapping.values.contains(&ValueType::String) && !mapping.lowers_strings,
            false => !mapping.values.is_empty(),
        };
        let is_of_text = definition.kind() == IndexKind::Text;
        let unlisted = keys::key(keys::HEADS, &keys::field(ROOT, path, Role::Unlisted, ""));
        if definition.mapping(ROOT, path).is_some_and(has_terms)
            && !(is_of_text && store.get(&unlisted)?.is_some())
        {
            return Ok(());
        }
        let needed = match (is_of_text, has_strings) {
            (false, _) => "filter",
            (true, true) => "token, without a normalizer",
            (true, false) => "the type of its values",
        };
        let message = format!(
            "Path '{path}' needs to be indexed as {needed}: add it to the definition with updateSearchIndex"
        );
        Err(invalid_query(message).into())
    }

    /// Exactly the documents that pass, however long the ranges are.
    pub fn all_passing(&self, store: &dyn Store) -> Result<NumberSet> {
        self.passing(store, &mut { usize::MAX }).map(|passing| passing.set)
    }

    /// Reads at most `budget` lists for ranges.
    pub fn passing(&self, store: &dyn Store, budget: &mut usize) -> Result<Passing> {
        let everything = Passing { set: NumberSet::all(), is_exact: true };
        Ok(match self {
            Self::All(parts) => parts
                .iter()
                .try_fold(everything, |all, part| part.passing(store, budget).map(|part| all.and(part)))?,
            Self::Not(part) => match part.passing(store, budget)? {
                Passing { set, is_exact: true } => Passing { set: set.complement(), is_exact: true },
                _ => Passing::unknown(),
            },
            Self::AnyOf(path, role, ranges) => {
                Passing::read(store, &keys::field(ROOT, path, *role, ""), ranges, budget)?
            }
            Self::Bounds(path, ranges) => {
                let ranges = match has_several_values(store, path)? {
                    true => ranges.clone(),
                    false => Vec::from_iter(ranges.iter().cloned().reduce(intersection)),
                };
                let field = keys::field(ROOT, path, Role::Values, "");
                ranges.chunks(1).try_fold(everything, |all, range| {
                    Passing::read(store, &field, range, budget).map(|part| all.and(part))
                })?
            }
        })
    }

    /// Whether the filter has a condition on `path`, or on a path below it.
    pub fn reads(&self, path: &str) -> bool {
        match self {
            Self::All(parts) => parts.iter().any(|part| part.reads(path)),
            Self::Not(part) => part.reads(path),
            Self::AnyOf(own, ..) | Self::Bounds(own, _) => {
                own.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
            }
        }
    }

    /// Whether the document with these entries passes.
    pub fn matches(&self, entries: &Entries) -> bool {
        let has = |path: &str, role: Role, terms: &Range<Vec<u8>>| {
            let field = keys::field(ROOT, path, role, "");
            let lists = keys::list(&field, &terms.start)..keys::list(&field, &terms.end);
            entries.postings.iter().any(|posting| lists.contains(&posting.list))
        };
        match self {
            Self::All(parts) => parts.iter().all(|part| part.matches(entries)),
            Self::Not(part) => !part.matches(entries),
            Self::AnyOf(path, role, ranges) => ranges.iter().any(|terms| has(path, *role, terms)),
            Self::Bounds(path, ranges) => ranges.iter().all(|terms| has(path, Role::Values, terms)),
        }
    }
}

impl Passing {
    fn unknown() -> Self {
        Self { set: NumberSet::all(), is_exact: false }
    }

    fn read(store: &dyn Store, field: &[u8], ranges: &[Range<Vec<u8>>], budget: &mut usize) -> Result<Self> {
        let mut union = Union::new(store);
        for terms in ranges {
            if !union.add_range(field, terms, budget)? {
                return Ok(Self::unknown());
            }
        }
        Ok(Self { set: NumberSet::of(union.finish()), is_exact: true })
    }

    fn and(self, other: Self) -> Self {
        Self { set: self.set.intersection(other.set), is_exact: self.is_exact && other.is_exact }
    }
}

fn unsupported(operator: &str) -> coffer_document::DocumentError {
    invalid_query(format!(
        "the filter of $vectorSearch does not support \"{operator}\"; it supports: $eq, $ne, $gt, $gte, $lt, $lte, $in, $nin, \
         $exists, $not, $and, $or, $nor"
    ))
}
