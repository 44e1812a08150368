//! Parses the fields of a command or of one of its parts: each is taken once, and remaining ones are errors.
//!
//! Documents within a command stay raw bytes. So a batch of 48 MB is not decoded as a whole, nothing here recurses into
//! client input, and each document is validated where it is used.

use bson::raw::RawBsonRef;
use bson::{Document, RawDocument};
use bytes::Bytes;
use coffer_document::ErrorCode;
use coffer_document::{DocumentError, decode_argument, element_type_name};
use coffer_proto::wire::MAX_BATCH_DOCUMENTS;
use coffer_replica::Refusal;

use crate::command::Sequence;
use crate::fields::{Fields, SHARED, of_part};
use crate::kinds::Kind;
use crate::spec::{Spec, Trait};

/// Most fields of a command or of a part of it. None has half as many.
const MAX_FIELDS: usize = 64;

/// Fields that wait to be taken.
pub struct Arguments<'a> {
    /// What they belong to, as messages name it: `update.updates`.
    name: String,
    source: &'a Bytes,
    fields: Vec<(&'a str, RawBsonRef<'a>)>,
    /// Arguments sent separately from the command.
    sequences: Vec<Sequence>,
}

impl<'a> Arguments<'a> {
    /// Parses the fields of a document within a command; `name` is its name in messages, and [`of_part`] knows its
    /// types by it.
    ///
    /// # Errors
    /// `InvalidBSON`; 40413 for a duplicate field; 40415 for an unknown one; `TypeMismatch` and others for a value of
    /// the wrong type.
    pub fn read(name: &str, source: &'a Bytes) -> Result<Self, Refusal> {
        let arguments = Self::read_unchecked(name, source)?;
        if let Some(fields) = of_part(name) {
            arguments
                .check(|field| fields.iter().find(|(known, _)| *known == field).map(|(_, kind)| *kind))?;
        }
        Ok(arguments)
    }

    /// Reads a command, whose name is that of its first field, with the `sequences` sent beside it. Of one that `find` doesn't know,
    /// nothing is checked.
    ///
    /// # Errors
    /// As [`Arguments::read`].
    pub fn read_command(
        source: &'a Bytes,
        sequences: Vec<Sequence>,
        find: impl FnOnce(&str) -> Option<&'static Spec>,
    ) -> Result<(&'a str, Self), Refusal> {
        let mut arguments = Self::read_unchecked("command", source)?;
        arguments.add(sequences)?;
        let name = arguments.fields.first().map_or("", |(field, _)| *field);
        name.clone_into(&mut arguments.name);
        if let Some(spec @ &Spec { first, fields, .. }) = find(name) {
            let known = |fields: Fields, field: &str| fields.iter().find(|(known, _)| *known == field);
            arguments.check(|field| match known(fields, field).or_else(|| known(SHARED, field)) {
                _ if field == name => Some(first),
                None if spec.has(Trait::AnyFields) => Some(Kind::Any),
                found => found.map(|(_, kind)| *kind),
            })?;
            let is_array = |sequence: &&Sequence| {
                known(fields, &sequence.name).is_some_and(|(_, kind)| *kind == Kind::Array)
            };
            if let Some(other) = arguments.sequences.iter().find(|sequence| !is_array(sequence)) {
                return Err(unknown(name, &other.name));
            }
        }
        Ok((name, arguments))
    }

    /// Adds arguments sent separately from the command; duplicates are errors.
    fn add(&mut self, sequences: Vec<Sequence>) -> Result<(), Refusal> {
        for sequence in sequences {
            let is_known = self.fields.iter().any(|(field, _)| *field == sequence.name)
                || self.sequences.iter().any(|known| known.name == sequence.name);
            if is_known {
                return Err(duplicate(&self.name, &sequence.name));
            }
            if self.sequences.len() == MAX_FIELDS {
                return Err(unknown(&self.name, &sequence.name));
            }
            self.sequences.push(sequence);
        }
        Ok(())
    }

    /// Refuses fields without a type, then values of other types.
    fn check(&self, kind: impl Fn(&str) -> Option<Kind>) -> Result<(), Refusal> {
        if let Some((field, _)) = self.fields.iter().find(|(field, _)| kind(field).is_none()) {
            return Err(unknown(&self.name, field));
        }
        self.fields.iter().try_for_each(|(field, value)| match kind(field) {
            Some(kind) => kind.check(|| format!("{}.{field}", self.name), *value),
            None => Ok(()),
        })
    }

