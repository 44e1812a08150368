//! Counts the matches of a search by the values of a path.

use ahash::AHashMap;
use bson::{Bson, Document, doc};

use crate::{
    Definition, Number, Store,
    column::Column,
    error::{Result, invalid_query},
    keys::{ROOT, Role},
    options::{Options, Parsed, document},
    value::{ValueType, string_of, term_of, without_hash},
};

/// The most facets of a search, and the most buckets of a facet.
const MAX_FACETS: usize = 1000;
const MAX_BUCKETS: u32 = 1000;

/// Up to so many boundaries are all compared with each value.
const FEW_BOUNDARIES: usize = 8;

pub struct Facet {
    pub name: String,
    path: String,
    buckets: Buckets,
}

enum Buckets {
    /// One for each of so many commonest strings.
    Strings(usize),
    /// One from each boundary up to the next, and one with this name for the other values of that type.
    Ranges { boundaries: Vec<(Vec<u8>, Bson)>, default: Option<String>, is_of_dates: bool },
}

/// The counts of one facet so far.
pub struct Tally<'s> {
    facet: &'s Facet,
    column: Column<'s>,
    /// Whether the strings are those of the type `stringFacet`, instead of those of the type `token`.
    has_facet_strings: bool,
    strings: AHashMap<Vec<u8>, i64>,
    /// The last count is that of the default bucket.
    ranges: Vec<i64>,
    /// The [`start_of`] each boundary.
    boundary_starts: Vec<u64>,
}

impl Facet {
    /// Parses the option `facets`.
    pub fn parse_all(facets: &Document) -> Parsed<Vec<Self>> {
        if !(1..=MAX_FACETS).contains(&facets.len()) {
            return Err(invalid_query(format!("\"facets\" must have from 1 to {MAX_FACETS} facets")));
        }
        facets.iter().map(|(name, specification)| Self::parse(name, specification)).collect()
    }

    fn parse(name: &str, specification: &Bson) -> Parsed<Self> {
        let place = format!("the facet \"{name}\"");
        let is_of_strings =
            document(&place, specification)?.get_str("type").is_ok_and(|name| name == "string");
        let known: &[&str] = if is_of_strings {
            &["type", "path", "numBuckets"]
        } else {
            &["type", "path", "boundaries", "default"]
        };
        let options = Options::new(&place, specification, known)?;
        let is_of_dates = options.choice("type", &[("string", false), ("number", false), ("date", true)])?;
        let is_of_dates = options.required("type", is_of_dates)?;
        let buckets = match is_of_strings {
            true => Buckets::Strings(options.integer("numBuckets", 1..=MAX_BUCKETS)?.unwrap_or(10) as usize),
            false => Buckets::Ranges {
                boundaries: boundaries(&options, is_of_dates)?,
                default: options.string("default")?.map(str::to_owned),
                is_of_dates,
            },
        };
        Ok(Self { name: name.to_owned(), path: options.path("path")?.to_owned(), buckets })
    }
}

/// The option `boundaries`, each with its term.
fn boundaries(options: &Options<'_>, is_of_dates: bool) -> Parsed<Vec<(Vec<u8>, Bson)>> {
    let with_term = |boundary: &Bson| match ValueType::of(boundary)? {
        ValueType::Date if is_of_dates => Some((term_of(boundary)?, boundary.clone())),
        ValueType::Integer | ValueType::Fraction if !is_of_dates => {
            Some((term_of(boundary)?, boundary.clone()))
        }
        _ => None,
    };
    let all: Option<Vec<_>> = options.array("boundaries")?.iter().map(with_term).collect();
    let is_valid = |all: &Vec<(Vec<u8>, Bson)>| {
        (2..=MAX_BUCKETS as usize).contains(&all.len())
            && all.is_sorted_by(|lower, higher| lower.0 < higher.0)
    };
    let kind = if is_of_dates { "dates" } else { "numbers" };
    all.filter(is_valid)
        .ok_or_else(|| options.wrong("boundaries", &format!("from 2 to {MAX_BUCKETS} ascending {kind}")))
}

/// The first eight bytes of a term, padded with zeros. A term with a lower start is the lower term.
#[inline]
fn start_of(term: &[u8]) -> u64 {
    u64::from_be_bytes(match term.first_chunk() {
        Some(bytes) => *bytes,
        None => std::array::from_fn(|place| term.get(place).copied().unwrap_or(0)),
    })
}

