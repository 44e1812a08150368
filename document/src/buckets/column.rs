//! Compressed columns, BSON's binary subtype 7. `make compare` checks this against columns that MongoDB writes.
//!
//! | first byte | what follows |
//! | --- | --- |
//! | 0 | nothing: the end |
//! | a type of BSON | the rest of an element with an empty name |
//! | 0x80 to 0xDF | 1 to 16 words of differences from the value before; the high half is the scale of doubles |
//! | 0xF0 to 0xF2 | a pattern of documents or arrays; then the columns of its leaves, interleaved as rows need them; then 0 |
//!
//! Throughout, an outer `None` means that the column is malformed.

use std::{collections::VecDeque, slice};

use bson::{Binary, Bson, DateTime, Decimal128, Document, Timestamp, oid::ObjectId};

use super::simple8b;
use crate::decode_document;

/// Its arrays are leaves.
const OLD_PATTERN: u8 = 0xF0;
const ARRAY_PATTERN: u8 = 0xF2;

/// `None`: the bits of a double are taken as an integer.
const SCALES: [Option<f64>; 6] = [None, Some(1.0), Some(1e1), Some(1e2), Some(1e4), Some(1e8)];

/// The bytes of an ObjectId's counter and time, from the lowest of its number to the highest.
const OBJECT_ID_BYTES: [usize; 7] = [11, 3, 10, 2, 9, 1, 0];

/// The value of a row, which can lack the field.
type Cell = Option<Bson>;

/// Gives `take` the value of each row.
pub fn decode(mut input: &[u8], take: &mut dyn FnMut(Cell) -> Option<()>) -> Option<()> {
    let mut values = Values::after(None);
    loop {
        match input {
            _ if values.has_more() => take(values.next(&mut input)?)?,
            [0] => return Some(()),
            [kind @ OLD_PATTERN..=ARRAY_PATTERN, rest @ ..] => {
                input = rest;
                values = Values::after(interleaved(*kind, &mut input, take)?);
            }
            _ => take(values.next(&mut input)?)?,
        }
    }
}

/// Returns the last value.
fn interleaved(kind: u8, input: &mut &[u8], take: &mut dyn FnMut(Cell) -> Option<()>) -> Option<Cell> {
    let fields = decode_document(input.split_off(..length_at(input)?)?).ok()?;
    let root = if kind == ARRAY_PATTERN {
        fields.into_iter().map(|(_, value)| value).collect()
    } else {
        fields.into()
    };
    let pattern = Pattern { enters_arrays: kind != OLD_PATTERN };
    let mut leaves = Vec::new();
    let mut last = None;
    pattern.add_leaves(&root, &mut leaves);
    while leaves.first()?.has_more() || *input.first()? != 0 {
        last = pattern.fill(&root, &mut leaves.iter_mut(), input)?;
        take(last.clone())?;
    }
    input.split_off_first();
    (!leaves.iter().any(Values::has_more)).then_some(last)
}

#[derive(Clone, Copy)]
struct Pattern {
    enters_arrays: bool,
}

impl Pattern {
    fn add_leaves(self, part: &Bson, leaves: &mut Vec<Values>) {
        match part {
            Bson::Document(fields) => fields.values().for_each(|part| self.add_leaves(part, leaves)),
            Bson::Array(parts) if self.enters_arrays => {
                parts.iter().for_each(|part| self.add_leaves(part, leaves))
            }
            leaf => leaves.push(Values::after(Some(leaf.clone()))),
        }
    }

    /// A part is missing if all its leaves are.
    fn fill(self, part: &Bson, leaves: &mut slice::IterMut<'_, Values>, input: &mut &[u8]) -> Option<Cell> {
        match part {
            Bson::Document(fields) => {
                let mut filled = Document::new();
                for (name, part) in fields {
                    filled.extend(self.fill(part, leaves, input)?.map(|value| (name.clone(), value)));
                }
                Some((fields.is_empty() || !filled.is_empty()).then(|| filled.into()))
            }
            Bson::Array(parts) if self.enters_arrays => {
                let mut filled = Vec::new();
                for part in parts {
                    filled.extend(self.fill(part, leaves, input)?);
                }
                Some((parts.is_empty() || !filled.is_empty()).then_some(Bson::Array(filled)))
            }
            _ => leaves.next()?.next(input),
        }
    }
}

/// The values of a column without patterns.
struct Values {
    last: Cell,
    /// `last` as the number to which differences are added.
    number: i128,
    /// Times grow steadily, so their differences are those of this step.
    step: i128,
    scale: Option<f64>,
    differences: VecDeque<Option<u128>>,
    last_difference: Option<u128>,
}

impl Values {
    fn after(last: Cell) -> Self {
        let number = last.as_ref().map_or(0, |last| to_number(last, None));
        Self { last, number, step: 0, scale: None, differences: VecDeque::new(), last_difference: Some(0) }
    }

    fn has_more(&self) -> bool {
        !self.differences.is_empty()
    }

