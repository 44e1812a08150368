//! The entries of a chunk, packed into one buffer: column family (4, BE), key length (4, BE), key, value length (4, BE),
//! value of each. Most entries are so small that a field and a checksum call for each would cost more than their bytes.

use bytes::Buf as _;

use crate::error::StorageError;

/// The only column family.
const FAMILY: [u8; 4] = [0; 4];

/// Passes the parts of a packed entry to `write`.
pub fn pack(key: &[u8], value: &[u8], mut write: impl FnMut(&[u8])) {
    write(&FAMILY);
    for part in [key, value] {
        // Keys and values are far smaller than 4 GiB.
        write(&(part.len() as u32).to_be_bytes());
        write(part);
    }
}

/// Passes each key and value to `take`.
///
/// # Errors
/// Those of `take`; an entry is malformed.
pub fn unpack<'a>(
    mut packed: &'a [u8],
    mut take: impl FnMut(&'a [u8], &'a [u8]) -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    while !packed.is_empty() {
        packed = packed.strip_prefix(&FAMILY).ok_or_else(invalid)?;
        take(next_part(&mut packed)?, next_part(&mut packed)?)?;
    }
    Ok(())
}

fn next_part<'a>(packed: &mut &'a [u8]) -> Result<&'a [u8], StorageError> {
    let length = packed.try_get_u32().map_err(|_| invalid())?;
    packed.split_off(..length as usize).ok_or_else(invalid)
}

fn invalid() -> StorageError {
    StorageError::Snapshot("a chunk is invalid".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO: &[u8] = b"\0\0\0\0\0\0\0\x01a\0\0\0\x02xy\0\0\0\0\0\0\0\x01b\0\0\0\0";

    #[test]
    fn only_whole_entries_are_unpacked() {
        let count = |bytes: &[u8]| {
            let mut count = 0;
            let unpacked = unpack(bytes, |_, _| {
                count += 1;
                Ok(())
            });
            unpacked.ok().map(|()| count)
        };
        let whole: Vec<_> = (0..=TWO.len()).filter_map(|end| Some((end, count(&TWO[..end])?))).collect();
        assert_eq!(whole, [(0, 0), (15, 1), (28, 2)]);
        assert_eq!(count(b"\0\0\0\x01\0\0\0\0\0\0\0\0"), None);
    }
}
