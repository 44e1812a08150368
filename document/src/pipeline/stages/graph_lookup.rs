//! `$graphLookup`: a breadth-first search over documents that refer to each other.

use std::{mem, sync::Arc};

use bson::{Bson, Document, bson};

use super::{PipelineKind, Scope};
use crate::{
    Collation, DocumentError, Filter, RowBytes,
    accumulator::Packed,
    compare::type_name,
    expression::Expression,
    limits::MAX_COMPUTED_BYTES,
    number::Number,
    path::{FieldPath, check_expression_path, each_value},
    pipeline::{
        Host, KeyMap,
        context::Context,
        join::{Finder, SubPipeline},
        memory::Reservation,
        operator::{Flow, Operator},
        plain_path,
    },
    raw::{RawValue, Writer, kind},
};

/// The memory for earlier results, and what each takes beside its bytes.
const MAX_KNOWN_BYTES: usize = 2 << 20;
const KNOWN_ENTRY_BYTES: usize = 96;

/// Adds an array of the documents that can be reached from a row, in the order of the search.
#[derive(Clone)]
pub(in crate::pipeline) struct GraphLookup {
    /// The documents to search.
    pub(in crate::pipeline) other: SubPipeline,
    start: Expression,
    /// The outgoing values of a document.
    from: FieldPath,
    /// The field that they refer to.
    to: FieldPath,
    pub(in crate::pipeline) result: plain_path::PlainPath,
    max_depth: u64,
    depth: Option<plain_path::PlainPath>,
}

impl GraphLookup {
    pub(super) fn parse(argument: &Bson, scope: &Scope<'_>) -> Result<Self, DocumentError> {
        let Bson::Document(fields) = argument else {
            return Err(DocumentError::failed_to_parse(format!(
                "the $graphLookup stage specification must be an object, but found {}",
                type_name(argument)
            )));
        };
        let mut start = None;
        let mut from = None;
        let mut to = None;
        let mut result = None;
        let mut depth = None;
        let mut max_depth = u64::MAX;
        let mut restriction = Document::new();
        for (name, value) in fields {
            let path = match name.as_str() {
                "from" => continue,
                "startWith" => {
                    start = Some(Expression::parse(value, scope.variables)?);
                    continue;
                }
                "maxDepth" => {
                    max_depth = parse_depth(value)?;
                    continue;
                }
                "restrictSearchWithMatch" => {
                    let Bson::Document(filter) = value else {
                        return Err(wrong(
                            40185,
                            format!("restrictSearchWithMatch must be an object, found {}", type_name(value)),
                        ));
                    };
                    Filter::parse_with(filter, scope.variables.clone())?;
                    restriction = filter.clone();
                    continue;
                }
                "connectFromField" => &mut from,
                "connectToField" => &mut to,
                "as" => &mut result,
                "depthField" => &mut depth,
                _ => return Err(wrong(40104, format!("Unknown argument to $graphLookup: {name}"))),
            };
            let Bson::String(text) = value else {
                return Err(wrong(
                    40103,
                    format!("expected string as argument for {name}, found: {}", type_name(value)),
                ));
            };
            check_expression_path(text)?;
            *path = Some(text);
        }
        let Some(collection) = fields.get("from") else {
            return Err(DocumentError::failed_to_parse(
                "missing 'from' option to $graphLookup stage specification",
            ));
        };
        let (Some(start), Some(from), Some(to), Some(result)) = (start, from, to, result) else {
            return Err(wrong(
                40105,
                "$graphLookup requires 'from', 'as', 'startWith', 'connectFromField', and 'connectToField' to be specified."
                    .to_owned(),
            ));
        };
        // Null doesn't refer to documents without the field.
        let there = bson!([{"$match": {"$and": [{to.as_str(): {"$exists": true}}, restriction]}}]);
        Ok(Self {
            other: SubPipeline::parse(
                "$graphLookup",
                Some(collection),
                Some(&there),
                PipelineKind::Lookup,
                scope.variables,
                scope,
            )?,
            start,
            from: FieldPath::parse(from)?,
            to: FieldPath::parse(to)?,
            result: plain_path::PlainPath::parse(result)?,
            max_depth,
            depth: depth.map(|depth| plain_path::PlainPath::parse(depth)).transpose()?,
        })
    }

