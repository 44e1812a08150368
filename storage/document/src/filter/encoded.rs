//! Tests large stored documents in place. Decoded, one with many small values takes up to 60 times its size, so only the
//! value that a condition looks at is decoded, one at a time.
//!
//! Invariant: the result is that of [`Filter::matches`].

use std::ops::ControlFlow;

use bson::{Bson, RawArray, RawBsonRef, RawDocument};

use super::{Filter, condition::Condition, predicate::Predicate};
use crate::{
    DocumentError, FieldReader, Variables,
    decode::{decode_stored, decode_value, malformed},
    path::{Component, FinalArray, visit_from},
    work,
};

impl Filter {
    /// From this size on, [`Filter::matches_encoded`] is better than decoding the tested fields.
    pub const LARGE_DOCUMENT_BYTES: usize = 64 << 10;

    /// As [`Filter::matches_encoded`], the quickest way for the document's size. `fields` is [`Filter::field_reader`].
    ///
    /// # Errors
    ///
    /// Those of the function named above.
    pub fn matches_stored(&self, bytes: &[u8], fields: &mut FieldReader) -> Result<bool, DocumentError> {
        match bytes.len() >= Self::LARGE_DOCUMENT_BYTES {
            true => self.matches_encoded(bytes),
            false => self.matches(fields.read(bytes)?),
        }
    }

    /// Whether a stored document matches.
    ///
    /// # Errors
    ///
    /// As [`Filter::matches`]; `InvalidBSON` if the store is corrupted.
    pub fn matches_encoded(&self, bytes: &[u8]) -> Result<bool, DocumentError> {
        if self.paths().is_none() {
            return self.matches(&decode_stored(bytes)?);
        }
        let document = RawDocument::from_bytes(bytes).map_err(malformed)?;
        work::for_document(|| holds(&self.root, document, &self.variables))
    }
}

fn holds(
    condition: &Condition,
    document: &RawDocument,
    variables: &Variables,
) -> Result<bool, DocumentError> {
    match condition {
        Condition::And(parts) => {
            any(parts, |part| Ok(!holds(part, document, variables)?)).map(|fails| !fails)
        }
        Condition::Or(parts) => any(parts, |part| holds(part, document, variables)),
        Condition::Not(part) => Ok(!holds(part, document, variables)?),
        Condition::Field { path, predicate } => match path.components().split_first() {
            Some((first, rest)) => Test { predicate, variables }.field(document, first, rest),
            None => Ok(false),
        },
        // Such filters have no list of paths.
        Condition::Computed(_) | Condition::Schema(_) | Condition::Search(_) => Ok(false),
    }
}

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
    /// Whether it holds for a value that `rest` reaches from the field `name`.
    fn field(
        &self,
        document: &RawDocument,
        name: &Component,
        rest: &[Component],
    ) -> Result<bool, DocumentError> {
        match (document.get(&name.name).map_err(malformed)?, rest.split_first()) {
            (Some(RawBsonRef::Document(inner)), Some((next, rest))) => self.field(inner, next, rest),
            (Some(RawBsonRef::Array(elements)), Some((next, rest))) if next.index.is_none() => {
                any(elements, |element| match element.map_err(malformed)? {
                    RawBsonRef::Document(inner) => self.field(inner, next, rest),
                    _ => Ok(false),
                })
            }
            (Some(RawBsonRef::Array(elements)), None) if !compares_arrays(self.predicate) => {
                self.array(elements)
            }
            (value, _) => {
                let value = value.map(|value| decode_value(value, 1)).transpose()?;
                let mut outcome = Ok(false);
                let _ = visit_from(value.as_ref(), rest, self.predicate.final_array(), &mut |reached| {
                    outcome = self.value(reached.value);
                    if matches!(outcome, Ok(false)) {
                        ControlFlow::Continue(())
                    } else {
                        ControlFlow::Break(())
                    }
                });
                outcome
            }
        }
    }

    /// For an array at the end of the path.
    fn array(&self, elements: &RawArray) -> Result<bool, DocumentError> {
        let decoded = elements.into_iter().map(|element| decode_value(element.map_err(malformed)?, 1));
        match (self.predicate, self.predicate.final_array()) {
            (Predicate::Size(size), _) => Ok(elements.iter_elements().count() == *size),
            (_, FinalArray::Whole) => any(decoded, |element| self.value(Some(&Bson::Array(vec![element?])))),
            // As a whole, it only counts by its type.
            (_, FinalArray::Elements) => {
                any(decoded.chain([Ok(Bson::Array(Vec::new()))]), |value| self.value(Some(&value?)))
            }
        }
    }

    fn value(&self, value: Option<&Bson>) -> Result<bool, DocumentError> {
        work::spend(1)?;
        self.predicate.matches(value, self.variables, &mut None)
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
    use bson::Bson;
    use coffer_testkit::seeded;

    use crate::Filter;
    use crate::testing::{random_document, random_filter, random_value};

    #[test]
    fn the_result_is_that_of_the_decoded_document() {
        let mut random = seeded();
        let mut matching = 0;
        for _ in 0..10_000 {
            let pool: Vec<Bson> = (0..4).map(|_| random_value(&mut random, 2)).collect();
            let text = random_filter(&mut random, &pool, 2);
            let filter = Filter::parse(&text).unwrap();
            for value in pool.iter().cloned().chain([Bson::Array(pool.clone())]) {
                let mut document = random_document(&mut random, 3);
                document.insert("a", value);
                let expected = filter.matches(&document);
                assert_eq!(
                    filter.matches_encoded(&document.to_vec().unwrap()),
                    expected,
                    "{text} and {document}"
                );
                matching += usize::from(expected == Ok(true));
            }
        }
        assert!((5_000..45_000).contains(&matching), "{matching}");
    }
}
