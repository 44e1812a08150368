//! The constants of a command's evaluation.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bson::{Bson, DateTime, Document};

use super::{Environment, Expression, folded::Folded, meter::Meter, parse::check_variable_name};
use crate::limits::Limits;
use crate::thresholds::Thresholds;
use crate::{Collation, DocumentError, Metadata, Random, Rules, View, Views};

/// The constants of a command: the time and the random seed, which the leader sets, and the variables that its caller
/// or an outer stage defines (`let`).
#[derive(Clone, Default)]
pub struct Variables {
    now: Option<DateTime>,
    current_date: Option<DateTime>,
    seed: u64,
    named: Vec<(String, Option<Bson>)>,
    rules: Rules,
    pub(crate) limits: Limits,
    pub(crate) thresholds: &'static Thresholds,
    collation: Collation,
    views: Option<Arc<Views>>,
    /// The number of `$rand`s parsed with these variables. Each gets its own number, so that two fields of a document
    /// get different values.
    random: Arc<AtomicU64>,
    /// The number of draws so far, if each draw is a new one. Otherwise a `$rand` depends on its document, so that a write or a scan
    /// can test a stored document twice.
    draws: Option<Arc<AtomicU64>>,
    /// The folded constants in the command's expressions.
    folded: Arc<Folded>,
    /// The metadata of the one decoded document that these variables were copied for.
    metadata: Option<Arc<Document>>,
}

impl Variables {
    /// Only `$$NOW`, and a seed for `$rand` and `$sample`.
    pub fn new(now: DateTime, seed: u64) -> Self {
        Self { now: Some(now), seed, ..Self::default() }
    }

    /// Sets the rules of a log entry. The default are the newest.
    #[must_use]
    pub fn with_rules(self, rules: Rules) -> Self {
        Self { rules, ..self }
    }

    /// The rules for evaluating the command.
    pub fn rules(&self) -> Rules {
        self.rules
    }

    /// Only the collation and the rules, for filters on elements, which have no expressions.
    pub(crate) fn for_elements(&self) -> Self {
        Self {
            rules: self.rules,
            collation: self.collation.clone(),
            thresholds: self.thresholds,
            ..Self::default()
        }
    }

    /// Sets how strings compare. Must be the same for parsing and for evaluation.
    #[must_use]
    pub fn with_collation(self, collation: Collation) -> Self {
        Self { collation, ..self }
    }

    /// How the command compares strings.
    pub fn collation(&self) -> &Collation {
        &self.collation
    }

    /// Sets the views that stages can join.
    #[must_use]
    pub fn with_views(self, views: Views) -> Self {
        Self { views: Some(Arc::new(views)), ..self }
    }

    /// The view with this name among them.
    pub fn view(&self, name: &str) -> Option<&View> {
        self.views.as_ref()?.get(name)
    }

    /// For evaluating one decoded document: sets what its `$meta` returns.
    #[must_use]
    pub(crate) fn with_metadata(self, metadata: Document) -> Self {
        Self { metadata: Some(Arc::new(metadata)), ..self }
    }

    /// The current document's metadata of this kind.
    pub(crate) fn metadata(&self, kind: Metadata) -> Option<&Bson> {
        self.metadata.as_ref()?.get(kind.name())
    }

    /// Adds a variable, which hides an older one with its name; `None` is a missing value.
    #[must_use]
    pub fn with(mut self, name: impl Into<String>, value: Option<Bson>) -> Self {
        self.named.push((name.into(), value));
        self
    }

    /// Adds those of a `let`: names and expressions, which may use earlier ones.
    ///
    /// # Errors
    ///
    /// Those of [`Variables::check_name`], and of the expressions, which share the limits of a single one; 4890500 for
    /// an expression that reads a document, since there is none yet.
    pub fn define(&self, definitions: &Document) -> Result<Self, DocumentError> {
        let mut variables = self.clone();
        let document = Document::new();
        let meter = Meter::new(self);
        for (name, expression) in definitions {
            Self::check_name(name)?;
            let expression = Expression::parse_without_document(expression, &variables)?;
            let value = expression.root.evaluate(&Environment::new(&document, &variables, &meter))?;
            let value = value.map(|value| meter.own(value)).transpose()?;
            variables = variables.with(name, value);
        }
        Ok(variables)
    }

