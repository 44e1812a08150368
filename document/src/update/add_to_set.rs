//! `$addToSet`.

use bson::Bson;

use crate::{Collation, DocumentError, compare::type_name};

/// Values to add to an array unless it contains them.
#[derive(Clone)]
pub(super) struct AddToSet {
    /// Distinct, in the order in which they are added.
    values: Vec<Bson>,
    /// Their indexes, sorted by value, to look up the elements of the array.
    ascending: Vec<usize>,
    collation: Collation,
}

impl AddToSet {
    /// Parses the argument: one value, or a document that starts with `$each`.
    ///
    /// # Errors
    ///
    /// `TypeMismatch` if `$each` has no array, `BadValue` for fields after it.
    pub(super) fn parse(argument: &Bson, collation: &Collation) -> Result<Self, DocumentError> {
        let Bson::Document(clauses) = argument else {
            return Ok(Self::new(vec![argument.clone()], collation));
        };
        match clauses.iter().next() {
            Some((name, each)) if name == "$each" => {
                let Bson::Array(values) = each else {
                    return Err(DocumentError::type_mismatch(format!(
                        "The argument to $each in $addToSet must be an array but it was of type {}",
                        type_name(each)
                    )));
                };
                if let Some(name) = clauses.keys().nth(1) {
                    return Err(DocumentError::bad_value(format!(
                        "Found unexpected fields after $each in $addToSet: {name}"
                    )));
                }
                Ok(Self::new(values.clone(), collation))
            }
            _ => Ok(Self::new(vec![argument.clone()], collation)),
        }
    }

    fn new(values: Vec<Bson>, collation: &Collation) -> Self {
        let mut places: Vec<usize> = (0..values.len()).collect();
        // The first of equal values is kept: the sort is stable.
        places.sort_by(|a, b| collation.compare(&values[*a], &values[*b]));
        places.dedup_by(|a, b| collation.compare(&values[*a], &values[*b]).is_eq());
        places.sort_unstable();
        let values: Vec<Bson> = places.into_iter().map(|place| values[place].clone()).collect();
        let mut ascending: Vec<usize> = (0..values.len()).collect();
        ascending.sort_by(|a, b| collation.compare(&values[*a], &values[*b]));
        Self { values, ascending, collation: collation.clone() }
    }

    /// Appends the missing values to `elements`.
    pub(super) fn apply(&self, elements: &mut Vec<Bson>) {
        let mut present = vec![false; self.values.len()];
        for element in &*elements {
            if let Ok(at) =
                self.ascending.binary_search_by(|place| self.collation.compare(&self.values[*place], element))
            {
                present[self.ascending[at]] = true;
            }
        }
        let lacking = self.values.iter().zip(present).filter(|(_, present)| !present);
        elements.extend(lacking.map(|(value, _)| value.clone()));
    }
}