    fn next(&mut self, input: &mut &[u8]) -> Option<Cell> {
        if !self.has_more() {
            if !(0x80..0xE0).contains(input.first()?) {
                *self = Self::after(Some(element(input)?));
                return Some(self.last.clone());
            }
            self.read_differences(input)?;
        }
        let Some(zigzag) = self.differences.pop_front()? else { return Some(None) };
        let mut difference = (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed();
        if matches!(self.last, Some(Bson::DateTime(_) | Bson::Timestamp(_) | Bson::ObjectId(_))) {
            self.step = self.step.wrapping_add(difference);
            difference = self.step;
        }
        if difference != 0 {
            self.number = self.number.wrapping_add(difference);
            self.last = Some(from_number(self.number, self.last.as_ref()?, self.scale)?);
        }
        Some(self.last.clone())
    }

    fn read_differences(&mut self, input: &mut &[u8]) -> Option<()> {
        let control = usize::from(*input.split_off_first()?);
        self.scale = SCALES[(control >> 4) - 8];
        if let Some(double @ Bson::Double(_)) = &self.last {
            self.number = to_number(double, self.scale);
        }
        for word in input.split_off(..8 * (control % 16 + 1))?.as_chunks().0 {
            simple8b::decode(u64::from_le_bytes(*word), self.last_difference, &mut self.differences)?;
            self.last_difference = *self.differences.back()?;
        }
        Some(())
    }
}

/// 0 for a value that has none.
fn to_number(value: &Bson, scale: Option<f64>) -> i128 {
    let append = |number: i128, byte: &u8| number << 8 | i128::from(*byte);
    match value {
        Bson::Boolean(flag) => (*flag).into(),
        Bson::Int32(number) => (*number).into(),
        Bson::Int64(number) => (*number).into(),
        Bson::Double(number) => {
            scale.map_or(number.to_bits().into(), |scale| (number * scale).round() as i128)
        }
        Bson::Decimal128(number) => i128::from_le_bytes(number.bytes()),
        Bson::DateTime(date) => date.timestamp_millis().into(),
        Bson::Timestamp(stamp) => i128::from(stamp.time) << 32 | i128::from(stamp.increment),
        Bson::ObjectId(id) => OBJECT_ID_BYTES.map(|place| id.bytes()[place]).iter().rfold(0, append),
        Bson::String(text) | Bson::JavaScriptCode(text) if text.len() <= 16 && !text.starts_with('\0') => {
            text.as_bytes().iter().fold(0, append)
        }
        Bson::Binary(binary) if binary.bytes.len() <= 16 => binary.bytes.iter().rfold(0, append),
        _ => 0,
    }
}

/// The value of the same type as `last`. Numbers wrap around at its width.
fn from_number(number: i128, last: &Bson, scale: Option<f64>) -> Option<Bson> {
    let long = number as i64;
    let bytes = number.to_le_bytes();
    let text = || String::from_utf8(bytes.into_iter().rev().skip_while(|byte| *byte == 0).collect()).ok();
    Some(match last {
        Bson::Boolean(_) => (long != 0).into(),
        Bson::Int32(_) => (long as i32).into(),
        Bson::Int64(_) => long.into(),
        Bson::Double(_) => {
            scale.map_or(f64::from_bits(long.cast_unsigned()), |scale| long as f64 / scale).into()
        }
        Bson::Decimal128(_) => Decimal128::from_bytes(bytes).into(),
        Bson::DateTime(_) => DateTime::from_millis(long).into(),
        Bson::Timestamp(_) => Timestamp { time: (long >> 32) as u32, increment: long as u32 }.into(),
        Bson::ObjectId(id) => {
            let mut id = id.bytes();
            OBJECT_ID_BYTES.into_iter().zip(bytes).for_each(|(place, byte)| id[place] = byte);
            ObjectId::from_bytes(id).into()
        }
        Bson::String(_) => Bson::String(text()?),
        Bson::JavaScriptCode(_) => Bson::JavaScriptCode(text()?),
        Bson::Binary(last) => {
            Binary { subtype: last.subtype, bytes: bytes.get(..last.bytes.len())?.to_vec() }.into()
        }
        _ => return None,
    })
}

fn element(input: &mut &[u8]) -> Option<Bson> {
    use bson::spec::ElementType as Type;
    let [kind, 0, value @ ..] = *input else { return None };
    let length = match Type::from(*kind)? {
        Type::Null | Type::Undefined | Type::MinKey | Type::MaxKey => 0,
        Type::Boolean => 1,
        Type::Int32 => 4,
        Type::Int64 | Type::Double | Type::DateTime | Type::Timestamp => 8,
        Type::ObjectId => 12,
        Type::Decimal128 => 16,
        Type::EmbeddedDocument | Type::Array | Type::JavaScriptCodeWithScope => length_at(value)?,
        Type::String | Type::Symbol | Type::JavaScriptCode => length_at(value)? + 4,
        Type::Binary => length_at(value)? + 5,
        Type::DbPointer => length_at(value)? + 16,
        Type::RegularExpression => value.split_inclusive(|byte| *byte == 0).take(2).map(<[u8]>::len).sum(),
    };
    let element = input.split_off(..length + 2)?;
    let size = i32::try_from(element.len() + 5).ok()?;
    decode_document(&[&size.to_le_bytes()[..], element, &[0]].concat()).ok()?.remove("")
}

fn length_at(input: &[u8]) -> Option<usize> {
    usize::try_from(i32::from_le_bytes(*input.first_chunk()?)).ok()
}
