//! `$regexFind`, `$regexFindAll`, `$regexMatch`.

use std::rc::Rc;

use bson::{Bson, Document, doc};

use super::{Arguments, Operator, Value, argument, is_null};
use crate::{
    DocumentError,
    compare::type_name,
    decode::measure,
    expression::{form::Form, meter::Meter},
    limits::MAX_DOCUMENT_BYTES,
    pattern::{Found, Pattern},
};

const FORM: Form = Form {
    names: &["input", "regex", "options"],
    required: &[("input", 31022), ("regex", 31023)],
    unknown: 31024,
    no_document: Some(51103),
    fallbacks: &[],
};

/// The operators of this family.
pub(in super::super) const OPERATORS: &[Operator] = &[
    Operator {
        name: "$regexFind",
        arguments: Arguments::Form(&FORM),
        apply: |values, meter| {
            let Some((text, pattern)) = search(values, "$regexFind", meter)? else { return Ok(None) };
            Ok(pattern.find_within(text, 0, &|steps| meter.work(steps))?.map(|found| {
                let index = text[..found.start].chars().count();
                describe(&found, index).into()
            }))
        },
    },
    Operator {
        name: "$regexFindAll",
        arguments: Arguments::Form(&FORM),
        apply: |values, meter| {
            let found = match search(values, "$regexFindAll", meter)? {
                Some((text, pattern)) => find_all(text, &pattern, meter)?,
                None => Vec::new(),
            };
            Ok(Some(Bson::Array(found)))
        },
    },
    Operator {
        name: "$regexMatch",
        arguments: Arguments::Form(&FORM),
        apply: |values, meter| {
            let matches = match search(values, "$regexMatch", meter)? {
                Some((text, pattern)) => pattern.is_match_within(text, &|steps| meter.work(steps))?,
                None => false,
            };
            Ok(Some(Bson::Boolean(matches)))
        },
    },
];

/// The text and the pattern; None if one of them is null.
fn search<'v>(
    values: &'v [Value<'_>],
    name: &str,
    meter: &Meter,
) -> Result<Option<(&'v str, Rc<Pattern>)>, DocumentError> {
    let refuse = |code, what: &str, value| {
        Err(DocumentError::location(code, format!("{name} needs {what}, found: {}", type_name(value))))
    };
    let text = match argument(values, 0) {
        Bson::String(text) => Some(text.as_str()),
        value if is_null(value) => None,
        other => return refuse(51104, "'input' to be of type string", other),
    };
    let (source, flags) = match argument(values, 1) {
        Bson::String(source) => (Some(source.as_str()), ""),
        Bson::RegularExpression(regex) => (Some(regex.pattern.as_str()), regex.options.as_str()),
        value if is_null(value) => (None, ""),
        other => return refuse(51105, "'regex' to be of type string or regex", other),
    };
    let options = match argument(values, 2) {
        Bson::String(_) if !flags.is_empty() => {
            return Err(DocumentError::location(
                51107,
                format!("{name} found regex option(s) specified in both 'regex' and 'option' fields"),
            ));
        }
        Bson::String(options) => options,
        value if is_null(value) => flags,
        other => return refuse(51106, "'options' to be of type string", other),
    };
    let pattern = match meter.pattern(source.unwrap_or_default(), options) {
        Ok(pattern) => pattern,
        // Without a pattern, unknown options are ignored.
        Err(error) if error.code == 51108 && source.is_none() => return Ok(None),
        Err(error) if error.code == 51091 => {
            return Err(DocumentError::location(
                51111,
                format!("Invalid Regex in {name}: {}", error.message),
            ));
        }
        Err(error) => return Err(error),
    };
    Ok(text.filter(|_| source.is_some()).map(|text| (text, pattern)))
}

fn find_all(text: &str, pattern: &Pattern, meter: &Meter) -> Result<Vec<Bson>, DocumentError> {
    let mut all = Vec::new();
    let mut size = 0;
    // The number of code points before the byte `counted`.
    let mut counted = 0;
    let mut index = 0;
    let mut matches = pattern.matches(text);
    while let Some(found) = matches.next(&|steps| meter.work(steps))? {
        index += text[counted..found.start].chars().count();
        counted = found.start;
        let description = describe(&found, index);
        size += measure(&description)? + 8;
        if size > MAX_DOCUMENT_BYTES {
            return Err(DocumentError::location(
                51151,
                format!("$regexFindAll: the output exceeds the limit of {MAX_DOCUMENT_BYTES} bytes"),
            ));
        }
        all.push(description.into());
    }
    Ok(all)
}

fn describe(found: &Found<'_>, index: usize) -> Document {
    let captures: Vec<Bson> =
        found.groups.iter().map(|group| group.map_or(Bson::Null, |text| text.into())).collect();
    doc! {"match": found.text, "idx": index as i32, "captures": captures}
}
