//! The fixed, random-looking rotation that spreads a vector evenly over its dimensions, so that the signs of the elements
//! reveal most about the vector.
//!
//! Stored codes depend on the rotation, which must not change within a [format](crate::Format).

use super::kernels::mix;

/// Each round mixes 64 elements, so three reach all of the longest vector.
const ROUNDS: u64 = 3;

/// The number of elements of a rotated vector.
pub fn padded(dimensions: usize) -> usize {
    dimensions.next_multiple_of(64)
}

pub fn rotated(mut vector: Vec<f32>) -> Vec<f32> {
    vector.resize(padded(vector.len()), 0.0);
    let groups = vector.len() / 64;
    let mut dealt = vec![0.0; vector.len()];
    for round in 0..ROUNDS {
        for (group, elements) in vector.as_chunks_mut::<64>().0.iter_mut().enumerate() {
            mix(elements, split_mix((round << 32) | group as u64));
            // Deals the elements of each group out to all groups.
            dealt[group..]
                .iter_mut()
                .step_by(groups)
                .zip(elements)
                .for_each(|(place, element)| *place = *element);
        }
        std::mem::swap(&mut vector, &mut dealt);
    }
    vector
}

/// The output function of SplitMix64.
fn split_mix(seed: u64) -> u64 {
    let bits = seed.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}
