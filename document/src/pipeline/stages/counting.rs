//! `$limit`, `$skip` and `$count`.

use bson::Bson;

use crate::{
    DocumentError, RowBytes, int_or_long,
    pipeline::{
        Host,
        context::Context,
        operator::{Flow, Operator},
        specification::whole_number,
    },
    raw::Writer,
};

/// Reads the argument of `$limit`.
pub(super) fn parse_limit(argument: &Bson) -> Result<u64, DocumentError> {
    match whole_number("$limit", argument, 5107201)? {
        0 => Err(DocumentError::location(15958, "the limit must be positive")),
        limit => Ok(limit),
    }
}

/// Reads the argument of `$skip`.
pub(super) fn parse_skip(argument: &Bson) -> Result<u64, DocumentError> {
    whole_number("$skip", argument, 5107200)
}

/// Reads the argument of `$count`: the name of a field.
pub(super) fn parse_count(argument: &Bson) -> Result<String, DocumentError> {
    let wrong = |code, text| Err(DocumentError::location(code, text));
    match argument {
        Bson::String(name) if name.is_empty() => wrong(40157, "the count field must be a non-empty string"),
        Bson::String(name) if name.starts_with('$') => {
            wrong(40158, "the count field cannot be a $-prefixed path")
        }
        Bson::String(name) if name.contains('\0') => {
            wrong(40159, "the count field cannot contain a null byte")
        }
        Bson::String(name) if name.contains('.') => wrong(40160, "the count field cannot contain '.'"),
        Bson::String(name) => Ok(name.clone()),
        _ => wrong(40156, "the count field must be a non-empty string"),
    }
}

/// Passes the remaining number of rows.
pub(super) struct Limit(pub(super) u64);

impl<H: Host> Operator<H> for Limit {
    fn push(&mut self, _: RowBytes<'_>, _: &mut Vec<u8>, _: &Context<H>) -> Result<Flow, H::Error> {
        let passes = self.0 > 0;
        self.0 = self.0.saturating_sub(1);
        Ok(Flow::same_if(passes))
    }

    fn is_done(&self) -> bool {
        self.0 == 0
    }
}

/// Skips the remaining number of rows.
pub(super) struct Skip(pub(super) u64);

impl<H: Host> Operator<H> for Skip {
    fn push(&mut self, _: RowBytes<'_>, _: &mut Vec<u8>, _: &Context<H>) -> Result<Flow, H::Error> {
        let passes = self.0 == 0;
        self.0 = self.0.saturating_sub(1);
        Ok(Flow::same_if(passes))
    }
}

/// Counts the rows. Without rows there is no result, as in MongoDB.
pub(super) struct Count {
    name: String,
    rows: i64,
    ended: bool,
}

impl Count {
    pub(super) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), rows: 0, ended: false }
    }
}

impl<H: Host> Operator<H> for Count {
    fn push(&mut self, _: RowBytes<'_>, _: &mut Vec<u8>, _: &Context<H>) -> Result<Flow, H::Error> {
        self.rows += 1;
        Ok(Flow::Nothing)
    }

    fn end(&mut self, _: &Context<H>) -> Result<(), H::Error> {
        self.ended = true;
        Ok(())
    }

    fn next(&mut self, out: &mut Vec<u8>, _: &Context<H>) -> Result<bool, H::Error> {
        if !self.ended || self.rows == 0 {
            return Ok(false);
        }
        let mut row = Writer::new(out);
        row.decoded_field(self.name.as_bytes(), &int_or_long(std::mem::take(&mut self.rows)))?;
        row.finish();
        Ok(true)
    }
}