impl<'s> Tally<'s> {
    pub fn new(store: &'s dyn Store, definition: &Definition, facet: &'s Facet) -> Result<Self> {
        let (types, type_name, ranges): (&[_], _, _) = match &facet.buckets {
            Buckets::Strings(_) => (&[ValueType::String], "token", 0),
            Buckets::Ranges { boundaries, is_of_dates: true, .. } => {
                (&[ValueType::Date], "date", boundaries.len())
            }
            Buckets::Ranges { boundaries, .. } => {
                (&[ValueType::Integer, ValueType::Fraction], "number", boundaries.len())
            }
        };
        let mapping = definition.mapping(ROOT, &facet.path);
        let has_facet_strings = ranges == 0 && mapping.is_some_and(|mapping| mapping.has_facet_strings);
        if !has_facet_strings
            && !mapping.is_some_and(|mapping| types.iter().any(|one| mapping.values.contains(one)))
        {
            return Err(super::plan::not_indexed(&facet.path, type_name).into());
        }
        let column = Column::open(store, definition, ROOT, &facet.path, Role::Present)?;
        let boundary_starts = match &facet.buckets {
            Buckets::Strings(_) => Vec::new(),
            Buckets::Ranges { boundaries, .. } => boundaries.iter().map(|(term, _)| start_of(term)).collect(),
        };
        Ok(Self {
            facet,
            column,
            has_facet_strings,
            strings: AHashMap::new(),
            ranges: vec![0; ranges],
            boundary_starts,
        })
    }

    /// Counts each match once in each bucket in which the match has a value. The `numbers` must ascend, also from call to call.
    pub fn add(&mut self, numbers: &[Number]) -> Result<()> {
        match &self.facet.buckets {
            Buckets::Strings(_) => numbers.iter().try_for_each(|number| self.add_strings(*number)),
            Buckets::Ranges { boundaries, .. } => {
                numbers.iter().try_for_each(|number| self.add_to_ranges(*number, boundaries))
            }
        }
    }

    #[inline]
    fn add_strings(&mut self, number: Number) -> Result<()> {
        for string in self.column.values(number)?.filter_map(|value| string_of(value, self.has_facet_strings))
        {
            match self.strings.get_mut(string) {
                Some(count) => *count += 1,
                None => drop(self.strings.insert(string.to_vec(), 1)),
            }
        }
        Ok(())
    }

    #[inline]
    fn add_to_ranges(&mut self, number: Number, boundaries: &[(Vec<u8>, Bson)]) -> Result<()> {
        let values = self.column.values(number)?;
        let default = boundaries.len() - 1;
        let mut has_default = false;
        let mut last = None;
        // The values ascend, so those of one bucket follow each other.
        for value in values.filter(|value| value.first() == boundaries[0].0.first()) {
            // Comparing integers is several times quicker than comparing terms, and nearly always decides.
            let start = start_of(value);
            let mut reached = match &self.boundary_starts[..] {
                // Each step of a binary search waits for the step before, while these comparisons run side by side.
                few if few.len() <= FEW_BOUNDARIES => {
                    few.iter().filter(|boundary| **boundary < start).count()
                }
                many => many.partition_point(|boundary| *boundary < start),
            };
            if self.boundary_starts.get(reached) == Some(&start) {
                reached = boundaries.partition_point(|(boundary, _)| **boundary <= *value);
            }
            let bucket = reached.checked_sub(1);
            match bucket.filter(|bucket| *bucket != default) {
                Some(bucket) => self.ranges[bucket] += i64::from(last.replace(bucket) != Some(bucket)),
                None => has_default = true,
            }
        }
        self.ranges[default] += i64::from(has_default);
        Ok(())
    }

    /// The facet's name and its result.
    pub fn finish(self) -> (String, Bson) {
        let buckets: Vec<(Bson, i64)> = match &self.facet.buckets {
            Buckets::Strings(most) => {
                let mut all =
                    Vec::from_iter(self.strings.into_iter().map(|(string, count)| (-count, string)));
                if *most < all.len() {
                    all.select_nth_unstable(*most);
                    all.truncate(*most);
                }
                all.sort_unstable();
                all.into_iter()
                    .map(|(count, string)| (without_hash(&String::from_utf8_lossy(&string)).into(), -count))
                    .collect()
            }
            Buckets::Ranges { boundaries, default, .. } => {
                let lower_bounds =
                    boundaries[..boundaries.len() - 1].iter().map(|(_, boundary)| boundary.clone());
                lower_bounds.chain(default.iter().map(Bson::from)).zip(self.ranges).collect()
            }
        };
        let buckets =
            Vec::from_iter(buckets.into_iter().map(|(id, count)| doc! { "_id": id, "count": count }));
        (self.facet.name.clone(), doc! { "buckets": buckets }.into())
    }
}
