//! Translates a filter into conditions for the query planner.
//!
//! Invariant: every match satisfies the conditions. Unknown operators add none.

use std::cmp::Ordering;

use bson::{
    Binary, Bson, DateTime, Decimal128, Document, JavaScriptCodeWithScope, Regex, Timestamp, oid::ObjectId,
    raw::cstr, spec::BinarySubtype,
};

use super::{
    Filter, comparison::Comparison, condition::Condition, predicate::Predicate, regex_test::RegexTest,
    search::Search, type_set::TypeSet, value_set::ValueSet,
};
use crate::{
    Collation, Variables,
    clause::{Clause, Edge, ElementMatch, FieldClause, Intervals, Values},
    compare::{TypeClass, compare},
    db_pointer, encode_key,
    expression::{Expression, FieldComparison},
    path::{FieldPath, lies_within},
};

/// Limit on the comparisons of `$expr`s passed to the planner. One `$expr` can have any number, and the planner checks
/// all conditions for each index.
const MAX_COMPARISONS: usize = 100;

impl Filter {
    /// Conditions that every match satisfies.
    pub(crate) fn clause(&self) -> Clause {
        let place = ElementContext { path: None, is_element: false, elements: Vec::new() };
        let mut reader = Reader { variables: &self.variables, next_element: 0, comparisons: 0 };
        reader.read(&self.root, false, &place)
    }

    /// The paths that are needed to evaluate the filter; None if it may need any.
    pub(crate) fn paths(&self) -> Option<Vec<&FieldPath>> {
        paths_of(&self.root)
    }

    /// Whether it has only conditions on fields: no expression, schema or search.
    pub fn tests_only_fields(&self) -> bool {
        self.paths().is_some()
    }

    /// The paths that an `$expr` requires to equal a variable, each with that variable.
    pub(crate) fn joined_paths(&self) -> Vec<(String, Expression)> {
        let paths = |condition: &Condition| match condition {
            Condition::Computed(expression) => expression.joined_paths(),
            _ => Vec::new(),
        };
        self.conjuncts().into_iter().flat_map(paths).collect()
    }

    /// Its required conditions in their order, also from nested `$and`s.
    pub(super) fn conjuncts(&self) -> Vec<&Condition> {
        let mut found = Vec::new();
        let mut open = vec![&*self.root];
        while let Some(condition) = open.pop() {
            match condition {
                Condition::And(parts) => open.extend(parts.iter().rev()),
                _ => found.push(condition),
            }
        }
        found
    }

    /// Its required conditions on the top-level field `name` alone, and the others; `None` if there are none on the field,
    /// or they can tell equal values apart.
    pub fn split_on(&self, name: &str) -> Option<(Self, Self)> {
        let takes = |paths: &[&FieldPath]| {
            !paths.is_empty() && paths.iter().all(|path| lies_within(path.text(), name))
        };
        let part = self.part(takes).filter(|part| !tests_types(&part.root))?;
        let rest = self.required().iter().filter(|part| !paths_of(part).is_some_and(|paths| takes(&paths)));
        Some((part, Self::new(Condition::all(rest.cloned().collect()), self.variables.clone())))
    }

    pub(super) fn required(&self) -> &[Condition] {
        match &*self.root {
            Condition::And(parts) => parts,
            only => std::slice::from_ref(only),
        }
    }

    /// Whether it reads nothing but the top-level field `name`.
    pub fn reads_only(&self, name: &str) -> bool {
        self.paths().is_some_and(|paths| paths.iter().all(|path| lies_within(path.text(), name)))
    }

    /// The required conditions whose paths `takes` accepts; None if there are none.
    pub(crate) fn part(&self, takes: impl Fn(&[&FieldPath]) -> bool) -> Option<Self> {
        let parts: Vec<Condition> = self
            .required()
            .iter()
            .filter(|part| paths_of(part).is_some_and(|paths| takes(&paths)))
            .cloned()
            .collect();
        (!parts.is_empty()).then(|| Self::new(Condition::all(parts), self.variables.clone()))
    }
}

