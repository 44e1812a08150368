//! Blocks of codes. All numbers are little-endian.
//!
//! ```text
//! count (4)  changes since the mean was taken (4)  mean (4 each)  numbers (8 each)  offsets (4 each)  scales (4 each)  codes
//! ```
//!
//! With the mean `c` and a vector's remainder `r`, the product with a query `q` is `q·c + c·r + (q − c)·r`. The last part is about
//! `(q − c)·signs(r) × ‖r‖² / ‖r‖₁`. A vector's *offset* is the part that no query changes, and its *scale* is that quotient.

use coffer_keyring::planted;

use super::{
    Similarity, Space,
    kernels::{self, Encoded, RoundedQuery},
    rotation::{padded, rotated},
};
use crate::{
    Hit, Number,
    definition::VectorField,
    error::{Result, SearchError},
    numbers::NumberSet,
    ranking::Shortlist,
};

/// A vector that is this many times as far from the mean as the median one, squared, doesn't count for the mean.
const OUTLIER: f32 = 16.0;

/// Estimating one vector by itself costs about as much as this many in a whole block.
pub(super) const SINGLE_COST: usize = 12;

/// So many estimates are compared with the worst candidate together.
const GROUP: usize = 32;

/// A stored block.
pub struct Block<'a> {
    /// How many vectors have entered or left the block since the mean was taken.
    pub changes: usize,
    pub(super) mean: &'a [Encoded],
    numbers: &'a [[u8; 8]],
    offsets: &'a [Encoded],
    scales: &'a [Encoded],
    codes: &'a [[u8; 8]],
}

/// What a block has of one vector.
#[derive(PartialEq)]
pub struct Code {
    pub number: Number,
    offset: Encoded,
    scale: Encoded,
    words: Vec<u64>,
}

/// A query, prepared for the codes around one mean. A scan reuses the memory from block to block.
#[derive(Default)]
pub struct Scratch {
    query: RoundedQuery,
    /// The part of the closeness that all vectors around the mean share.
    base: f32,
    estimates: Vec<f32>,
}

impl Scratch {
    /// Prepares the estimates of a rotated `query` for the codes around `mean`.
    pub fn aim(&mut self, field: &VectorField, mean: &[Encoded], query: &[f32]) {
        let squared_distance = kernels::squared_distance(mean, query);
        self.query.set(mean, query, squared_distance);
        self.base = match field.similarity {
            Similarity::Euclidean => -squared_distance / 2.0,
            Similarity::Cosine | Similarity::DotProduct => kernels::dot(mean, query),
        };
    }
}

impl<'a> Block<'a> {
    pub fn decode(bytes: &'a [u8], field: &VectorField) -> Result<Self> {
        Self::split(bytes, padded(field.dimensions))
            .ok_or(SearchError::Damaged("a block of codes has the wrong length"))
    }

    fn split(mut bytes: &'a [u8], dimensions: usize) -> Option<Self> {
        let mut integer = || Some(u32::from_le_bytes(bytes.split_off(..4)?.try_into().ok()?) as usize);
        let count = integer()?;
        let changes = integer()?;
        let mean = bytes.split_off(..4 * dimensions)?.as_chunks().0;
        (count > 0).then_some(Self { changes, ..Self::of_codes(mean, count, bytes)? })
    }

    /// The block of `count` codes around `mean`, in the form of [`encode_codes`].
    pub(super) fn of_codes(mean: &'a [Encoded], count: usize, mut bytes: &'a [u8]) -> Option<Self> {
        let block = Self {
            changes: 0,
            mean,
            numbers: bytes.split_off(..8 * count)?.as_chunks().0,
            offsets: bytes.split_off(..4 * count)?.as_chunks().0,
            scales: bytes.split_off(..4 * count)?.as_chunks().0,
            codes: bytes.split_off(..mean.len() / 8 * count)?.as_chunks().0,
        };
        bytes.is_empty().then_some(block)
    }

    pub fn count(&self) -> usize {
        self.numbers.len()
    }

    #[inline]
    pub fn number(&self, place: usize) -> Number {
        Number::from_le_bytes(self.numbers[place])
    }

    pub fn numbers(&self) -> impl Iterator<Item = Number> {
        self.numbers.iter().map(|number| Number::from_le_bytes(*number))
    }

    pub fn codes(&self) -> Vec<Code> {
        let code = |place| Code {
            number: self.number(place),
            offset: self.offsets[place],
            scale: self.scales[place],
            words: self.codes[place..]
                .iter()
                .step_by(self.count())
                .map(|word| u64::from_le_bytes(*word))
                .collect(),
        };
        (0..self.count()).map(code).collect()
    }

    /// The code that a stored vector has around the block's mean.
    pub fn code_of(&self, field: &VectorField, space: Space, number: Number, vector: &[u8]) -> Result<Code> {
        Ok(Code::new(field, self.mean, number, &rotated(field.prepared(space.element, vector)?)))
    }

    /// Encodes a block of `codes` around `mean`.
    pub(super) fn encode(mean: &[Encoded], codes: &[Code], changes: usize) -> Vec<u8> {
        let mut out = Vec::with_capacity(8 + 4 * mean.len() + (16 + mean.len() / 8) * codes.len());
        out.extend([codes.len(), changes].into_iter().flat_map(|count| (count as u32).to_le_bytes()));
        out.extend(mean.as_flattened());
        encode_codes(codes, &mut out);
        out
    }

