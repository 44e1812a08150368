//! Tests encoded documents in place. A rare type or operator gets only the value that it looks at decoded.
//!
//! Invariant: the result is that of [`Filter::matches`].

use bson::Bson;

use super::{Filter, comparison::Comparison, condition::Condition, equality::computes, predicate::Predicate};
use crate::{
    DocumentError, Expression, Variables,
    compare::TypeClass,
    decode::malformed,
    path::{Component, FinalArray, Origin},
    raw::{Declined, EMPTY, InPlace, RawValue, Row},
    work,
};

impl Filter {
    /// Whether a stored document matches.
    ///
    /// # Errors
    ///
    /// As [`Filter::matches`]; `InvalidBSON` if the store is corrupted.
    pub fn matches_encoded(&self, bytes: &[u8]) -> Result<bool, DocumentError> {
        self.matches_row(&Row::new(bytes, &self.variables))
    }

    /// As [`Filter::matches_encoded`], for a thread that can't wait for memory; `None` if it fails or needs much.
    pub fn matches_lightly(&self, bytes: &[u8]) -> Option<bool> {
        self.matches_row(&Row::light(bytes, &self.variables)).ok()
    }

    /// As [`Filter::matches_encoded`], with the variables of `row`.
    pub(crate) fn matches_row(&self, row: &Row<'_>) -> Result<bool, DocumentError> {
        work::for_document(|| match self.defers_arrays && is_long(row.bytes(), row) {
            true => holds_with_arrays_last(&self.root, row),
            false => holds(&self.root, row),
        })
    }

    /// As [`Filter::array_position`], for a `row` that matches.
    pub(crate) fn position_in(&self, row: &Row<'_>) -> Result<Option<usize>, Declined> {
        work::for_document(|| position(self.by_influence(), row, &self.variables))
    }

    /// For a filter that is one `$elemMatch`: the first element of `array` that it accepts.
    pub(crate) fn first_element<'r>(&self, array: RawValue<'r>) -> InPlace<'r> {
        let [Condition::Field { predicate, .. }] = self.required() else { return Err(Declined) };
        Ok(work::for_document(|| Test { predicate, variables: &self.variables }.first_element(array))?)
    }
}

pub(super) fn holds(condition: &Condition, row: &Row<'_>) -> Result<bool, DocumentError> {
    let variables = row.variables();
    match condition {
        Condition::And(parts) => any(parts, |part| Ok(!holds(part, row)?)).map(|fails| !fails),
        Condition::Or(parts) => any(parts, |part| holds(part, row)),
        Condition::Not(part) => Ok(!holds(part, row)?),
        Condition::Field { path, predicate } => match path.components().split_first() {
            Some((first, rest)) => {
                Test { predicate, variables }.along(row.field(first.name.as_bytes())?, rest)
            }
            None => Ok(false),
        },
        Condition::Computed(expression) => match expression.in_place(row) {
            Ok(value) => Ok(value.is_true()),
            Err(Declined) => {
                Ok(Expression::is_true(&expression.value(row.document()?, &*row.decoded_variables()?)?))
            }
        },
        Condition::Schema(schema) => schema.accepts_encoded(RawValue::Document(row.bytes()), row),
        Condition::Search(_) => condition.matches(Origin::Document(row.document()?), variables, &mut None),
    }
}

/// The element that a `condition` selects, which holds.
fn position(condition: &Condition, row: &Row<'_>, variables: &Variables) -> Result<Option<usize>, Declined> {
    match condition {
        Condition::And(parts) => {
            parts.iter().rev().find_map(|part| position(part, row, variables).transpose()).transpose()
        }
        Condition::Or(parts) if parts.len() > 1 => Ok(None),
        Condition::Not(_) => Ok(None),
        Condition::Field { path, predicate } if path.components().iter().all(|name| name.index.is_none()) => {
            Ok(Test { predicate, variables }.position(RawValue::Document(row.bytes()), path.components())?)
        }
        _ => Err(Declined),
    }
}

#[inline]
fn is_long(bytes: &[u8], row: &Row<'_>) -> bool {
    bytes.len() > row.variables().thresholds.long_array_bytes
}

fn holds_with_arrays_last(condition: &Condition, row: &Row<'_>) -> Result<bool, DocumentError> {
    let mut deferred = Vec::new();
    Ok(may_hold(condition, row, &mut deferred)? && !any(deferred, |part| Ok(!holds(part, row)?))?)
}