    fn read_unchecked(name: &str, source: &'a Bytes) -> Result<Self, Refusal> {
        let name = name.to_owned();
        let document = RawDocument::from_bytes(source.as_ref()).map_err(|_| malformed(&name))?;
        let mut fields: Vec<(&str, RawBsonRef<'_>)> = Vec::new();
        for element in document {
            let (field, value) = element.map_err(|_| malformed(&name))?;
            let field = field.as_str();
            if fields.iter().any(|(known, _)| *known == field) {
                return Err(duplicate(&name, field));
            }
            if fields.len() == MAX_FIELDS {
                return Err(unknown(&name, field));
            }
            fields.push((field, value));
        }
        Ok(Self { name, source, fields, sequences: Vec::new() })
    }

    /// The name of a command, which is that of its first field.
    pub fn first(&self) -> Option<&'a str> {
        self.fields.first().map(|(field, _)| *field)
    }

    /// How many bytes the whole has.
    pub fn source_bytes(&self) -> usize {
        let beside = self.sequences.iter().flat_map(|sequence| &sequence.documents).map(Bytes::len);
        self.source.len() + beside.sum::<usize>()
    }

    /// Takes a field; `None` if it is missing or null.
    pub fn take(&mut self, field: &str) -> Option<RawBsonRef<'a>> {
        let place = self.fields.iter().position(|(name, _)| *name == field)?;
        let (_, value) = self.fields.remove(place);
        (!matches!(value, RawBsonRef::Null | RawBsonRef::Undefined)).then_some(value)
    }

    /// A field, which is not taken.
    pub fn peek(&self, field: &str) -> Option<RawBsonRef<'a>> {
        self.fields.iter().find(|(name, _)| *name == field).map(|(_, value)| *value)
    }

    /// Whether the first or the last stage of its pipeline has one of these names.
    pub fn has_stage(&self, names: &[&str]) -> bool {
        let stages = self.only("pipeline").documents("pipeline").ok().flatten().unwrap_or_default();
        let mut ends = stages.first().into_iter().chain(stages.last());
        ends.any(|stage| first_name("pipeline", stage).is_ok_and(|name| names.contains(&name)))
    }

    /// A copy with one field, to parse it without taking it.
    pub fn only(&self, field: &str) -> Self {
        Self {
            name: self.name.clone(),
            source: self.source,
            fields: self.fields.iter().filter(|(name, _)| *name == field).copied().collect(),
            sequences: self.sequences.iter().filter(|sequence| sequence.name == field).cloned().collect(),
        }
    }

    /// Takes all remaining fields, decoded, of a command that accepts any.
    ///
    /// # Errors
    /// Those of [`decode_argument`].
    pub fn rest(self) -> Result<Document, Refusal> {
        Ok(decode_argument(self.source)?
            .into_iter()
            .filter(|(field, _)| self.peek(field).is_some())
            .collect())
    }

    /// Leaves fields without effect.
    pub fn ignore(&mut self, fields: &[&str]) {
        self.fields.retain(|(name, _)| !fields.contains(name));
    }

    /// Refuses an option that Coffer does not have, unless it is switched off.
    ///
    /// # Errors
    /// `InvalidOptions`, with the reason.
    pub fn refuse(&mut self, field: &str, why: &str) -> Result<(), Refusal> {
        match self.take(field) {
            None | Some(RawBsonRef::Boolean(false)) => Ok(()),
            Some(_) => Err(DocumentError::invalid_options(format!(
                "'{}.{field}' is not supported: {why}",
                self.name
            ))
            .into()),
        }
    }

    /// Takes a text.
    ///
    /// # Errors
    /// `TypeMismatch`.
    pub fn text(&mut self, field: &str) -> Result<Option<&'a str>, Refusal> {
        match self.take(field) {
            None => Ok(None),
            Some(RawBsonRef::String(text)) => Ok(Some(text)),
            Some(other) => Err(self.wrong_type(field, other, "string")),
        }
    }

    /// Takes a boolean; false if missing. As in MongoDB, numbers are accepted too.
    ///
    /// # Errors
    /// `TypeMismatch`.
    pub fn flag(&mut self, field: &str) -> Result<bool, Refusal> {
        Ok(self.optional_flag(field)?.unwrap_or(false))
    }

    /// As [`Arguments::flag`], but distinguishes a missing one.
    ///
    /// # Errors
    /// `TypeMismatch`.
    pub fn optional_flag(&mut self, field: &str) -> Result<Option<bool>, Refusal> {
        match self.take(field) {
            None => Ok(None),
            Some(RawBsonRef::Boolean(flag)) => Ok(Some(flag)),
            Some(other) => match as_double(other) {
                Some(number) => Ok(Some(number != 0.0)),
                None => Err(self.wrong_type(field, other, "bool")),
            },
        }
    }

    /// Takes a number as an integer: see [`whole`].
    ///
    /// # Errors
    /// `TypeMismatch`.
    pub fn number(&mut self, field: &str) -> Result<Option<i64>, Refusal> {
        let Some(value) = self.take(field) else { return Ok(None) };
        whole(value).map(Some).ok_or_else(|| self.wrong_type(field, value, "number"))
    }

    /// Takes a number that has no fraction.
    ///
    /// # Errors
    /// `TypeMismatch`; `FailedToParse` for a fraction, and for what no integer of 64 bits is.
    pub fn integer(&mut self, field: &str) -> Result<Option<i64>, Refusal> {
        let Some(value) = self.take(field) else { return Ok(None) };
        let is_integer = match value {
            RawBsonRef::Double(_) | RawBsonRef::Decimal128(_) => {
                as_double(value).is_some_and(|number| number.fract() == 0.0 && number.abs() < i64::MAX as f64)
            }
            _ => true,
        };
        if !is_integer {
            return Err(DocumentError::failed_to_parse(format!("Expected an integer: {field}")).into());
        }
        whole(value).map(Some).ok_or_else(|| self.wrong_type(field, value, "number"))
    }

    /// Takes a number from zero on.
    ///
    /// # Errors
    /// `TypeMismatch`, and `BadValue` for one below zero.
    pub fn count(&mut self, field: &str) -> Result<Option<u64>, Refusal> {
        let Some(number) = self.number(field)? else { return Ok(None) };
        u64::try_from(number).map(Some).map_err(|_| {
            let message = format!("BSON field '{field}' value must be >= 0, actual value '{number}'");
            DocumentError::bad_value(message).into()
        })
    }

    /// Takes a document, as its bytes.
    ///
    /// # Errors
    /// `TypeMismatch`.
    pub fn document(&mut self, field: &str) -> Result<Option<Bytes>, Refusal> {
        match self.take(field) {
            None => Ok(None),
            Some(RawBsonRef::Document(document)) => Ok(Some(self.source.slice_ref(document.as_bytes()))),
            Some(other) => Err(self.wrong_type(field, other, "object")),
        }
    }

    /// Takes a document, decoded.
    ///
    /// # Errors
    /// `TypeMismatch`, and those of [`decode_argument`].
    pub fn decoded(&mut self, field: &str) -> Result<Option<Document>, Refusal> {
        Ok(self.document(field)?.map(|document| decode_argument(&document)).transpose()?)
    }

    /// Takes an array of documents.
    ///
    /// # Errors
    /// `TypeMismatch`; `InvalidLength` for more than [`MAX_BATCH_DOCUMENTS`].
    pub fn documents(&mut self, field: &str) -> Result<Option<Vec<Bytes>>, Refusal> {
        if let Some(place) = self.sequences.iter().position(|sequence| sequence.name == field) {
            let Sequence { documents, .. } = self.sequences.remove(place);
            return if documents.len() > MAX_BATCH_DOCUMENTS {
                Err(batch_size("more"))
            } else {
                Ok(Some(documents))
            };
        }
        let elements = match self.take(field) {
            None => return Ok(None),
            Some(RawBsonRef::Array(elements)) => elements,
            Some(other) => return Err(self.wrong_type(field, other, "array")),
        };
        let mut documents = Vec::new();
        for (position, element) in elements.into_iter().enumerate() {
            match element.map_err(|_| malformed(&self.name))? {
                _ if position == MAX_BATCH_DOCUMENTS => return Err(batch_size("more")),
                RawBsonRef::Document(document) => {
                    documents.push(self.source.slice_ref(document.as_bytes()));
                }
                other => return Err(self.wrong_type(&format!("{field}.{position}"), other, "object")),
            }
        }
        Ok(Some(documents))
    }

    /// Takes the operations of a batch: one at least.
    ///
    /// # Errors
    /// As [`Arguments::documents`]; 40414 without the field; `InvalidLength` for none.
    pub fn batch(&mut self, field: &str) -> Result<Vec<Bytes>, Refusal> {
        let operations = self.documents(field)?;
        let operations = self.required(field, operations)?;
        if operations.is_empty() { Err(batch_size("0")) } else { Ok(operations) }
    }

    /// The bytes of a document or an array within the command.
    pub fn bytes_of(&self, part: &[u8]) -> Bytes {
        self.source.slice_ref(part)
    }

    /// A required argument.
    ///
    /// # Errors
    /// 40414 if it is missing.
    pub fn required<T>(&self, field: &str, value: Option<T>) -> Result<T, Refusal> {
        value.ok_or_else(|| {
            let message = format!("BSON field '{}.{field}' is missing but a required field", self.name);
            Refusal::new(ErrorCode::IDLFailedToParse, message)
        })
    }

    /// Refuses what was not taken.
    ///
    /// # Errors
    /// 40415 names the first.
    pub fn finish(self) -> Result<(), Refusal> {
        let beside = self.sequences.first().map(|sequence| sequence.name.as_str());
        match self.fields.first().map(|(field, _)| *field).or(beside) {
            None => Ok(()),
            Some(field) => Err(unknown(&self.name, field)),
        }
    }

    /// The error for an argument of another type than expected.
    pub fn wrong_type(&self, field: &str, found: RawBsonRef<'_>, expected: &str) -> Refusal {
        let found = element_type_name(found.element_type());
        DocumentError::type_mismatch(format!(
            "BSON field '{}.{field}' is the wrong type '{found}', expected type '{expected}'",
            self.name
        ))
        .into()
    }
}

