//! `$bitsAllSet`, `$bitsAnySet`, `$bitsAllClear`, `$bitsAnyClear`.
//!
//! A number is a sign-extended 64-bit integer in two's complement: position 200 of a negative one is set. Binary data
//! starts with its least significant byte and is followed by zeros.

use bson::Bson;

use super::whole_number;
use crate::{DocumentError, number::Number};

/// The condition on the tested bits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wanted {
    AllSet,
    AnySet,
    AllClear,
    AnyClear,
}

impl Wanted {
    /// The operator's name.
    fn name(self) -> &'static str {
        match self {
            Self::AllSet => "$bitsAllSet",
            Self::AnySet => "$bitsAnySet",
            Self::AllClear => "$bitsAllClear",
            Self::AnyClear => "$bitsAnyClear",
        }
    }
}

/// A test of some bits of a number or of binary data.
#[derive(Clone)]
pub(super) struct BitTest {
    wanted: Wanted,
    /// The bits of a number to test; the highest one represents all higher positions.
    mask: u64,
    /// The bits to test of binary data: ascending byte indexes, and nonzero masks.
    bytes: Vec<(u32, u8)>,
}

impl BitTest {
    /// Parses a list of positions, or a number or binary data as a mask.
    ///
    /// # Errors
    ///
    /// `FailedToParse` for a mask that isn't a non-negative integer, `BadValue` for other invalid arguments.
    pub(super) fn parse(wanted: Wanted, argument: &Bson) -> Result<Self, DocumentError> {
        let name = wanted.name();
        let bytes: Vec<(u32, u8)> = match argument {
            Bson::Array(positions) => merge(name, positions)?,
            Bson::Binary(mask) => listed(&mask.bytes),
            _ if Number::of(argument).is_some() => {
                listed(&whole_number::parse_natural(name, argument)?.to_le_bytes())
            }
            _ => {
                return Err(DocumentError::bad_value(format!(
                    "{name} takes an Array, a number, or a BinData"
                )));
            }
        };
        let mask = bytes.iter().fold(0, |mask, (index, byte)| {
            mask | if *index < 8 { u64::from(*byte) << (8 * index) } else { 1 << 63 }
        });
        Ok(Self { wanted, mask, bytes })
    }

    /// The operator's name.
    pub(super) fn name(&self) -> &'static str {
        self.wanted.name()
    }

    pub(super) fn matches(&self, value: &Bson) -> bool {
        if let Bson::Binary(binary) = value {
            let byte = |index: u32| binary.bytes.get(index as usize).copied().unwrap_or(0);
            let mut tests = self.bytes.iter();
            return match self.wanted {
                Wanted::AllSet => tests.all(|(index, mask)| byte(*index) & mask == *mask),
                Wanted::AnySet => tests.any(|(index, mask)| byte(*index) & mask != 0),
                Wanted::AllClear => tests.all(|(index, mask)| byte(*index) & mask == 0),
                Wanted::AnyClear => tests.any(|(index, mask)| byte(*index) & mask != *mask),
            };
        }
        let Some(bits) = Number::of(value).and_then(Number::to_integer).map(i64::cast_unsigned) else {
            return false;
        };
        match self.wanted {
            Wanted::AllSet => bits & self.mask == self.mask,
            Wanted::AnySet => bits & self.mask != 0,
            Wanted::AllClear => bits & self.mask == 0,
            Wanted::AnyClear => bits & self.mask != self.mask,
        }
    }
}

/// The nonzero bytes of a mask. The mask came in a request, so a byte index fits.
fn listed(mask: &[u8]) -> Vec<(u32, u8)> {
    (0..).zip(mask.iter().copied()).filter(|(_, byte)| *byte != 0).collect()
}

/// The bytes with the bits at `positions`.
fn merge(operator: &str, positions: &[Bson]) -> Result<Vec<(u32, u8)>, DocumentError> {
    let position = |value| {
        whole_number::parse_count(operator, value)
            .map_err(|error| DocumentError::bad_value(format!("Failed to parse bit position. {error}")))
    };
    let mut sorted = positions.iter().map(position).collect::<Result<Vec<u32>, _>>()?;
    sorted.sort_unstable();
    let mut bytes: Vec<(u32, u8)> = Vec::new();
    for position in sorted {
        let index = position / 8;
        let bit = 1 << (position % 8);
        match bytes.last_mut() {
            Some((last, mask)) if *last == index => *mask |= bit,
            _ => bytes.push((index, bit)),
        }
    }
    Ok(bytes)
}
