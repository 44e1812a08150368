//! The loops over elements and codes. Each is compiled for several kinds of processors, of which one is chosen at run time.
//!
//! Invariant: sums run in a fixed number of lanes, so that every processor computes the same bits.

use multiversion::multiversion;

const LANES: usize = 32;

/// A float as it is stored.
pub type Encoded = [u8; 4];

/// The bits to which a query's elements are rounded. With three, the rounding adds a fifteenth to the error of the codes.
const QUERY_BITS: usize = 3;

/// The distance between two levels of a rounded element that loses least of a normal distribution, in standard deviations.
const QUERY_STEP: f32 = 0.586;

/// Added to the product of a difference with signs, as a share of the difference's length. The product's error has a standard deviation
/// of 0.6 of that length, so an estimate is too low for about one vector in ten.
const OPTIMISM: f32 = 0.75;

/// The level of zero.
const MIDDLE: f32 = 3.5;

/// Sums `term` of the pairs of elements.
#[inline(always)]
fn sum<A: Copy, B: Copy>(first: &[A], second: &[B], term: impl Fn(A, B) -> f32) -> f32 {
    let (first_chunks, first_rest) = first.as_chunks::<LANES>();
    let (second_chunks, second_rest) = second.as_chunks::<LANES>();
    let mut lanes = [0.0; LANES];
    for (first, second) in first_chunks.iter().zip(second_chunks) {
        for lane in 0..LANES {
            lanes[lane] += term(first[lane], second[lane]);
        }
    }
    for ((lane, first), second) in lanes.iter_mut().zip(first_rest).zip(second_rest) {
        *lane += term(*first, *second);
    }
    let mut quarter = [0.0; LANES / 4];
    for part in lanes.as_chunks::<{ LANES / 4 }>().0 {
        for lane in 0..LANES / 4 {
            quarter[lane] += part[lane];
        }
    }
    quarter.iter().sum()
}

#[multiversion(targets("x86_64+avx512f", "x86_64+avx2"))]
pub fn dot(stored: &[Encoded], query: &[f32]) -> f32 {
    sum(stored, query, |stored, query| f32::from_le_bytes(stored) * query)
}

#[multiversion(targets("x86_64+avx512f", "x86_64+avx2"))]
pub fn squared_length(stored: &[Encoded]) -> f32 {
    sum(stored, stored, |stored, _| f32::from_le_bytes(stored) * f32::from_le_bytes(stored))
}

#[multiversion(targets("x86_64+avx512f", "x86_64+avx2"))]
pub fn squared_distance(stored: &[Encoded], query: &[f32]) -> f32 {
    sum(stored, query, |stored, query| {
        (query - f32::from_le_bytes(stored)) * (query - f32::from_le_bytes(stored))
    })
}

#[multiversion(targets("x86_64+avx512f", "x86_64+avx2"))]
pub fn product(first: &[f32], second: &[f32]) -> f32 {
    sum(first, second, |first, second| first * second)
}

/// The squared distance between `query` and the integers of `stored` times `scale`.
#[multiversion(targets("x86_64+avx512f", "x86_64+avx2"))]
pub fn squared_distance_of_scaled(stored: &[[u8; 2]], scale: f32, query: &[f32]) -> f32 {
    sum(stored, query, |stored, query| {
        let difference = query - f32::from(i16::from_le_bytes(stored)) * scale;
        difference * difference
    })
}

/// The signs of `vector - mean`, 64 in each word of `code`. Returns the sum of the differences' magnitudes.
#[multiversion(targets("x86_64+avx512f", "x86_64+avx2"))]
pub fn signs(mean: &[Encoded], vector: &[f32], code: &mut [u64]) -> f32 {
    for ((word, mean), vector) in
        code.iter_mut().zip(mean.as_chunks::<64>().0).zip(vector.as_chunks::<64>().0)
    {
        let mut bits = [0; 64];
        for place in 0..64 {
            bits[place] = u8::from(vector[place] > f32::from_le_bytes(mean[place]));
        }
        *word = gather_bits(&bits, 0);
    }
    sum(mean, vector, |mean, element| (element - f32::from_le_bytes(mean)).abs())
}

/// One word of the bit `shift` of each byte.
#[inline(always)]
fn gather_bits(bytes: &[u8; 64], shift: usize) -> u64 {
    let mut word = [0; 8];
    for (byte, eight) in word.iter_mut().zip(bytes.as_chunks::<8>().0) {
        let lowest = (u64::from_le_bytes(*eight) >> shift) & 0x0101_0101_0101_0101;
        // The product has the eight bits side by side in its highest byte.
        *byte = (lowest.wrapping_mul(0x0102_0408_1020_4080) >> 56) as u8;
    }
    u64::from_le_bytes(word)
}

/// The difference between a query and the mean of a block, rounded.
#[derive(Default)]
pub struct RoundedQuery {
    /// For 64 elements each, the bits of their levels, from the lowest one.
    planes: Vec<[u64; QUERY_BITS]>,
    /// Turns a product with the levels into an unbiased one with the difference.
    step: f32,
    /// What [`OPTIMISM`] adds.
    margin: f32,
}