/// A number as an integer: a double loses its fraction, a decimal is rounded.
pub fn whole(value: RawBsonRef<'_>) -> Option<i64> {
    match value {
        RawBsonRef::Int32(number) => Some(number.into()),
        RawBsonRef::Int64(number) => Some(number),
        // The conversion ends at the bounds of an i64, as MongoDB's does.
        RawBsonRef::Double(number) => Some(number as i64),
        RawBsonRef::Decimal128(_) => as_double(value).map(|number| number.round_ties_even() as i64),
        _ => None,
    }
}

/// A number with its fraction; `None` for what is none.
pub fn as_double(value: RawBsonRef<'_>) -> Option<f64> {
    match value {
        RawBsonRef::Int32(number) => Some(number.into()),
        RawBsonRef::Int64(number) => Some(number as f64),
        RawBsonRef::Double(number) => Some(number),
        RawBsonRef::Decimal128(number) => number.to_string().parse().ok(),
        _ => None,
    }
}

/// The name of the first field of a document; empty if there is none.
///
/// # Errors
/// `InvalidBSON`.
pub fn first_name<'a>(name: &str, source: &'a Bytes) -> Result<&'a str, Refusal> {
    let document = RawDocument::from_bytes(source.as_ref()).map_err(|_| malformed(name))?;
    match document.iter().next() {
        None => Ok(""),
        Some(first) => first.map(|(field, _)| field.as_str()).map_err(|_| malformed(name)),
    }
}