    /// The array of the documents that can be reached from `start`.
    fn search<H: Host>(
        &self,
        start: RawValue<'_>,
        finder: &mut Finder<H>,
        context: &Context<H>,
    ) -> Result<Vec<u8>, H::Error> {
        let mut found = Vec::new();
        let mut walk = Walk {
            collation: context.variables.collation(),
            frontier: Vec::new(),
            followed: KeyMap::default(),
            seen: KeyMap::default(),
            key_bytes: 0,
            found: Writer::new(&mut found),
        };
        each_value(start, &[], &mut |value| walk.follow(value))?;
        let mut level = 0;
        while !walk.frontier.is_empty() && level <= self.max_depth {
            let frontier = mem::take(&mut walk.frontier);
            let wanted = Vec::from_iter(frontier.iter().map(Packed::raw));
            finder.find_equal(&self.other, &self.to, &wanted, context, &mut |document| {
                walk.reach(self, document, level)?;
                Ok(true)
            })?;
            level += 1;
        }
        walk.found.finish();
        Ok(found)
    }
}

/// The search for one row.
struct Walk<'a> {
    collation: &'a Collation,
    /// The values of the next level.
    frontier: Vec<Packed>,
    followed: KeyMap<()>,
    /// The `_id`s of the found documents.
    seen: KeyMap<()>,
    key_bytes: usize,
    found: Writer<'a>,
}

impl Walk<'_> {
    fn follow(&mut self, value: RawValue<'_>) -> Result<(), DocumentError> {
        let key = value.key(self.collation)?;
        let length = key.len();
        if self.followed.insert(key, ()).is_none() {
            self.key_bytes += 2 * length;
            self.frontier.push(Packed::of(value)?);
        }
        crate::memory::check()
    }

    fn reach(&mut self, stage: &GraphLookup, bytes: &[u8], level: u64) -> Result<(), DocumentError> {
        let document = RawValue::Document(bytes);
        let id = document.field(b"_id")?;
        if id.is_missing() {
            return Err(wrong(
                40271,
                "the documents that $graphLookup searches need an _id, by which it knows them again"
                    .to_owned(),
            ));
        }
        let id = id.key(Collation::SIMPLE)?;
        let length = id.len();
        if self.seen.insert(id, ()).is_some() {
            return Ok(());
        }
        self.key_bytes += length;
        each_value(document, stage.from.components(), &mut |value| self.follow(value))?;
        match &stage.depth {
            Some(depth) => depth.write(
                bytes,
                RawValue::Int64(level.cast_signed()),
                self.found.begin_element(kind::DOCUMENT),
            )?,
            None => self.found.element(document)?,
        }
        if self.key_bytes + self.found.size() > MAX_COMPUTED_BYTES {
            return Err(wrong(40099, "$graphLookup reached maximum memory consumption".to_owned()));
        }
        Ok(())
    }
}

fn parse_depth(value: &Bson) -> Result<u64, DocumentError> {
    let number = Number::of(value).ok_or_else(|| {
        wrong(40100, format!("maxDepth requires a numeric argument, found type: {}", type_name(value)))
    })?;
    if number.to_double() < 0.0 {
        return Err(wrong(40101, "maxDepth requires a nonnegative argument".to_owned()));
    }
    let whole = number.to_integer().and_then(|depth| u64::try_from(depth).ok());
    whole.ok_or_else(|| wrong(40102, "maxDepth could not be represented as a long long".to_owned()))
}

fn wrong(code: i32, text: String) -> DocumentError {
    DocumentError::location(code, text)
}

/// [`GraphLookup`] at work.
pub(super) struct Searching<H: Host> {
    stage: Arc<GraphLookup>,
    finder: Finder<H>,
    /// Earlier results, by the type and the bytes of their start.
    known: KeyMap<Vec<u8>>,
    held: Reservation,
}

impl<H: Host> Searching<H> {
    pub(super) fn new(stage: Arc<GraphLookup>, context: &Context<H>) -> Self {
        Self { stage, finder: Finder::new(true), known: KeyMap::default(), held: context.memory.reserve() }
    }
}

impl<H: Host> Operator<H> for Searching<H> {
    fn push(&mut self, row: RowBytes<'_>, out: &mut Vec<u8>, context: &Context<H>) -> Result<Flow, H::Error> {
        let fields = context.row(row);
        let start = self.stage.start.of_row(&fields)?;
        let mut key = vec![start.kind(), start.is_missing().into()];
        start.write(&mut key)?;
        if let Some(found) = self.known.get(&key) {
            self.stage.result.add(row.document(), RawValue::Array(found), out)?;
            return Ok(Flow::Written);
        }
        let found = self.stage.search(start, &mut self.finder, context)?;
        self.stage.result.add(row.document(), RawValue::Array(&found), out)?;
        let bytes = KNOWN_ENTRY_BYTES + key.capacity() + found.capacity();
        // It takes memory from other stages, which must then be able to spill.
        if context.memory.may_spill()
            && bytes <= context.memory.spare().min(MAX_KNOWN_BYTES - self.held.bytes())
        {
            self.held.add(bytes);
            self.known.insert(key, found);
        }
        Ok(Flow::Written)
    }
}