impl RoundedQuery {
    /// Rounds `query - mean`, whose length is the root of `squared_distance`.
    pub fn set(&mut self, mean: &[Encoded], query: &[f32], squared_distance: f32) {
        self.planes.resize(query.len() / 64, [0; QUERY_BITS]);
        let step = QUERY_STEP * (squared_distance / query.len() as f32).sqrt();
        let product = round(mean, query, 1.0 / step.max(f32::MIN_POSITIVE), &mut self.planes);
        self.step = if product > 0.0 { squared_distance / product } else { 0.0 };
        self.margin = OPTIMISM * squared_distance.sqrt();
    }

    /// Replaces each of `out` by `offset + scale × (difference · signs + margin)` of one vector. `codes` has the first word of every vector, then
    /// the second one, and so on.
    pub fn estimate(&self, codes: &[[u8; 8]], offsets: &[Encoded], scales: &[Encoded], out: &mut Vec<f32>) {
        out.resize(offsets.len(), 0.0);
        estimate(self, codes, offsets, scales, out);
    }

    /// The result of [`Self::estimate`] for the vector at `place` alone.
    pub fn estimate_one(
        &self,
        codes: &[[u8; 8]],
        offsets: &[Encoded],
        scales: &[Encoded],
        place: usize,
    ) -> f32 {
        let distance = distance_of_one(&codes[place..], offsets.len(), &self.planes);
        self.product(distance, offsets[place], scales[place])
    }

    #[inline(always)]
    fn product(&self, distance: u64, offset: Encoded, scale: Encoded) -> f32 {
        let all_agree = MIDDLE * (64 * self.planes.len()) as f32;
        let product = self.step * (all_agree - distance as i32 as f32) + self.margin;
        f32::from_le_bytes(offset) + f32::from_le_bytes(scale) * product
    }
}

/// How many signs of a word differ from the bits of each plane, weighted by the value of those bits.
#[inline(always)]
fn weighted_distance(word: [u8; 8], [low, middle, high]: &[u64; QUERY_BITS]) -> u64 {
    let differing = |plane: &u64| u64::from((u64::from_le_bytes(word) ^ plane).count_ones());
    // Nothing wraps. Checks for overflows would keep a loop from being vectorized.
    differing(low).wrapping_add(differing(middle) << 1).wrapping_add(differing(high) << 2)
}

/// The sum of the weighted distances of the code whose words are `stride` apart in `words`.
#[multiversion(targets("x86_64+popcnt"))]
fn distance_of_one(words: &[[u8; 8]], stride: usize, planes: &[[u64; QUERY_BITS]]) -> u64 {
    let mut distance = 0;
    for (word, planes) in words.iter().step_by(stride).zip(planes) {
        distance += weighted_distance(*word, planes);
    }
    distance
}

/// Returns the product of the difference with its levels.
#[multiversion(targets("x86_64+avx512f+avx512bw", "x86_64+avx2"))]
fn round(mean: &[Encoded], query: &[f32], inverse_step: f32, planes: &mut [[u64; QUERY_BITS]]) -> f32 {
    /// Adding this number leaves the nearest integer in the lowest bits of a float, which is quicker than a cast.
    const ROUNDER: f32 = 8_388_608.0;
    let mut products = [0.0; 64];
    for ((planes, mean), query) in
        planes.iter_mut().zip(mean.as_chunks::<64>().0).zip(query.as_chunks::<64>().0)
    {
        let mut levels = [0; 64];
        for place in 0..64 {
            let difference = query[place] - f32::from_le_bytes(mean[place]);
            let rounded = (difference * inverse_step + MIDDLE).clamp(0.0, 2.0 * MIDDLE) + ROUNDER;
            levels[place] = rounded.to_bits() as u8;
            products[place] += difference * (rounded - ROUNDER - MIDDLE);
        }
        for (shift, plane) in planes.iter_mut().enumerate() {
            *plane = gather_bits(&levels, shift);
        }
    }
    sum(&products, &products, |product, _| product)
}

#[multiversion(targets("x86_64+avx512f+avx512vpopcntdq+popcnt", "x86_64+avx2+popcnt", "x86_64+popcnt"))]
fn estimate(
    query: &RoundedQuery,
    codes: &[[u8; 8]],
    offsets: &[Encoded],
    scales: &[Encoded],
    out: &mut [f32],
) {
    const BATCH: usize = 128;
    let count = out.len();
    for (batch, out) in out.chunks_mut(BATCH).enumerate() {
        let start = batch * BATCH;
        let mut distances = [0_u64; BATCH];
        for (column, planes) in codes.chunks_exact(count).zip(&query.planes) {
            for (distance, word) in distances.iter_mut().zip(&column[start..]) {
                *distance = distance.wrapping_add(weighted_distance(*word, planes));
            }
        }
        for (((out, distance), offset), scale) in
            out.iter_mut().zip(&distances).zip(&offsets[start..]).zip(&scales[start..])
        {
            *out = query.product(*distance, *offset, *scale);
        }
    }
}

/// Flips the `signs` of 64 elements, and applies the orthogonal Hadamard transform to them.
#[multiversion(targets("x86_64+avx512f", "x86_64+avx2"))]
pub fn mix(elements: &mut [f32; 64], signs: u64) {
    for (place, element) in elements.iter_mut().enumerate() {
        *element = f32::from_bits((*element / 8.0).to_bits() ^ (((signs >> place) as u32) << 31));
    }
    // Six equal passes, each of which combines the two halves and interleaves the results.
    for _ in 0..6 {
        let before = *elements;
        for place in 0..32 {
            elements[2 * place] = before[place] + before[place + 32];
            elements[2 * place + 1] = before[place] - before[place + 32];
        }
    }
}
