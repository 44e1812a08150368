//! Tables of centres. A group's table has the centres of partitions, and the root has the centres of the groups.
//!
//! ```text
//! table      rows
//! row        the id (8), the scale (4), the elements divided by the scale (2 each); all little-endian
//! ```

use super::{super::kernels, Id};
use crate::error::{Result, SearchError};

const HEADER_BYTES: usize = 12;

/// A stored centre.
#[derive(Clone, Copy)]
pub struct Row<'a> {
    pub id: Id,
    scale: f32,
    elements: &'a [[u8; 2]],
}

impl<'a> Row<'a> {
    /// The rows of a `table` of centres with so many `dimensions`.
    pub fn all(table: &'a [u8], dimensions: usize) -> Result<impl ExactSizeIterator<Item = Self>> {
        if !table.len().is_multiple_of(row_bytes(dimensions)) {
            return Err(SearchError::Damaged("a table of centres has the wrong length"));
        }
        Ok(table.chunks_exact(row_bytes(dimensions)).map(Self::decode))
    }

    /// The row at `place` of a table whose length [`Self::all`] has checked.
    pub fn at(table: &'a [u8], dimensions: usize, place: usize) -> Self {
        Self::decode(&table[place * row_bytes(dimensions)..][..row_bytes(dimensions)])
    }

    fn decode(row: &'a [u8]) -> Self {
        let (header, elements) = row.split_first_chunk::<HEADER_BYTES>().expect("a row has a header");
        let [id @ .., first, second, third, fourth] = *header;
        Self {
            id: Id::from_le_bytes(id),
            scale: f32::from_le_bytes([first, second, third, fourth]),
            elements: elements.as_chunks().0,
        }
    }

    pub fn squared_distance(&self, position: &[f32]) -> f32 {
        kernels::squared_distance_of_scaled(self.elements, self.scale, position)
    }

    pub fn centre(&self) -> Vec<f32> {
        self.elements.iter().map(|element| f32::from(i16::from_le_bytes(*element)) * self.scale).collect()
    }

    /// Appends the row to `table`.
    pub fn copy_to(&self, table: &mut Vec<u8>) {
        table.extend(self.id.to_le_bytes());
        table.extend(self.scale.to_le_bytes());
        table.extend(self.elements.as_flattened());
    }
}

/// Appends a row for `centre` to `table`.
pub fn add_row(table: &mut Vec<u8>, id: Id, centre: &[f32]) {
    let largest = centre.iter().fold(0.0, |largest, element| element.abs().max(largest));
    let scale = (largest / f32::from(i16::MAX)).max(f32::MIN_POSITIVE);
    let elements =
        Vec::from_iter(centre.iter().map(|element| ((element / scale).round() as i16).to_le_bytes()));
    Row { id, scale, elements: &elements }.copy_to(table);
}

fn row_bytes(dimensions: usize) -> usize {
    HEADER_BYTES + 2 * dimensions
}