fn duplicate(name: &str, field: &str) -> Refusal {
    Refusal::new(ErrorCode::IDLDuplicateField, format!("BSON field '{name}.{field}' is a duplicate field"))
}

fn unknown(name: &str, field: &str) -> Refusal {
    Refusal::new(ErrorCode::IDLUnknownField, format!("BSON field '{name}.{field}' is an unknown field."))
}

fn malformed(name: &str) -> Refusal {
    DocumentError::invalid_bson(format!("'{name}' is not valid BSON")).into()
}

fn batch_size(got: &str) -> Refusal {
    Refusal::new(
        ErrorCode::InvalidLength,
        format!("Write batch sizes must be between 1 and {MAX_BATCH_DOCUMENTS}. Got {got} operations."),
    )
}

/// Checks variables that every statement of a batch gets a copy of.
///
/// # Errors
/// `BSONObjectTooLarge`: they would be more than a request may have, many times over.
pub fn check_shared(variables: &Bytes, statements: usize) -> Result<(), Refusal> {
    const MOST: usize = 256 << 20;
    if variables.len().saturating_mul(statements) > MOST {
        return Err(DocumentError::bson_object_too_large(format!(
            "'let' is too large for this number of statements: the limit for all of them together is \
             {MOST} bytes"
        ))
        .into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use bson::{Bson, doc};

    use super::*;

    fn bytes(document: bson::Document) -> Bytes {
        document.to_vec().unwrap().into()
    }

    #[test]
    fn every_field_is_taken_or_refused() {
        let source = bytes(doc! { "find": "rows", "limit": 2.9, "batchSize": Bson::Null, "extra": 1 });
        let mut arguments = Arguments::read_unchecked("find", &source).unwrap();
        assert_eq!(arguments.first(), Some("find"));
        assert_eq!(arguments.text("find").unwrap(), Some("rows"));
        assert_eq!(arguments.count("limit").unwrap(), Some(2));
        assert_eq!(arguments.count("batchSize").unwrap(), None);
        let refusal = arguments.finish().unwrap_err();
        assert_eq!((refusal.code, &*refusal.code_name), (40415, "IDLUnknownField"));
        assert_eq!(refusal.message, "BSON field 'find.extra' is an unknown field.");
    }

    #[test]
    fn documents_beside_a_command_are_an_argument_of_it() {
        let document = || bytes(doc! { "_id": 1 });
        let sequence = |name: &str| Sequence { name: name.to_owned(), documents: vec![document()] };
        let read = |command: bson::Document, sequences: Vec<Sequence>| {
            let source = bytes(command);
            let (_, mut arguments) = crate::table::read(&source, sequences)?;
            arguments.ignore(&["insert"]);
            let documents = arguments.batch("documents")?;
            arguments.finish()?;
            Ok::<_, Refusal>(documents)
        };
        let insert = || doc! { "insert": "rows" };
        assert_eq!(read(insert(), vec![sequence("documents")]).unwrap(), [document()]);
        let code = |command, sequences| read(command, sequences).unwrap_err().code;
        assert_eq!(code(insert(), vec![]), 40414);
        assert_eq!(code(insert(), vec![sequence("documents"), sequence("documents")]), 40413);
        assert_eq!(code(doc! { "insert": "rows", "documents": [] }, vec![sequence("documents")]), 40413);
        for other in ["rows", "ordered", ""] {
            assert_eq!(code(insert(), vec![sequence("documents"), sequence(other)]), 40415, "{other}");
        }
    }

    #[test]
    fn values_of_the_wrong_type_are_refused() {
        let source = bytes(doc! {
            "text": 1, "flag": "yes", "number": "1", "below": -1, "document": [], "documents": [{}, 1], "none": [],
            "off": false, "on": true, "half": 0.5, "part": 0.5, "endless": f64::INFINITY, "two": 2.0,
        });
        let mut arguments = Arguments::read("c", &source).unwrap();
        assert_eq!(arguments.text("text").unwrap_err().code, 14);
        assert_eq!(arguments.flag("flag").unwrap_err().code, 14);
        assert_eq!(arguments.number("number").unwrap_err().code, 14);
        // What is not zero is true, also the part of a whole.
        assert!(arguments.flag("half").unwrap());
        assert_eq!(arguments.integer("part").unwrap_err().code, 9);
        assert_eq!(arguments.integer("endless").unwrap_err().code, 9);
        assert_eq!(arguments.integer("two").unwrap(), Some(2));
        assert_eq!(arguments.count("below").unwrap_err().code, 2);
        assert_eq!(arguments.document("document").unwrap_err().code, 14);
        let refusal = arguments.documents("documents").unwrap_err();
        assert_eq!(
            refusal.message,
            "BSON field 'c.documents.1' is the wrong type 'int', expected type 'object'"
        );
        assert_eq!(arguments.batch("none").unwrap_err().code, 16);
        assert_eq!(arguments.batch("missing").unwrap_err().code, 40414);
        assert!(arguments.refuse("off", "why").is_ok());
        assert_eq!(arguments.refuse("on", "why").unwrap_err().code, 72);
        assert!(arguments.finish().is_ok());
    }

    #[test]
    fn hostile_bytes_are_refused() {
        let twice = [&[19, 0, 0, 0][..], b"\x10a\0\x01\0\0\0\x10a\0\x01\0\0\0\0"].concat();
        assert_eq!(Arguments::read("c", &twice.into()).err().unwrap().code, 40413);
        for wrong in [&b""[..], b"\x05\0\0\0", b"\xff\xff\xff\x7f\0", b"\x0a\0\0\0\x02a\0\xff\xff\0"] {
            let wrong = Bytes::copy_from_slice(wrong);
            assert_eq!(Arguments::read("c", &wrong).err().unwrap().code, 22, "{wrong:?}");
        }
        let many = bytes((0..=MAX_FIELDS).map(|n| (n.to_string(), Bson::Null)).collect());
        assert_eq!(Arguments::read("c", &many).err().unwrap().code, 40415);
    }
}