fn tests_types(condition: &Condition) -> bool {
    match condition {
        Condition::And(parts) | Condition::Or(parts) => parts.iter().any(tests_types),
        Condition::Not(part)
        | Condition::Field {
            predicate: Predicate::ElementWith(part) | Predicate::ElementThat(part), ..
        } => tests_types(part),
        Condition::Field { predicate, .. } => matches!(predicate, Predicate::Type(_)),
        _ => true,
    }
}

pub(super) fn paths_of(condition: &Condition) -> Option<Vec<&FieldPath>> {
    let mut paths = Vec::new();
    collect_paths(condition, &mut paths).then_some(paths)
}

fn collect_paths<'f>(condition: &'f Condition, paths: &mut Vec<&'f FieldPath>) -> bool {
    match condition {
        Condition::And(parts) | Condition::Or(parts) => parts.iter().all(|part| collect_paths(part, paths)),
        Condition::Not(part) => collect_paths(part, paths),
        Condition::Field { path, .. } => {
            paths.push(path);
            true
        }
        _ => false,
    }
}

/// The location of a condition.
struct ElementContext {
    /// The array whose element it applies to; None for whole documents.
    path: Option<FieldPath>,
    /// Whether the condition applies to the element itself, with an empty path, rather than to a field with an empty
    /// name.
    is_element: bool,
    elements: Vec<ElementMatch>,
}

impl ElementContext {
    /// The full path of the tested values.
    fn path_of(&self, path: &FieldPath) -> Option<FieldPath> {
        match &self.path {
            None => Some(path.clone()),
            Some(array) if self.is_element => Some(array.clone()),
            // In an element that is an array, names can be indexes, which no index supports.
            Some(_) if starts_with_index(path) => None,
            Some(array) => FieldPath::parse(&format!("{}.{}", array.text(), path.text())).ok(),
        }
    }
}

fn starts_with_index(path: &FieldPath) -> bool {
    path.components().first().is_some_and(|name| name.index.is_some())
}

struct Reader<'f> {
    variables: &'f Variables,
    next_element: usize,
    /// The conditions from `$expr`s so far.
    comparisons: usize,
}

impl Reader<'_> {
    fn read(&mut self, condition: &Condition, negated: bool, place: &ElementContext) -> Clause {
        match condition {
            Condition::And(parts) if negated => Clause::any(self.read_all(parts, negated, place)),
            Condition::And(parts) => Clause::All(self.read_all(parts, negated, place)),
            Condition::Or(parts) if negated => Clause::All(self.read_all(parts, negated, place)),
            Condition::Or(parts) => Clause::any(self.read_all(parts, negated, place)),
            Condition::Not(part) => self.read(part, !negated, place),
            Condition::Field { path, predicate } => self.read_field(path, predicate, negated, place),
            Condition::Computed(expression) if !negated => self.read_expression(expression),
            Condition::Search(Search::Text { search, .. }) => Clause::Text(search.clone()),
            Condition::Search(Search::Near(near)) => {
                near.path.clone().map_or(Clause::Opaque, |path| Clause::Area(path, near.area().into()))
            }
            _ => Clause::Opaque,
        }
    }

    fn read_all(&mut self, parts: &[Condition], negated: bool, place: &ElementContext) -> Vec<Clause> {
        parts.iter().map(|part| self.read(part, negated, place)).collect()
    }

    /// Conditions derived from an `$expr`, which must still be evaluated.
    fn read_expression(&mut self, expression: &Expression) -> Clause {
        let comparisons = expression.comparisons(self.variables, MAX_COMPARISONS - self.comparisons);
        self.comparisons += comparisons.len();
        let clauses = comparisons
            .iter()
            .filter_map(|comparison| compared_by_expression(comparison, self.variables.collation()));
        Clause::All(clauses.chain([Clause::Opaque]).collect())
    }

    fn read_field(
        &mut self,
        path: &FieldPath,
        predicate: &Predicate,
        negated: bool,
        place: &ElementContext,
    ) -> Clause {
        let Some(path) = place.path_of(path) else { return Clause::Opaque };
        let rules = self.variables.rules();
        let field = |values| FieldClause::new(path.clone(), values, negated, place.elements.clone(), rules);
        match predicate {
            Predicate::ElementWith(inner) | Predicate::ElementThat(inner) => {
                // An element named by its index, and one in a nested array, is in an index as a whole.
                let is_whole =
                    path.components().last().is_some_and(|name| name.index.is_some()) || place.is_element;
                if negated || is_whole {
                    return Clause::Opaque;
                }
                let is_array = Clause::Field(field(Values::within(Intervals::of_class(TypeClass::Array))));
                let mut elements = place.elements.clone();
                elements.push(ElementMatch { number: self.next_element, names: path.components().len() });
                self.next_element += 1;
                let is_element = matches!(predicate, Predicate::ElementThat(_));
                let inner = self.read(
                    inner,
                    false,
                    &ElementContext { path: Some(path.clone()), is_element, elements },
                );
                Clause::All(vec![is_array, inner])
            }
            Predicate::Area(_) if negated => Clause::Opaque,
            Predicate::Area(area) => Clause::Area(path, area.clone()),
            other => Clause::Field(field(values(other, self.variables.collation()))),
        }
    }
}

