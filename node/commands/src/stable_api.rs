//! MongoDB's Stable API: with `apiStrict`, a client asks to be refused what version 1 doesn't contain.
//!
//! Source: "Stable API" and "Stable API Changelog" in MongoDB's manual.

use bson::raw::RawBsonRef;
use coffer_document::DocumentError;
use coffer_document::ErrorCode;
use coffer_replica::Refusal;

use crate::arguments::Arguments;
use crate::spec::Spec;
use crate::spec::Trait;

/// The stages that Coffer has and version 1 doesn't. Each must be the first of their pipeline.
pub const OTHER_STAGES: [&str; 8] = [
    "$currentOp",
    "$indexStats",
    "$listLocalSessions",
    "$listSearchIndexes",
    "$listSessions",
    "$search",
    "$searchMeta",
    "$vectorSearch",
];

/// Takes the arguments of the Stable API, and checks the command against them.
///
/// # Errors
/// `APIVersionError`, `APIStrictError`; 4886600 for flags without a version.
pub fn check(spec: &Spec, arguments: &mut Arguments<'_>) -> Result<(), Refusal> {
    let strict = arguments.optional_flag("apiStrict")?;
    // Nothing is deprecated in version 1.
    let deprecation = arguments.optional_flag("apiDeprecationErrors")?;
    match arguments.text("apiVersion")? {
        Some("1") if strict == Some(true) => {}
        Some("1") => return Ok(()),
        Some(_) => return Err(Refusal::new(ErrorCode::APIVersionError, "API version must be \"1\"")),
        None if strict.or(deprecation).is_none() => return Ok(()),
        None => {
            let message = "'apiStrict' and 'apiDeprecationErrors' require 'apiVersion'";
            return Err(DocumentError::location(4886600, message).into());
        }
    }
    let outside = match spec.has(Trait::Stable) {
        false => Some(format!("the command {}", spec.name)),
        true => {
            let field = spec.unstable.iter().copied().find(|field| arguments.peek(field).is_some());
            field.or(first_stage(arguments).filter(|stage| OTHER_STAGES.contains(stage))).map(str::to_owned)
        }
    };
    outside.map_or(Ok(()), |what| {
        let message = format!("Provided apiStrict:true, but {what} is not in API Version 1");
        Err(Refusal::new(ErrorCode::APIStrictError, message))
    })
}

fn first_stage<'a>(arguments: &Arguments<'a>) -> Option<&'a str> {
    let stage = arguments.peek("pipeline").and_then(RawBsonRef::as_array)?.get_document(0).ok()?;
    Some(stage.iter().next()?.ok()?.0.as_str())
}
