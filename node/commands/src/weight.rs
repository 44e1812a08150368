//! Distinguishes the requests that may run on Raft's threads from those that may not.
//!
//! Invariant: what is not known to be light is heavy. That only costs a change of threads.

use bson::RawDocument;
use bson::raw::RawBsonRef;
use coffer_replica::Weight;

use crate::arguments::Arguments;
use crate::spec::Form;
use crate::spec::Spec;

/// Decoding this many bytes takes about half a millisecond.
const LIGHT_BYTES: usize = 32 << 10;

/// The nesting that is looked through.
const LIGHT_DEPTH: usize = 12;

/// Operators that are parsed in a time proportional to their size, and that compute nothing large from constants.
const PLAIN: [&str; 31] = [
    "$addToSet",
    "$all",
    "$and",
    "$currentDate",
    "$each",
    "$elemMatch",
    "$eq",
    "$exists",
    "$gt",
    "$gte",
    "$in",
    "$inc",
    "$lt",
    "$lte",
    "$max",
    "$min",
    "$mul",
    "$ne",
    "$nin",
    "$nor",
    "$not",
    "$or",
    "$pop",
    "$pull",
    "$push",
    "$set",
    "$setOnInsert",
    "$size",
    "$slice",
    "$sort",
    "$unset",
];

/// The weight of a request of `bytes` bytes, of which the documents `parsed` are parsed or evaluated before it reaches a
/// thread where it may block. No bytes stand for a missing document.
pub fn weight<'a>(bytes: usize, parsed: impl IntoIterator<Item = &'a [u8]>) -> Weight {
    let is_plain = |bytes: &[u8]| {
        bytes.is_empty() || RawDocument::from_bytes(bytes).is_ok_and(|document| has_plain_fields(document, 0))
    };
    if bytes <= LIGHT_BYTES && parsed.into_iter().all(is_plain) { Weight::Light } else { Weight::Heavy }
}

/// The weight of a command.
pub(crate) fn of_command(spec: &Spec, bytes: usize, arguments: &Arguments<'_>) -> Weight {
    let document = |field| arguments.peek(field).and_then(RawBsonRef::as_document).map(RawDocument::as_bytes);
    match spec.form {
        // A few bytes of a bucket can unpack to megabytes, and a profile or the users are decoded whole.
        _ if arguments
            .peek(spec.name)
            .and_then(RawBsonRef::as_str)
            .is_some_and(|collection| collection.starts_with("system.")) =>
        {
            Weight::Heavy
        }
        Form::Plain => weight(bytes, None),
        Form::Pipeline
            if arguments.has_stage(&[
                "$currentOp",
                "$listLocalSessions",
                "$listSessions",
                "$merge",
                "$out",
            ]) =>
        {
            Weight::Heavy
        }
        Form::Pipeline | Form::Filter(_) => weight(bytes, document("let")),
        Form::Modification if document("update").is_some() || arguments.peek("update").is_none() => {
            let filters = arguments.peek("arrayFilters").and_then(RawBsonRef::as_array);
            let parts = ["query", "update", "fields", "let"].into_iter().filter_map(document);
            weight(bytes, parts.chain(filters.map(bson::RawArray::as_bytes)))
        }
        Form::Statements(field) if bytes <= LIGHT_BYTES => {
            match arguments.only(field).documents(field).ok().flatten().as_deref() {
                Some([only]) => weight(bytes, document("let").into_iter().chain([&only[..]])),
                _ => Weight::Heavy,
            }
        }
        _ => Weight::Heavy,
    }
}

fn has_plain_fields(document: &RawDocument, depth: usize) -> bool {
    depth < LIGHT_DEPTH
        && document.iter().all(|field| {
            field.is_ok_and(|(name, value)| {
                (!name.as_str().starts_with('$') || PLAIN.contains(&name.as_str()))
                    && is_plain(value, depth + 1)
            })
        })
}

fn is_plain(value: RawBsonRef<'_>, depth: usize) -> bool {
    match value {
        RawBsonRef::RegularExpression(_) => false,
        // In an expression, it copies a field or a variable.
        RawBsonRef::String(text) => !text.starts_with('$'),
        RawBsonRef::Document(document) => has_plain_fields(document, depth),
        RawBsonRef::Array(elements) => RawDocument::from_bytes(elements.as_bytes())
            .is_ok_and(|elements| has_plain_fields(elements, depth)),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use bson::{Regex, doc, raw::cstr};
    use bytes::Bytes;

    use super::*;

    #[test]
    fn everyday_commands_are_light_and_all_that_can_compute_are_heavy() {
        let regex = Regex { pattern: cstr!("a").into(), options: cstr!("").into() };
        let update = |q, u: bson::Bson| doc! { "update": "c", "updates": [{ "q": q, "u": u }] };
        let set = || bson::bson!({ "$set": { "a": [1, "b"] } });
        let deletion = doc! { "q": {}, "limit": 1 };
        for (wanted, command) in [
            (Weight::Light, doc! { "find": "c", "filter": { "a": regex.clone() }, "let": { "a": 1 } }),
            (Weight::Light, doc! { "aggregate": "c", "pipeline": [{ "$group": { "_id": "$a" } }] }),
            (Weight::Light, doc! { "insert": "c", "documents": [{ "a": "$b" }, {}] }),
            (Weight::Light, update(doc! { "a": { "$in": [1, 2] } }, set())),
            (Weight::Light, doc! { "findAndModify": "c", "query": { "_id": 1 }, "update": set() }),
            (Weight::Light, doc! { "delete": "c", "deletes": [&deletion] }),
            (Weight::Heavy, doc! { "delete": "c", "deletes": [&deletion, &deletion] }),
            (Weight::Heavy, doc! { "find": "c", "filter": { "a": "x".repeat(LIGHT_BYTES) } }),
            (Weight::Heavy, doc! { "find": "c", "let": { "a": { "$range": [0, 9] } } }),
            (Weight::Heavy, doc! { "count": "c", "let": { "a": 1, "b": ["$$a", "$$a"] } }),
            (Weight::Heavy, doc! { "aggregate": "c", "pipeline": [{ "$out": "d" }] }),
            (Weight::Heavy, update(doc! { "a": { "$in": [regex] } }, set())),
            (Weight::Heavy, update(doc! { "$expr": true }, set())),
            (Weight::Heavy, update(doc! {}, bson::bson!([{ "$set": { "a": { "$range": [0, 9] } } }]))),
            (Weight::Heavy, doc! { "listCollections": 1 }),
        ] {
            let body = Bytes::from(command.to_vec().unwrap());
            let arguments = Arguments::read("command", &body).unwrap();
            assert_eq!(
                of_command(crate::spec_of(arguments.first().unwrap()).unwrap(), body.len(), &arguments),
                wanted,
                "{command}"
            );
        }
    }
}