/// A condition from a comparison in an `$expr`, which compares across types and distinguishes a missing value from
/// null.
fn compared_by_expression(comparison: &FieldComparison<'_>, collation: &Collation) -> Option<Clause> {
    let path = FieldPath::parse(&comparison.path.join(".")).ok()?;
    // In an expression, digits are always a field name; in an index they can be an array element.
    if path.components().iter().any(|name| name.index.is_some()) {
        return None;
    }
    let key = collation.stored_key(&comparison.value).ok()?;
    let keys = comparison.orders.iter().map(|order| match order {
        Ordering::Less => Intervals::between(Edge::start_of(TypeClass::MinKey), Edge::before(key.clone())),
        Ordering::Equal => Intervals::point(key.clone()),
        Ordering::Greater => Intervals::between(Edge::after(key.clone()), Edge::end_of(TypeClass::MaxKey)),
    });
    let missing = comparison.orders.contains(&compare(&Bson::Undefined, &comparison.value));
    let values = Values { missing, ..Values::within(Intervals::union(keys)) };
    Some(Clause::Field(FieldClause::computed(path, values)))
}

/// The values that satisfy `predicate`.
fn values(predicate: &Predicate, collation: &Collation) -> Values {
    match predicate {
        Predicate::Compare(comparison, operand) => compared(*comparison, operand, collation),
        Predicate::In(set) => members(set, collation),
        Predicate::Any(parts) => parts
            .iter()
            .map(|part| values(part, collation))
            .fold(Values::exactly(Intervals::empty(), false), Values::or),
        Predicate::Regex(test) => matching(test, collation),
        Predicate::Exists => Values::exactly(Intervals::full(), false),
        Predicate::Type(types) => typed(*types),
        Predicate::Modulus(_) => Values::within(Intervals::of_class(TypeClass::Number)),
        Predicate::Bits(_) => Values::within(Intervals::union([
            Intervals::of_class(TypeClass::Number),
            Intervals::of_class(TypeClass::Binary),
        ])),
        Predicate::Size(_) => Values::within(Intervals::of_class(TypeClass::Array)),
        _ => Values::any(),
    }
}

fn compared(comparison: Comparison, operand: &Bson, collation: &Collation) -> Values {
    let class = TypeClass::of(operand);
    let missing = comparison.holds(None, operand, collation);
    let Ok(key) = collation.stored_key(operand) else {
        // Too long for a key; elements of an array may still have one.
        return Values::within(Intervals::of_class(class));
    };
    // MinKey and MaxKey compare with all classes, the others only with their own.
    let mut start = Edge::start_of(class);
    let mut end = Edge::end_of(class);
    if matches!(operand, Bson::MinKey | Bson::MaxKey) {
        (start, end) = (Edge::start_of(TypeClass::MinKey), Edge::end_of(TypeClass::MaxKey));
    }
    if class == TypeClass::Number {
        // NaN sorts below all numbers and is only comparable with itself.
        let nan = encode_key(&Bson::Double(f64::NAN)).unwrap_or_default();
        if key == nan {
            let holds = comparison.holds(Some(operand), operand, collation);
            return Values::exactly(if holds { Intervals::point(key) } else { Intervals::empty() }, false);
        }
        start = Edge::after(nan);
    }
    let keys = match comparison {
        Comparison::Equal => Intervals::point(key),
        Comparison::Less => Intervals::between(start, Edge::before(key)),
        Comparison::LessOrEqual => Intervals::between(start, Edge::after(key)),
        Comparison::Greater => Intervals::between(Edge::after(key), end),
        Comparison::GreaterOrEqual => Intervals::between(Edge::before(key), end),
    };
    Values::exactly(keys, missing)
}

