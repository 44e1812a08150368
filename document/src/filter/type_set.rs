//! The types in `$type`, `bsonType` and `type`.

use bson::Bson;

use crate::{DocumentError, number::Number};

/// MongoDB's numbers and names of the BSON types; a type's index is its bit in a [`TypeSet`].
const TYPES: [(i64, &str); 21] = [
    (-1, "minKey"),
    (1, "double"),
    (2, "string"),
    (3, "object"),
    (4, "array"),
    (5, "binData"),
    (6, "undefined"),
    (7, "objectId"),
    (8, "bool"),
    (9, "date"),
    (10, "null"),
    (11, "regex"),
    (12, "dbPointer"),
    (13, "javascript"),
    (14, "symbol"),
    (15, "javascriptWithScope"),
    (16, "int"),
    (17, "timestamp"),
    (18, "long"),
    (19, "decimal"),
    (127, "maxKey"),
];

/// A set of BSON types.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct TypeSet(u32);

impl TypeSet {
    /// The types of the alias `number`: double, int, long and decimal.
    const NUMBERS: Self = Self(1 << 1 | 1 << 16 | 1 << 18 | 1 << 19);

    pub(super) const EMPTY: Self = Self(0);
    pub(super) const OBJECT: Self = Self(1 << 3);
    pub(super) const ARRAY: Self = Self(1 << 4);

    /// Parses the argument of `$type`: a name, a number, or an array of these.
    ///
    /// # Errors
    ///
    /// `BadValue` for an unknown type, `TypeMismatch` for other arguments, `FailedToParse` for an empty array.
    pub(super) fn parse(argument: &Bson) -> Result<Self, DocumentError> {
        let Bson::Array(types) = argument else { return Self::parse_one(argument) };
        if types.is_empty() {
            return Err(DocumentError::failed_to_parse("$type must match at least one type"));
        }
        types.iter().try_fold(Self::EMPTY, |all, one| Ok(all.union(Self::parse_one(one)?)))
    }

    fn parse_one(argument: &Bson) -> Result<Self, DocumentError> {
        if let Bson::String(name) = argument {
            return Self::named(name);
        }
        let number = Number::of(argument).ok_or_else(|| {
            DocumentError::type_mismatch("type must be represented as a number or a string")
        })?;
        let code = number.to_integer();
        if code == Some(0) {
            return Err(DocumentError::bad_value(
                "Invalid numerical type code: 0. Instead use {$exists:false}.",
            ));
        }
        TYPES
            .iter()
            .position(|(known, _)| Some(*known) == code)
            .map(|bit| Self(1 << bit))
            .ok_or_else(|| DocumentError::bad_value(format!("Invalid numerical type code: {argument}")))
    }

    /// The type with this name, or all numeric types.
    ///
    /// # Errors
    ///
    /// `BadValue` for an unknown name.
    pub(super) fn named(name: &str) -> Result<Self, DocumentError> {
        if name == "number" {
            return Ok(Self::NUMBERS);
        }
        if let Some(bit) = TYPES.iter().position(|(_, known)| *known == name) {
            return Ok(Self(1 << bit));
        }
        Err(DocumentError::bad_value(match name {
            "missing" => "'missing' is not a legal type name. To query for non-existence of a field, use \
                          {$exists:false}."
                .to_owned(),
            _ => format!("Unknown type name alias: {name}"),
        }))
    }

    pub(super) fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(super) fn intersects(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    pub(super) fn contains(self, value: &Bson) -> bool {
        self.0 & (1 << bit(value)) != 0
    }
}

/// The index of `value`'s type in [`TYPES`].
fn bit(value: &Bson) -> u8 {
    match value.element_type() as u8 {
        // The numbers of MinKey and MaxKey as bytes.
        0xFF => 0,
        0x7F => 20,
        code => code,
    }
}

#[cfg(test)]
mod tests {
    use coffer_testkit::seeded;

    use super::*;
    use crate::{compare::type_name, testing::random_value};

    #[test]
    fn a_value_is_in_the_set_of_its_type_alone() {
        let mut random = seeded();
        for _ in 0..2_000 {
            let value = random_value(&mut random, 1);
            let set = TypeSet::named(type_name(&value)).unwrap();
            let others = TYPES.iter().filter(|(_, name)| *name != type_name(&value));
            assert!(set.contains(&value), "{value}");
            assert!(others.clone().count() == TYPES.len() - 1);
            assert!(
                !others.clone().any(|(_, name)| TypeSet::named(name).unwrap().contains(&value)),
                "{value}"
            );
        }
    }
}