    /// Whether paths start in a variable instead of the document.
    pub(crate) fn has_current(&self) -> bool {
        self.has("CURRENT") && !self.rules.ignores_given_current()
    }

    /// The time of the command; the epoch if not set.
    pub fn now(&self) -> DateTime {
        self.now.unwrap_or(DateTime::from_millis(0))
    }

    /// Sets the time of the evaluation, for a command that may have waited since it began.
    #[must_use]
    pub fn with_current_date(self, date: DateTime) -> Self {
        Self { current_date: Some(date), ..self }
    }

    /// The value of `$currentDate`: the time of the evaluation if that is set, or else [`Variables::now`].
    pub fn current_date(&self) -> DateTime {
        self.current_date.unwrap_or_else(|| self.now())
    }

    /// The seed for all random values of the command.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// For the stages of a pipeline, which see each row once, and whose rows can be equal.
    #[must_use]
    pub fn drawing_anew(&self) -> Self {
        Self { draws: Some(Arc::default()), ..self.clone() }
    }

    /// For one scan of a collection, whose draws are independent of those of other scans.
    #[must_use]
    pub(crate) fn for_scan(&self) -> Self {
        Self { seed: self.next_seed(), draws: None, ..self.clone() }
    }

    /// The seed for the next draw: another one each time after [`Variables::drawing_anew`], and otherwise that of the command.
    pub(crate) fn next_seed(&self) -> u64 {
        let next =
            |draws: &Arc<AtomicU64>| Random::new(self.seed, draws.fetch_add(1, Ordering::Relaxed)).draw();
        self.draws.as_ref().map_or(self.seed, next)
    }

    /// Checks the name of a variable that a user defines in `let`: letters, digits and underscores, starting with a
    /// lower-case letter.
    ///
    /// # Errors
    ///
    /// `FailedToParse` for an empty name or an invalid character.
    pub fn check_name(name: &str) -> Result<(), DocumentError> {
        check_variable_name(name)
    }

    /// Whether any `$rand` was parsed with these variables.
    pub(crate) fn has_random(&self) -> bool {
        self.random.load(Ordering::Relaxed) > 0
    }

    /// The number of the next parsed `$rand`.
    pub(super) fn count_random(&self) -> u64 {
        self.random.fetch_add(1, Ordering::Relaxed)
    }

    /// The constants folded with these variables.
    pub(super) fn folded(&self) -> &Folded {
        &self.folded
    }

    /// Whether an expression, as it is written, names a variable that has no value yet, such as one in the `let` of a `$lookup`.
    pub(crate) fn awaits_value(&self, expression: &Bson) -> bool {
        match expression {
            Bson::String(text) => {
                let name = text.strip_prefix("$$").and_then(|path| path.split('.').next());
                name.is_some_and(|name| self.has(name) && self.get(name).is_none())
            }
            Bson::Array(elements) => elements.iter().any(|element| self.awaits_value(element)),
            Bson::Document(fields) => fields.values().any(|value| self.awaits_value(value)),
            _ => false,
        }
    }

    /// Whether `name` is defined.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.named.iter().any(|(known, _)| known == name)
    }

    /// The value of `name`; `None` if it is missing or not defined.
    pub(crate) fn get(&self, name: &str) -> Option<&Bson> {
        self.named.iter().rev().find(|(known, _)| known == name).and_then(|(_, value)| value.as_ref())
    }
}

impl PartialEq for Variables {
    fn eq(&self, other: &Self) -> bool {
        (self.now, self.seed, &self.named, self.rules) == (other.now, other.seed, &other.named, other.rules)
            && self.collation == other.collation
    }
}

impl fmt::Debug for Variables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Variables").field("named", &self.named.len()).finish_non_exhaustive()
    }
}