fn members(set: &ValueSet, collation: &Collation) -> Values {
    let mut too_long = Vec::new();
    let keys = set.iter().filter_map(|member| {
        // If the memory is refused, so is the request at its next check.
        crate::memory::check().ok()?;
        collation.stored_key(member).inspect_err(|_| too_long.push(TypeClass::of(member))).ok()
    });
    let mut keys = Intervals::of_points(keys);
    let exact = too_long.is_empty();
    if !exact {
        keys = Intervals::union(too_long.into_iter().map(Intervals::of_class).chain([keys]));
    }
    let missing = set.contains(&Bson::Null);
    Values { keys, missing, exact, exact_but_symbols: exact, excludes_symbols: false }
}

/// The strings with the pattern's prefix, and an equal stored regular expression.
fn matching(test: &RegexTest, collation: &Collation) -> Values {
    let class = TypeClass::String;
    // Patterns ignore the collation, in whose order the strings with a prefix are not adjacent.
    let key = |text: String| encode_key(&Bson::String(text)).ok().filter(|_| collation.is_simple());
    let prefix = test.pattern().literal_prefix().unwrap_or_default();
    let start = key(prefix.clone()).map_or(Edge::start_of(class), Edge::before);
    let end = following(prefix).and_then(key).map_or(Edge::end_of(class), Edge::before);
    let same = test.value().and_then(|value| encode_key(&value).ok());
    let same = same.map_or(Intervals::of_class(TypeClass::RegularExpression), Intervals::point);
    Values::within(Intervals::union([Intervals::between(start, end), same]))
}

/// The least string above all with this `prefix`; None if there is none.
fn following(mut prefix: String) -> Option<String> {
    while let Some(last) = prefix.pop() {
        // The range of characters excludes invalid ones.
        if let Some(next) = (last..=char::MAX).nth(1) {
            prefix.push(next);
            return Some(prefix);
        }
    }
    None
}

/// The type classes. A class is exact if all its types are listed.
fn typed(types: TypeSet) -> Values {
    let mut exact = true;
    let mut exact_but_symbols = true;
    let mut classes = Vec::new();
    for class in TypeClass::ALL {
        let samples = one_of_each_type().into_iter().filter(|value| TypeClass::of(value) == class);
        let (asked, others): (Vec<Bson>, Vec<Bson>) = samples.partition(|value| types.contains(value));
        if asked.is_empty() {
            continue;
        }
        classes.push(Intervals::of_class(class));
        exact &= others.is_empty();
        exact_but_symbols &= others.iter().all(|value| matches!(value, Bson::Symbol(_)));
    }
    let excludes_symbols = !types.contains(&Bson::Symbol(String::new()));
    Values { keys: Intervals::union(classes), missing: false, exact, exact_but_symbols, excludes_symbols }
}

fn one_of_each_type() -> Vec<Bson> {
    let empty = String::new;
    vec![
        Bson::MinKey,
        Bson::Undefined,
        Bson::Null,
        Bson::Int32(0),
        Bson::Int64(0),
        Bson::Double(0.0),
        Bson::Decimal128(Decimal128::from_bytes([0; 16])),
        Bson::String(empty()),
        Bson::Symbol(empty()),
        Bson::Document(Document::new()),
        Bson::Array(Vec::new()),
        Bson::Binary(Binary { subtype: BinarySubtype::Generic, bytes: Vec::new() }),
        Bson::ObjectId(ObjectId::from_bytes([0; 12])),
        Bson::Boolean(false),
        Bson::DateTime(DateTime::from_millis(0)),
        Bson::Timestamp(Timestamp { time: 0, increment: 0 }),
        Bson::RegularExpression(Regex { pattern: cstr!("").into(), options: cstr!("").into() }),
        db_pointer::new("", [0; 12]),
        Bson::JavaScriptCode(empty()),
        Bson::JavaScriptCodeWithScope(JavaScriptCodeWithScope { code: empty(), scope: Document::new() }),
        Bson::MaxKey,
    ]
}