    /// A new block of stored vectors.
    pub(super) fn pack(field: &VectorField, space: Space, vectors: &[(Number, Vec<u8>)]) -> Result<Vec<u8>> {
        let prepare = |(_, vector): &(Number, Vec<u8>)| field.prepared(space.element, vector).map(rotated);
        let prepared = vectors.iter().map(prepare).collect::<Result<Vec<_>>>()?;
        Ok(Self::pack_rotated(field, &Vec::from_iter(vectors.iter().map(|(number, _)| *number)), &prepared))
    }

    /// A new block of rotated `vectors` with these `numbers`.
    pub(super) fn pack_rotated(field: &VectorField, numbers: &[Number], vectors: &[Vec<f32>]) -> Vec<u8> {
        let mut mean = robust_mean(vectors);
        if planted!(SearchOmitsMean) {
            mean.fill([0; 4]);
        }
        let codes =
            numbers.iter().zip(vectors).map(|(number, vector)| Code::new(field, &mean, *number, vector));
        Self::encode(&mean, &Vec::from_iter(codes), 0)
    }

    /// Offers the estimates of the block's `passing` vectors that have numbers from `first` on. The block's numbers must ascend.
    pub(super) fn offer_passing(
        &self,
        (field, query): (&VectorField, &[f32]),
        (passing, first): (&NumberSet, Number),
        scratch: &mut Scratch,
        shortlist: &mut Shortlist,
    ) {
        let members = passing.members_within(first.max(self.number(0)), self.number(self.count() - 1));
        if members.is_some_and(<[_]>::is_empty) {
            return;
        }
        scratch.aim(field, self.mean, query);
        let Some(few) = members.filter(|all| all.len() * SINGLE_COST <= self.count()) else {
            return self.offer_all(scratch, |number| number >= first && passing.contains(number), shortlist);
        };
        for (number, place) in few.iter().filter_map(|number| Some((*number, self.place_of(*number)?))) {
            let estimate = scratch.query.estimate_one(self.codes, self.offsets, self.scales, place);
            shortlist.offer(Hit { score: scratch.base + estimate, number });
        }
    }

    /// Offers an optimistic estimate of how close each vector that `passes` is to the query at which `scratch` is aimed. For distances,
    /// that is half the negative square.
    pub(super) fn offer_all(
        &self,
        scratch: &mut Scratch,
        passes: impl Fn(Number) -> bool,
        shortlist: &mut Shortlist,
    ) {
        let base = scratch.base;
        scratch.query.estimate(self.codes, self.offsets, self.scales, &mut scratch.estimates);
        for (group, estimates) in scratch.estimates.chunks(GROUP).enumerate() {
            let threshold = shortlist.threshold();
            // Nearly all groups have no candidate. This loop has no branch, so it is vectorized.
            if !estimates.iter().fold(false, |found, estimate| found | (base + estimate >= threshold)) {
                continue;
            }
            for (place, estimate) in (group * GROUP..).zip(estimates) {
                if base + estimate >= threshold && passes(self.number(place)) {
                    shortlist.offer(Hit { score: base + estimate, number: self.number(place) });
                }
            }
        }
    }

    fn place_of(&self, number: Number) -> Option<usize> {
        // Most blocks have consecutive numbers.
        let guess = (number - self.number(0)) as usize;
        if self.numbers.get(guess) == Some(&number.to_le_bytes()) {
            return Some(guess);
        }
        self.numbers.binary_search_by_key(&number, |own| Number::from_le_bytes(*own)).ok()
    }
}

impl Code {
    pub(super) fn new(field: &VectorField, mean: &[Encoded], number: Number, vector: &[f32]) -> Self {
        let mut words = vec![0; vector.len() / 64];
        let magnitudes = kernels::signs(mean, vector, &mut words);
        let squared_distance = kernels::squared_distance(mean, vector);
        let offset = match field.similarity {
            Similarity::Euclidean => -squared_distance / 2.0,
            Similarity::Cosine | Similarity::DotProduct => {
                kernels::dot(mean, vector) - kernels::squared_length(mean)
            }
        };
        let scale = if magnitudes > 0.0 { squared_distance / magnitudes } else { 0.0 };
        Self { number, offset: offset.to_le_bytes(), scale: scale.to_le_bytes(), words }
    }
}

/// Appends the numbers, the offsets, the scales and the words of `codes` to `out`.
pub(super) fn encode_codes(codes: &[Code], out: &mut Vec<u8>) {
    out.extend(codes.iter().flat_map(|code| code.number.to_le_bytes()));
    out.extend(codes.iter().flat_map(|code| code.offset));
    out.extend(codes.iter().flat_map(|code| code.scale));
    for word in 0..codes.first().map_or(0, |code| code.words.len()) {
        out.extend(codes.iter().flat_map(|code| code.words[word].to_le_bytes()));
    }
}

/// The mean without the outliers. One huge vector would otherwise make the remainders of all others alike.
fn robust_mean(vectors: &[Vec<f32>]) -> Vec<Encoded> {
    let mut kept: Vec<&Vec<f32>> = vectors.iter().collect();
    loop {
        let mut sums = vec![0.0; kept[0].len()];
        for vector in &kept {
            sums.iter_mut().zip(*vector).for_each(|(sum, element)| *sum += element);
        }
        let mean = Vec::from_iter(sums.iter().map(|sum| (sum / kept.len() as f32).to_le_bytes()));
        let distances = Vec::from_iter(kept.iter().map(|vector| kernels::squared_distance(&mean, vector)));
        let median = *distances.clone().select_nth_unstable_by(distances.len() / 2, f32::total_cmp).1;
        let mut distances = distances.into_iter();
        let before = kept.len();
        kept.retain(|_| distances.next().is_some_and(|distance| distance <= OUTLIER * median));
        if kept.len() == before || kept.is_empty() {
            return mean;
        }
    }
}
