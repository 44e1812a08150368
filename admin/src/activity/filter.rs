//! Which events are wanted.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use crate::model::{DAY, Event, Moment, Topic};
use crate::problem::{Problem, Result};
use crate::web::Fields;

#[derive(Clone, Debug)]
pub struct Filter {
    pub topic: Option<Topic>,
    pub period: RangeInclusive<Moment>,
    /// In lower case. An event must have all.
    pub words: Vec<String>,
    /// Where an earlier page has ended.
    pub start: Option<Position>,
    pub limit: usize,
}

/// Events, the newest first.
#[derive(Default)]
pub struct Found {
    pub events: Vec<Event>,
    /// Where to continue, if there may be more.
    pub next: Option<Position>,
}

/// The place of an event in time: its second, then its id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position(pub [u8; 20]);

impl Filter {
    pub fn new(topic: Option<Topic>, period: RangeInclusive<Moment>, limit: usize) -> Self {
        Self { topic, period, words: Vec::new(), start: None, limit }
    }

    /// From the parameters `topic`, `from`, `until`, `search` and `start`. Empty ones select all.
    pub fn read(query: &Fields, limit: usize) -> Result<Self> {
        let given = Fields(query.0.iter().filter(|(_, value)| !value.trim().is_empty()).cloned().collect());
        let moment = |name, of_day| match given.find(name).map(str::trim) {
            None => Ok(None),
            Some(time) if time.contains('T') => time.parse().map(Some),
            Some(date) => format!("{date}T00:00:00Z")
                .parse()
                .map(|start: Moment| Some(start.plus(of_day)))
                .map_err(|_| Problem::invalid("Write a date like 2030-01-31.")),
        };
        let period =
            moment("from", 0)?.unwrap_or_default()..=moment("until", DAY - 1)?.unwrap_or(Moment(i64::MAX));
        if period.is_empty() {
            return Err(Problem::invalid("The period ends before it begins. Swap its dates."));
        }
        let words = crate::model::text("A search", given.get("search"), 200)?.to_lowercase();
        let words = words.split_whitespace().map(str::to_owned).collect();
        Ok(Self {
            words,
            start: given.optional("start")?,
            ..Self::new(given.optional("topic")?, period, limit)
        })
    }

    pub(super) fn has_words(&self, event: &Event) -> bool {
        let text = std::cell::LazyCell::new(|| {
            [&*event.author.name, &event.address(), &event.place(), &event.text].join(" ").to_lowercase()
        });
        self.words.iter().all(|word| text.contains(word))
    }
}

impl Position {
    pub fn new(time: Moment, id: [u8; 12]) -> Self {
        let bytes = [&time.0.max(0).to_be_bytes()[..], &id].concat();
        Self(std::array::from_fn(|at| bytes[at]))
    }

    pub fn of(event: &Event) -> Self {
        Self::new(event.created, event.id.0)
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl FromStr for Position {
    type Err = hex::FromHexError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        hex::FromHex::from_hex(text).map(Self)
    }
}