/// Tests the required conditions that it doesn't add to `deferred`.
fn may_hold<'c>(
    condition: &'c Condition,
    row: &Row<'_>,
    deferred: &mut Vec<&'c Condition>,
) -> Result<bool, DocumentError> {
    let (tested, is_negated) = match condition {
        Condition::And(parts) => {
            return any(parts, |part| Ok(!may_hold(part, row, deferred)?)).map(|fails| !fails);
        }
        Condition::Not(part) => (&**part, true),
        _ => (condition, false),
    };
    if let Condition::Field { path, predicate } = tested
        && let Some((first, rest)) = path.components().split_first()
    {
        let value = row.field(first.name.as_bytes())?;
        if !matches!(value, RawValue::Array(bytes) if is_long(bytes, row)) {
            return Ok(Test { predicate, variables: row.variables() }.along(value, rest)? != is_negated);
        }
    // A deferred condition may guard an expression.
    } else if deferred.is_empty() || !computes(condition) {
        return holds(condition, row);
    }
    deferred.push(condition);
    Ok(true)
}

#[inline]
fn any<T>(
    items: impl IntoIterator<Item = T>,
    mut test: impl FnMut(T) -> Result<bool, DocumentError>,
) -> Result<bool, DocumentError> {
    for item in items {
        if test(item)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// One condition on a field.
struct Test<'a> {
    predicate: &'a Predicate,
    variables: &'a Variables,
}

impl Test<'_> {
    /// Whether it holds for a value that `path` reaches from `start`.
    #[inline]
    fn along(&self, start: RawValue<'_>, path: &[Component]) -> Result<bool, DocumentError> {
        if path.is_empty() && !start.is_array() { self.value(start) } else { self.within(start, path) }
    }

    fn within(&self, start: RawValue<'_>, path: &[Component]) -> Result<bool, DocumentError> {
        let Some((next, rest)) = path.split_first() else {
            let tests_elements = self.predicate.final_array() == FinalArray::Elements;
            return Ok(tests_elements && any(start.values()?, |element| self.value(element?))?
                || self.value(start)?);
        };
        if !start.is_array() {
            return self.along(start.field(next.name.as_bytes())?, rest);
        }
        any(start.values()?.enumerate(), |(index, element)| {
            let element = element?;
            if element.is_document() && self.along(element.field(next.name.as_bytes())?, rest)? {
                return Ok(true);
            }
            match element {
                _ if next.index != Some(index) => Ok(false),
                _ if rest.is_empty() => self.value(element),
                RawValue::Document(_) | RawValue::Array(_) => self.within(element, rest),
                _ => Ok(false),
            }
        })
    }

    /// The element for which it holds, in the first array along a `path` without indexes.
    fn position(&self, start: RawValue<'_>, path: &[Component]) -> Result<Option<usize>, DocumentError> {
        if !start.is_array() {
            let Some((next, rest)) = path.split_first() else { return Ok(None) };
            return self.position(start.field(next.name.as_bytes())?, rest);
        }
        for (index, element) in start.values()?.enumerate() {
            let element = element?;
            let holds = match self.predicate {
                _ if !path.is_empty() => element.is_document() && self.within(element, path)?,
                Predicate::Size(_) => return Ok(None),
                Predicate::ElementWith(_) | Predicate::ElementThat(_) => {
                    self.value(RawValue::List(&[element]))?
                }
                _ => self.value(element)?,
            };
            if holds {
                return Ok(Some(index));
            }
        }
        Ok(None)
    }

    /// As [`Predicate::matches`].
    #[inline]
    fn value(&self, value: RawValue<'_>) -> Result<bool, DocumentError> {
        work::spend(1)?;
        if let Predicate::Compare(comparison, operand) = self.predicate
            && let Some(operand) = RawValue::of_scalar(operand)
            && let Some(order) = value.compare_alike(operand, self.variables.collation())
        {
            return Ok(comparison.accepts(order));
        }
        self.other_value(value)
    }

    fn other_value(&self, value: RawValue<'_>) -> Result<bool, DocumentError> {
        let value = match (self.predicate, value) {
            (Predicate::Exists, _) => return Ok(!value.is_missing()),
            (Predicate::In(set), _) if let Some(is_member) = set.contains_raw(value.or_null()) => {
                return Ok(is_member);
            }
            (Predicate::Regex(test), RawValue::Text(text)) => {
                return test.pattern().is_match(str::from_utf8(text).map_err(malformed)?);
            }
            (Predicate::Size(size), _) => return Ok(value.is_array() && value.length()? == *size),
            (Predicate::ElementWith(_) | Predicate::ElementThat(_), _) => {
                return Ok(!self.first_element(value)?.is_missing());
            }
            (Predicate::Compare(Comparison::Equal, Bson::Array(operand)), RawValue::Array(_))
                if value.length()? != operand.len() =>
            {
                return Ok(false);
            }
            (Predicate::Compare(_, operand), _)
                if !matches!(operand, Bson::MinKey | Bson::MaxKey)
                    && value.or_null().class().is_some_and(|class| class != TypeClass::of(operand)) =>
            {
                return Ok(false);
            }
            // These count only by their types.
            (Predicate::Type(_), RawValue::Document(_)) => RawValue::Document(EMPTY),
            (_, RawValue::Array(_)) if !compares_arrays(self.predicate) => RawValue::List(&[]),
            _ => value,
        };
        self.predicate.matches(value.decode_optional()?.as_ref(), self.variables, &mut None)
    }

    /// The first element that an `$elemMatch` accepts, which can be missing.
    fn first_element<'r>(&self, array: RawValue<'r>) -> Result<RawValue<'r>, DocumentError> {
        if !array.is_array() {
            return Ok(RawValue::Missing);
        }
        for element in array.values()? {
            let element = element?;
            let is_accepted = match (self.predicate, element) {
                (Predicate::ElementWith(inner), RawValue::Document(bytes)) => {
                    holds(inner, &Row::new(bytes, self.variables))?
                }
                (Predicate::ElementThat(inner), _) => self.holds_for_value(inner, element)?,
                _ => self.predicate.matches(
                    Some(&Bson::Array(vec![element.decode()?])),
                    self.variables,
                    &mut None,
                )?,
            };
            if is_accepted {
                return Ok(element);
            }
        }
        Ok(RawValue::Missing)
    }

    /// As [`Condition::matches_value`].
    fn holds_for_value(&self, condition: &Condition, value: RawValue<'_>) -> Result<bool, DocumentError> {
        match condition {
            Condition::And(parts) => {
                any(parts, |part| Ok(!self.holds_for_value(part, value)?)).map(|fails| !fails)
            }
            Condition::Field { predicate, .. } => Test { predicate, ..*self }.value(value),
            _ => condition.matches_value(&value.decode()?, self.variables),
        }
    }
}

