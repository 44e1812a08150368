//! `$limit`, `$skip` and `$count`.

use bson::{Bson, Document};

use crate::{
    DocumentError, int_or_long,
    pipeline::{
        Host,
        context::Context,
        operator::Operator,
        sink::{LentRow, Sink},
        specification::whole_number,
    },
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
    fn is_blind(&self) -> bool {
        true
    }

    fn push(&mut self, row: Document, _: &Context<H>) -> Result<Option<Document>, H::Error> {
        if self.0 == 0 {
            return Ok(None);
        }
        self.0 -= 1;
        Ok(Some(row))
    }

    fn is_done(&self) -> bool {
        self.0 == 0
    }
}

/// Skips the remaining number of rows.
pub(super) struct Skip(pub(super) u64);

impl<H: Host> Operator<H> for Skip {
    fn is_blind(&self) -> bool {
        true
    }

    fn push(&mut self, row: Document, _: &Context<H>) -> Result<Option<Document>, H::Error> {
        if self.0 == 0 {
            return Ok(Some(row));
        }
        self.0 -= 1;
        Ok(None)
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

impl<H: Host> Sink<H> for Count {
    fn take_lent(&mut self, _: LentRow<'_>, _: &Context<H>) -> Result<(), H::Error> {
        self.rows += 1;
        Ok(())
    }
}

impl<H: Host> Operator<H> for Count {
    fn push(&mut self, _: Document, _: &Context<H>) -> Result<Option<Document>, H::Error> {
        self.rows += 1;
        Ok(None)
    }

    fn sink(&mut self) -> Option<&mut dyn Sink<H>> {
        Some(self)
    }

    fn end(&mut self, _: &Context<H>) -> Result<(), H::Error> {
        self.ended = true;
        Ok(())
    }

    fn next(&mut self, _: &Context<H>) -> Result<Option<Document>, H::Error> {
        if !self.ended || self.rows == 0 {
            return Ok(None);
        }
        let rows = std::mem::take(&mut self.rows);
        let mut row = Document::new();
        row.insert(self.name.clone(), int_or_long(rows));
        Ok(Some(row))
    }
}
