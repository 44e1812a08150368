//! Integers of variable length, as in protobuf.

use crate::error::{Result, SearchError};

const DAMAGED: SearchError = SearchError::Damaged("a record is cut off");

pub fn write_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

pub fn varints(values: &[u64]) -> Vec<u8> {
    let mut out = Vec::new();
    values.iter().for_each(|value| write_varint(&mut out, *value));
    out
}

/// Takes an integer from the start of `bytes`.
#[inline]
pub fn read_varint(bytes: &mut &[u8]) -> Result<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let Some((byte, rest)) = bytes.split_first() else { break };
        *bytes = rest;
        value |= u64::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            return Ok(value);
        }
    }
    Err(DAMAGED)
}

/// The integers of a record; zeros if there is no record.
pub fn read_varints<const N: usize>(record: Option<&[u8]>) -> Result<[u64; N]> {
    let mut values = [0; N];
    if let Some(mut bytes) = record {
        for value in &mut values {
            *value = read_varint(&mut bytes)?;
        }
    }
    Ok(values)
}

/// Takes `length` bytes from the start of `bytes`.
#[inline]
pub fn read_bytes<'a>(bytes: &mut &'a [u8], length: usize) -> Result<&'a [u8]> {
    match bytes.split_off(..length) {
        Some(taken) => Ok(taken),
        None => Err(DAMAGED),
    }
}