/// Whether the elements of an array can matter when it is tested as a whole.
fn compares_arrays(predicate: &Predicate) -> bool {
    match predicate {
        Predicate::Compare(_, operand) => matches!(operand, Bson::Array(_)),
        Predicate::Area(_) => true,
        Predicate::In(set) => set.has_arrays(),
        Predicate::Any(predicates) => predicates.iter().any(compares_arrays),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bson::{Bson, doc};
    use coffer_testkit::seeded;

    use crate::testing::{random_document, random_filter, random_value};
    use crate::{Filter, Variables, steps_taken};

    #[test]
    fn the_result_is_that_of_the_decoded_document() {
        let mut random = seeded();
        let mut matching = 0;
        let variables = [Variables::default().with_small_thresholds(), Variables::default()].map(Arc::new);
        for variables in variables.iter().cycle().take(10_000) {
            let pool: Vec<Bson> = (0..4).map(|_| random_value(&mut random, 2)).collect();
            let text = random_filter(&mut random, &pool, 2);
            let filter = Filter::parse_with(&text, variables.clone()).unwrap();
            for value in pool.iter().cloned().chain([Bson::Array(pool.clone())]) {
                let mut document = random_document(&mut random, 3);
                document.insert("a", value);
                let expected = filter.matches(&document);
                assert_eq!(
                    filter.matches_encoded(&document.to_vec().unwrap()),
                    expected,
                    "{text} and {document}"
                );
                if expected.is_ok() {
                    let found = filter.cheapest_first().matches_encoded(&document.to_vec().unwrap());
                    assert_eq!(found, expected, "{text} and {document}");
                }
                matching += usize::from(expected == Ok(true));
            }
        }
        assert!((5_000..45_000).contains(&matching), "{matching}");
    }

    #[test]
    fn a_read_tests_a_long_array_after_plain_fields_and_before_expressions() {
        let document = doc! {"long": Vec::from_iter(0..1000), "plain": 0}.to_vec().unwrap();
        let steps = |text| {
            let filter = Filter::parse(&text).unwrap().cheapest_first();
            let before = steps_taken();
            assert_eq!(filter.matches_encoded(&document), Ok(false));
            steps_taken() - before
        };
        assert!(steps(doc! {"long": 999, "plain": 1}) < 10);
        assert!(steps(doc! {"$or": [{"long": -1}, {"long": 999}], "plain": 1}) < 10);
        assert_eq!(steps(doc! {"other": {"$ne": 1}, "plain": 1}), 1);
        assert!(steps(doc! {"long": -1, "plain": 0, "$expr": {"$divide": [1, "$plain"]}}) >= 1000);
    }
}
