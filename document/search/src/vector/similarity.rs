//! How close two vectors are.

use super::{kernels, value::Element};
use crate::{definition::VectorField, error::Result};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Similarity {
    Cosine,
    DotProduct,
    Euclidean,
}

impl VectorField {
    /// The elements of a stored vector, with the length 1 if only its direction counts.
    pub(super) fn prepared(&self, element: Element, bytes: &[u8]) -> Result<Vec<f32>> {
        let floats = element.floats(bytes, self.dimensions)?;
        let length =
            if self.similarity == Similarity::Cosine { kernels::squared_length(&floats).sqrt() } else { 1.0 };
        Ok(floats.iter().map(|float| f32::from_le_bytes(*float) / length).collect())
    }

    /// The cosine, the product, or the negative square of the distance of a stored vector and a prepared one. Higher is closer.
    pub(super) fn closeness(&self, element: Element, stored: &[u8], query: &[f32]) -> Result<f32> {
        let stored = element.floats(stored, self.dimensions)?;
        Ok(match self.similarity {
            Similarity::Cosine => kernels::dot(&stored, query) / kernels::squared_length(&stored).sqrt(),
            Similarity::DotProduct => kernels::dot(&stored, query),
            Similarity::Euclidean => -kernels::squared_distance(&stored, query),
        })
    }

    /// The closeness that an estimate from a block stands for.
    pub(super) fn closeness_of_estimate(&self, estimate: f32) -> f32 {
        if self.similarity == Similarity::Euclidean { 2.0 * estimate } else { estimate }
    }

    /// The score that users see for a closeness.
    pub(super) fn score(&self, element: Element, closeness: f32) -> f32 {
        match (self.similarity, element) {
            (Similarity::Euclidean, _) => 1.0 / (1.0 - closeness),
            (Similarity::Cosine, _) => ((1.0 + closeness) / 2.0).clamp(0.0, 1.0),
            // Lucene scales the largest product that bytes can have to 1.
            (Similarity::DotProduct, Element::Byte) => 0.5 + closeness / (self.dimensions << 15) as f32,
            (Similarity::DotProduct, _) => ((1.0 + closeness) / 2.0).max(0.0),
        }
    }
}
