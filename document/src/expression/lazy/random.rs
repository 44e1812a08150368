//! `$rand`.

use std::{borrow::Cow, sync::Arc};

use bson::Bson;

use super::Lazy;
use crate::{
    DocumentError,
    expression::{Value, environment::Environment, node::Node, parse::Scope},
};

/// A random number in [0, 1).
///
/// The number is derived from the [seed](crate::Variables::next_seed), the document, the index of the `$rand` in the command, and the number
/// of earlier draws for this document, which distinguishes the iterations of a `$map`. Members that replay the log of an old release
/// must compute the same numbers.
struct Random {
    /// The number of earlier `$rand`s with the same variables.
    index: u64,
}

pub(super) fn parse(name: &str, argument: &Bson, scope: &Scope<'_>) -> Result<Node, DocumentError> {
    let has_arguments = match argument {
        Bson::Document(arguments) => !arguments.is_empty(),
        Bson::Array(arguments) => !arguments.is_empty(),
        _ => return Err(DocumentError::location(10065, format!("{name} takes an empty object"))),
    };
    if has_arguments {
        return Err(DocumentError::location(
            3_040_501,
            format!("{name} does not accept arguments; write {{}}"),
        ));
    }
    Ok(Node::Lazy(Arc::new(Random { index: scope.variables().count_random() })))
}

impl Lazy for Random {
    fn evaluate<'e>(&'e self, environment: &Environment<'e, '_>) -> Result<Value<'e>, DocumentError> {
        let document = environment
            .document()
            .to_vec()
            .map_err(|_| DocumentError::invalid_bson("$rand needs a document that can be written as BSON"))?;
        environment.meter().work(document.len() / 64)?;
        let mut state = mix(environment.variables().next_seed());
        state = mix(state ^ self.index);
        state = mix(state ^ environment.meter().draw());
        for chunk in document.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            state = mix(state ^ u64::from_le_bytes(word));
        }
        // The number of random bits in a double below 1.
        let number = (state >> 11) as f64 / (1u64 << 53) as f64;
        Ok(Some(Cow::Owned(Bson::Double(number))))
    }
}

/// One step of SplitMix64 (Steele, Lea and Flood, "Fast splittable pseudorandom number generators", 2014).
fn mix(state: u64) -> u64 {
    let state = state.wrapping_add(0x9E37_79B9_7F4A_7C15);
    let state = (state ^ (state >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let state = (state ^ (state >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    state ^ (state >> 31)
}
